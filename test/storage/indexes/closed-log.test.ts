import { expect, it } from 'vitest';
import { filledLog, readings } from '../compression/compressing-log.ts';

it('frees the cached index rows of a log when it closes', async () => {
  const { store, log } = await (await filledLog(readings(40))).reopen();
  const segment = log.segments[0]!;
  await log.compacted.index.floor(segment, 20);
  expect(store.context.indexCache.floor(segment, 20)).toBeDefined();
  await store.closePartition(log);
  expect(store.context.indexCache.floor(segment, 20)).toBeUndefined();
});
