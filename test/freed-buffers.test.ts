// A freed buffer reads as empty. In the tests' overwrite mode, each path that stores or sends bytes refuses one.
import { execFileSync } from 'node:child_process';
import { PassThrough } from 'node:stream';
import { describe, expect, it } from 'vitest';
import { RefCountedBytes } from '../protocols/kafka/wire/ref-counted-bytes.ts';
import { WireWriter } from '../protocols/kafka/wire/writer.ts';
import { FlushQueue, Output, OutputBuffers } from '../protocols/mqtt/wire/output/output.ts';
import { writePlainRecord } from '../protocols/writes/plain-record.ts';
import { SocketWriter } from '../src/cluster/peers/socket-writer.ts';
import { BufferPool } from '../storage/base/buffer-pool.ts';
import { freeBuffer } from '../storage/base/free-buffer.ts';
import { DetachedBatch } from '../storage/write/detached-batch.ts';

/** Calls `free` at the last moment at which the path can notice it. */
type Use = (bytes: Buffer, free: () => void) => void;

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
};

describe.each(Object.entries(USES))('%s', (_name, use) => {
  it('must not have been freed', () => {
    const bytes = Buffer.alloc(40_000);
    expect(() => use(bytes, () => freeBuffer(bytes))).toThrow('a freed buffer is not used');
  });

  it.each([0, 40_000])('may have %i bytes', (length) => {
    expect(() => use(Buffer.alloc(length), () => {})).not.toThrow();
  });
});

it('checks nothing outside the tests', () => {
  const script = `import('./storage/base/free-buffer.ts').then(({ CHECKS_BUFFERS }) => console.log(CHECKS_BUFFERS))`;
  expect(execFileSync(process.execPath, ['-e', script], { env: {}, encoding: 'utf8' })).toBe('false\n');
});
