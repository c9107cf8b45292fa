// Framing with arbitrary chunk boundaries.

import { setImmediate as nextTurn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { fc, test as property } from '@fast-check/vitest';
import { describe, expect, test, vi } from 'vitest';
import { FrameReader } from '../../../../protocols/kafka/wire/framing.ts';
import { BufferPool } from '../../../../storage/base/buffer-pool.ts';

const FRAME_BYTES_MAX = 1 << 20;

function framed(body: Uint8Array): Buffer {
  const frame = Buffer.alloc(4 + body.length);
  frame.writeInt32BE(body.length, 0);
  frame.set(body, 4);
  return frame;
}

/** Pushes each chunk and collects the complete frames. */
function takeAll(reader: FrameReader, chunks: readonly Buffer[]): string[] {
  const frames: string[] = [];
  for (const chunk of chunks) {
    reader.push(chunk);
    for (let frame = reader.next(); frame !== undefined; frame = reader.next()) {
      frames.push(frame.toString('hex'));
    }
  }
  return frames;
}

function cutAt(bytes: Buffer, cuts: readonly number[]): Buffer[] {
  const ends = [...cuts.map((cut) => cut % (bytes.length + 1)).sort((a, b) => a - b), bytes.length];
  return ends.map((end, index) => bytes.subarray(index === 0 ? 0 : ends[index - 1], end));
}

const bodies = fc.array(fc.uint8Array({ maxLength: 300 }), { minLength: 1, maxLength: 8 });

describe('framing', () => {
  property.prop([bodies, fc.array(fc.nat(), { maxLength: 12 })])(
    'any split gives the same frames',
    (list, cuts) => {
      const stream = Buffer.concat(list.map(framed));
      const reader = new FrameReader(FRAME_BYTES_MAX);
      expect(takeAll(reader, cutAt(stream, cuts))).toEqual(
        list.map((body) => Buffer.from(body).toString('hex')),
      );
      expect(reader.heldBytes).toBe(0);
    },
  );

  test('byte by byte', () => {
    const stream = Buffer.concat([
      framed(Buffer.from('abc')),
      framed(Buffer.alloc(0)),
      framed(Buffer.from('d')),
    ]);
    const frames = takeAll(
      new FrameReader(10),
      [...stream].map((byte) => Buffer.of(byte)),
    );
    expect(frames.map((hex) => Buffer.from(hex, 'hex').toString())).toEqual(['abc', '', 'd']);
  });

  test('reassembles a frame that spans many chunks', () => {
    const body = Buffer.alloc(700_000, 7);
    const stream = Buffer.concat([framed(body), framed(Buffer.from('next'))]);
    const chunks = Array.from({ length: Math.ceil(stream.length / 65_536) }, (_, index) =>
      stream.subarray(index * 65_536, (index + 1) * 65_536),
    );
    const frames = takeAll(new FrameReader(FRAME_BYTES_MAX), chunks);
    expect(frames).toEqual([body.toString('hex'), Buffer.from('next').toString('hex')]);
  });

  test('buffers unread frames in order', () => {
    const reader = new FrameReader(FRAME_BYTES_MAX);
    reader.push(Buffer.concat([framed(Buffer.from('a')), framed(Buffer.from('b'))]));
    expect(reader.next()?.toString()).toBe('a');
    reader.push(framed(Buffer.from('c')));
    expect([reader.next()?.toString(), reader.next()?.toString(), reader.next()]).toEqual([
      'b',
      'c',
      undefined,
    ]);
  });

  test.each([
    ['-1', 'ffffffff', 'negative-length'],
    ['the smallest int32', '80000000', 'negative-length'],
    ['2 GiB − 1', '7fffffff', 'too-large'],
    ['one above the limit', '00100001', 'too-large'],
  ])('a length of %s is rejected at its fourth byte, nothing buffered', (_title, hex, error) => {
    const reader = new FrameReader(FRAME_BYTES_MAX);
    expect(
      takeAll(
        reader,
        [...Buffer.from(hex, 'hex')].map((byte) => Buffer.of(byte)),
      ),
    ).toEqual([]);
    expect(reader.error).toBe(error);
    expect(takeAll(reader, [framed(Buffer.from('late'))])).toEqual([]);
  });

  test('the limit itself is accepted', () => {
    const body = Buffer.alloc(64);
    expect(takeAll(new FrameReader(64), [framed(body)])).toEqual([body.toString('hex')]);
  });
});

describe('with a pool', () => {
  const sizes = fc.array(fc.constantFrom(0, 9, 511, 512, 2048, 5000, 140_000), {
    minLength: 1,
    maxLength: 8,
  });

  property.prop([sizes, fc.array(fc.nat()), fc.iterator(fc.boolean())])(
    'frames survive the reuse of lent chunks and of released buffers',
    (lengths, cuts, choices) => {
      const pool = new BufferPool(1 << 20);
      const reader = new FrameReader(FRAME_BYTES_MAX, pool);
      const bodies = lengths.map((length, index) => Buffer.alloc(length, `frame ${index}`));
      const frames = [];
      const choose = () => choices.next().value;
      const take = () => {
        const frame = reader.next();
        const buffer = reader.takePooledBuffer();
        if (frame === undefined) return false;
        const isReleased = buffer !== undefined && choose();
        frames.push(isReleased ? Buffer.from(frame) : frame);
        if (isReleased) pool.release(buffer.fill(0xee));
        return true;
      };
      for (const chunk of cutAt(Buffer.concat(bodies.map(framed)), cuts)) {
        const isLent = choose();
        if (isLent) reader.pushLent(chunk);
        else reader.push(chunk);
        while ((choose() || choose()) && take());
        reader.returnLent();
        if (isLent) chunk.fill(0xdd);
      }
      while (take());
      expect(frames.map((frame, index) => frame.equals(bodies[index]))).toEqual(bodies.map(() => true));
    },
  );

  test('input that waits behind a blocked request reuses its buffers, and gives them back', () => {
    const pool = new BufferPool(4 * FRAME_BYTES_MAX);
    const reader = new FrameReader(FRAME_BYTES_MAX, pool);
    const body = Buffer.alloc(60_000, 'body');
    const chunk = framed(body);
    const blockAndDrain = () => {
      for (let count = 0; count < 5; count++) {
        reader.pushLent(chunk);
        reader.returnLent();
      }
      expect([reader.heldBytes, reader.capacityBytes]).toEqual([5 * chunk.length, 512 * 1024]);
      for (let count = 0; count < 5; count++) {
        expect(reader.next()?.equals(body)).toBe(true);
        pool.release(reader.takePooledBuffer()!);
      }
      expect(reader.capacityBytes).toBe(0);
    };
    blockAndDrain();
    const allocators = ['concat', 'allocUnsafe', 'allocUnsafeSlow'] as const;
    const spies = allocators.map((name) => vi.spyOn(Buffer, name));
    blockAndDrain();
    const counts = spies.map(({ mock }) => mock.calls.length);
    vi.restoreAllMocks();
    expect(counts).toEqual([0, 0, 0]);
  });

  test('a large frame takes a free buffer of its whole size, but not for its length prefix alone', () => {
    const pool = new BufferPool(4 * FRAME_BYTES_MAX);
    const free = pool.take(FRAME_BYTES_MAX);
    pool.release(free);
    const reader = new FrameReader(FRAME_BYTES_MAX, pool);
    const body = Buffer.alloc(FRAME_BYTES_MAX - 5, 'body');
    const [first, second, rest] = cutAt(framed(body), [100, 70_000]);
    takeAll(reader, [first]);
    expect(reader.capacityBytes).toBe(64 * 1024);
    takeAll(reader, [second]);
    expect(reader.capacityBytes).toBe(FRAME_BYTES_MAX);
    expect(takeAll(reader, [rest])).toEqual([body.toString('hex')]);
    expect(reader.takePooledBuffer()).toBe(free);
  });
});

test('releases a chunk that ends within a length prefix', async () => {
  setFlagsFromString('--expose-gc');
  const reader = new FrameReader(FRAME_BYTES_MAX);
  const receive = () => {
    const chunk = Buffer.alloc(8192).subarray(0, 2);
    reader.push(chunk);
    expect(reader.next()).toBeUndefined();
    return new WeakRef(chunk.buffer);
  };
  const memory = receive();
  // A WeakRef keeps its target alive until the current task ends.
  await nextTurn();
  runInNewContext('gc')();
  expect(memory.deref()).toBeUndefined();
  reader.push(Buffer.from([0, 1, 7]));
  expect(reader.next()).toEqual(Buffer.from([7]));
});
