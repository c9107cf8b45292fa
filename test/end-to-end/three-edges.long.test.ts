// Three edge hubs forward to a centre over links that are slow and keep breaking, while every hub is killed once.
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { type HubProcess, startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { startPoorLink } from '../helpers/poor-link.ts';
import { bridgeTo, itemsOf, listBridges, type Reading, readingsOf } from './bridge-fixture.ts';

const READINGS_PER_ROUND = 400;
const SENSORS = 40;
const QUALITY = { bytesPerSecond: 60_000, roundTripMs: 60, cutAfterBytes: 30_000 };
const POLL = { interval: 20, timeout: 60_000 };

async function publishRound({ mqttPort }: HubProcess, label: string): Promise<void> {
  const device = await mqttJsOn(mqttPort, 4);
  // The last reading has QoS 1, so its PUBACK shows that all are stored.
  await Promise.all(
    Array.from({ length: READINGS_PER_ROUND }, (_, index) =>
      device.publishAsync(`plant/${index % SENSORS}`, `${label} ${index}`, {
        qos: index % 4 === 3 ? 1 : 0,
        // Four sensors retain every reading, and four only the first of a round.
        retain: index % SENSORS < 4 || index < 8,
      }),
    ),
  );
  await device.endAsync();
}

async function lastValues(hub: HubProcess, prefix: string) {
  const items = await itemsOf<Reading & { topic: string }>(hub, `mqtt/last-values?filter=${prefix}plant/%23`);
  return items.map(({ topic, value, timestampMs }) => [topic.slice(prefix.length), value, timestampMs]);
}

const viewOf = async (edge: HubProcess) => (await listBridges(edge))[0]!;
const distinct = (readings: Reading[]) =>
  [...new Set(readings.map(({ value, timestampMs }) => `${value} at ${timestampMs}`))].sort();

it('gives the centre every reading at its original time, and the last values of the edges', async () => {
  const directory = temporaryDirectory();
  onTestFinished(() => directory.remove());
  const start = async (name: string, toml: string) => {
    const hub = await startHubProcess(join(directory.path, name), `[mqtt]\nlast_values = true\n${toml}`, [
      'mqtt',
      'http',
    ]);
    onTestFinished(() => hub.kill());
    return hub;
  };
  let centre = await start('centre', '');
  const link = await startPoorLink(centre.mqttPort, QUALITY);
  onTestFinished(link.close);
  const startEdge = (site: number) =>
    start(
      `edge-${site}`,
      bridgeTo(link.port, `out = ["plant/#"]\nremote_prefix = "site/${site}/"\nstore_and_forward = true`),
    );

  link.isDown = true;
  let edges = await Promise.all([0, 1, 2].map(startEdge));
  const publish = (round: string) =>
    Promise.all(edges.map((edge, site) => publishRound(edge, `${site} ${round}`)));
  await publish('offline');
  link.isDown = false;
  await publish('online');
  edges = await Promise.all(
    edges.map(async (edge, site) => {
      await expect.poll(async () => (await viewOf(edge)).sent, POLL).toBeGreaterThan(150 * (site + 1));
      await edge.kill();
      return startEdge(site);
    }),
  );
  await publish('restarted');
  link.isDown = true;
  await centre.kill();
  centre = await start('centre', '');
  Object.assign(link, { targetPort: centre.mqttPort, isDown: false });

  for (const edge of edges) await expect.poll(() => viewOf(edge), POLL).toMatchObject({ lag: 0, dropped: 0 });
  const readings = (await Promise.all(edges.map((edge) => readingsOf(edge, 'plant')))).flat();
  expect(readings).toHaveLength(9 * READINGS_PER_ROUND);
  expect(distinct(await readingsOf(centre, 'site'))).toEqual(distinct(readings));
  for (const [site, edge] of edges.entries()) {
    const values = await lastValues(edge, '');
    expect(values).toHaveLength(SENSORS);
    // The copies of retained messages and their newer last values follow the backlog. The lag omits them until they are sent.
    await expect.poll(() => lastValues(centre, `site/${site}/`), POLL).toEqual(values);
  }
  expect(link.connections).toBeGreaterThan(9);
}, 180_000);
