// A freed buffer reads as empty. In the tests' overwrite mode, each path that stores or sends bytes refuses one.
import { execFileSync } from 'node:child_process';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { PassThrough } from 'node:stream';
import { describe, expect, it, onTestFinished } from 'vitest';
import { RefCountedBytes } from '../protocols/kafka/wire/ref-counted-bytes.ts';
import { WireWriter } from '../protocols/kafka/wire/writer.ts';
import { RemoteConnection } from '../protocols/mqtt/bridge/remote-connection.ts';
import { FlushQueue, Output, OutputBuffers } from '../protocols/mqtt/wire/output/output.ts';
import { BatchWriter } from '../protocols/net/threads/batch.ts';
import { ThreadSocket } from '../protocols/net/threads/thread-socket.ts';
import { writePlainRecord } from '../protocols/writes/plain-record.ts';
import { SocketWriter } from '../src/cluster/peers/socket-writer.ts';
import { BatchSender } from '../src/features/sinks/batch-sender.ts';
import { Destination } from '../src/features/sinks/destination.ts';
import { SYSTEM_CLOCK } from '../src/hub/clock.ts';
import { BufferPool } from '../storage/base/buffer-pool.ts';
import { freeBuffer } from '../storage/base/free-buffer.ts';
import { DetachedBatch } from '../storage/write/detached-batch.ts';
import { openAdmin } from './src/admin/admin-fixture.ts';

/** Calls `free` at the last moment at which the path can notice it. */
type Use = (bytes: Buffer, free: () => void) => void | Promise<void>;

const NAME = Buffer.from('name');

const append =
  (fields: (bytes: Buffer) => object): Use =>
  (bytes, free) => {
    const record = { key: null, value: null, headers: [], ...fields(bytes) };
    free();
    new DetachedBatch().add((writer) => writePlainRecord(writer, 0, record, null));
  };

const sendByMqtt =
  (write: (output: Output, bytes: Buffer, free: () => void) => void): Use =>
  (bytes, free) => {
    const output = new Output(new PassThrough(), new OutputBuffers(), new FlushQueue(() => {}));
    write(output, bytes, free);
    free();
    output.flush();
  };

const USES: Record<string, Use> = {
  'an appended key': append((key) => ({ key })),
  'an appended value': append((value) => ({ value })),
  'an appended header': append((value) => ({ headers: [{ name: NAME, value }] })),
  'a shared MQTT packet': sendByMqtt((output, bytes) => output.writeShared(bytes)),
  'a referenced MQTT payload': sendByMqtt((output, bytes) => output.writeReference(bytes)),
  'a copied MQTT payload': sendByMqtt((output, payload, free) => {
    free();
    output.copy({ payload, payloadStart: 0, payloadEnd: payload.length }, output.reserve(payload.length));
  }),
  'a batch in a Kafka response'(bytes, free) {
    const writer = new WireWriter();
    writer.writeShared(new RefCountedBytes(new BufferPool(0), bytes, bytes.length));
    free();
    writer.writeTo(new PassThrough());
  },
  'a payload for another node'(bytes, free) {
    const writer = new SocketWriter(new PassThrough());
    writer.write([NAME, bytes], () => {});
    free();
    writer.flush();
  },
  'a write to the socket of an I/O thread'(bytes, free) {
    const commands = new BatchWriter(() => {}, queueMicrotask);
    const socket = new ThreadSocket(1, {}, { commands });
    socket.cork();
    socket.write(bytes);
    free();
    socket.uncork();
  },
  async 'a payload on a bridge'(payload, free) {
    const broker = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
    await once(broker, 'listening');
    const connection = new RemoteConnection(
      { hub: { clock: SYSTEM_CLOCK }, options: { packetBytesMax: 1024 } },
      { url: `mqtt://127.0.0.1:${broker.address().port}`, protocolVersion: 5 },
    );
    onTestFinished(() => {
      connection.close();
      broker.close();
    });
    free();
    connection.publish({ topic: 'a', payload, qos: 0, retain: true, packetId: 0, properties: [] }, () => {});
  },
  async "a value for a sink's target"(value, free) {
    const destination = new Destination({ batchBytesMax: 100_000, timeoutMs: 1000 });
    const sender = new BatchSender({ clock: SYSTEM_CLOCK, destination, call: (work) => work() });
    free();
    await sender.send({ write: async () => {} }, { records: [{ offset: 0, value }], nextOffset: 1 });
  },
};

describe.each(Object.entries(USES))('%s', (_name, use) => {
  it('must not have been freed', async () => {
    const bytes = Buffer.alloc(40_000);
    await expect(async () => use(bytes, () => freeBuffer(bytes))).rejects.toThrow(
      'a freed buffer is not used',
    );
  });

  it.each([0, 40_000])('may have %i bytes', async (length) => {
    await use(Buffer.alloc(length), () => {});
  });
});

it('answers an HTTP request with an error instead of a freed buffer', async () => {
  const bytes = Buffer.alloc(40_000);
  const addRoute = ({ fastify }) => fastify.get('/bytes', async () => bytes);
  subscribe('fastify.initialization', addRoute);
  const admin = await openAdmin().finally(() => unsubscribe('fastify.initialization', addRoute));
  onTestFinished(admin.close);
  expect((await admin.call('/bytes')).status).toBe(200);
  freeBuffer(bytes);
  expect((await admin.call('/bytes')).status).toBe(500);
});

it('checks nothing outside the tests', () => {
  const script = `import('./storage/base/free-buffer.ts').then(({ CHECKS_BUFFERS }) => console.log(CHECKS_BUFFERS))`;
  expect(execFileSync(process.execPath, ['-e', script], { env: {}, encoding: 'utf8' })).toBe('false\n');
});
