import { expect, test } from 'vitest';
import { AbortedRunCache } from '../../../storage/indexes/aborted-run-cache.ts';
import { Segment } from '../../../storage/segments/segment.ts';

test('drops the runs of removed segments before it is full', () => {
  const cache = new AbortedRunCache(1 << 20);
  const segments = [0, 1, 2].map((offset) => new Segment('/log', 0, offset));
  const run = { bytes: Buffer.alloc(32) } as never;
  for (const segment of segments.slice(0, 2)) cache.put(segment, 0, run);
  segments[0]!.isRemoved = true;
  cache.put(segments[2]!, 0, run);
  expect(segments.map((segment) => cache.get(segment, 0))).toEqual([undefined, run, run]);
});
