// Malformed input on any port gets an error response or a closed connection, without affecting other clients.
import { connect, type Socket } from 'node:net';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { startHub, type TestHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { type MqttSubscription, npmMqttClients } from '../helpers/mqtt-clients.ts';
import { api, Bytes, framed, RawKafka, recordBatch } from '../helpers/raw-kafka.ts';

const directory = temporaryDirectory();
let hub: TestHub;
/** Well-behaved connections that stay open throughout each test. */
let bystander: RawKafka;
let subscription: MqttSubscription;

const [mqtt] = npmMqttClients;
const record = (value: string) => ({ key: null, value: Buffer.from(value), headers: [] });

beforeAll(async () => {
  hub = await startHub(directory.path);
});
afterAll(async () => {
  await hub.stop();
  directory.remove();
});

beforeEach(async () => {
  bystander = await RawKafka.connect(hub.kafkaPort);
  await bystander.ensureTopic('good');
  subscription = await mqtt!.subscribe(hub.mqttPort, 'good', 1);
});
// Existing connections must still work after every test.
afterEach(async (context) => {
  const { error } = await bystander.produce('good', 0, recordBatch([record(context.task.name)]));
  expect(error).toBe(0);
  expect(`${(await subscription.next()).payload}`).toBe(context.task.name);
  expect((await fetch(`${hub.adminUrl}/health/ready`)).status).toBe(200);
  bystander.close();
  await subscription.close();
});

/** Sends bytes and resolves with everything received once the hub closes the connection. */
function exchange(port: number, bytes: Buffer): Promise<Buffer> {
  return new Promise((resolve) => {
    const received: Buffer[] = [];
    const socket: Socket = connect(port, '127.0.0.1', () => socket.write(bytes));
    socket.on('data', (chunk) => received.push(chunk));
    socket.on('error', () => undefined);
    socket.on('close', () => resolve(Buffer.concat(received)));
  });
}

const empty = Buffer.alloc(0);
const garbage = Buffer.from(Array.from({ length: 4096 }, (_value, index) => (index * 167 + 211) % 256));

describe('the Kafka port', () => {
  it.each([
    ['garbage', garbage],
    ['an HTTP request', Buffer.from('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n')],
    ['a length of 2 GiB', Buffer.from([0x7f, 0xff, 0xff, 0xff])],
    ['a negative length', Buffer.from([0xff, 0xff, 0xff, 0xff])],
    ['a length too short for a header', framed(Buffer.from([0, 18, 0]))],
    ['an unknown API key', framed(new Bytes().i16(999).i16(0).i32(1).string('x').done())],
    ['an unsupported API version', framed(new Bytes().i16(3).i16(99).i32(1).string('x').done())],
    [
      'a truncated request body',
      framed(new Bytes().i16(api.metadata).i16(5).i32(1).string('x').i32(3).string('a').done()),
    ],
    [
      'a topic count of two billion',
      framed(new Bytes().i16(api.metadata).i16(5).i32(1).string('x').i32(2_000_000_000).done()),
    ],
  ])('closes the connection on %s', async (_title, bytes) => {
    expect(await exchange(hub.kafkaPort, bytes)).toEqual(empty);
  });

  it('discards a partial frame when the client disconnects', async () => {
    const heldBytes = async (): Promise<number> => {
      const metrics = await (await fetch(`${hub.adminUrl}/metrics`)).text();
      return Number(/^polylog_buffer_bytes\{use="kafka_connections"\} (\d+)$/m.exec(metrics)?.[1]);
    };
    const halfBytes = 512 * 1024;
    // The request for the metrics counts too.
    const idleBytesMax = 64 * 1024;
    expect(await heldBytes()).toBeLessThan(idleBytesMax);
    const socket = connect(hub.kafkaPort, '127.0.0.1');
    socket.write(framed(Buffer.alloc(2 * halfBytes)).subarray(0, 4 + halfBytes));
    await expect.poll(heldBytes, { timeout: 5_000 }).toBeGreaterThanOrEqual(halfBytes);
    socket.destroy();
    await expect.poll(heldBytes, { timeout: 5_000 }).toBeLessThan(idleBytesMax);
  });

  it('returns CORRUPT_MESSAGE for a bad checksum and keeps the connection open', async () => {
    const raw = await RawKafka.connect(hub.kafkaPort);
    await raw.ensureTopic('checked');
    const wrong = await raw.produce('checked', 0, recordBatch([record('a')], { crcFault: true }));
    expect(wrong).toEqual({ error: 2, baseOffset: -1 });
    expect(await raw.produce('checked', 0, recordBatch([record('b')]))).toEqual({ error: 0, baseOffset: 0 });
    raw.close();
  });

  it('responds to a future ApiVersions version with a v0 UNSUPPORTED_VERSION that lists the APIs', async () => {
    const raw = await RawKafka.connect(hub.kafkaPort);
    const response = await raw.request(api.apiVersions, 99, Buffer.alloc(0));
    expect(response.readInt16BE(0)).toBe(35);
    expect(response.length).toBe(2 + 4 + response.readInt32BE(2) * 6);
    raw.close();
  });

  it.each([
    ['an unknown partition', 'good', 7, recordBatch([record('a')]), 3],
    ['an invalid topic name', 'not legal!', 0, recordBatch([record('a')]), 3],
    ['no batch', 'good', 0, empty, 87],
    ['a truncated batch', 'good', 0, recordBatch([record('a')]).subarray(0, 40), 87],
    ['an overstated batch length', 'good', 0, withLength(recordBatch([record('a')]), 1_000_000), 87],
  ] as const)(
    'rejects a produce with %s and keeps the connection open',
    async (_title, topic, partition, batch, error) => {
      const raw = await RawKafka.connect(hub.kafkaPort);
      const before = (await bystander.listOffset('good', -1)).offset;
      expect((await raw.produce(topic, partition, batch)).error).toBe(error);
      expect((await raw.listOffset('good', -1)).offset).toBe(before);
      raw.close();
    },
  );
});

function withLength(batch: Buffer, length: number): Buffer {
  const changed = Buffer.from(batch);
  changed.writeInt32BE(length, 8);
  return changed;
}

describe('the MQTT port', () => {
  const connectPacket = (version: 4 | 5): Buffer => {
    const body = [
      ...Buffer.from('\0\u0004MQTT'),
      version,
      2,
      0,
      0,
      ...(version === 5 ? [0] : []),
      0,
      1,
      0x61,
    ];
    return Buffer.from([0x10, body.length, ...body]);
  };
  const publish = (topic: readonly number[], version: 4 | 5): Buffer => {
    const body = [topic.length >> 8, topic.length & 255, ...topic, ...(version === 5 ? [0] : []), 0x78];
    return Buffer.from([0x30, body.length, ...body]);
  };

  it.each([
    ['garbage', garbage],
    ['a first packet that is not CONNECT', publish([0x61], 4)],
    ['a first packet of 256 MiB', Buffer.from([0x10, 0xff, 0xff, 0xff, 0x7f])],
    ['a five-byte remaining length', Buffer.from([0x10, 0xff, 0xff, 0xff, 0xff, 0x01])],
    [
      'a CONNECT that ends before its client id',
      Buffer.from([0x10, 10, 0, 4, 0x4d, 0x51, 0x54, 0x54, 4, 2, 0, 0]),
    ],
  ])('closes the connection on %s', async (_title, bytes) => {
    const response = await exchange(hub.mqttPort, bytes);
    expect(response.length).toBeLessThan(64);
  });

  describe.each([4, 5] as const)('after CONNECT with protocol version %i', (version) => {
    it.each([
      ['invalid UTF-8 in a topic', publish([0x61, 0xc3, 0x28], version)],
      ['a lone surrogate in a topic', publish([0xed, 0xa0, 0x80], version)],
      ['U+0000 in a topic', publish([0x61, 0x00], version)],
      ['a wildcard in a topic', publish([0x61, 0x2f, 0x23], version)],
      ['an empty topic', publish([], version)],
      ['a topic longer than its packet', Buffer.from([0x30, 5, 0xff, 0xff, 0x61, 0x62, 0x63])],
      ['a QoS of 3', Buffer.concat([Buffer.from([0x36]), publish([0x61], version).subarray(1)])],
      [
        'a packet id of 0',
        Buffer.from([0x82, version === 5 ? 7 : 6, 0, 0, ...(version === 5 ? [0] : []), 0, 1, 0x61, 0]),
      ],
      ['a second CONNECT', connectPacket(version)],
      ['a reserved packet type', Buffer.from([0x00, 0])],
    ])('closes the connection on %s', async (_title, bytes) => {
      const response = await exchange(hub.mqttPort, Buffer.concat([connectPacket(version), bytes]));
      // Expect CONNACK, followed in MQTT 5 by a DISCONNECT with a reason code of at least 0x80.
      expect([response[0], response[3]]).toEqual([0x20, 0]);
      const disconnect = response.subarray(2 + (response[1] ?? 0));
      if (version === 4) expect(disconnect).toEqual(empty);
      else expect([disconnect[0], (disconnect[2] ?? 0) >= 0x80]).toEqual([0xe0, true]);
    });
  });
});

describe('the admin port', () => {
  it('responds to garbage with 400', async () => {
    expect(`${await exchange(hub.adminPort, garbage)}`).toMatch(/^HTTP\/1\.1 400 /);
  });

  it.each([
    ['/api/v1/topics/good/offsets?at=17640000000', 400],
    ['/api/v1/topics/good/offsets?at=yesterday', 400],
    ['/api/v1/topics/missing/offsets', 404],
    ['/api/v1/topics/%00/offsets', 404],
    ['/api/v1/topics?limit=1001', 400],
    ['/nothing', 404],
  ])('responds to %s with an error code and message', async (path, status) => {
    const response = await fetch(`${hub.adminUrl}${path}`);
    expect(response.status).toBe(status);
    expect(await response.json()).toMatchObject({
      error: { code: expect.stringMatching(/./), message: expect.stringMatching(/./) },
    });
  });
});
