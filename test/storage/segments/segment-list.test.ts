import { expect, it } from 'vitest';
import { Segment, SegmentList } from '../../../storage/segments/segment.ts';

const segmentOf = (byteSize: number) => Object.assign(new Segment('/log', 0, 0), { byteSize });

it('keeps its size through appends, rolls, rewrites and removals', () => {
  const list = new SegmentList([]);
  expect(list.byteSize).toBe(0);
  for (const byteSize of [100, 20, 3]) list.push(segmentOf(byteSize));
  expect(list.byteSize).toBe(123);
  list.newest!.byteSize++;
  expect(list.byteSize).toBe(124);
  list.push(segmentOf(1000));
  expect(list.byteSize).toBe(1124);
  list.replace(list.all.slice(0, 2), [segmentOf(50)]);
  expect(list.byteSize).toBe(1054);
  list.replace(list.all.slice(-1), []);
  expect(list.byteSize).toBe(54);
});

it('does not visit closed segments for each read of its size', () => {
  let reads = 0;
  const closed = Object.defineProperty(segmentOf(0), 'byteSize', { get: () => ++reads });
  const list = new SegmentList([closed, segmentOf(10)]);
  expect([list.byteSize, list.byteSize, list.byteSize]).toEqual([11, 11, 11]);
});
