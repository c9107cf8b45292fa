import { expect, it, vi } from 'vitest';
import { LogEnds, logEndOf, readLogEnds } from '../../../storage/files/log-ends.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
import { turns } from '../../helpers/turns.ts';

const logOf = (index: number) => ({ topicId: `t${index}`, partition: 0 });

it('stores new topics without rewriting a large file, and merges them into it later', async () => {
  const fileSystem = new FaultyFileSystem(['/data']).process();
  const clock = new TestClock();
  const log = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const ends = await LogEnds.load({ fileSystem, clock, log }, '/data');
  const storedBound = async (index: number) =>
    logEndOf(await readLogEnds(fileSystem, '/data'), logOf(index)).bound;
  async function store(from: number, to: number, bound: number): Promise<void> {
    for (let index = from; index < to; index++) ends.set(logOf(index), bound);
    while ((await storedBound(to - 1)) !== bound) {
      clock.advance(1000);
      await turns(1);
    }
  }
  await store(0, 1000, 7);
  const rename = vi.spyOn(fileSystem, 'rename');
  const rewrites = () => rename.mock.calls.filter(([, to]) => to === '/data/log-ends.json').length;
  for (let index = 1000; index < 1400; index += 40) await store(index, index + 40, 7);
  expect(rewrites()).toBe(1);
  await store(0, 1, 9);
  expect(rewrites()).toBe(2);
  await store(1400, 1401, 7);
  await ends.close();
  expect(await fileSystem.readdir('/data')).toEqual(['log-ends.json']);
  expect((await readLogEnds(fileSystem, '/data')).bounds.size).toBe(1401);
});
