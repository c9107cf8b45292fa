// `[[bridge]]` against brokers that refuse messages, filters and sessions.
import type { TLSSocket } from 'node:tls';
import mqttPacket from 'mqtt-packet';
import { expect, it, onTestFinished } from 'vitest';
import { createCertificates } from '../helpers/certificates.ts';
import { SkippingClock } from '../helpers/clocks.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { type MockBehaviour, type MockConnection, startMockBroker } from '../helpers/mock-broker.ts';
import { connectPacket } from '../helpers/mqtt-operations.ts';
import { rawMqtt } from '../helpers/raw-mqtt.ts';
import { serve } from '../protocols/mqtt/front-end-fixture.ts';
import { runCommand } from '../src/cli/run-command.ts';
import { startReloadable } from '../src/lifecycle/reloadable-hub.ts';
import { BOTH_WAYS, bridgeTo, clientOf, LISTENER, reaches } from './bridge-fixture.ts';

const PUBLISH = { cmd: 'publish', qos: 0, retain: false, dup: false } as const;

async function mockBroker(behaviour: MockBehaviour) {
  const broker = await startMockBroker(behaviour);
  onTestFinished(broker.close);
  return broker;
}

async function bridged(behaviour: MockBehaviour, settings = BOTH_WAYS, options = {}) {
  const remote = await mockBroker(behaviour);
  const edge = await startReloadable(LISTENER + bridgeTo(remote.port, settings), options);
  const metrics = async () => (await fetch(`${edge.adminUrl}/metrics`)).text();
  await reaches(edge, { state: 'connected' });
  return { remote, edge, metrics };
}

it.each([
  ['PUBACK 0x95', 0x95],
  ['disconnecting', 'close'],
  ['ignoring it', 'ignore'],
] as const)(
  'skips a retained message that a broker without sessions refuses by %s',
  async (_title, refusal) => {
    const clock = new SkippingClock();
    const { remote, edge } = await bridged(
      {
        connack: () => ({ sessionPresent: false }),
        publish({ topic }) {
          if (topic !== 'plant/bad') return 0;
          // With a short real timeout, a pause of this process would make the other messages fail too.
          if (refusal === 'ignore') clock.skip(10_001);
          return refusal;
        },
      },
      `${BOTH_WAYS}ack_timeout = "10s"`,
      { clock },
    );
    const device = await clientOf(edge);
    await device.publish('plant/a', 'before');
    await reaches(edge, { sent: 1 });
    await device.publish('plant/bad', 'refused', { retain: true });
    await device.publish('plant/a', 'after');
    await reaches(edge, {
      state: 'connected',
      sent: 2,
      dropped: 1,
      lag: 0,
      lastRefusal: { topic: 'plant/bad' },
    });
    expect(remote.payloads().join()).toMatch(/^before(,after)+$/);
    expect(edge.events.filter((event) => event === 'mqtt-bridge-message-refused')).toHaveLength(1);
    if (refusal === 0x95) expect(remote.connects).toHaveLength(1);
  },
);

it.each([
  ['DISCONNECT Server busy', 'disconnect'],
  ['PUBACK Quota exceeded', 0x97],
] as const)('keeps a message that gets %s while other topics are accepted', async (_title, refusal) => {
  let refusalsLeft = 7;
  const { remote, edge } = await bridged({
    publish({ topic }, { send }) {
      if (topic !== 'plant/unavailable' || refusalsLeft-- <= 0) return 0;
      if (refusal !== 'disconnect') return refusal;
      send({ cmd: 'disconnect', reasonCode: 0x89 });
      return 'close';
    },
  });
  const device = await clientOf(edge);
  await Promise.all([device.publish('plant/unavailable', 'delayed'), device.publish('plant/a', 'other')]);
  await reaches(edge, { sent: 2, dropped: 0, lag: 0 });
  expect(remote.payloads()).toContain('delayed');
});

it.each([
  ['holds it', {}],
  ['closes the connection', { isUncertain: true }],
] as const)('keeps a message while a hub with one failed partition %s', async (_title, outcome) => {
  const { hub, frontEnd, port } = await serve();
  const [failed] = hub.topics.getOrCreate('failed').partitions;
  failed.rejection = { refused: 'timeout', message: 'the partition has no leader', ...outcome };
  const clock = new SkippingClock();
  const settings = 'out = ["failed/#", "plant/#"]\nack_timeout = "10s"';
  const edge = await startReloadable(LISTENER + bridgeTo(port, settings), { clock });
  await reaches(edge, { state: 'connected' });
  const device = await clientOf(edge);
  await Promise.all([device.publish('failed/a', 'delayed'), device.publish('plant/a', 'other')]);
  let timedOutCount = 0;
  const hasRetriedOrSkipped = () => {
    const [, connectCount, , publishCount] = frontEnd.counters.received;
    // Once per attempt, because a skip during the following ping would look like a stalled link.
    if (frontEnd.counters.publishesWaiting > 0 && publishCount > timedOutCount) {
      timedOutCount = publishCount;
      clock.skip(10_001);
    }
    return connectCount > 7 || edge.events.includes('mqtt-bridge-message-refused');
  };
  await expect.poll(hasRetriedOrSkipped, { interval: 20, timeout: 20_000 }).toBe(true);
  failed.rejection = undefined;
  hub.clock.advance(5000);
  await reaches(edge, { sent: 2, dropped: 0, lag: 0 });
  expect(failed.logEndOffset).toBeGreaterThan(0);
});

it('slows down on Quota exceeded without reconnecting', async () => {
  let isOverQuota = true;
  const { remote, edge, metrics } = await bridged({ publish: () => (isOverQuota ? 0x97 : 0) });
  const device = await clientOf(edge);
  for (const payload of 'abc') await device.publish('plant/a', payload);
  await reaches(edge, { throttledRate: 50, retrying: { reason: 'Quota exceeded (0x97)' }, lag: 3 });
  expect(await metrics()).toContain('polylog_mqtt_bridge_throttled{bridge="up"} 1');
  isOverQuota = false;
  await reaches(edge, { sent: 3, dropped: 0, lag: 0 });
  expect(remote.payloads().slice(-3)).toEqual(['a', 'b', 'c']);
  expect(remote.connects).toHaveLength(1);
});

it('subscribes to 8 filters at a time, reports the refused ones and keeps sending', async () => {
  const filters = ['denied', 'fatal', ...'abcdefghij'];
  const granted = new Set<string>();
  let deniedCode = 0x87;
  const { remote, edge, metrics } = await bridged(
    {
      subscribe(requested) {
        if (requested.length > 8 || requested.includes('fatal')) return 'close';
        for (const filter of requested) granted.add(filter);
        return requested.map((filter) => (filter === 'denied' ? deniedCode : 1));
      },
    },
    `out = ["plant/#"]\nin = ${JSON.stringify(filters)}`,
  );
  await (await clientOf(edge)).publish('plant/a', 'sent');
  await reaches(edge, {
    sent: 1,
    notes: expect.arrayContaining(['Filter "denied" is refused: Not authorized (0x87)']),
  });
  expect(await metrics()).toContain('polylog_mqtt_bridge_filters_refused{bridge="up"} 2');
  expect([granted.size, remote.payloads()[0]]).toEqual([11, 'sent']);
  const listing = await runCommand({ broker: edge.broker, url: edge.adminUrl }, 'bridges list');
  expect(listing.out).toContain('up: Filter "denied" is refused');
  deniedCode = 1;
  await reaches(edge, { refusedFilters: [{ filter: 'fatal' }] });
});

it('reports a shortened or lost session and oversized messages, unless the session is clean', async () => {
  const { remote, edge } = await bridged({
    connack: () => ({ sessionPresent: false, properties: { sessionExpiryInterval: 3600 } }),
  });
  expect(remote.connects[0]?.properties).not.toHaveProperty('maximumPacketSize');
  await reaches(edge, { sessionsLost: 0, remoteSessionExpirySeconds: 3600 });
  const { send, socket } = remote.connections[0]!;
  for (const mebibytes of [1.5, 17]) {
    const topic = `plant/${mebibytes}`;
    send({
      ...PUBLISH,
      topic,
      payload: Buffer.alloc(mebibytes * 2 ** 20),
      retain: true,
      qos: 1,
      messageId: 1,
    });
    await reaches(edge, { lastRefusal: { direction: 'in', topic } });
  }
  send({ ...PUBLISH, topic: 'plant/small', payload: 'stored' });
  await reaches(edge, { received: 1, dropped: 2 });
  socket.destroy();
  await reaches(edge, { state: 'connected', sessionsLost: 1 });
  expect(edge.events.filter((event) => event.startsWith('mqtt-bridge-session'))).toEqual([
    'mqtt-bridge-session-shortened',
    'mqtt-bridge-session-lost',
  ]);

  await edge.reload(
    LISTENER + bridgeTo(remote.port, `${BOTH_WAYS}clean_session = true\noutgoing_retain = false`),
  );
  await (await clientOf(edge)).publish('plant/a', 'state', { retain: true });
  await reaches(edge, { sent: 1, sessionsLost: 0 });
  expect(remote.connects.at(-1)).toMatchObject({ clean: true, properties: { sessionExpiryInterval: 0 } });
  expect(remote.accepted).toMatchObject([{ retain: false }]);
});

it('drops its echo but not a reply, and keeps the order of user properties in both directions', async () => {
  const pairs = Buffer.from(
    '\x26\0\x01b\0\0\x26\0\x012\0\x01x\x26\0\x01b\0\x01y\x26\0\x011\0\x01z',
    'latin1',
  );
  const publishWithPairs = (topic: string) => {
    const body = [0, topic.length, ...Buffer.from(topic), pairs.length, ...pairs, 0x21];
    return Buffer.of(0x30, body.length, ...body);
  };
  const { remote, edge } = await bridged(
    {
      publish(packet, { send }) {
        send(packet);
        send({ ...packet, topic: 'reply/a' });
        return 0;
      },
    },
    'out = ["plant/#"]\nin = ["plant/#", "reply/#"]',
  );
  const device = await rawMqtt(edge.portOf('mqtt'), 5);
  device.send(connectPacket(5, {}), {
    cmd: 'subscribe',
    messageId: 1,
    subscriptions: [{ topic: 'plant/in', qos: 0 }],
  });
  await device.expect('connack');
  await device.expect('suback');
  const [atDevice, atRemote] = [device.socket, remote.connections[0]!.socket].map((socket) => {
    const chunks: Buffer[] = [];
    socket.on('data', (chunk: Buffer) => chunks.push(chunk));
    return () => Buffer.concat(chunks).includes(pairs);
  });
  device.send(publishWithPairs('plant/out'));
  await reaches(edge, { sent: 1, received: 1, dropped: 1 });
  remote.connections[0]!.socket.write(publishWithPairs('plant/in'));
  await device.expect('publish');
  expect([atDevice!(), atRemote!()]).toEqual([true, true]);
});

it('fetches the retained messages that the broker dropped from its queue', async () => {
  const topics = Array.from({ length: 130 }, (_, index) => `plant/${index}`);
  const { edge, remote } = await bridged({
    subscribe(filters, { socket }) {
      const listed = filters.flatMap((filter) => (filter === 'plant/#' ? topics : filter));
      const packets = listed
        .slice(0, filters.length > 1 ? undefined : 110)
        .map((topic) =>
          mqttPacket.generate({ ...PUBLISH, topic, payload: 'x', retain: true }, { protocolVersion: 5 }),
        );
      socket.write(Buffer.concat(packets));
      return filters.map(() => 0);
    },
  });
  await reaches(edge, { received: 130, retainedCheck: { state: 'complete', recovered: 20 } });
  expect(remote.connects[1]).toMatchObject({ clientId: expect.stringMatching(/-up-retained$/), clean: true });
});

it('replaces outdated retained messages after a lost session, even if the first check is interrupted', async () => {
  let topics = ['plant/129'];
  let payload = 'outdated';
  let isSessionLost = false;
  let interruptionsLeft = 1;
  let isCheck = false;
  let main: MockConnection | undefined;
  const { edge, remote } = await bridged(
    {
      connack({ clean }) {
        isCheck = clean === true;
        const sessionPresent = !isSessionLost;
        isSessionLost = false;
        return { sessionPresent };
      },
      subscribe(filters, connection) {
        const { socket } = connection;
        if (!isCheck) main = connection;
        if (isCheck && interruptionsLeft-- > 0) {
          main!.socket.destroy();
          return 'close';
        }
        const listed = filters.flatMap((filter) => (filter === 'plant/#' ? topics : filter));
        for (const topic of listed.slice(0, isCheck ? undefined : 110))
          socket.write(
            mqttPacket.generate({ ...PUBLISH, topic, payload, retain: true }, { protocolVersion: 5 }),
          );
        return filters.map(() => 0);
      },
    },
    'in = ["plant/#"]',
  );
  await reaches(edge, { received: 1 });
  topics = Array.from({ length: 130 }, (_, index) => `plant/${index}`);
  payload = 'current';
  isSessionLost = true;
  remote.connections[0]!.socket.destroy();
  await reaches(edge, { retainedCheck: { state: 'complete' } });
  const device = await clientOf(edge);
  const retained = await Promise.all(topics.map(() => device.next()));
  expect(retained).toMatchObject(topics.map(() => ({ payload: 'current' })));
});

it('verifies a common name that is an IP address or a serial number, and offers ALPN', async () => {
  const directory = temporaryDirectory();
  onTestFinished(() => directory.remove());
  const certificates = await createCertificates(directory.path);
  const edge = await startReloadable('');
  for (const name of ['192.0.2.7', '01S00C123400001']) {
    const { cert, key } = await certificates.renew({ subject: [{ CN: [name] }], altNames: [] });
    const remote = await mockBroker({ tls: { cert, key, ALPNProtocols: ['x-amzn-mqtt-ca'] } });
    const attempt = (serverName: string) => {
      const tls = `tls = { ca = ${JSON.stringify(certificates.caFile)}, alpn = "x-amzn-mqtt-ca", server_name = "${serverName}" }`;
      return edge.reload(bridgeTo(remote.port, BOTH_WAYS + tls, 'mqtts').replace('20ms', '1s'));
    };
    await attempt(`${name}0`);
    await reaches(edge, { error: expect.stringContaining('does not match') });
    expect(remote.connects).toEqual([]);
    await attempt(name);
    await reaches(edge, { state: 'connected' });
    expect((remote.connections.at(-1)!.socket as TLSSocket).alpnProtocol).toBe('x-amzn-mqtt-ca');
  }
});
