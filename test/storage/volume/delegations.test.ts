// How a takeover opens files that an NFSv4 server may have delegated.
import { basename } from 'node:path';
import { expect, it, vi } from 'vitest';
import type { FileSystem } from '../../../storage/index.ts';
import { SharedVolume } from '../../../storage/volume/index.ts';
import { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
import { PARTITION, TestLogger } from '../../helpers/store-fixture.ts';
import { takeOver } from './volume-fixture.ts';

async function newVolume() {
  const fileSystem: FileSystem = new FaultyFileSystem(['/']).process(queueMicrotask);
  await fileSystem.mkdir('/volume');
  const volume = new SharedVolume('/volume', new TestLogger(), fileSystem);
  await volume.writeMarker('id', 'cluster');
  return { fileSystem, volume };
}

it.each([true, false])('opens only fences with O_DIRECT, and only on NFS (%s)', async (isNfs) => {
  const { fileSystem, volume } = await newVolume();
  fileSystem.isNfs = async () => isNfs;
  await volume.checkMarker('id');
  const open = vi.spyOn(fileSystem, 'open');
  const first = await volume.takeOver({ ...PARTITION, leaderEpoch: 1, activeEpoch: undefined });
  await first.propose();
  await volume.takeOver({ ...PARTITION, leaderEpoch: 2, activeEpoch: 1 });
  const opens = open.mock.calls.map(([path, mode, , direct]) => ({
    isFence: basename(path).startsWith('fence-'),
    mode,
    direct,
  }));
  expect(new Set(opens.filter(({ isFence }) => isFence).map(({ mode }) => mode))).toEqual(
    new Set(['create', 'read', 'write']),
  );
  expect(opens.filter(({ isFence, direct = false }) => direct !== (isNfs && isFence))).toEqual([]);
});

it("opens none of the previous leader's files for writing, except its fence", async () => {
  const { fileSystem } = await newVolume();
  const first = await takeOver(fileSystem, 1);
  for (const text of ['a', 'b', 'c']) await first.put(text);
  const open = vi.spyOn(fileSystem, 'open');
  expect(await (await takeOver(fileSystem, 2, 1)).read()).toEqual(['a', 'b', 'c']);
  const written = open.mock.calls.flatMap(([path, mode]) => (mode === 'write' ? [basename(path)] : []));
  expect(written.filter((name) => name.includes('00000001'))).toEqual(['fence-00000001']);
});
