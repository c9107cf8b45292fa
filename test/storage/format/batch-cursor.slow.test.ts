// BatchWriter and BatchCursor round trips, and the cursor on corrupt input.
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { RecordRange } from '../../../storage/base/log-types.ts';
import { Chunk, type ChunkOwner } from '../../../storage/cache/tail-cache.ts';
import { StorageError } from '../../../storage/errors.ts';
import { BatchCursor } from '../../../storage/format/batch-cursor.ts';
import { NO_OPTIONS } from '../../../storage/format/batch-frame.ts';
import { BatchWriter } from '../../../storage/write/batch-writer.ts';
import { recordsOf, type TestRecord, write } from '../../helpers/store-fixture.ts';

const bytes = fc.uint8Array({ maxLength: 70 }).map(Buffer.from);
const text = fc.oneof(fc.string({ maxLength: 40 }), fc.constant('n'));
const records: fc.Arbitrary<TestRecord[]> = fc.array(
  fc.record({
    timestampMs: fc.oneof(fc.maxSafeInteger(), fc.constant(-1)),
    key: fc.option(bytes, { nil: null }),
    value: fc.option(bytes, { nil: null }),
    headers: fc.array(fc.tuple(text, fc.option(bytes, { nil: null })), { maxLength: 20 }),
  }),
  { minLength: 1, maxLength: 8 },
);

/** Starts with a tiny chunk, so that the batch has to move. */
function encode(input: readonly TestRecord[], chunkBytes = 100): RecordRange {
  const owner: ChunkOwner = { evict: () => {} };
  const writer = new BatchWriter(
    new Chunk(Buffer.alloc(chunkBytes), owner),
    (minBytes) => new Chunk(Buffer.alloc(minBytes), owner),
  );
  writer.begin(writer.chunk, 5, 1, NO_OPTIONS);
  for (const record of input) write(writer, record);
  writer.finish();
  const { chunk, batchAt, byteLength } = writer;
  return { bytes: chunk.bytes, start: batchAt, end: batchAt + byteLength, nextOffset: 5 + input.length };
}

function walk(range: RecordRange): void {
  const cursor = new BatchCursor();
  cursor.reset(range);
  while (cursor.nextBatch()) {
    while (cursor.nextRecord()) {
      while (cursor.nextHeader());
      while (cursor.nextAttribute());
    }
  }
}

describe('writer and cursor', () => {
  it('round-trip arbitrary records with any chunk size', async () =>
    await fc.assert(
      fc.property(records, fc.integer({ min: 1, max: 3000 }), (input, chunkBytes) => {
        const read = recordsOf(encode(input, chunkBytes));
        expect(read).toEqual(input.map((record, index) => ({ ...record, offset: 5 + index })));
      }),
    ));

  it('round-trip lengths at prefix boundaries', () => {
    const lengths = [0, 1, 15, 16, 31, 32, 47, 48, 255, 256, 65_535, 65_536];
    const input = lengths.map((length) => ({
      timestampMs: length,
      key: Buffer.alloc(length, 'k'),
      value: Buffer.alloc(length, 'v'),
      headers: [['n'.repeat(length), Buffer.alloc(length, 'h')] as const],
    }));
    // toEqual takes seconds on buffers this large.
    const read = recordsOf(encode(input));
    for (const [index, { key, value, headers }] of read.entries()) {
      expect(key?.equals(input[index]!.key)).toBe(true);
      expect(value?.equals(input[index]!.value)).toBe(true);
      expect(headers[0]![0] === input[index]!.headers[0]![0]).toBe(true);
      expect(headers[0]![1]?.equals(input[index]!.headers[0]![1])).toBe(true);
    }
    expect(read.length).toBe(lengths.length);
  });

  it.each([7, 8, 32_767, 32_768])('round-trip %i headers, at a prefix boundary', (count) => {
    const headers = Array.from({ length: count }, (_, index) => [`${index}`, null] as const);
    const [read] = recordsOf(encode([{ timestampMs: 1, key: null, value: null, headers }]));
    expect(read!.headers.map(([name]) => name).join()).toBe(headers.map(([name]) => name).join());
  });

  it('support rewinding the headers', () => {
    const range = encode([
      {
        timestampMs: 1,
        key: null,
        value: null,
        headers: [
          ['a', null],
          ['b', null],
        ],
      },
    ]);
    const cursor = new BatchCursor();
    cursor.reset(range);
    cursor.nextBatch();
    cursor.nextRecord();
    const names = (): string[] => {
      const read = [];
      while (cursor.nextHeader()) read.push(cursor.bytes.toString('utf8', cursor.nameStart, cursor.nameEnd));
      return read;
    };
    expect(names()).toEqual(['a', 'b']);
    expect(names()).toEqual([]);
    cursor.rewindHeaders();
    expect(names()).toEqual(['a', 'b']);
    expect(cursor.nextAttribute()).toBe(false);
  });
});

describe('a cursor on corrupt bytes', () => {
  it('terminates and throws only StorageError', async () =>
    await fc.assert(
      fc.property(
        records,
        fc.array(fc.tuple(fc.nat(), fc.integer({ min: 0, max: 255 })), { minLength: 1, maxLength: 6 }),
        (input, changes) => {
          const { bytes: encoded, start, end } = encode(input);
          // An exact-size copy exposes out-of-bounds reads.
          const corrupt = Buffer.from(encoded.subarray(start, end));
          for (const [at, byte] of changes) corrupt[at % corrupt.length] = byte;
          try {
            walk({ bytes: corrupt, start: 0, end: corrupt.length, nextOffset: 0 });
          } catch (error) {
            expect(error).toBeInstanceOf(StorageError);
            expect(error).toMatchObject({ code: 'corrupt' });
          }
        },
      ),
      { numRuns: 1000 },
    ));
});
