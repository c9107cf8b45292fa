// PUBLISH over real sockets: record mapping, acknowledgement order, QoS 2, backpressure and wills.
import { describe, expect, it, vi } from 'vitest';
import { publishHandler } from '../../../../../protocols/mqtt/server/handlers/publish.ts';
import type { RecordCursor, RecordRange } from '../../../../../protocols/port/index.ts';
import type { FakeHub, FakePartition } from '../../../../helpers/fake-mqtt-hub.ts';
import { publishPacket } from '../../../../helpers/mqtt-operations.ts';
import type { RawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { serve } from '../../front-end-fixture.ts';

function partitionOf(hub: FakeHub, topic: string, index = 0): FakePartition {
  return hub.topics.partition(topic, index) as FakePartition;
}

const LIMIT_ERROR = { error: 'limit', message: 'no' } as const;

interface StoredRecord {
  readonly key: string;
  readonly value: string;
  readonly timestampMs: number;
  readonly headers: readonly (readonly [string, string])[];
  readonly attributes: readonly (readonly [string, string])[];
}

function recordsOf(hub: FakeHub, topic: string, index = 0): StoredRecord[] {
  const partition = partitionOf(hub, topic, index);
  const range: RecordRange = partition.rangeFrom(0, 1 << 30);
  const cursor: RecordCursor = hub.cursor();
  cursor.reset(range);
  const text = (start: number, end: number) => cursor.bytes.toString('latin1', start, end);
  const pair = () =>
    [text(cursor.nameStart, cursor.nameEnd), text(cursor.itemStart, cursor.itemEnd)] as const;
  const records: StoredRecord[] = [];
  while (cursor.nextBatch()) {
    while (cursor.nextRecord()) {
      const headers = [];
      while (cursor.nextHeader()) headers.push(pair());
      const attributes = [];
      while (cursor.nextAttribute()) attributes.push(pair());
      expect(attributes.pop()?.[0]).toBe('_at');
      records.push({
        key: text(cursor.keyStart, cursor.keyEnd),
        value: text(cursor.valueStart, cursor.valueEnd),
        timestampMs: cursor.timestampMs,
        headers,
        attributes,
      });
    }
  }
  return records;
}

async function ping(client: RawMqtt): Promise<void> {
  client.send({ cmd: 'pingreq' });
  await client.expect('pingresp');
}

describe('a publish becomes a record', () => {
  it('with the topic as key, the broker timestamp and MQTT attributes', async () => {
    const { client, hub } = await serve();
    const device = await client(4, { clientId: 'device' });
    device.send(publishPacket('plant/1/temp', { payload: '21.5', messageId: 1 }));
    await device.expect('puback');
    expect(recordsOf(hub, 'plant')).toEqual([
      {
        key: 'plant/1/temp',
        value: '21.5',
        timestampMs: hub.clock.now(),
        headers: [],
        attributes: [
          ['mqtt.topic', 'plant/1/temp'],
          ['mqtt.client-id', 'device'],
          ['mqtt.qos', '1'],
        ],
      },
    ]);
  });

  it('with user properties as headers in order, duplicates kept, and reserved names removed', async () => {
    const { client, hub } = await serve();
    const device = await client(5, { clientId: 'device' });
    device.send(
      // QoS 1, topic t, packet identifier 1, six properties, payload x
      '32 38 000174 0001 31' +
        '26 000162 000131' +
        '26 000161 000132' +
        '26 000162 000133' +
        '26 000a 6d7174742e746f706963 000178' +
        '03 0004 74657874' +
        '02 0000003c' +
        '78',
    );
    await device.expect('puback');
    expect(recordsOf(hub, 't')).toMatchObject([
      {
        value: 'x',
        headers: [
          ['b', '1'],
          ['a', '2'],
          ['b', '3'],
        ],
        attributes: [
          ['mqtt.topic', 't'],
          ['mqtt.client-id', 'device'],
          ['mqtt.qos', '1'],
          ['mqtt.content-type', 'text'],
          ['mqtt.expiry', '60'],
        ],
      },
    ]);
  });

  it('with its own attributes, even after a similar publish', async () => {
    const { client, hub } = await serve();
    const [a, b] = [await client(4, { clientId: 'a' }), await client(4, { clientId: 'b' })];
    for (const [index, device] of [a, b, a, b].entries()) {
      device.send(publishPacket('t', { payload: String(index), qos: 2, messageId: 100 + index }));
      await device.expect('pubrec');
    }
    a.send(publishPacket('t', { payload: '4', qos: 0 }));
    await ping(a);
    const seen = recordsOf(hub, 't').map(({ attributes }) => attributes.slice(1).map(([, value]) => value));
    expect(seen).toEqual([
      ['a', '2', '\0d'],
      ['b', '2', '\0e'],
      ['a', '2', '\0f'],
      ['b', '2', '\0g'],
      ['a', '0'],
    ]);
  });

  it('on the partition that Kafka’s default partitioner gives its key', async () => {
    const { client, hub } = await serve();
    hub.topics.partitions = 5;
    const device = await client(4);
    for (const [index, topic] of ['t/1', 't/2', 't/3', 't/4'].entries()) {
      device.send(publishPacket(topic, { messageId: index + 1 }));
      await device.expect('puback');
      const partition = hub.partitionFor(Buffer.from(topic), 5);
      expect(recordsOf(hub, 't', partition).map(({ key }) => key)).toContain(topic);
    }
  });

  it('with an empty payload as an empty value', async () => {
    const { client, hub } = await serve();
    const device = await client(4);
    device.send(publishPacket('t', { payload: '', messageId: 1 }));
    await device.expect('puback');
    expect(recordsOf(hub, 't')).toMatchObject([{ value: '' }]);
  });

  it('whether or not anybody is subscribed', async () => {
    const { client, hub } = await serve();
    const device = await client(5);
    for (const qos of [0, 1, 2] as const)
      device.send(publishPacket('t', { payload: String(qos), qos, messageId: qos }));
    expect(await device.expect('puback')).toMatchObject({ reasonCode: 0 });
    expect(await device.expect('pubrec')).toMatchObject({ reasonCode: 0 });
    expect(recordsOf(hub, 't').map(({ value }) => value)).toEqual(['0', '1', '2']);
  });
});

describe('a publish', () => {
  it('is acknowledged in order once it is durable', async () => {
    const { client, hub } = await serve();
    hub.flushMode = 'manual';
    for (const topic of ['a', 'b']) hub.topics.getOrCreate(topic);
    const device = await client(4);
    device.send(publishPacket('a', { messageId: 5 }));
    device.send(publishPacket('b', { qos: 2, messageId: 3 }));
    device.send(publishPacket('a', { messageId: 9 }));
    await ping(device);
    partitionOf(hub, 'b').flush();
    await ping(device);
    partitionOf(hub, 'a').flush();
    expect(await device.expect('puback')).toMatchObject({ messageId: 5 });
    expect(await device.expect('pubrec')).toMatchObject({ messageId: 3 });
    expect(await device.expect('puback')).toMatchObject({ messageId: 9 });
  });

  it('that storage can never accept gets a reason code in MQTT 5', async () => {
    const reasonCode = 0x97;
    const { client, hub } = await serve();
    hub.topics.getOrCreate('t');
    partitionOf(hub, 't').rejection = { refused: 'too-large', message: 'no' };
    const device = await client(5);
    device.send(publishPacket('t', { messageId: 1 }));
    expect(await device.expect('puback')).toMatchObject({ reasonCode });
    device.send(publishPacket('t', { qos: 2, messageId: 2 }));
    expect(await device.expect('pubrec')).toMatchObject({ reasonCode });
    await ping(device);
  });

  it('above the topic size limit gets Quota Exceeded', async () => {
    const { client, hub } = await serve();
    hub.topics.maxMessageBytes = 100;
    const device = await client(5);
    for (const [payloadBytes, reasonCode] of [
      [94, 0],
      [95, 0x97],
    ] as const) {
      // Topic, packet identifier and property length take six bytes.
      device.send(publishPacket('t', { payload: 'x'.repeat(payloadBytes), messageId: 1 }));
      expect(await device.expect('puback')).toMatchObject({ reasonCode });
    }
    expect(partitionOf(hub, 't').logEndOffset).toBe(1);
  });

  it('rejected by storage closes an MQTT 3 connection [MQTT-3.3.5-2]', async () => {
    const { client, hub, frontEnd } = await serve();
    hub.topics.getOrCreate('t');
    partitionOf(hub, 't').rejection = { refused: 'too-large', message: 'no' };
    const device = await client(4);
    device.send(publishPacket('t', { qos: 0 }));
    await ping(device);
    device.send(publishPacket('t', { messageId: 1 }));
    expect(await device.end()).toEqual([]);
    expect(frontEnd.counters.publishesRefused).toBe(2);
  });

  it.each(['$SYS/broker', '$share/x', '__consumer_offsets', '__x/y'])(
    'to %s gets Topic Name Invalid',
    async (topic) => {
      const { client, hub } = await serve();
      const device = await client(5);
      device.send(publishPacket(topic, { messageId: 1 }));
      expect(await device.expect('puback')).toMatchObject({ reasonCode: 0x90 });
      device.send(publishPacket(topic, { qos: 0 }));
      await ping(device);
      expect(hub.topics.list()).toEqual([]);
    },
  );

  it('with too many topic levels gets Topic Name Invalid', async () => {
    const { client } = await serve({ topicLevelsMax: 4 });
    const device = await client(5);
    device.send(publishPacket('a/b/c/d', { messageId: 1 }));
    expect(await device.expect('puback')).toMatchObject({ reasonCode: 0 });
    device.send(publishPacket('a/b/c/d/e', { messageId: 2 }));
    expect(await device.expect('puback')).toMatchObject({ reasonCode: 0x90 });
  });

  it('without write access gets Not Authorized', async () => {
    const { client, hub } = await serve();
    hub.denied.add('write secret');
    const device = await client(5);
    device.send(publishPacket('secret/x', { messageId: 1 }));
    expect(await device.expect('puback')).toMatchObject({
      reasonCode: 0x87,
      properties: { reasonString: 'Not authorized to publish to "secret/x"' },
    });
  });
});

describe('topic auto-creation', () => {
  it('preserves publish order', async () => {
    const { client, hub } = await serve();
    hub.topics.getOrCreate('old');
    let release: () => void = () => undefined;
    hub.topics.ensureBarrier = new Promise((resolve) => {
      release = resolve;
    });
    const device = await client(4);
    device.send(publishPacket('new/1', { payload: '1', messageId: 1 }));
    device.send(publishPacket('old', { payload: '2', messageId: 2 }));
    device.send(publishPacket('new/2', { payload: '3', messageId: 3 }));
    await untilTrue(() => hub.topics.ensureCalls > 0);
    expect(partitionOf(hub, 'old').logEndOffset).toBe(0);
    release();
    for (const messageId of [1, 2, 3]) expect(await device.expect('puback')).toMatchObject({ messageId });
    expect(recordsOf(hub, 'new').map(({ value }) => value)).toEqual(['1', '3']);
    expect(hub.topics.ensureCalls).toBe(1);
  });

  it('completes QoS 0 publishes and DISCONNECT from a client that has already closed', async () => {
    const { client, hub } = await serve();
    let release: () => void = () => undefined;
    hub.topics.ensureBarrier = new Promise((resolve) => {
      release = resolve;
    });
    const will = { topic: 'will', payload: Buffer.from('gone'), qos: 1 as const, retain: false };
    const device = await client(4, { will });
    device.send(publishPacket('new/1', { payload: '1', qos: 0 }));
    device.send(publishPacket('new/2', { payload: '2', qos: 0 }));
    device.send({ cmd: 'disconnect' });
    device.socket.end();
    await untilTrue(() => hub.topics.ensureCalls > 0);
    // Once a later connection has closed, the broker has also seen the first one close.
    const later = await client(4);
    later.socket.end();
    await later.end();
    release();
    await device.end();
    await untilTrue(() => partitionOf(hub, 'new').highWatermark === 2);
    expect(recordsOf(hub, 'new').map(({ value }) => value)).toEqual(['1', '2']);
    expect(hub.topics.get('will')).toBeUndefined();
  });

  it.each([
    ['limit', 0x97],
    ['invalid-name', 0x90],
    ['unknown-topic', 0x90],
    ['invalid-config', 0x83],
  ] as const)('failure (%s) rejects only the triggering publish', async (error, reasonCode) => {
    const { client, hub } = await serve();
    hub.topics.ensureError = { error, message: 'no' };
    const device = await client(5);
    device.send(publishPacket('t', { payload: '1', messageId: 1 }));
    expect(await device.expect('puback')).toMatchObject({ messageId: 1, reasonCode });
    hub.topics.ensureError = undefined;
    device.send(publishPacket('t', { payload: '2', messageId: 2 }));
    expect(await device.expect('puback')).toMatchObject({ messageId: 2, reasonCode: 0 });
  });

  it('without create access gets Not Authorized', async () => {
    const { client, hub } = await serve();
    hub.denied.add('create t');
    const device = await client(5);
    device.send(publishPacket('t', { payload: '1', messageId: 1 }));
    expect(await device.expect('puback')).toMatchObject({ reasonCode: 0x87 });
    expect(hub.topics.ensureCalls).toBe(0);
  });

  it('recreates a deleted topic', async () => {
    const { client, hub } = await serve();
    const device = await client(4);
    device.send(publishPacket('t', { payload: '1', messageId: 1 }));
    await device.expect('puback');
    await hub.topics.delete('t');
    device.send(publishPacket('t', { payload: '2', messageId: 2 }));
    await device.expect('puback');
    expect(recordsOf(hub, 't').map(({ value }) => value)).toEqual(['2']);
  });
});

describe('QoS 2', () => {
  it('deduplicates until PUBREL, regardless of DUP', async () => {
    const { client, hub } = await serve();
    const device = await client(4);
    for (const dup of [false, true, false]) {
      device.send({ cmd: 'publish', topic: 't', payload: 'x', qos: 2, messageId: 7, dup, retain: false });
      expect(await device.expect('pubrec')).toMatchObject({ messageId: 7 });
    }
    device.send({ cmd: 'pubrel', messageId: 7 });
    expect(await device.expect('pubcomp')).toMatchObject({ messageId: 7 });
    expect(recordsOf(hub, 't')).toHaveLength(1);
  });

  it('stores a new message under an identifier that was released', async () => {
    const { client, hub } = await serve();
    const device = await client(4);
    for (const payload of ['1', '2', '3']) {
      device.send(publishPacket('t', { payload, qos: 2, messageId: 7 }));
      await device.expect('pubrec');
      device.send({ cmd: 'pubrel', messageId: 7 });
      await device.expect('pubcomp');
    }
    expect(recordsOf(hub, 't').map(({ value }) => value)).toEqual(['1', '2', '3']);
  });

  it('responds to an unknown PUBREL with 0x92 in MQTT 5', async () => {
    const { client } = await serve();
    const device = await client(5);
    device.send({ cmd: 'pubrel', messageId: 9 });
    expect(await device.expect('pubcomp')).toMatchObject({ messageId: 9, reasonCode: 0x92 });
  });

  it.each([4, 5] as const)(
    'beyond Receive Maximum gets backpressure at protocol level %i',
    async (version) => {
      const { client, hub, expectAlive } = await serve({ receiveMaximum: 2 });
      hub.flushMode = 'manual';
      hub.topics.getOrCreate('t');
      const partition = partitionOf(hub, 't');
      const device = await client(version);
      const ids = [1, 2, 3, 4, 5, 6];
      device.send(...ids.map((messageId) => publishPacket('t', { qos: 2, messageId })));
      for (const end of [2, 4, 6]) {
        await untilTrue(() => partition.logEndOffset >= end);
        await expectAlive();
        expect(partition.logEndOffset).toBe(end);
        partition.flush();
      }
      for (const messageId of ids) expect(await device.expect('pubrec')).toMatchObject({ messageId });
      device.send(...ids.map((messageId) => ({ cmd: 'pubrel' as const, messageId })));
      for (const _ of ids) expect((await device.expect('pubcomp')).reasonCode ?? 0).toBe(0);
    },
  );
});

describe('publish backpressure', () => {
  it('pauses a client with too many unflushed messages without blocking others', async () => {
    const { client, hub, expectAlive } = await serve({ receiveMaximum: 10 });
    hub.flushMode = 'manual';
    hub.topics.getOrCreate('t');
    const partition = partitionOf(hub, 't');
    const device = await client(4);
    for (let index = 0; index < 1000; index++)
      device.send(publishPacket('t', { payload: 'x'.repeat(1000), qos: 0 }));
    device.send(publishPacket('t', { payload: 'last', messageId: 1 }));
    await untilTrue(() => partition.logEndOffset > 0);
    await expectAlive();
    expect(partition.logEndOffset).toBe(10);
    const flushTimer = setInterval(() => partition.flush(), 1);
    await device.expect('puback');
    clearInterval(flushTimer);
    expect(partition.logEndOffset).toBe(1001);
  });

  it('limits unflushed bytes per client and in total', async () => {
    const { client, hub } = await serve({ unstoredBytesMax: 3000, unstoredBytesTotalMax: 5000 });
    hub.flushMode = 'manual';
    hub.topics.getOrCreate('t');
    const partition = partitionOf(hub, 't');
    const [a, b] = [await client(4), await client(4)];
    for (const device of [a, b]) {
      for (let index = 0; index < 10; index++)
        device.send(publishPacket('t', { payload: 'x'.repeat(1000), messageId: index + 1 }));
    }
    await untilTrue(() => partition.logEndOffset >= 3);
    await untilTrue(() => partition.logEndOffset >= 5);
    expect(partition.logEndOffset).toBe(5);
    const flushTimer = setInterval(() => partition.flush(), 1);
    for (const device of [a, b]) {
      for (let index = 0; index < 10; index++) await device.expect('puback');
    }
    clearInterval(flushTimer);
    expect(partition.logEndOffset).toBe(20);
  });
});

describe('a disk that hangs', () => {
  it('blocks publishers but not other clients', async () => {
    const { client, hub } = await serve({ unstoredBytesTotalMax: 1000 });
    hub.topics.getOrCreate('t');
    const subscriber = await client(5);
    subscriber.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 1 }] });
    await subscriber.expect('suback');
    hub.flushMode = 'manual';
    const device = await client(5, { keepalive: 10 });
    device.send(publishPacket('t', { payload: 'x'.repeat(1000), messageId: 1 }));
    device.send(publishPacket('t', { payload: 'y', messageId: 2 }));
    await untilTrue(() => partitionOf(hub, 't').logEndOffset === 1);
    await ping(subscriber);
    hub.clock.advance(60_000);
    expect(device.ended).toBe(false);
    partitionOf(hub, 't').flush();
    expect(await device.expect('puback')).toMatchObject({ messageId: 1 });
    await untilTrue(() => partitionOf(hub, 't').logEndOffset === 2);
    partitionOf(hub, 't').flush();
    expect(await device.expect('puback')).toMatchObject({ messageId: 2 });
  });
});

describe('a will', () => {
  const will = { topic: 'wills/1', payload: Buffer.from('gone'), qos: 1 as const, retain: false };

  async function willsAfter(end: (device: RawMqtt) => void | Promise<void>): Promise<string[]> {
    const { client, hub, frontEnd } = await serve();
    const device = await client(5, { will });
    await end(device);
    await device.end();
    await frontEnd.close();
    return hub.topics.get('wills') ? recordsOf(hub, 'wills').map(({ value }) => value) : [];
  }

  it.each([
    ['a connection that breaks', (device: RawMqtt) => void device.socket.destroy()],
    ['a connection that is reset', (device: RawMqtt) => void device.socket.resetAndDestroy()],
    ['a protocol error', (device: RawMqtt) => device.send('c1 00')],
    ['DISCONNECT with will', (device: RawMqtt) => device.send('e0 01 04')],
    ['DISCONNECT that is malformed', (device: RawMqtt) => device.send('e0 06 00 04 1f0001ff')],
  ])('is published after %s', async (_label, end) => {
    expect(await willsAfter(end)).toEqual(['gone']);
  });

  it('is not published after DISCONNECT', async () => {
    expect(await willsAfter((device) => device.send({ cmd: 'disconnect' }))).toEqual([]);
  });

  it('is published when the client identifier is taken over', async () => {
    const { client, hub } = await serve();
    hub.topics.getOrCreate('wills');
    await client(4, { clientId: 'same', will });
    const next = await client(4, { clientId: 'same' });
    await ping(next);
    expect(recordsOf(hub, 'wills').map(({ value }) => value)).toEqual(['gone']);
  });

  it('keeps its properties', async () => {
    const { client, hub, frontEnd } = await serve();
    const properties = { contentType: 'text', messageExpiryInterval: 60, userProperties: { k: ['1', '2'] } };
    const device = await client(5, { clientId: 'device', will: { ...will, qos: 2, properties } });
    device.socket.destroy();
    await device.end();
    await frontEnd.close();
    expect(recordsOf(hub, 'wills')).toMatchObject([
      {
        key: 'wills/1',
        headers: [
          ['k', '1'],
          ['k', '2'],
        ],
        attributes: [
          ['mqtt.topic', 'wills/1'],
          ['mqtt.client-id', 'device'],
          ['mqtt.qos', '2'],
          ['mqtt.content-type', 'text'],
          ['mqtt.expiry', '60'],
        ],
      },
    ]);
  });

  it.each([
    ['whose topic cannot be created', (hub: FakeHub) => (hub.topics.ensureError = LIMIT_ERROR)],
    ['above the topic size limit', (hub: FakeHub) => (hub.topics.maxMessageBytes = 3)],
  ])('%s is counted as rejected', async (_label, injectFailure) => {
    const { client, hub, frontEnd } = await serve();
    injectFailure(hub);
    const device = await client(4, { will });
    device.socket.destroy();
    await frontEnd.close();
    expect(frontEnd.counters.publishesRefused).toBe(1);
    expect(hub.log.events('warn')).toContain('mqtt-will-refused');
  });
});

it('a payload marked as UTF-8 is forwarded without validation', async () => {
  const { client } = await serve();
  const device = await client(5);
  device.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'a', qos: 0 }] });
  await device.expect('suback');
  const payload = Buffer.from([0xff, 0xfe]);
  const properties = { payloadFormatIndicator: true };
  device.send({
    cmd: 'publish',
    topic: 'a',
    payload,
    qos: 1,
    messageId: 2,
    dup: false,
    retain: false,
    properties,
  });
  const packets = [await device.next(), await device.next()];
  expect(packets.find(({ cmd }) => cmd === 'puback')).toMatchObject({ reasonCode: 0 });
  expect(packets.find(({ cmd }) => cmd === 'publish')).toMatchObject({ payload, properties });
});

describe("a publish that another connection's publish interrupts", () => {
  /** `interrupt` handles a packet of `other` synchronously, as a connection does when it resumes reading. */
  async function start() {
    const authorizePublish = vi.fn<() => number | undefined>();
    const { client, hub } = await serve({ deniedAction: 'drop' }, 1000, {}, { authorizePublish });
    const connect = async (version: 4 | 5, clientId: string) => {
      const device = await client(version, { clientId });
      const handle = vi.spyOn(publishHandler, 'handle');
      device.send(publishPacket(clientId));
      await device.expect('puback');
      const [connection] = handle.mock.lastCall!;
      handle.mockRestore();
      return { device, connection };
    };
    const { device: other, connection } = await connect(5, 'inner');
    const properties = { userProperties: { b: '2' } };
    const packet = other.encode(
      publishPacket('inner/b', { qos: 2, messageId: 9, payload: 'second', properties }),
    );
    const interrupt = () => void publishHandler.handle(connection, packet[0]!, packet, 2, packet.length);
    return { hub, authorizePublish, connect, other, interrupt };
  }

  it('keeps its payload, properties, QoS and packet ID', async () => {
    const { hub, authorizePublish, connect, other, interrupt } = await start();
    const { device } = await connect(5, 'outer');
    authorizePublish.mockImplementationOnce(interrupt);
    const properties = { userProperties: { unit: 'bar' } };
    device.send(publishPacket('outer/a', { messageId: 7, payload: 'first', properties }));
    expect(await device.expect('puback')).toMatchObject({ messageId: 7 });
    expect(await other.expect('pubrec')).toMatchObject({ messageId: 9 });
    expect(recordsOf(hub, 'outer')[1]).toMatchObject({ value: 'first', headers: [['unit', 'bar']] });
    expect(recordsOf(hub, 'inner')[1]).toMatchObject({ value: 'second', headers: [['b', '2']] });
  });

  it('is acknowledged with its own packet ID after it was dropped', async () => {
    const { hub, authorizePublish, connect, other, interrupt } = await start();
    const { device, connection } = await connect(4, 'outer');
    authorizePublish.mockReturnValueOnce(0x87);
    vi.spyOn(connection.context.unstored, 'remove').mockImplementationOnce(interrupt);
    device.send(publishPacket('outer/a', { messageId: 7 }));
    expect(await device.expect('puback')).toMatchObject({ messageId: 7 });
    expect(await other.expect('pubrec')).toMatchObject({ messageId: 9 });
    expect(recordsOf(hub, 'outer')).toHaveLength(1);
  });
});
