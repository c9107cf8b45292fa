// Kills either end of a bridge between two hubs while QoS 2 messages cross in both directions.
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { readingsOf } from '../end-to-end/bridge-fixture.ts';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { startPoorLink } from '../helpers/poor-link.ts';
import { testRandom } from '../helpers/test-random.ts';

const NUMBERS = Array.from({ length: 3000 }, (_, index) => `${index}`);
const TOPICS = '[[topic]]\nname = "up"\n[[topic]]\nname = "down"\n';

it('stores each QoS 2 message once', { timeout: 120_000 }, async () => {
  const random = testRandom();
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const link = await startPoorLink(0);
  onTestFinished(link.close);
  const bridge = `[[bridge]]\nname = "up"\nurl = "mqtt://127.0.0.1:${link.port}"\nreconnect_delay_max = "20ms"
out = ["up/#"]\nin = ["down/#"]\n`;
  const start = async (name: 'centre' | 'edge') => {
    const hub = await startHubProcess(join(directory.path, name), name === 'edge' ? TOPICS + bridge : TOPICS);
    if (name === 'centre') link.targetPort = hub.mqttPort;
    return hub;
  };
  const hubs = { centre: await start('centre'), edge: await start('edge') };
  onTestFinished(async () => void (await Promise.all([hubs.centre.kill(), hubs.edge.kill()])));
  const view = async () => (await (await fetch(`${hubs.edge.adminUrl}/api/v1/mqtt/bridges`)).json()).items[0];
  await expect.poll(view, { timeout: 20_000 }).toMatchObject({ state: 'connected' });
  link.isDown = true;
  link.cut();
  for (const [hub, topic] of [
    [hubs.edge, 'up/n'],
    [hubs.centre, 'down/n'],
  ] as const) {
    const device = await mqttJsOn(hub.mqttPort, 5);
    for (let at = 0; at < NUMBERS.length; at += 500)
      await Promise.all(
        NUMBERS.slice(at, at + 500).map((value) => device.publishAsync(topic, value, { qos: 2 })),
      );
    await device.endAsync();
  }
  for (const name of ['edge', 'centre', 'edge', 'centre'] as const) {
    let segmentsLeft = 5 + random.below(10);
    link.isDown = false;
    await new Promise((resolve) => {
      link.onReturned = () => void (--segmentsLeft === 0 && resolve(hubs[name].kill()));
    });
    link.isDown = true;
    hubs[name] = await start(name);
  }
  link.isDown = false;
  await expect.poll(view, { timeout: 30_000 }).toMatchObject({ lag: 0 });
  for (const [hub, topic] of [
    [hubs.centre, 'up'],
    [hubs.edge, 'down'],
  ] as const) {
    const values = async () => (await readingsOf(hub, topic)).map(({ value }) => value);
    await expect.poll(values, { timeout: 30_000 }).toContain(NUMBERS.at(-1));
    expect(await values()).toEqual(NUMBERS);
  }
});
