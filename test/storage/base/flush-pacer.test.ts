import fs from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { directoryFiles } from '../../../src/backup/targets/directory-files.ts';
import { RestoreTarget } from '../../../storage/backup/restore-target.ts';
import { FlushPacer, LARGE_FILE_FLUSH_BYTES as STEP } from '../../../storage/base/flush-pacer.ts';
import { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
import { temporaryDirectory } from '../../src/hub/hub-fixture.ts';

const CONTENT = Buffer.alloc(2.5 * STEP, 'abcdefg');

test.each([CONTENT.length, STEP / 4])('flushes at every step with writes of %i bytes', async (length) => {
  const files = new FaultyFileSystem(['/data']);
  const file = await files.process().open('/data/file', 'create');
  const flushedSizes: number[] = [];
  file.datasync = async () => void flushedSizes.push(files.usedBytes);
  const pacer = new FlushPacer();
  for (let at = 0; at < CONTENT.length; at += length)
    await pacer.write(file, CONTENT.subarray(at, at + length), at);
  expect(flushedSizes).toEqual([STEP, 2 * STEP]);
  expect(files.bytesOf('/data/file').equals(CONTENT)).toBe(true);
});

test.each(
  Object.entries({
    async 'a backup object'(root: string) {
      await directoryFiles.put({ root, localDirectories: [], localReserveBytes: 0 }, 'object', CONTENT);
      return join(root, 'object');
    },
    async 'a restored file'(root: string) {
      const target = await RestoreTarget.open(root);
      return target
        .write({ path: 'topics/t/topic.json', byteSize: CONTENT.length, chunks: [CONTENT] })
        .finally(() => target.close());
    },
  }),
)('flushes %s while it is written', async (_title, write) => {
  const root = temporaryDirectory();
  const handle = await fs.open(root);
  await handle.close();
  const datasync = vi.spyOn(Object.getPrototypeOf(handle), 'datasync');
  onTestFinished(() => datasync.mockRestore());
  expect((await fs.readFile(await write(root))).equals(CONTENT)).toBe(true);
  expect(datasync).toHaveBeenCalledTimes(2);
});
