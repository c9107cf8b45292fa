// Conformance as seen by a well-behaved client. Clause numbers refer to MQTT 5 unless stated otherwise.
import type { IConnectPacket, IPublishPacket } from 'mqtt-packet';
import { describe, expect, it } from 'vitest';
import { type Connected, publish, subscribe, subscribeWith } from '../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../helpers/wait.ts';
import { type Serving, serve } from './front-end-fixture.ts';

type QoS = 0 | 1 | 2;
const QOS = [0, 1, 2] as const;

async function unsubscribe(client: Connected, ...unsubscriptions: string[]): Promise<void> {
  const messageId = client.nextPacketId();
  client.send({ cmd: 'unsubscribe', messageId, unsubscriptions });
  expect(await client.expect('unsuback')).toMatchObject({ messageId });
}

/** The next message, acknowledged. */
async function receive(client: Connected): Promise<IPublishPacket> {
  const packet = await client.expect('publish');
  const { messageId = 0 } = packet;
  if (packet.qos === 1) client.send({ cmd: 'puback', messageId });
  if (packet.qos === 2) {
    client.send({ cmd: 'pubrec', messageId });
    expect(await client.expect('pubrel')).toMatchObject({ messageId });
    client.send({ cmd: 'pubcomp', messageId });
  }
  return packet;
}

const summarize = ({ topic, payload, qos, retain }: IPublishPacket) => `${topic} ${payload} ${qos} ${retain}`;

/** Uses a ping round trip to assert that no other packet is pending. */
async function expectNoPackets(client: Connected): Promise<void> {
  client.send({ cmd: 'pingreq' });
  await client.expect('pingresp');
}

/** QoS 0 has no acknowledgement, so a ping shows that the broker has read the message. */
async function publishAndSync(
  client: Connected,
  topic: string,
  fields: Partial<IPublishPacket>,
): Promise<void> {
  await publish(client, topic, fields);
  if (fields.qos === 0) await expectNoPackets(client);
}

async function disconnect(client: Connected, properties: object = {}): Promise<void> {
  client.send({ cmd: 'disconnect', reasonCode: 0, properties });
  expect(await client.end()).toEqual([]);
}

/** CONNECT options for a persistent session in either protocol version. */
const PERSISTENT: Partial<IConnectPacket> = { clean: false, properties: { sessionExpiryInterval: 3600 } };

const willOf = (overrides: object = {}) => ({
  will: { topic: 'will', payload: Buffer.from('gone'), qos: 1 as const, retain: false, ...overrides },
});

/** Destroys the socket and waits until the broker has noticed. */
async function dropConnection(broker: Serving, client: Connected): Promise<void> {
  client.socket.destroy();
  await broker.expectAlive();
  await broker.expectAlive();
}

describe.each([4, 5] as const)('a client at protocol level %i', (version) => {
  it('receives messages of each QoS, in order [MQTT-4.6.0-6] [MQTT-4.3.1-1] [MQTT-4.3.2-1] [MQTT-4.3.3-1]', async () => {
    const { client } = await serve();
    const [device, peer] = [await client(version), await client(version)];
    expect(await subscribe(device, { topic: 'basic/#', qos: 2 })).toEqual([2]);
    for (const qos of QOS) await publishAndSync(peer, 'basic/x', { payload: `at ${qos}`, qos });
    for (const qos of QOS) expect(summarize(await receive(device))).toBe(`basic/x at ${qos} ${qos} false`);
    await expectNoPackets(device);
  });

  it('receives retained messages on subscribing, until they are cleared [MQTT-3.3.1-5] [MQTT-3.3.1-6] [MQTT-3.3.1-8]', async () => {
    const { client } = await serve();
    const [device, peer] = [await client(version), await client(version)];
    for (const qos of QOS)
      await publishAndSync(peer, `kept/${qos}`, { payload: `at ${qos}`, qos, retain: true });
    await subscribe(device, { topic: 'kept/+', qos: 2 });
    const seen: string[] = [];
    for (const _qos of QOS) seen.push(summarize(await receive(device)));
    expect(seen.sort()).toEqual(QOS.map((qos) => `kept/${qos} at ${qos} ${qos} true`));
    await unsubscribe(device, 'kept/+');
    for (const qos of QOS) await publishAndSync(peer, `kept/${qos}`, { payload: '', qos, retain: true });
    await subscribe(device, { topic: 'kept/+', qos: 2 });
    await expectNoPackets(device);
  });

  it('receives only the latest retained message [MQTT-3.3.1-5]', async () => {
    const { client } = await serve();
    const device = await client(version);
    for (const payload of ['first', 'second']) await publish(device, 'kept', { payload, retain: true });
    await publish(device, 'kept', { payload: 'passing' });
    await subscribe(device, { topic: 'kept', qos: 2 });
    expect(summarize(await receive(device))).toBe('kept second 1 true');
    await expectNoPackets(device);
  });

  it('receives QoS 1 and 2 messages published while it was offline [MQTT-3.1.2-5] of 3.1.1 (4.1)', async () => {
    const { client } = await serve();
    const offline = await client(version, { ...PERSISTENT, clientId: 'away' });
    expect(offline.connack.sessionPresent).toBe(false);
    await subscribe(offline, { topic: 'queue/+', qos: 2 });
    await disconnect(offline);
    const peer = await client(version);
    for (const qos of [1, 2] as const) await publish(peer, `queue/${qos}`, { payload: `at ${qos}`, qos });
    const resumed = await client(version, { ...PERSISTENT, clientId: 'away' });
    expect(resumed.connack.sessionPresent).toBe(true);
    const seen = [summarize(await receive(resumed)), summarize(await receive(resumed))];
    expect(seen.sort()).toEqual(['queue/1 at 1 1 false', 'queue/2 at 2 2 false']);
    await expectNoPackets(resumed);
  });

  it('loses its previous session on a clean start [MQTT-3.1.2-4]', async () => {
    const { client } = await serve();
    const before = await client(version, { ...PERSISTENT, clientId: 'anew' });
    await subscribe(before, { topic: 't', qos: 2 });
    await disconnect(before);
    const after = await client(version, { clientId: 'anew' });
    expect(after.connack.sessionPresent).toBe(false);
    await publish(await client(version), 't');
    await expectNoPackets(after);
  });

  it('receives one copy for overlapping filters, at the highest QoS [MQTT-3.3.4-2], 3.1.1 [MQTT-3.3.5-1]', async () => {
    const { client } = await serve();
    const device = await client(version);
    await subscribe(device, { topic: 'over/#', qos: 2 });
    await subscribe(device, { topic: 'over/+', qos: 1 });
    await publish(await client(version), 'over/x', { payload: 'once', qos: 2 });
    expect(summarize(await receive(device))).toBe('over/x once 2 false');
    await expectNoPackets(device);
  });

  it('is disconnected after 1.5 idle keep alive intervals, triggering its will [MQTT-3.1.2-22] [MQTT-3.1.2-8]', async () => {
    const { client, hub } = await serve();
    const subscriber = await client(version);
    await subscribe(subscriber, { topic: 'will', qos: 2 });
    const silent = await client(version, { keepalive: 5, ...willOf() });
    hub.clock.advance(7_499);
    await expectNoPackets(subscriber);
    hub.clock.advance(2);
    expect(summarize(await receive(subscriber))).toBe('will gone 1 false');
    await silent.end();
  });

  it('discards its will with DISCONNECT [MQTT-3.1.2-10]', async () => {
    const broker = await serve();
    const subscriber = await broker.client(version);
    await subscribe(subscriber, { topic: 'will', qos: 2 });
    await disconnect(await broker.client(version, willOf()));
    await broker.expectAlive();
    await expectNoPackets(subscriber);
  });

  it('has its will retained if Will Retain is set [MQTT-3.1.2-15]', async () => {
    const broker = await serve();
    const subscriber = await broker.client(version);
    await subscribe(subscriber, { topic: 'will', qos: 2 });
    await dropConnection(broker, await broker.client(version, willOf({ retain: true, qos: 2 })));
    expect(summarize(await receive(subscriber))).toBe('will gone 2 false');
    const later = await broker.client(version);
    await subscribe(later, { topic: 'will', qos: 2 });
    expect(summarize(await receive(later))).toBe('will gone 2 true');
  });

  it('receives unacknowledged messages again with the same packet IDs [MQTT-4.4.0-1] [MQTT-3.3.1-1]', async () => {
    const broker = await serve();
    const before = await broker.client(version, { ...PERSISTENT, clientId: 'again' });
    await subscribe(before, { topic: 'again', qos: 2 });
    const peer = await broker.client(version);
    await publish(peer, 'again', { payload: 'one', qos: 1 });
    await publish(peer, 'again', { payload: 'two', qos: 2 });
    const unacknowledged = [await before.expect('publish'), await before.expect('publish')];
    await dropConnection(broker, before);
    const after = await broker.client(version, { ...PERSISTENT, clientId: 'again' });
    for (const { payload, messageId, qos } of unacknowledged) {
      expect(await receive(after)).toMatchObject({ payload, messageId, qos, dup: true });
    }
    await expectNoPackets(after);
  });

  it('is sent PUBREL again where its PUBCOMP is missing [MQTT-4.4.0-1]', async () => {
    const broker = await serve();
    const before = await broker.client(version, { ...PERSISTENT, clientId: 'released' });
    await subscribe(before, { topic: 't', qos: 2 });
    await publish(await broker.client(version), 't', { qos: 2 });
    const { messageId = 0 } = await before.expect('publish');
    before.send({ cmd: 'pubrec', messageId });
    await before.expect('pubrel');
    await dropConnection(broker, before);
    const after = await broker.client(version, { ...PERSISTENT, clientId: 'released' });
    expect(await after.expect('pubrel')).toMatchObject({ messageId });
    after.send({ cmd: 'pubcomp', messageId });
    await expectNoPackets(after);
  });

  it('can resend a QoS 2 publish after reconnecting without duplicating it [MQTT-4.3.3-10] [MQTT-4.4.0-1]', async () => {
    const broker = await serve();
    const subscriber = await broker.client(version);
    await subscribe(subscriber, { topic: 't', qos: 2 });
    const packet = {
      cmd: 'publish',
      topic: 't',
      payload: 'once',
      qos: 2,
      retain: false,
      messageId: 9,
    } as const;
    const before = await broker.client(version, { ...PERSISTENT, clientId: 'twice' });
    before.send({ ...packet, dup: false });
    await before.expect('pubrec');
    await dropConnection(broker, before);
    const after = await broker.client(version, { ...PERSISTENT, clientId: 'twice' });
    after.send({ ...packet, dup: true });
    await after.expect('pubrec');
    after.send({ cmd: 'pubrel', messageId: 9 });
    await after.expect('pubcomp');
    expect(summarize(await receive(subscriber))).toBe('t once 2 false');
    await expectNoPackets(subscriber);
  });

  it('receives $ topics only through filters that start with $ [MQTT-4.7.2-1]', async () => {
    const { client, hub } = await serve({ sysIntervalMs: 1000 });
    const [all, device, system] = [await client(version), await client(version), await client(version)];
    await subscribe(all, { topic: '#', qos: 2 });
    await subscribe(device, { topic: '+/broker/version', qos: 2 });
    await subscribe(system, { topic: '$SYS/broker/version', qos: 2 });
    expect((await receive(system)).topic).toBe('$SYS/broker/version');
    hub.clock.advance(2000);
    await expectNoPackets(all);
    await expectNoPackets(device);
  });

  it('receives no messages for a filter after unsubscribing [MQTT-3.10.4-2] [MQTT-3.10.4-6]', async () => {
    const { client } = await serve();
    const [device, peer] = [await client(version), await client(version)];
    for (const topic of ['a', 'b', 'c']) await subscribe(device, { topic, qos: 2 });
    await unsubscribe(device, 'a', 'c');
    for (const topic of ['a', 'b', 'c']) await publish(peer, topic);
    expect(summarize(await receive(device))).toBe('b x 1 false');
    await expectNoPackets(device);
  });

  it('receives one SUBACK code per filter, in order [MQTT-3.8.4-6] [MQTT-3.9.3-1]', async () => {
    const { client } = await serve({ topicLevelsMax: 3 });
    const device = await client(version);
    const subscriptions = ['a', 'a/b/c/d', 'b'].map((topic) => ({ topic, qos: 1 as const }));
    device.send({ cmd: 'subscribe', messageId: 7, subscriptions });
    const { granted } = await device.expect('suback');
    expect(granted).toEqual([1, version === 5 ? 0x8f : 0x80, 1]);
    await publish(await client(version), 'b');
    expect(summarize(await receive(device))).toBe('b x 1 false');
  });

  it('takes over the connection with the same client ID [MQTT-3.1.4-3], 3.1.1 [MQTT-3.1.4-2]', async () => {
    const { client } = await serve();
    const before = await client(version, { clientId: 'same' });
    const after = await client(version, { clientId: 'same' });
    const rest = await before.end();
    expect(rest).toMatchObject(version === 5 ? [{ cmd: 'disconnect', reasonCode: 0x8e }] : []);
    await expectNoPackets(after);
  });
});

describe('an empty client ID', () => {
  it('is accepted in 3.1.1 with a clean session [MQTT-3.1.3-7], but not with a persistent one [MQTT-3.1.3-8]', async () => {
    const { client, raw } = await serve();
    await expectNoPackets(await client(4, { clientId: '', clean: true }));
    const refused = await raw(4);
    refused.send('10 0c 0004 4d515454 04 00 003c 0000');
    expect(await refused.expect('connack')).toMatchObject({ returnCode: 2 });
    await refused.end();
  });

  it('is replaced in MQTT 5 by a unique ID that can resume the session [MQTT-3.2.2-16] [MQTT-3.1.3-6]', async () => {
    const { client } = await serve();
    const nameless = { ...PERSISTENT, clean: true, clientId: '' };
    const [device, peer] = [await client(5, nameless), await client(5, nameless)];
    const name = device.connack.properties?.assignedClientIdentifier;
    expect(name).toBeTruthy();
    expect(peer.connack.properties?.assignedClientIdentifier).not.toBe(name);
    await disconnect(device);
    const again = await client(5, { ...PERSISTENT, clientId: name! });
    expect(again.connack.sessionPresent).toBe(true);
    expect(again.connack.properties?.assignedClientIdentifier).toBeUndefined();
  });
});

describe('an MQTT 5 client', () => {
  const connectPair = async (connect: Partial<IConnectPacket> = {}, options = {}) => {
    const broker = await serve(options);
    return { ...broker, one: await broker.client(5, connect), other: await broker.client(5) };
  };

  it('receives payload format and content type unchanged [MQTT-3.3.2-4] [MQTT-3.3.2-20]', async () => {
    const { one: device, other: peer } = await connectPair();
    await subscribe(device, { topic: 't', qos: 2 });
    const properties = { payloadFormatIndicator: true, contentType: 'text/x; a=☃' };
    await publish(peer, 't', { properties });
    expect((await receive(device)).properties).toEqual(properties);
  });

  it('receives a message with its remaining expiry interval, unless it has expired [MQTT-3.3.2-5] [MQTT-3.3.2-6]', async () => {
    const { one: device, other: peer, client, hub } = await connectPair({ ...PERSISTENT, clientId: 'late' });
    await subscribe(device, { topic: 'life', qos: 2 });
    await disconnect(device);
    for (const seconds of [5, 60])
      await publish(peer, 'life', { payload: `${seconds}`, properties: { messageExpiryInterval: seconds } });
    await publish(peer, 'life', { payload: 'ever' });
    hub.clock.advance(10_000);
    const late = await client(5, { ...PERSISTENT, clientId: 'late' });
    expect(await receive(late)).toMatchObject({ properties: { messageExpiryInterval: 50 } });
    expect((await receive(late)).payload.toString()).toBe('ever');
    await expectNoPackets(late);
  });

  it('receives a retained message with its remaining expiry interval, unless it has expired (3.3.2.3.3)', async () => {
    const { one: device, other: peer, hub } = await connectPair();
    await publish(peer, 'kept', { retain: true, properties: { messageExpiryInterval: 20 } });
    hub.clock.advance(15_000);
    await subscribe(device, { topic: 'kept', qos: 2 });
    expect(await receive(device)).toMatchObject({ retain: true, properties: { messageExpiryInterval: 5 } });
    hub.clock.advance(6_000);
    await subscribe(peer, { topic: 'kept', qos: 2 });
    await expectNoPackets(peer);
  });

  it('does not receive its own messages with No Local [MQTT-3.8.3-3]', async () => {
    const { one: device, other: peer } = await connectPair();
    await subscribe(device, { topic: 'nl', qos: 2, nl: true });
    await publish(device, 'nl', { payload: 'own' });
    await publish(peer, 'nl', { payload: 'other' });
    expect((await receive(device)).payload.toString()).toBe('other');
    await expectNoPackets(device);
  });

  it.each([
    [true, true],
    [false, false],
  ])(
    'with Retain As Published %s sees RETAIN %s live [MQTT-3.3.1-12] [MQTT-3.3.1-13]',
    async (rap, retain) => {
      const { one: device, other: peer } = await connectPair();
      await subscribe(device, { topic: 'rap', qos: 2, rap });
      await publish(peer, 'rap', { retain: true });
      expect((await receive(device)).retain).toBe(retain);
    },
  );

  it.each([
    [0, 2],
    [1, 1],
    [2, 0],
  ] as const)(
    'with Retain Handling %i is sent a retained message %i times by two SUBSCRIBE [MQTT-3.3.1-9] [MQTT-3.3.1-10] [MQTT-3.3.1-11]',
    async (rh, count) => {
      const { one: device, other: peer } = await connectPair();
      await publish(peer, 'rh', { retain: true });
      for (let time = 0; time < 2; time++) {
        await subscribe(device, { topic: 'rh', qos: 2, rh });
        if (time < count) expect(summarize(await receive(device))).toBe('rh x 1 true');
        await expectNoPackets(device);
      }
    },
  );

  it('receives the identifiers of all its filters that match [MQTT-3.3.4-3] [MQTT-3.3.4-4] [MQTT-3.3.4-5]', async () => {
    const { one: device, other: peer } = await connectPair();
    await subscribeWith(device, [{ topic: 'id/#', qos: 2 }], { subscriptionIdentifier: 1 });
    await subscribeWith(device, [{ topic: 'id/+', qos: 2 }], { subscriptionIdentifier: 456_789 });
    await subscribe(device, { topic: 'id/none', qos: 2 });
    const identifiersOf = async (topic: string) => {
      await publish(peer, topic);
      return [(await receive(device)).properties?.subscriptionIdentifier].flat().sort();
    };
    expect(await identifiersOf('id/x')).toEqual([1, 456_789]);
    expect(await identifiersOf('id/x/y')).toEqual([1]);
  });

  it('can do request/response with Response Topic and Correlation Data [MQTT-3.3.2-15] [MQTT-3.3.2-16]', async () => {
    const { one: device, other: peer } = await connectPair();
    await subscribe(device, { topic: 'answer/one', qos: 2 });
    await subscribe(peer, { topic: 'ask', qos: 2 });
    const correlationData = Buffer.from([0, 255, 7]);
    await publish(device, 'ask', {
      payload: 'how much',
      properties: { responseTopic: 'answer/one', correlationData },
    });
    const { properties } = await receive(peer);
    expect(properties).toEqual({ responseTopic: 'answer/one', correlationData });
    await publish(peer, properties!.responseTopic!, {
      payload: 'so much',
      properties: { correlationData: properties!.correlationData! },
    });
    expect(await receive(device)).toMatchObject({ topic: 'answer/one', properties: { correlationData } });
  });

  it('can define topic aliases, scoped to the connection [MQTT-3.3.2-7] [MQTT-3.3.2-12]', async () => {
    const { one: device, client } = await connectPair({ clientId: 'numbers' });
    expect(device.connack.properties?.topicAliasMaximum).toBeGreaterThan(0);
    const subscriber = await client(5);
    await subscribe(subscriber, { topic: 'alias/+', qos: 2 });
    await publish(device, 'alias/a', { payload: '1', properties: { topicAlias: 1 } });
    await publish(device, '', { payload: '2', properties: { topicAlias: 1 } });
    await publish(device, 'alias/b', { payload: '3', properties: { topicAlias: 1 } });
    await publish(device, '', { payload: '4', properties: { topicAlias: 1 } });
    const seen: string[] = [];
    for (let count = 0; count < 4; count++) seen.push((await receive(subscriber)).topic);
    expect(seen).toEqual(['alias/a', 'alias/a', 'alias/b', 'alias/b']);
    const again = await client(5, { clientId: 'numbers' });
    again.send({
      cmd: 'publish',
      topic: '',
      payload: '5',
      qos: 0,
      dup: false,
      retain: false,
      properties: { topicAlias: 1 },
    });
    expect(await again.expect('disconnect')).toMatchObject({ reasonCode: 0x82 });
  });

  it('receives topic aliases up to its Topic Alias Maximum [MQTT-3.1.2-26] [MQTT-3.1.2-27]', async () => {
    const { one: device, other: peer, client } = await connectPair({ properties: { topicAliasMaximum: 1 } });
    const withoutAliases = await client(5);
    await subscribe(device, { topic: 'sent/+', qos: 2 });
    await subscribe(withoutAliases, { topic: 'sent/+', qos: 2 });
    const names = new Map<number, string>();
    for (const topic of ['sent/a', 'sent/b', 'sent/a', 'sent/b', 'sent/a']) {
      await publish(peer, topic);
      const { topic: name, properties } = await receive(device);
      const alias = properties?.topicAlias;
      expect(alias ?? 1).toBe(1);
      if (alias !== undefined && name !== '') names.set(alias, name);
      expect(name === '' ? names.get(alias!) : name).toBe(topic);
      expect(await receive(withoutAliases)).toMatchObject({ topic });
    }
    expect(names.size).toBe(1);
  });

  it('that sends more than Maximum Packet Size is disconnected with 0x95 [MQTT-3.2.2-15]', async () => {
    const { one: device } = await connectPair({}, { packetBytesMax: 200 });
    expect(device.connack.properties?.maximumPacketSize).toBe(200);
    device.send({ cmd: 'publish', topic: 't', payload: 'x'.repeat(300), qos: 0, dup: false, retain: false });
    expect(await device.expect('disconnect')).toMatchObject({ reasonCode: 0x95 });
    await device.end();
  });

  it('misses only messages above its Maximum Packet Size [MQTT-3.1.2-24] [MQTT-3.1.2-25]', async () => {
    const { one: device, other: peer } = await connectPair({ properties: { maximumPacketSize: 64 } });
    await subscribe(device, { topic: 't', qos: 2 });
    for (const length of [10, 100, 11]) await publish(peer, 't', { payload: 'x'.repeat(length) });
    expect((await receive(device)).payload.length).toBe(10);
    expect((await receive(device)).payload.length).toBe(11);
    await expectNoPackets(device);
  });

  it.each([0, 100])(
    'that asks for a keep alive of %i receives Server Keep Alive [MQTT-3.2.2-21]',
    async (keepalive) => {
      const { one: device, hub } = await connectPair({ keepalive }, { keepaliveMaxSeconds: 60 });
      expect(device.connack.properties?.serverKeepAlive).toBe(60);
      hub.clock.advance(90_001);
      expect(await device.expect('disconnect')).toMatchObject({ reasonCode: 0x8d });
    },
  );

  it.each([
    [1, 0x10],
    [2, 0x10],
    [1, 0x95],
    [2, 0x95],
  ])('may answer QoS %i with reason code %i, and a refusal is logged', async (qos, reasonCode) => {
    const { one: bridge, other: peer, hub } = await connectPair({ properties: { receiveMaximum: 1 } });
    await subscribe(bridge, { topic: 't', qos });
    for (const payload of ['first', 'second']) await publishAndSync(peer, 't', { payload, qos });
    const { messageId } = await bridge.expect('publish');
    bridge.send({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId, reasonCode });
    if (qos === 2 && reasonCode === 0x10) {
      await bridge.expect('pubrel');
      bridge.send({ cmd: 'pubcomp', messageId });
    }
    expect(`${(await bridge.expect('publish')).payload}`).toBe('second');
    expect(hub.log.events('warn')).toEqual(reasonCode === 0x10 ? [] : ['mqtt-message-dropped']);
    expect(JSON.stringify(hub.log.entries).includes('Packet too large (0x95)')).toBe(reasonCode === 0x95);
  });

  it('has no more messages in flight than its Receive Maximum [MQTT-3.3.4-9]', async () => {
    const { one: device, other: peer } = await connectPair({ properties: { receiveMaximum: 2 } });
    await subscribe(device, { topic: 't', qos: 2 });
    const levels: QoS[] = [1, 2, 1, 2, 1];
    for (const [index, qos] of levels.entries())
      await publishAndSync(peer, 't', { payload: `${index}`, qos });
    const first = await device.expect('publish');
    const second = await device.expect('publish');
    await expectNoPackets(device);
    device.send({ cmd: 'puback', messageId: first.messageId! });
    const third = await device.expect('publish');
    await expectNoPackets(device);
    // A QoS 2 message stays in flight until PUBCOMP, or a PUBREC with an error code (4.9).
    device.send({ cmd: 'pubrec', messageId: second.messageId! });
    await device.expect('pubrel');
    await expectNoPackets(device);
    device.send({ cmd: 'pubcomp', messageId: second.messageId! });
    const fourth = await device.expect('publish');
    device.send({ cmd: 'pubrec', messageId: fourth.messageId!, reasonCode: 0x80 });
    const fifth = await device.expect('publish');
    expect([first, second, third, fourth, fifth].map(({ payload }) => `${payload}`)).toEqual([
      '0',
      '1',
      '2',
      '3',
      '4',
    ]);
  });

  it('has its will published after the delay, or at the end of its session if that is sooner [MQTT-3.1.2-8] (3.1.3.2.2)', async () => {
    const broker = await serve();
    const subscriber = await broker.client(5);
    await subscribe(subscriber, { topic: 'will/#', qos: 2 });
    const delayed = { properties: { willDelayInterval: 60 } };
    for (const [name, sessionExpiryInterval] of [
      ['late', 600],
      ['soon', 10],
    ] as const) {
      const will = willOf({ ...delayed, topic: `will/${name}` });
      await dropConnection(
        broker,
        await broker.client(5, { properties: { sessionExpiryInterval }, ...will }),
      );
    }
    await expectNoPackets(subscriber);
    broker.hub.clock.advance(11_000);
    expect((await receive(subscriber)).topic).toBe('will/soon');
    await expectNoPackets(subscriber);
    broker.hub.clock.advance(50_000);
    expect((await receive(subscriber)).topic).toBe('will/late');
  });

  it('cancels its will by reconnecting within the delay [MQTT-3.1.3-9]', async () => {
    const broker = await serve();
    const subscriber = await broker.client(5);
    await subscribe(subscriber, { topic: 'will', qos: 2 });
    const will = willOf({ properties: { willDelayInterval: 60 } });
    await dropConnection(broker, await broker.client(5, { ...PERSISTENT, clientId: 'w', ...will }));
    await disconnect(await broker.client(5, { ...PERSISTENT, clientId: 'w' }));
    broker.hub.clock.advance(120_000);
    await broker.expectAlive();
    await expectNoPackets(subscriber);
  });

  it('triggers its will with DISCONNECT 0x04, with all its properties (3.14.2.1) [MQTT-3.1.3-10]', async () => {
    const { one: device, client } = await connectPair();
    await subscribe(device, { topic: 'will', qos: 2 });
    const properties = { contentType: 'c', responseTopic: 'r', userProperties: { a: ['1', '2'], b: '3' } };
    const leaving = await client(5, willOf({ properties }));
    leaving.send({ cmd: 'disconnect', reasonCode: 0x04 });
    expect((await receive(device)).properties).toEqual(properties);
  });

  it('keeps its session for the most recently requested expiry interval [MQTT-3.1.2-23] (3.14.2.2.2)', async () => {
    const broker = await serve();
    const present = async (clientId: string) => {
      const resumed = await broker.client(5, { ...PERSISTENT, clientId });
      const { sessionPresent } = resumed.connack;
      await disconnect(resumed, { sessionExpiryInterval: 0 });
      return sessionPresent;
    };
    const leave = async (clientId: string, seconds: number, properties: object = {}) =>
      disconnect(
        await broker.client(5, { clientId, clean: false, properties: { sessionExpiryInterval: seconds } }),
        properties,
      );
    await leave('short', 5);
    await leave('long', 60);
    await leave('longer', 5, { sessionExpiryInterval: 60 });
    await leave('over', 60, { sessionExpiryInterval: 0 });
    await leave('none', 0);
    broker.hub.clock.advance(6_000);
    expect(await present('short')).toBe(false);
    expect(await present('long')).toBe(true);
    expect(await present('longer')).toBe(true);
    expect(await present('over')).toBe(false);
    expect(await present('none')).toBe(false);
  });

  it('shares a subscription: each message goes to one member and to non-shared subscribers [MQTT-4.8.2-4] [MQTT-4.8.2-6]', async () => {
    const { one: device, other: peer, client } = await connectPair();
    const nonShared = await client(5);
    await subscribe(device, { topic: '$share/g/shared/+', qos: 2 });
    await subscribe(peer, { topic: '$share/g/shared/+', qos: 2 });
    await subscribe(nonShared, { topic: 'shared/#', qos: 2 });
    const publisher = await client(5);
    const payloads = Array.from({ length: 8 }, (_none, index) => `${index}`);
    for (const payload of payloads) await publish(publisher, 'shared/x', { payload });
    const seen: string[] = [];
    for (const _payload of payloads) seen.push((await receive(nonShared)).payload.toString());
    expect(seen).toEqual(payloads);
    const members = [device, peer];
    await untilTrue(
      () => members.flatMap(({ received }) => received.filter(({ cmd }) => cmd === 'publish')).length === 8,
    );
    const shares = members.map(({ received }) =>
      received.flatMap((packet) => (packet.cmd === 'publish' ? [packet.payload.toString()] : [])),
    );
    expect(shares.flat().sort()).toEqual(payloads);
    expect(shares.every((share) => share.length > 0)).toBe(true);
  });

  it('receives user properties in order, including duplicates, and may send them in any packet [MQTT-3.3.2-17] [MQTT-3.3.2-18]', async () => {
    const { one: device, other: peer } = await connectPair({
      properties: { userProperties: { of: 'connect' } },
    });
    const subscriptions = [{ topic: 't', qos: 0 as const }];
    device.send({
      cmd: 'subscribe',
      messageId: 1,
      subscriptions,
      properties: { userProperties: { of: 'subscribe' } },
    });
    await device.expect('suback');
    peer.send('30 12 0001 74 0e 26 0001 62 0001 31 26 0001 61 0001 32', 'c000');
    await peer.expect('pingresp');
    const { properties } = await receive(device);
    expect(Object.entries(properties?.userProperties ?? {})).toEqual([
      ['b', '1'],
      ['a', '2'],
    ]);
    await publish(peer, 't', { properties: { userProperties: { a: ['2', '1', '2'] } } });
    expect((await receive(device)).properties?.userProperties).toEqual({ a: ['2', '1', '2'] });
    device.send({
      cmd: 'unsubscribe',
      messageId: 2,
      unsubscriptions: ['t'],
      properties: { userProperties: { a: 'b' } },
    });
    await device.expect('unsuback');
    await disconnect(device, { userProperties: { of: 'disconnect' } });
  });

  it.each([
    [undefined, true],
    [false, false],
  ])(
    'with Request Problem Information %s receives a Reason String: %s [MQTT-3.1.2-29]',
    async (requested, hasReasonString) => {
      const { one: device } = await connectPair(
        requested === undefined ? {} : { properties: { requestProblemInformation: requested } },
      );
      device.send({
        cmd: 'publish',
        topic: '$SYS/x',
        payload: 'x',
        qos: 1,
        dup: false,
        retain: false,
        messageId: 1,
      });
      const puback = await device.expect('puback');
      expect(puback.reasonCode).toBe(0x90);
      expect(puback.properties?.['reasonString'] !== undefined).toBe(hasReasonString);
    },
  );

  it('receives 0x11 when unsubscribing from an unknown filter [MQTT-3.11.3-1] (3.11.3)', async () => {
    const { one: device } = await connectPair();
    await subscribe(device, { topic: 'a', qos: 2 });
    device.send({ cmd: 'unsubscribe', messageId: 5, unsubscriptions: ['b', 'a'] });
    expect(await device.expect('unsuback')).toMatchObject({ granted: [0x11, 0] });
  });
});
