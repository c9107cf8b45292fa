import { expect, it, onTestFinished, vi } from 'vitest';
import { FlushPacer } from '../../../storage/base/flush-pacer.ts';
import {
  readJsonFile,
  readWholeFile,
  writeJsonFile,
  writeWholeFile,
} from '../../../storage/files/metadata-file.ts';
import { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
import { takeOver } from '../volume/volume-fixture.ts';

it.each(['the data directory', 'a shared volume'])(
  'replaces the temporary file of an interrupted write in %s',
  async (place) => {
    const { store, log } = await takeOver(new FaultyFileSystem(['/volume/logs']).process(queueMicrotask), 1);
    onTestFinished(() => store.close());
    const { fileSystem } = store.context;
    const directory = place === 'a shared volume' ? log.directory : store.directory;
    const path = `${directory}/example.json`;
    const interrupted = await fileSystem.open(`${path}.new`, 'create');
    await writeJsonFile(fileSystem, path, [1]);
    await interrupted.write(Buffer.from('late'), 0, 4, 0);
    await interrupted.close();
    expect(await readJsonFile(fileSystem, path)).toEqual([1]);
    expect(await fileSystem.readdir(directory)).not.toContain('example.json.new');
  },
);

it('writes thousands of pieces in a few calls', async () => {
  const fileSystem = new FaultyFileSystem(['/data']).process(queueMicrotask);
  const pieces = Array.from({ length: 3000 }, (_, at) => Buffer.alloc(at === 2000 ? 1_500_000 : at, at));
  const onWritten = vi.spyOn(FlushPacer.prototype, 'onWritten');
  onTestFinished(() => onWritten.mockRestore());
  await writeWholeFile(fileSystem, '/data/pieces', pieces, 'unsynced');
  expect(onWritten.mock.calls.length).toBeLessThan(10);
  const stored = await readWholeFile(fileSystem, '/data/pieces', 2 ** 23);
  expect(stored?.equals(Buffer.concat(pieces))).toBe(true);
});
