// Reads of compressed files: a fetch thread's, and the main thread's use of the block cache.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { nodeFileSystem } from '../../../storage/files/file-system.ts';
import { openSpanFile, prepareSpan, spanSourceOf } from '../../../storage/read/span-file.ts';
import { BlockTable } from '../../../storage/zstd-files/compressed-format.ts';
import { openSegment } from '../../../storage/zstd-files/either-form.ts';
import * as zstd from '../../../storage/zstd-files/zstd.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { BLOCK_BYTES, filledLog, readings } from './compressing-log.ts';

const SPAN_BYTES = 3000;

async function compressedFile(values: readonly string[]) {
  const machine = await filledLog(values);
  const original = Buffer.from(machine.disk.bytesOf(machine.path).subarray(0, machine.log.byteSize));
  await machine.compress();
  expect(machine.forms).toEqual(['zstd']);
  const directory = temporaryDirectory();
  const path = join(directory.path, 'segment.log');
  writeFileSync(path, machine.disk.bytesOf(machine.path));
  const file = await openSegment(nodeFileSystem, path);
  onTestFinished(() => file.close().finally(() => directory.remove()));
  const source = (await spanSourceOf(file))!;
  const readSpan = async (position: number): Promise<Buffer> => {
    await prepareSpan({ ...source, position, endPosition: original.length, offset: 0, upToOffset: 1 });
    const bytes = Buffer.alloc(SPAN_BYTES);
    return bytes.subarray(0, openSpanFile(source)(bytes, 0, bytes.length, position));
  };
  return { original, path, file, source, readSpan };
}

function spyOnZstd(name: 'decompress' | 'decompressSync') {
  const spy = vi.spyOn(zstd, name);
  onTestFinished(() => spy.mockRestore());
  return spy;
}

it('overlapping reads that alternate between two files return the bytes of each', async () => {
  const files = [await compressedFile(readings(40)), await compressedFile(readings(40, 500))];
  const bytes = Buffer.alloc(2500);
  for (const position of [0, 900, 4096, 11_000]) {
    for (const { original, source } of files) {
      for (const start of [position + 100, position, position + 700]) {
        const count = openSpanFile(source)(bytes, 0, bytes.length, start);
        expect(bytes.subarray(0, count)).toEqual(original.subarray(start, start + bytes.length));
      }
    }
  }
});

it('a sequential reader finds its spans decompressed in advance, up to the end of the file', async () => {
  const { original, readSpan } = await compressedFile(readings(100));
  const onDemand = spyOnZstd('decompressSync');
  for (let span = 0; span * SPAN_BYTES < original.length; span++) {
    if (span === 3) onDemand.mockClear();
    const position = span * SPAN_BYTES;
    expect(await readSpan(position)).toEqual(original.subarray(position, position + SPAN_BYTES));
  }
  expect(onDemand).not.toHaveBeenCalled();
});

it('a reader that interrupts a sequential one gets the bytes of its own file and position', async () => {
  const [one, other] = [await compressedFile(readings(100)), await compressedFile(readings(100, 500))];
  for (const [interrupter, spanIndex] of [
    [other, 3],
    [one, 0],
    [one, 8],
  ] as const) {
    for (const span of [0, 1, 2]) await one.readSpan(span * SPAN_BYTES);
    const position = spanIndex * SPAN_BYTES;
    expect(await interrupter.readSpan(position)).toEqual(
      interrupter.original.subarray(position, position + SPAN_BYTES),
    );
  }
});

it('a span that was decompressed in advance ends before a damaged block', async () => {
  const { original, path, source, readSpan } = await compressedFile(readings(100));
  const damagedBlock = 13;
  const stored = readFileSync(path);
  stored[new BlockTable(source.blocks!, Buffer.from(source.blocks!.table)).startOf(damagedBlock) + 12]! ^= 1;
  writeFileSync(path, stored);
  for (const span of [0, 1, 2, 3]) await readSpan(span * SPAN_BYTES);
  expect(await readSpan(4 * SPAN_BYTES)).toEqual(
    original.subarray(4 * SPAN_BYTES, damagedBlock * BLOCK_BYTES),
  );
});

it('blocks are cached for small sequential reads, but not for random ones', async () => {
  const { original, file } = await compressedFile(readings(100));
  const decompress = spyOnZstd('decompress');
  const bytes = Buffer.alloc(BLOCK_BYTES / 4);
  for (let position = 0; position < 10 * BLOCK_BYTES; position += bytes.length) {
    await file.read(bytes, 0, bytes.length, position);
    expect(bytes).toEqual(original.subarray(position, position + bytes.length));
  }
  // Only the first block is decompressed twice.
  expect(decompress).toHaveBeenCalledTimes(11);
  decompress.mockClear();
  for (const block of [20, 25, 20]) await file.read(bytes, 0, bytes.length, block * BLOCK_BYTES);
  expect(decompress).toHaveBeenCalledTimes(3);
});

it('frees the cached table and blocks of a file when its descriptor closes', async () => {
  const machine = await (await filledLog(readings(40))).compress();
  const { files, segmentFiles } = machine.store.context;
  await segmentFiles.read(machine.log.segments[0]!, async (file) => {
    for (const position of [0, 100]) await file.read(Buffer.alloc(100), 0, 100, position);
  });
  expect(segmentFiles.cachedBytes).toBeGreaterThan(BLOCK_BYTES);
  files.drop(machine.path);
  expect(segmentFiles.cachedBytes).toBe(0);
});
