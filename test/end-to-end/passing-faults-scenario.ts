// Runs every writer and follower of the log through a passing fault. Writers repeat only what their protocol calls
// temporary, and every follower must get every message without an operator's command.
import { expect, onTestFinished } from 'vitest';
import { PacedClock } from '../helpers/clocks.ts';
import { startHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { PASSING_FAULTS } from '../helpers/passing-faults.ts';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { bridgeTo, readingsOf } from './bridge-fixture.ts';
import { FOLLOWERS, mqttFollower, type Site, sendDelayed, WRITERS } from './passing-faults-clients.ts';

const WAIT = { timeout: 40_000, interval: 100 };
const VALUES_DURING_FAULT = 3;

const configOf = ({ remote, endpoint }: Pick<Site, 'remote' | 'endpoint'>) => `
[topics]
state_partitions = 2
[kafka]
group_initial_rebalance_delay = "0s"
[mqtt]
queues = true
delayed_publish = true
client_events_topic = "events"
[[sink]]
name = "copy"
topics = ["plant*"]
url = "${endpoint.url}"
retry_delay_max = "1s"
${bridgeTo(remote.mqttPort, 'out = ["plant/#", "plant-new/#"]\nin = ["plant/remote"]').replace('20ms', '2s')}`;

async function startSite(fault: string) {
  const cleanups: (() => unknown)[] = [];
  onTestFinished(async () => {
    for (const cleanup of cleanups.toReversed()) await cleanup();
  });
  const [clock, directory] = [new PacedClock(), temporaryDirectory()];
  const remote = await startHub(directory.path, '[topics]\nstate_partitions = 1\n');
  const endpoint = await SinkEndpoint.start();
  cleanups.push(
    () => clock.stop(),
    directory.remove,
    remote.stop,
    () => endpoint.close(),
  );
  const faulty = await PASSING_FAULTS[fault](configOf({ remote, endpoint }), clock);
  const { hub } = faulty;
  const ending = new AbortController();
  cleanups.push(faulty.stop, () => ending.abort());
  const replicationFactor = hub.broker.hub.cluster.nodes().length;
  await hub.broker.hub.topics.create({ name: 'plant', partitions: 3, replicationFactor, config: {} });
  const site: Site = {
    hub,
    remote,
    endpoint,
    signal: ending.signal,
    onEnd: (cleanup) => void cleanups.push(cleanup),
  };
  return { site, faulty };
}

const openAll = <Client>(table: Record<string, (site: Site, name: string) => Promise<Client>>, site: Site) =>
  Promise.all(Object.entries(table).map(async ([name, open]) => [name, await open(site, name)] as const));

export async function expectRecoveryFrom(fault: string): Promise<void> {
  const { site, faulty } = await startSite(fault);
  const followers = await openAll(FOLLOWERS, site);
  const writers = await openAll(WRITERS, site);
  const sent: string[] = [];
  const unacknowledged = new Map<string, string>();
  const send = (number: number) => {
    for (const [name, write] of writers) {
      const value = `${name}:${number}`;
      sent.push(value);
      unacknowledged.set(value, 'no answer');
      write(value, number).then(
        () => unacknowledged.delete(value),
        (error) => unacknowledged.set(value, `${error}`),
      );
    }
  };
  const expectComplete = async (selected = followers) => {
    await expect.poll(() => [...unacknowledged], WAIT).toEqual([]);
    const missing = async ([name, read]) => {
      const values = await read();
      return sent.filter((value) => !values.includes(value)).map((value) => `${name} lacks ${value}`);
    };
    await expect.poll(async () => (await Promise.all(selected.map(missing))).flat(), WAIT).toEqual([]);
  };

  // The sink keeps a backlog, so that it has cursors to store during the fault.
  site.endpoint.answer = () => 503;
  send(0);
  await expectComplete(followers.filter(([name]) => name !== 'sink'));
  sent.push(await sendDelayed(site));
  faulty.begin();
  site.endpoint.answer = () => 200;
  for (let number = 1; number <= VALUES_DURING_FAULT; number++) send(number);
  await faulty.end();
  await expectComplete();
  send(VALUES_DURING_FAULT + 1);
  await expectComplete();

  const lastValues = sent.filter((value) => value.endsWith(':4') && !value.startsWith('new-topic'));
  await expect
    .poll(await mqttFollower('$last/plant/#')(site, 'last'), WAIT)
    .toEqual(expect.arrayContaining(lastValues));
  const retained = sent.filter((value) => /^(retained|will|http-publish|due)/.test(value));
  await expect
    .poll(await mqttFollower('plant/#')(site, 'late'), WAIT)
    .toEqual(expect.arrayContaining(retained));
  const departures = async () =>
    (await readingsOf(site.hub, 'events')).flatMap(
      ({ value }) => /"disconnected","clientId":"(will-\d)"/.exec(value)?.[1] ?? [],
    );
  await expect.poll(async () => new Set(await departures()).size, WAIT).toBe(VALUES_DURING_FAULT + 2);

  expect(faulty.hasStruck()).toBe(true);
  const stored = await new Map(followers).get('http')!();
  const numbersOf = (writer: string) =>
    stored.filter((value) => value.startsWith(`${writer}:`)).map((value) => Number(value.split(':')[1]));
  for (const writer of ['mqtt-3', 'mqtt-5', 'bridge'])
    expect([...new Set(numbersOf(writer))], writer).toEqual([0, 1, 2, 3, 4]);
  for (const writer of ['qos-2', 'idempotent']) expect(numbersOf(writer), writer).toEqual([0, 1, 2, 3, 4]);
}
