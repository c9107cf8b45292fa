// QoS 2 across a bridge: exactly once where the remote broker supports it, and at least once elsewhere.
import { expect, it, onTestFinished } from 'vitest';
import { type MockBehaviour, startMockBroker } from '../helpers/mock-broker.ts';
import { connect, publishPacket, subscribe } from '../helpers/mqtt-operations.ts';
import { startPoorLink } from '../helpers/poor-link.ts';
import { runCommand } from '../src/cli/run-command.ts';
import { type ReloadableHub, startReloadable } from '../src/lifecycle/reloadable-hub.ts';
import { bridgeTo, clientOf, LISTENER, reaches, readingsOf } from './bridge-fixture.ts';

const TOPICS = '[[topic]]\nname = "up"\npartitions = 3\n[[topic]]\nname = "down"\npartitions = 3\n';
const FILTERS = 'out = ["up/#"]\nin = ["down/#"]\nclient_id = "edge"\n';
const QOS_2 = `${FILTERS}qos = 2\n`;

const numbers = (count: number) => Array.from({ length: count }, (_, index) => `${index}`);
const valuesOf = async (hub: ReloadableHub, topic: string) =>
  (await readingsOf(hub, topic)).map(({ value }) => value);
const holds = (hub: ReloadableHub, topic: string, values: readonly string[]) =>
  expect.poll(() => valuesOf(hub, topic), { timeout: 20_000 }).toEqual(values);

async function publish(hub: ReloadableHub, topic: string, values: readonly string[], qos = 2) {
  const client = await clientOf(hub);
  await Promise.all(values.map((value) => client.publish(topic, value, { qos })));
}

async function linked(settings = FILTERS) {
  const centre = await startReloadable(LISTENER + TOPICS);
  const link = await startPoorLink(centre.portOf('mqtt'));
  onTestFinished(link.close);
  const edge = await startReloadable(LISTENER + TOPICS + bridgeTo(link.port, settings));
  await reaches(edge, { state: 'connected' });
  return { centre, link, edge };
}

async function mocked(behaviour: MockBehaviour, settings: string) {
  const remote = await startMockBroker(behaviour);
  onTestFinished(remote.close);
  const edge = await startReloadable(LISTENER + TOPICS + bridgeTo(remote.port, settings));
  const levels = () => remote.accepted.map(({ qos }) => qos);
  return { remote, edge, levels };
}

it('crosses once and in order between two hubs, in both directions, while the link keeps breaking', async () => {
  const { centre, link, edge } = await linked();
  link.isDown = true;
  link.cut();
  await Promise.all([publish(edge, 'up/n', numbers(500)), publish(centre, 'down/n', numbers(500))]);
  let segments = 0;
  link.onReturned = () => void (++segments % 5 === 0 && link.connections < 20 && link.cut());
  link.isDown = false;
  await Promise.all([holds(centre, 'up', numbers(500)), holds(edge, 'down', numbers(500))]);
  await reaches(edge, { lag: 0, dropped: 0 });
  expect(await valuesOf(centre, 'up')).toEqual(numbers(500));
  expect(link.connections).toBeGreaterThan(3);
});

it('keeps the order and the levels of a mixed stream', async () => {
  const { centre, edge } = await linked();
  for (const [source, target, topic] of [
    [edge, centre, 'up/n'],
    [centre, edge, 'down/n'],
  ] as const) {
    const watcher = await connect(target.portOf('mqtt'), {});
    await subscribe(watcher, { topic, qos: 2 });
    const device = await connect(source.portOf('mqtt'), {});
    const sent = numbers(30).map((payload, index) => ({ payload, qos: index % 3, messageId: index + 1 }));
    for (const fields of sent) device.send(publishPacket(topic, fields));
    for (const { payload, qos } of sent)
      expect(await watcher.expect('publish')).toMatchObject({ payload: Buffer.from(payload), qos });
  }
});

it('keeps an explicit qos = 1 as the maximum between two hubs', async () => {
  const { centre, edge } = await linked(`${FILTERS}qos = 1`);
  for (const [source, target, topic] of [
    [edge, centre, 'up/n'],
    [centre, edge, 'down/n'],
  ] as const) {
    const watcher = await connect(target.portOf('mqtt'), {});
    await subscribe(watcher, { topic, qos: 2 });
    await publish(source, topic, ['1']);
    expect(await watcher.expect('publish')).toMatchObject({ qos: 1 });
  }
});

it('releases the packet identifiers that the centre holds from before a restore of the edge', async () => {
  const centre = await startReloadable(LISTENER + TOPICS);
  const properties = { sessionExpiryInterval: 600 };
  const earlier = await connect(centre.portOf('mqtt'), { clientId: 'edge', clean: false, properties });
  for (const messageId of [1, 2, 3]) {
    earlier.send(publishPacket('other', { payload: 'old', qos: 2, messageId }));
    await earlier.expect('pubrec');
  }
  const edge = await startReloadable(LISTENER + TOPICS + bridgeTo(centre.portOf('mqtt'), FILTERS));
  await publish(edge, 'up/n', numbers(5));
  await holds(centre, 'up', numbers(5));
});

it('stores a new inbound message whose identifier the broker never released, but not a repetition', async () => {
  const { remote, edge } = await mocked({}, QOS_2);
  const sendOnNextConnection = async (payload: string, dup: boolean) => {
    const count = remote.connections.length;
    remote.connections.at(-1)!.socket.destroy();
    await expect.poll(() => remote.connects.length).toBe(count + 1);
    await reaches(edge, { state: 'connected' });
    const { socket, send } = remote.connections.at(-1)!;
    socket.removeAllListeners('data');
    const answered = new Promise((resolve) => socket.once('data', resolve));
    send({ cmd: 'publish', topic: 'down/n', payload, qos: 2, messageId: 9, dup, retain: false });
    expect(await answered).toEqual(Buffer.of(0x50, 2, 0, 9));
  };
  await reaches(edge, { state: 'connected' });
  await sendOnNextConnection('first', false);
  await sendOnNextConnection('first', true);
  await sendOnNextConnection('second', false);
  expect(await valuesOf(edge, 'down')).toEqual(['first', 'second']);
});

it('releases the messages in flight that a reset skips', async () => {
  const [sent, released]: number[][] = [[], []];
  const { edge } = await mocked(
    {
      publish: ({ messageId }) => (sent.push(messageId!) ? 'ignore' : 0),
      release: (id) => released.push(id) > 0,
    },
    QOS_2,
  );
  await publish(edge, 'up/n', numbers(3));
  await expect.poll(() => sent).toHaveLength(3);
  await runCommand({ broker: edge.broker, url: edge.adminUrl }, 'bridges reset up --to latest');
  await reaches(edge, { state: 'connected', lag: 0 });
  expect(released).toEqual(sent);
});

it("does not wait for PUBCOMP on a slow link, up to the broker's Receive Maximum", async () => {
  const withheld: (() => void)[] = [];
  const { remote, edge } = await mocked(
    {
      connack: () => ({ properties: { receiveMaximum: 20 } }),
      release: (messageId, { send }) =>
        !withheld.push(() => send({ cmd: 'pubcomp', messageId, reasonCode: 0 })),
    },
    `${QOS_2}inflight_max = 5`,
  );
  await publish(edge, 'up/n', numbers(30));
  await expect.poll(() => withheld).toHaveLength(20);
  expect(remote.payloads()).toEqual(numbers(20));
  for (const complete of withheld.splice(0)) complete();
  await expect.poll(remote.payloads).toEqual(numbers(30));
});

it('retries a held message before a later one of its topic, so that the newest arrives last', async () => {
  let isAllowed = false;
  const { remote, edge } = await mocked({ publish: () => (isAllowed ? 0 : 0x87) }, QOS_2);
  await publish(edge, 'up/valve', ['open']);
  await reaches(edge, { held: { count: 1 } });
  isAllowed = true;
  await publish(edge, 'up/valve', ['close']);
  await reaches(edge, { lag: 0 });
  expect(remote.payloads()).toEqual(['open', 'close']);
});

it('skips a denied message, and sends the others once', async () => {
  const { remote, edge } = await mocked(
    { publish: ({ payload }) => (String(payload) === '1' ? 0x99 : 0) },
    QOS_2,
  );
  await publish(edge, 'up/n', numbers(4));
  await reaches(edge, { lag: 0, dropped: 1 });
  expect(remote.payloads()).toEqual(['0', '2', '3']);
});

it('skips a message over which a broker with QoS 2 always disconnects', async () => {
  const { remote, edge, levels } = await mocked(
    { publish: ({ topic }) => (topic === 'up/bad' ? 'close' : 0) },
    QOS_2,
  );
  await publish(edge, 'up/n', ['0']);
  await reaches(edge, { sent: 1, lag: 0 });
  await publish(edge, 'up/bad', ['x']);
  await publish(edge, 'up/n', ['1', '2', '3']);
  await reaches(edge, { lag: 0, dropped: 1 });
  expect([remote.payloads(), levels()]).toEqual([numbers(4), [2, 2, 2, 2]]);
});

const DISCONNECTING: MockBehaviour = {
  publish: ({ qos }) => (qos === 2 ? 'close' : 0),
  subscribe: (filters, _connection, qos) => (qos === 2 ? 'close' : filters.map(() => qos)),
};

it.each([
  ['by default', FILTERS, {}],
  ['that announces its maximum', QOS_2, { connack: () => ({ properties: { maximumQoS: 1 } }) }],
  ['that keeps no session', QOS_2, { connack: () => ({ properties: { sessionExpiryInterval: 0 } }) }],
])('sends QoS 1 to another broker %s', async (_title, settings, behaviour) => {
  const { remote, edge, levels } = await mocked({ ...DISCONNECTING, ...behaviour }, settings);
  await publish(edge, 'up/n', numbers(3));
  await reaches(edge, { sent: 3, lag: 0, failures: 0 });
  expect([levels(), remote.connects.length]).toEqual([[1, 1, 1], 1]);
});

it.each([
  ['disconnects', DISCONNECTING],
  ['answers 0x9B', { publish: ({ qos }) => (qos === 2 ? 0x9b : 0) } satisfies MockBehaviour],
])('skips nothing if a broker %s at QoS 2', async (_title, behaviour) => {
  const { remote, edge } = await mocked(behaviour, QOS_2);
  await publish(edge, 'up/n', ['0', '1']);
  await publish(edge, 'up/n', ['2', '3'], 1);
  await reaches(edge, {
    lag: 0,
    dropped: 0,
    refusedFilters: [],
    notes: [expect.stringContaining('Limited to QoS 1')],
  });
  expect(remote.payloads().slice(-4)).toEqual(numbers(4));
  expect(edge.events).toContain('mqtt-bridge-qos-lowered');
});

it('refuses qos = 2 with clean_session', async () => {
  const settings = bridgeTo(1883, `${QOS_2}clean_session = true`);
  const hub = await startReloadable(LISTENER);
  expect(await hub.reload(LISTENER + settings)).toEqual([
    expect.stringContaining('cannot be 2 with clean_session'),
  ]);
});
