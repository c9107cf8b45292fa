// Platform differences in the Node file system adapter.
import { describe, expect, it, onTestFinished } from 'vitest';
import { blocksToBytes, type FileSystem, nodeFileSystem } from '../../../storage/files/file-system.ts';
import {
  append,
  MemoryIndex,
  openStore,
  PARTITION,
  record,
  withDirectory,
} from '../../helpers/store-fixture.ts';

describe('a durable append', () => {
  it.each([
    ['darwin', 1],
    ['linux', 0],
  ])('on %s is acknowledged after %i fdatasync calls', (platform, expected) =>
    withDirectory(async (directory) => {
      const actual = process.platform;
      onTestFinished(() => void Object.defineProperty(process, 'platform', { value: actual }));
      Object.defineProperty(process, 'platform', { value: platform });
      let flushes = 0;
      const open: FileSystem['open'] = async (path, mode, synchronous) => {
        const file = await nodeFileSystem.open(path, mode, synchronous);
        const datasync = file.datasync.bind(file);
        file.datasync = async () => {
          await datasync();
          if (path.endsWith('.log')) flushes++;
        };
        return file;
      };
      const fileSystem = { ...nodeFileSystem, open };
      const { store } = await openStore({ directory, fileSystem, index: new MemoryIndex() });
      const log = await store.openPartition(PARTITION);
      expect(await append(log, [record('durable')]).committed).toBeUndefined();
      expect(flushes).toBe(expected);
      await store.close();
    }),
  );
});

describe('disk space', () => {
  it('is counted in units of frsize', () => {
    expect(blocksToBytes(10, { bsize: 1 << 20, frsize: 4096 })).toBe(40_960);
  });

  it('falls back to bsize when frsize is not reported', () => {
    expect(blocksToBytes(10, { bsize: 512 })).toBe(5120);
    expect(blocksToBytes(10, { bsize: 512, frsize: 0 })).toBe(5120);
  });
});
