import fs from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { DirectoryFence } from '../../../storage/log-dirs/directory-fence.ts';
import { temporaryDirectory } from '../../src/hub/hub-fixture.ts';
import { TestLog } from '../../src/hub/test-log.ts';

async function openFence(pinned = ['.', 'topics']) {
  const data = join(temporaryDirectory(), 'data');
  fs.mkdirSync(join(data, 'topics'), { recursive: true });
  fs.writeFileSync(join(data, 'node.json'), '{}');
  const fence = new DirectoryFence(data, new TestLog());
  onTestFinished(() => fence.close());
  for (const name of pinned) await fence.pin(name);
  const restart = vi.fn();
  void fence.restartable.then(restart);
  await fence.check();
  expect(restart).not.toHaveBeenCalled();
  return { data, fence, restart };
}

test.each(['.', 'topics'])('asks for a restart only once a missing "%s" is back', async (name) => {
  const { data, fence, restart } = await openFence();
  fs.renameSync(join(data, name), `${data}-away`);
  for (let round = 0; round < 2; round++) await fence.check();
  expect(fence.error).toBeDefined();
  expect(restart).not.toHaveBeenCalled();
  fs.renameSync(`${data}-away`, join(data, name));
  await fence.check();
  expect(restart).toHaveBeenCalledWith(fence.error);
});

test('asks for a restart when another data directory takes the place of the data', async () => {
  const { data, fence, restart } = await openFence();
  fs.renameSync(data, `${data}-away`);
  fs.cpSync(`${data}-away`, data, { recursive: true });
  await fence.check();
  expect(restart).toHaveBeenCalled();
});

test.each([
  ['a single node', ['.', 'topics']],
  ['a node on a shared volume', ['.']],
])('%s waits for its disk while an empty mount point is at the path', async (_, pinned) => {
  const { data, fence, restart } = await openFence(pinned);
  fs.renameSync(data, `${data}-away`);
  fs.mkdirSync(data);
  for (let round = 0; round < 2; round++) await fence.check();
  expect(fence.error).toBeDefined();
  expect(restart).not.toHaveBeenCalled();
  fs.renameSync(`${data}-away`, data);
  await fence.check();
  expect(restart).toHaveBeenCalled();
});

/** Makes the directory that is now at `path` appear to be on a disk of its own, wherever it is moved. */
function putOnOwnDisk(path: string): void {
  const { ino } = fs.statSync(path, { bigint: true });
  const spy = vi.spyOn(fs.promises, 'stat').mockImplementation(async (name) => {
    const status = fs.statSync(name, { bigint: true });
    if (status.ino === ino) status.dev = -1n;
    return status;
  });
  onTestFinished(() => spy.mockRestore());
}

test('waits for its disk if an unmount uncovers the data of an earlier start', async () => {
  const { data, fence, restart } = await openFence([]);
  putOnOwnDisk(data);
  await fence.pin('.');
  fs.renameSync(data, `${data}-away`);
  fs.cpSync(`${data}-away`, data, { recursive: true });
  for (let round = 0; round < 2; round++) await fence.check();
  expect(fence.error).toBeDefined();
  expect(restart).not.toHaveBeenCalled();
  fs.rmSync(data, { recursive: true });
  fs.renameSync(`${data}-away`, data);
  await fence.check();
  expect(restart).toHaveBeenCalled();
});

test('asks for a restart when its disk is mounted late', async () => {
  const { data, fence, restart } = await openFence();
  fs.renameSync(data, `${data}-away`);
  fs.cpSync(`${data}-away`, data, { recursive: true });
  putOnOwnDisk(data);
  await fence.check();
  expect(restart).toHaveBeenCalled();
});
