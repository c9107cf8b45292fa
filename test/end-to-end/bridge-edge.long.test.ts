// A gateway's bridge to a central hub: outages, missing rules, clones, resets and the size on the wire.
import { expect, it, onTestFinished, vi } from 'vitest';
import { LocalSession } from '../../protocols/mqtt/bridge/local-session.ts';
import { RetainedMessages } from '../../protocols/mqtt/delivery/retained/retained-messages.ts';
import { nodeFileSystem } from '../../storage/index.ts';
import { SkippingClock } from '../helpers/clocks.ts';
import { type MockBehaviour, startMockBroker } from '../helpers/mock-broker.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { startPoorLink } from '../helpers/poor-link.ts';
import { eventually } from '../helpers/wait.ts';
import { runCommand } from '../src/cli/run-command.ts';
import { type ReloadableHub, startReloadable } from '../src/lifecycle/reloadable-hub.ts';
import { bridgeTo, clientOf, itemsOf, LISTENER, reaches, readingsOf } from './bridge-fixture.ts';

const OUT = 'out = ["plant/#"]\n';
const STORING = `${OUT}store_and_forward = true\n`;

async function linked(settings: string, edgeOptions = {}) {
  const centre = await startReloadable(LISTENER);
  const link = await startPoorLink(centre.portOf('mqtt'));
  onTestFinished(link.close);
  link.isDown = true;
  const edge = await startReloadable(LISTENER + bridgeTo(link.port, settings), edgeOptions);
  return { centre, link, edge };
}

async function mocked(behaviour: MockBehaviour, settings = OUT, edgeOptions = {}) {
  const remote = await startMockBroker(behaviour);
  onTestFinished(remote.close);
  return { remote, edge: await startReloadable(LISTENER + bridgeTo(remote.port, settings), edgeOptions) };
}

/** Resolves when the readings, of 36 bytes each, are stored. */
async function publishReadings(hub: ReloadableHub, count: number, qos: 0 | 1): Promise<string[]> {
  const device = await clientOf(hub);
  const values = Array.from({ length: count }, (_, index) => String(index).padStart(36, '.'));
  for (let start = 0; start < count; start += 500)
    await Promise.all(
      values
        .slice(start, start + 500)
        .map((value) => device.publish('plant/boiler/temperature', value, { qos })),
    );
  await device.publish('plant-local', 'acknowledged after the readings');
  return values;
}

const problemsOf = async (hub: ReloadableHub) =>
  (await itemsOf<{ kind: string }>(hub, 'problems')).map(({ kind }) => kind);

async function reset({ broker, adminUrl: url }: ReloadableHub, flags: string): Promise<string> {
  const { out, err } = await runCommand({ broker, url }, `bridges reset up ${flags}`);
  return out + err;
}

it('counts the QoS 0 messages of an outage as dropped', async () => {
  const { link, edge } = await linked(OUT);
  await publishReadings(edge, 100, 0);
  link.isDown = false;
  await reaches(edge, { state: 'connected', sent: 0, dropped: 100, droppedOffline: 100 });
});

it('counts the QoS 0 messages that it had yet to read when the link failed', async () => {
  const { remote, edge } = await mocked({ publish: () => 'ignore' }, `${OUT}inflight_max = 1`);
  await reaches(edge, { state: 'connected' });
  await (await clientOf(edge)).publish('plant/boiler/temperature', 'fills the window');
  await publishReadings(edge, 6000, 0);
  remote.connections[0]!.socket.destroy();
  await reaches(edge, { sent: 0, dropped: 6000 });
});

it('counts the QoS 0 messages that arrive while a reset holds its session', async () => {
  const { link, edge } = await linked(OUT);
  await publishReadings(edge, 1, 0);
  const { positions } = LocalSession.prototype;
  const spy = vi.spyOn(LocalSession.prototype, 'positions').mockImplementation(async function () {
    const connected = await positions.call(this);
    if (connected === undefined) return undefined;
    spy.mockRestore();
    await publishReadings(edge, 100, 0);
    return connected;
  });
  onTestFinished(() => spy.mockRestore());
  await reset(edge, '--to earliest --dry-run');
  link.isDown = false;
  await reaches(edge, { state: 'connected', sent: 0, droppedOffline: 101 });
});

it('counts the inbound QoS 0 messages that a full disk refuses', async () => {
  const freeBytes = vi.spyOn(nodeFileSystem, 'freeBytes').mockResolvedValue(6 * 2 ** 20);
  onTestFinished(() => freeBytes.mockRestore());
  const settings = 'in = ["plant/#"]\nretained_check = false\n[[topic]]\nname = "plant"';
  const { remote, edge } = await mocked({}, settings);
  await reaches(edge, { state: 'connected' });
  const { socket, send } = remote.connections[0]!;
  socket.cork();
  for (const qos of [0, 1, 0]) send({ cmd: 'publish', topic: 'plant/a', payload: '1', qos, messageId: 1 });
  socket.uncork();
  await reaches(edge, { received: 0, dropped: 2 });
});

it('forwards queued and live QoS 0 messages with their times, in 103 bytes each', async () => {
  const { centre, link, edge } = await linked(STORING);
  await publishReadings(edge, 100, 0);
  await reaches(edge, { queued: 100 });
  link.isDown = false;
  await reaches(edge, { sent: 100, dropped: 0, lag: 0 });
  link.sentBytes = 0;
  await publishReadings(edge, 1, 0);
  await reaches(edge, { sent: 101 });
  expect(link.sentBytes).toBe(103);
  const readings = await readingsOf(edge, 'plant');
  expect(readings).toHaveLength(101);
  expect(await readingsOf(centre, 'plant')).toEqual(readings);
});

it('delivers the readings of an edge whose clock is a year ahead', async () => {
  const clock = Object.assign(new SkippingClock(), { skewMs: 365 * 86_400_000 });
  const { centre, link, edge } = await linked(STORING, { clock });
  link.isDown = false;
  await publishReadings(edge, 3, 1);
  await reaches(edge, { sent: 3, dropped: 0 });
  expect(
    (await readingsOf(centre, 'plant')).filter(({ timestampMs }) => timestampMs <= Date.now()),
  ).toHaveLength(3);
  expect(await (await fetch(`${centre.adminUrl}/metrics`)).text()).toContain(
    'polylog_mqtt_timestamps_replaced_total 3',
  );
});

it.each([
  [0x87, 1100],
  [0x90, 3],
  [0x99, 3],
])('holds its backlog with a problem while every PUBACK has code %i', async (code, count) => {
  let answer = code;
  const { remote, edge } = await mocked({ publish: () => answer });
  const values = await publishReadings(edge, count, 1);
  await reaches(edge, { held: { count: Math.min(count, 1024) }, queued: count, dropped: 0 });
  expect(await problemsOf(edge)).toContain('bridge-held');
  answer = 0;
  await reaches(edge, { sent: count, dropped: 0, lag: 0 });
  expect(remote.payloads()).toEqual(values);
  expect(await problemsOf(edge)).not.toContain('bridge-held');
});

/** Publishes a large and a small message. The connection closes `afterMs` into each upload of the large one. */
async function withCutUploads(settings: string, afterMs: number) {
  const clock = new SkippingClock();
  const link = { cuts: 0, isRepaired: false };
  const publish: MockBehaviour['publish'] = ({ topic }) => {
    if (topic !== 'plant/image' || link.isRepaired) return 0;
    link.cuts++;
    clock.skip(afterMs);
    return 'close';
  };
  const { remote, edge } = await mocked({ publish }, settings, { clock });
  const device = await mqttJsOn(edge.portOf('mqtt'), 5, { keepalive: 0 });
  await device.publishAsync('plant/image', 'x'.repeat(250_000), { qos: 1 });
  await device.publishAsync('plant/a', 'later', { qos: 1 });
  await device.endAsync();
  return { remote, edge, link };
}

it.each([
  [OUT, 20_000],
  [STORING, 0],
])('with %j, holds a message whose upload is always cut after %i ms', async (settings, afterMs) => {
  const { remote, edge, link } = await withCutUploads(settings, afterMs);
  await eventually(() => link.cuts > 12);
  await reaches(edge, { held: { count: 1, topic: 'plant/image' }, dropped: 0 });
  expect(await problemsOf(edge)).toContain('bridge-held');
  link.isRepaired = true;
  await reaches(edge, { sent: 2, dropped: 0, lag: 0, notes: [] });
  expect(remote.accepted).toMatchObject([{ topic: 'plant/image' }, { topic: 'plant/a' }]);
});

it('skips a held upload once it exceeds max_packet_size', async () => {
  const { remote, edge } = await withCutUploads(STORING, 0);
  await reaches(edge, { held: { count: 1 } });
  const limited = bridgeTo(remote.port, `${STORING}max_packet_size = "100KiB"`);
  expect(await edge.reload(LISTENER + limited)).toEqual(['bridge.up']);
  await reaches(edge, { sent: 1, dropped: 1, lag: 0 });
});

it('skips a large message that the broker refuses by disconnecting at once', async () => {
  const { edge } = await withCutUploads(OUT, 0);
  await reaches(edge, { sent: 1, dropped: 1, lag: 0 });
});

it('follows the copy of a retained message with the newer last value of its topic', async () => {
  const remote = await startMockBroker({ connack: () => ({ sessionPresent: false }) });
  onTestFinished(remote.close);
  const toml = `${LISTENER}[mqtt]\nlast_values = true\n`;
  const edge = await startReloadable(toml);
  const device = await clientOf(edge);
  await device.publish('plant/plain', 'not copied');
  await device.publish('plant/state', 'state', { retain: true });
  await device.publish('plant/mixed', 'old', { retain: true });
  await device.publish('plant/mixed', 'new');
  await edge.reload(toml + bridgeTo(remote.port, STORING));
  await reaches(edge, { sent: 3, lag: 0 });
  remote.connections[0]!.socket.destroy();
  await reaches(edge, { sent: 6, lag: 0 });
  const copy = ['old true', 'new false'];
  const mixed = remote.accepted.filter(({ topic }) => topic === 'plant/mixed');
  expect(mixed.map(({ payload, retain }) => `${payload} ${retain}`)).toEqual([...copy, ...copy]);
});

it.each([
  ['repeats its last values after retained messages that could not be read', true, ['new', 'old', 'new']],
  ['does not repeat its last values otherwise', false, ['old', 'new']],
])('a bridge that reconnects %s', async (_title, isUnreadable, expected) => {
  onTestFinished(() => void vi.restoreAllMocks());
  // A small window lets the link fail in the middle of a few last values.
  const { resume } = LocalSession.prototype;
  vi.spyOn(LocalSession.prototype, 'resume').mockImplementation(function () {
    return resume.call(this, 1);
  });
  let lastValueCount = 0;
  const remote = await startMockBroker({
    publish: ({ retain }) => (!retain && ++lastValueCount === 2 ? 'close' : 0),
  });
  onTestFinished(remote.close);
  const toml = `${LISTENER}[mqtt]\nlast_values = true\n`;
  const edge = await startReloadable(toml);
  const device = await clientOf(edge);
  for (const name of 'abcde') {
    await device.publish(`plant/${name}`, 'old', { retain: true });
    await device.publish(`plant/${name}`, 'new');
  }
  if (isUnreadable)
    vi.spyOn(RetainedMessages.prototype, 'read').mockRejectedValueOnce(new Error('unreadable'));
  await edge.reload(toml + bridgeTo(remote.port, STORING));
  await eventually(() => expect(remote.accepted.at(-1)).toMatchObject({ topic: 'plant/e', retain: false }));
  const first = remote.accepted.filter(({ topic }) => topic === 'plant/a');
  expect(first.map(({ payload }) => String(payload))).toEqual(expected);
});

it('sends QoS 0 messages past a held one, which a reset skips', async () => {
  const { edge } = await mocked({ publish: ({ qos }) => (qos > 0 ? 0x87 : 0) });
  await publishReadings(edge, 1, 1);
  await reaches(edge, { held: { count: 1 } });
  await publishReadings(edge, 3000, 0);
  await reaches(edge, { sent: 3000, dropped: 0, queued: 1 });
  expect(await reset(edge, '--to latest --topic plant')).toMatch(/plant +0 +0 +3001/);
  await reaches(edge, { state: 'connected', queued: 0, notes: [] });
});

it('sends a period again, also from before the bridge existed and during an outage', async () => {
  const { centre, link, edge } = await linked('out = ["other/#"]');
  await publishReadings(edge, 10, 0);
  await edge.reload(LISTENER + bridgeTo(link.port, STORING));
  expect(await reset(edge, '--to earliest --dry-run')).toMatch(/plant +0 +10 +0/);
  expect(await reset(edge, '--to offset:4')).toMatch(/plant +0 +10 +4/);
  link.isDown = false;
  await reaches(edge, { sent: 6, lag: 0 });
  expect(await reset(edge, '--to time:-1h')).toMatch(/plant +0 +10 +0/);
  await reaches(edge, { sent: 16, lag: 0, dropped: 0 });
  const readings = await readingsOf(edge, 'plant');
  expect(await readingsOf(centre, 'plant')).toEqual([...readings.slice(4), ...readings]);
});

it.each([
  ['new', OUT, 2],
  ['new', 'in = ["commands/#"]\n', 2],
  ['existing', OUT, 1],
])('under two prefixes, the %s bridge with %j has %i client IDs', async (age, filters, idCount) => {
  const remote = await startMockBroker({});
  onTestFinished(remote.close);
  const edge = await startReloadable(LISTENER);
  if (age === 'existing') {
    const session = { clientId: '$bridge/up', clean: false, properties: { sessionExpiryInterval: 3600 } };
    await (await mqttJsOn(edge.portOf('mqtt'), 5, session)).endAsync();
  }
  for (const site of [1, 2, 1]) {
    await edge.reload(LISTENER + bridgeTo(remote.port, `${filters}remote_prefix = "site/${site}/"`));
    await reaches(edge, { state: 'connected' });
  }
  const ids = new Set(remote.connects.map(({ clientId }) => clientId));
  expect(ids.size).toBe(idCount);
  expect(ids.has(`polylog-${edge.broker.hub.cluster.clusterId}-up`)).toBe(age === 'existing');
});

it('reports repeated takeovers', async () => {
  const settings = `${OUT}client_id = "cloned"`;
  const { link, edge } = await linked(settings);
  await startReloadable(bridgeTo(link.port, settings));
  link.isDown = false;
  await expect.poll(() => problemsOf(edge), { timeout: 10_000 }).toContain('bridge-taken-over');
});

it('recognises the long loop marker of earlier releases', async () => {
  const { edge } = await mocked({});
  const userProperties = { 'polylog.via': `${edge.broker.hub.cluster.clusterId}/up/out` };
  await (await clientOf(edge)).publish('plant/a', 'looped', { properties: { userProperties } });
  await reaches(edge, { sent: 0, dropped: 1 });
});

it.each([
  ['mqtt', 'mqtt'],
  ['ws', 'mqtt-ws'],
])('keeps its %s connection through a download that outlasts ack_timeout', async (scheme, protocol) => {
  const centre = await startReloadable(
    `${LISTENER}[[listener]]\nname = "edges"\nprotocol = "${protocol}"\nbind = "127.0.0.1:0"`,
  );
  const link = await startPoorLink(centre.portOf('edges'), { bytesPerSecond: 250_000 });
  onTestFinished(link.close);
  const clock = new SkippingClock();
  const settings = `${OUT}in = ["commands/#"]`;
  const edge = await startReloadable(LISTENER + bridgeTo(link.port, settings, scheme), { clock });
  await publishReadings(edge, 1, 1);
  await reaches(edge, { sent: 1 });
  const device = await mqttJsOn(edge.portOf('mqtt'), 5, { keepalive: 0 });
  onTestFinished(() => device.endAsync(true));
  await (await clientOf(centre)).publish('commands/firmware', 'x'.repeat(250_000));
  await device.publishAsync('plant/a', 'behind the download', { qos: 1 });
  // On the edge's clock, the download takes up to three minutes. A delayed burst of segments counts as one.
  let skipping: NodeJS.Immediate | undefined;
  link.onReturned = () => {
    clearImmediate(skipping);
    skipping = setImmediate(() => clock.skip(1000));
  };
  await reaches(edge, { sent: 2, received: 1, failures: 0 });
  expect(link.connections).toBe(1);
});

it("completes a WebSocket upload that outlasts the centre's Keep Alive timeout", async () => {
  const clock = new SkippingClock();
  const listener = '[[listener]]\nname = "edges"\nprotocol = "mqtt-ws"\nbind = "127.0.0.1:0"';
  const centre = await startReloadable(listener, { clock });
  const link = await startPoorLink(centre.portOf('edges'), { bytesPerSecond: 250_000 });
  onTestFinished(link.close);
  const edge = await startReloadable(LISTENER + bridgeTo(link.port, OUT, 'ws'));
  await reaches(edge, { state: 'connected' });
  await (await clientOf(edge)).publish('plant/image', 'x'.repeat(250_000));
  for (let bytes = link.sentBytes; bytes < 200_000; bytes = link.sentBytes) {
    clock.skip(10_000);
    await eventually(() => link.sentBytes > bytes + 5000);
  }
  await reaches(edge, { sent: 1, failures: 0 });
  expect(link.connections).toBe(1);
});
