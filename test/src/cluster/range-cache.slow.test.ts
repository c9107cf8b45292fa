import { expect, it } from 'vitest';
import type { RecordRange } from '../../../protocols/port/index.ts';
import type { LeaderRoute } from '../../../src/cluster/forwarding/leader-route.ts';
import { BATCH_OVERHEAD_BYTES, CACHED_RANGE_AGE_MAX_MS } from '../../../src/cluster/forwarding/limits.ts';
import { RangeCache } from '../../../src/cluster/forwarding/range-cache.ts';
import { DetachedBatch } from '../../../storage/write/detached-batch.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { writeText } from '../hub/hub-fixture.ts';

it('frees expired ranges without further reads', () => {
  const clock = new TestClock();
  const cache = new RangeCache(clock);
  for (const offset of [0, 1]) {
    const range = { bytes: Buffer.alloc(100), start: 0, end: 100, nextOffset: offset + 1 } as RecordRange;
    cache.add(
      { key: 't/0', leaderEpoch: 0 } as LeaderRoute,
      { offset, maxBytes: 100, upTo: 'highWatermark' },
      range,
    );
    clock.jump(CACHED_RANGE_AGE_MAX_MS / 2);
  }
  expect(cache.bytes).toBe(100 + BATCH_OVERHEAD_BYTES);
  clock.jump(CACHED_RANGE_AGE_MAX_MS);
  expect(cache.bytes).toBe(0);
});

it("frees an evicted range's buffer when its last reader releases it", () => {
  const clock = new TestClock();
  const cache = new RangeCache(clock);
  const route = { key: 't/0', leaderEpoch: 0, handle: { logStartOffset: 0 } } as LeaderRoute;
  const options = { offset: 0, maxBytes: 100, upTo: 'highWatermark' } as const;
  const batch = new DetachedBatch();
  batch.add((writer) => writeText(writer, 'x'.repeat(64_000)));
  const { bytes } = batch.finish();
  cache.add(route, options, { bytes, start: 0, end: bytes.length, nextOffset: 1 });
  const [first, second] = [cache.find(route, options)!, cache.find(route, options)!];
  clock.jump(CACHED_RANGE_AGE_MAX_MS);
  expect(cache.bytes).toBe(0);

  first.release!();
  first.release!();
  expect(second.bytes.equals(bytes)).toBe(true);
  second.release!();
  expect(second.bytes).toHaveLength(0);
});
