// A fetch thread's reads of compressed files.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { openSegment } from '../../../storage/compressed/either-form.ts';
import { nodeFileSystem } from '../../../storage/files/file-system.ts';
import { openSpanFile, spanSourceOf } from '../../../storage/read/span-file.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { filledLog, readings } from './compressing-log.ts';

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
  return { original, source: (await spanSourceOf(file))! };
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
