// Buffer ownership and reuse in the writer.
import { describe, expect, it } from 'vitest';
import { RefCountedBytes } from '../../../../protocols/kafka/wire/ref-counted-bytes.ts';
import { WireWriter } from '../../../../protocols/kafka/wire/writer.ts';
import { BufferPool } from '../../../../storage/base/buffer-pool.ts';

const LARGE_BYTES = 200_000;

function written(writer: WireWriter, byte: number, byteLength: number): Buffer {
  writer.raw(Buffer.alloc(byteLength, byte));
  return writer.take();
}

it('reuses a recycled buffer for the next large frame', () => {
  const writer = new WireWriter(new BufferPool(1 << 24));
  const first = written(writer, 1, LARGE_BYTES);
  writer.recycleCallback(first)?.();
  const second = written(writer, 2, LARGE_BYTES);
  expect(second.buffer).toBe(first.buffer);
  expect(second.equals(Buffer.alloc(LARGE_BYTES, 2))).toBe(true);
});

it('does not reuse a buffer that is in use or whose write failed', () => {
  const writer = new WireWriter(new BufferPool(1 << 24));
  const first = written(writer, 1, LARGE_BYTES);
  const second = written(writer, 2, LARGE_BYTES);
  writer.recycleCallback(second)?.(new Error('the peer is gone'));
  const third = written(writer, 3, LARGE_BYTES);
  expect(new Set([first.buffer, second.buffer, third.buffer]).size).toBe(3);
  expect(first.equals(Buffer.alloc(LARGE_BYTES, 1))).toBe(true);
  expect(second.equals(Buffer.alloc(LARGE_BYTES, 2))).toBe(true);
});

it('keeps a spare buffer that is too small for the next frame', () => {
  const writer = new WireWriter(new BufferPool(1 << 24));
  const small = written(writer, 1, LARGE_BYTES);
  writer.recycleCallback(small)?.();
  const large = written(writer, 2, 10 * LARGE_BYTES);
  expect(large.equals(Buffer.alloc(10 * LARGE_BYTES, 2))).toBe(true);
  expect(written(writer, 3, LARGE_BYTES).buffer).toBe(small.buffer);
});

it('small frames share a slab that is not recycled', () => {
  const writer = new WireWriter(new BufferPool(1 << 24));
  const first = written(writer, 1, 10);
  expect(writer.recycleCallback(first)).toBeUndefined();
  expect(written(writer, 2, 10).buffer).toBe(first.buffer);
  expect([...first]).toEqual(new Array(10).fill(1));
});

describe('shared chunks', () => {
  const SHARED_BYTES = 40_000;
  const pool = new BufferPool(10 * SHARED_BYTES);
  const ref = (byteLength: number, byte: number): RefCountedBytes =>
    RefCountedBytes.copy(pool, Buffer.alloc(byteLength, byte));

  /** A stream that records its writes. */
  function streamOf() {
    const parts: Buffer[] = [];
    const ends: ((error?: Error) => void)[] = [];
    let corked = 0;
    const stream = {
      write(bytes: Buffer, done?: (error?: Error) => void): void {
        expect(corked).toBe(1);
        parts.push(bytes);
        if (done !== undefined) ends.push(done);
      },
      cork: () => void corked++,
      uncork: () => void corked--,
    };
    return { stream, parts, ends };
  }

  it('are written in order without copying, and count towards the frame size', () => {
    const writer = new WireWriter(new BufferPool(1 << 24));
    const shared = ref(SHARED_BYTES, 7);
    for (const value of [1, 2]) {
      const frame = writer.startFrame();
      writer.int8(value);
      writer.writeShared(shared.retain());
      if (value === 2) writer.int8(3);
      writer.endFrame(frame);
    }
    const { stream, parts } = streamOf();
    writer.writeTo(stream);
    expect(parts[1]).toBe(shared.bytes);
    const whole = Buffer.concat(parts);
    expect(whole.readInt32BE(0)).toBe(1 + SHARED_BYTES);
    expect(whole.readInt32BE(5 + SHARED_BYTES)).toBe(1 + SHARED_BYTES + 1);
    expect(whole.length).toBe(2 * (5 + SHARED_BYTES) + 1);
    expect(writer.length).toBe(0);
  });

  it('are released only after a successful write', () => {
    for (const error of [undefined, new Error('the peer is gone')]) {
      const writer = new WireWriter(new BufferPool(1 << 24));
      const shared = ref(SHARED_BYTES, 7);
      const { buffer } = shared.bytes;
      writer.writeShared(shared.retain());
      shared.release();
      const { stream, ends } = streamOf();
      writer.writeTo(stream);
      expect(ref(SHARED_BYTES, 8).bytes.buffer).not.toBe(buffer);
      ends[0]!(error);
      expect(ref(SHARED_BYTES, 9).bytes.buffer === buffer).toBe(error === undefined);
    }
  });

  it('are copied if they are small or the output is taken', () => {
    const writer = new WireWriter(new BufferPool(1 << 24));
    const few = ref(10, 1);
    const many = ref(SHARED_BYTES, 2);
    const expected = Buffer.concat([few.bytes, many.bytes]);
    writer.writeShared(few);
    writer.writeShared(many);
    expect(writer.take().equals(expected)).toBe(true);
  });

  it('are dropped only when their own frame is rewound', () => {
    const writer = new WireWriter(new BufferPool(1 << 24));
    const kept = ref(SHARED_BYTES, 1);
    writer.int8(1);
    writer.writeShared(kept);
    const frame = writer.startFrame();
    writer.writeShared(ref(SHARED_BYTES, 2));
    writer.rewind(frame);
    expect(writer.take().equals(Buffer.concat([Buffer.from([1]), Buffer.alloc(SHARED_BYTES, 1)]))).toBe(true);
  });
});

it.each([100, 200_000])('reports the end of a write of %i bytes once, after all of them', (length) => {
  const writer = new WireWriter(new BufferPool(1 << 24));
  const events = [];
  const write = (bytes, done) => {
    if (bytes.length > 0) events.push(bytes.length);
    done?.();
  };
  writer.raw(Buffer.alloc(length));
  writer.writeTo({ write, cork() {}, uncork() {} }, () => events.push('written'));
  expect(events).toEqual([length, 'written']);
});

it('keeps small frames in small slabs, and shares a slab between larger ones', () => {
  const writer = new WireWriter(new BufferPool(1 << 24));
  const take = (length) => {
    writer.raw(Buffer.alloc(length));
    return writer.take().buffer;
  };
  expect(Math.max(...Array.from({ length: 100 }, () => take(300).byteLength))).toBe(4096);
  expect(new Set(Array.from({ length: 16 }, () => take(8000))).size).toBe(2);
});

it.each(['7b1c2f4e-9a3d-4c55-8e21-0f6a7d9b3c1g', '7b1c2f4e-9a3d-4c55-8e21+0f6a7d9b3c10', '7b1c2f4e', ''])(
  'refuses the uuid "%s"',
  (text) => {
    const writer = new WireWriter(new BufferPool(1 << 24));
    expect(() => writer.uuid(text)).toThrow('is not a uuid');
    expect(writer.length).toBe(0);
  },
);
