// Devices and client events across takeovers and SIGKILL, in a cluster and on a single node.
import { expect, test } from 'vitest';
import type { DeviceList } from '../../src/admin/mqtt/device-schemas.ts';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { connect, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { until } from '../helpers/wait.ts';
import { leave, PERSISTENT } from '../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import type { HubNode } from './harness/hub-node.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';
import { settleLeaders } from './harness/settle-leaders.ts';

const TOML = '[mqtt]\nclient_events_topic = "presence"\n';
/** Enough that every node coordinates some. */
const CLIENT_IDS = Array.from({ length: 24 }, (_, index) => `device-${index + 10}`);

/** Returns each client's events as text, without immediate repetitions. */
async function readEvents(adminUrl: string): Promise<Record<string, string[]>> {
  const lines = await (await fetch(`${adminUrl}/api/v1/topics/presence/records`)).text();
  const events: Record<string, string[]> = {};
  const previous = new Map<string, string>();
  for (const { key, value } of lines
    .trim()
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line))) {
    const { event, reason, nodeId = '' } = JSON.parse(value);
    if (previous.get(key) !== value)
      events[key] = [...(events[key] ?? []), reason ?? `${event} ${nodeId}`.trim()];
    previous.set(key, value);
  }
  return events;
}

const forAll = (events: string[]) => Object.fromEntries(CLIENT_IDS.map((clientId) => [clientId, events]));

test('a cluster reports devices from any node, through takeovers and the loss of a node', async (context) => {
  const options = {
    etcdMembers: 1,
    cluster: NO_FALSE_EVICTIONS,
    listeners: { mqtt: {} },
    toml: `${TOML}\n[[topic]]\nname = "presence"\npartitions = 3\n`,
  };
  const cluster = await ProcessCluster.start(options);
  context.onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  const [first, second, third] = cluster.hubs as [HubNode, HubNode, HubNode];
  await cluster.createTopic('plant', 1);
  // A change of coordinator would reset the counts of reconnects.
  await settleLeaders(cluster);
  const list = (query: string) => first.request<DeviceList>('GET', `/api/v1/mqtt/devices?${query}`);
  const events = () => readEvents(`http://${first.address('http')}`);

  for (const hub of [first, second, third])
    await Promise.all(CLIENT_IDS.map((clientId) => connect(hub.port('mqtt'), { clientId })));
  const takeovers = ['connected 1', 'taken-over', 'connected 2', 'taken-over', 'connected 3'];
  await until('the takeovers are in the topic', async () =>
    expect(await events()).toEqual(forAll(takeovers)),
  );
  const { items, totals } = await list('search=device-');
  expect(items).toMatchObject(
    CLIENT_IDS.map((clientId) => ({ clientId, nodeId: 3, reconnects: 2, warnings: ['duplicate-id'] })),
  );
  expect(totals).toMatchObject({ connected: 24, 'duplicate-id': 24 });

  const sleeper = await connect(third.port('mqtt'), { clientId: 'sleeper', ...PERSISTENT });
  await subscribe(sleeper, 'plant/sleeper');
  await leave(sleeper);
  const survivors = await Promise.all(
    CLIENT_IDS.map((clientId) => connect(second.port('mqtt'), { clientId: `other-${clientId}` })),
  );
  for (const topic of ['sleeper', 'other', 'sleeper']) await publish(survivors[0]!, `plant/${topic}`);
  const will = { topic: 'presence/x', payload: Buffer.alloc(0), qos: 0 as const, retain: false };
  await connect(second.port('mqtt'), { clientId: 'forger', will });
  await until('the queue and the refusal are known', async () => {
    expect((await list('sort=queued&limit=1')).items).toMatchObject([
      { clientId: 'sleeper', queued: 2, queuedIsEstimate: false, disconnectReason: 'client-disconnect' },
    ]);
    expect((await list('state=refused')).items).toMatchObject([{ clientId: 'forger' }]);
  });
  for (const hub of cluster.hubs)
    expect(await hub.request('GET', '/api/v1/mqtt/devices/other-device-10')).toMatchObject({
      nodeId: 2,
      counters: { published: 3 },
    });

  await third.stop('SIGKILL');
  await until('the lost connections have ended', async () => {
    expect(await events()).toMatchObject({
      ...forAll([...takeovers, 'node-lost']),
      ...Object.fromEntries(CLIENT_IDS.map((clientId) => [`other-${clientId}`, ['connected 2']])),
    });
    expect((await list('state=connected')).items).toMatchObject(
      CLIENT_IDS.map((clientId) => ({ clientId: `other-${clientId}`, address: '127.0.0.1', protocol: '5' })),
    );
  });
  expect((await list('search=device-&limit=24')).items).toMatchObject(
    CLIENT_IDS.map((clientId) => ({ clientId, connected: false, disconnectReason: 'node-lost' })),
  );
});

test('a single node ends the connections that SIGKILL or a shutdown cut', async (context) => {
  const directory = temporaryDirectory();
  let hub = await startHubProcess(directory.path, TOML);
  context.onTestFinished(() => hub.kill().then(directory.remove));
  const expected: string[] = [];
  const awaitEvent = (event: string) => {
    expected.push(event);
    return until(event, async () => expect(await readEvents(hub.adminUrl)).toEqual(forAll(expected)));
  };
  for (const [end, reason] of [
    ['kill', 'hub-restarted'],
    ['stop', 'hub-shutdown'],
  ] as const) {
    await Promise.all(
      CLIENT_IDS.map((clientId, index) =>
        connect(hub.mqttPort, { clientId, ...(index % 2 === 0 && PERSISTENT) }),
      ),
    );
    await awaitEvent('connected');
    await hub[end]();
    hub = await startHubProcess(directory.path, TOML);
    await awaitEvent(reason);
  }
});
