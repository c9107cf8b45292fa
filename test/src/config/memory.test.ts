import { expect, it } from 'vitest';
import { availableMemory } from '../../../src/config/memory.ts';
import { resolveStorage, storageSchema } from '../../../src/config/storage-schema.ts';

const GIB = 1024 ** 3;
const host = { physicalBytes: 16 * GIB, constrainedBytes: undefined, heapLimitBytes: 4 * GIB };

it.each([undefined, 0, 2 ** 63])('uses the physical memory if the cgroup limit is %s', (constrainedBytes) => {
  expect(availableMemory(undefined, { ...host, constrainedBytes })).toEqual({
    totalBytes: 16 * GIB,
    heapBytes: 4 * GIB,
  });
});

it('uses the cgroup limit, and half of it for the heap', () => {
  expect(availableMemory(undefined, { ...host, constrainedBytes: GIB })).toEqual({
    totalBytes: GIB,
    heapBytes: GIB / 2,
  });
});

it('lets the configuration replace the total, but not exceed the heap limit', () => {
  expect(availableMemory(32 * GIB, { ...host, constrainedBytes: GIB })).toEqual({
    totalBytes: 32 * GIB,
    heapBytes: 4 * GIB,
  });
});

it.each([
  [320, {}, [20, 16]],
  [320, { tail_cache_size: '40MiB' }, [40, 16]],
  [8192, {}, [40, 32]],
])('sizes the tail cache and compaction for %i MiB and %j', (totalMiB, settings, expectedMiB) => {
  const storage = resolveStorage(storageSchema.parse(settings), availableMemory(totalMiB * 2 ** 20));
  expect([storage.tailCacheBytes / 2 ** 20, storage.compactionMapBytes / 2 ** 20]).toEqual(expectedMiB);
});
