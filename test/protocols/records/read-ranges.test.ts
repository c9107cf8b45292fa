import { expect, test, vi } from 'vitest';
import { readRanges, UnreadableLog } from '../../../protocols/records/read-ranges.ts';

/** A log of ten offsets, of which a read returns two. `held` counts the ranges that were not released. */
function openLog(fields = {}) {
  const log = {
    topic: 'plant',
    partition: 3,
    logStartOffset: 0,
    lastStableOffset: 6,
    highWatermark: 10,
    held: 0,
    read: vi.fn(async ({ offset, upTo }) => {
      if (offset < log.logStartOffset) return { refused: 'offset-out-of-range', message: 'deleted' };
      log.held++;
      const nextOffset = Math.min(
        offset + 2,
        upTo === 'lastStable' ? log.lastStableOffset : log.highWatermark,
      );
      return { nextOffset, release: () => log.held-- };
    }),
    ...fields,
  };
  return log;
}

const UNCOMMITTED = { upTo: 'highWatermark' };
const endsOf = (ranges, visit = () => {}) =>
  Array.fromAsync(ranges, ({ nextOffset }) => {
    visit(nextOffset);
    return nextOffset;
  });

test('hides aborted records unless it reads up to the high watermark', async () => {
  const log = openLog();
  expect(await Array.fromAsync(readRanges(log, 4, 6))).toMatchObject([{ committedOnly: true }]);
  const [range] = await Array.fromAsync(readRanges(log, 8, 10, UNCOMMITTED));
  expect([range.nextOffset, range.committedOnly]).toEqual([10, undefined]);
});

test('skips offsets that are deleted before or during a read', async () => {
  const log = openLog({ logStartOffset: 1 });
  log.read.mockImplementationOnce((options) => {
    log.logStartOffset = 6;
    return log.read(options);
  });
  expect(await endsOf(readRanges(log, 0, 10, UNCOMMITTED))).toEqual([8, 10]);
});

test('releases each range, also when its reader fails or stops', async () => {
  const log = openLog();
  await endsOf(readRanges(log, 0, 6), () => expect(log.held).toBe(1));
  const fail = () => {
    throw new Error('malformed');
  };
  await expect(endsOf(readRanges(log, 0, 6), fail)).rejects.toThrow('malformed');
  for await (const _range of readRanges(log, 0, 6)) break;
  expect(log.held).toBe(0);
});

test('fails on a replica that is behind, instead of reading for ever', async () => {
  const log = openLog();
  const scan = endsOf(readRanges(log, 8, 12, UNCOMMITTED));
  await expect(scan).rejects.toThrow(UnreadableLog);
  await expect(scan).rejects.toThrow('plant-3 cannot be read: offset 10 is not readable');
  expect(log.held).toBe(0);
});

test('without an end, follows a log that grows during the scan', async () => {
  const log = openLog();
  const grow = (offset) => {
    if (offset === 8) log.highWatermark = 13;
  };
  expect(await endsOf(readRanges(log, 6, Infinity, UNCOMMITTED), grow)).toEqual([8, 10, 12, 13]);
});

test('without an end, tells an empty log from one that is offline', async () => {
  const log = openLog({ highWatermark: 0 });
  expect(await endsOf(readRanges(log, 0, Infinity, UNCOMMITTED))).toEqual([0]);
  log.read.mockResolvedValue({ refused: 'storage', message: 'offline' });
  await expect(endsOf(readRanges(log, 0, Infinity, UNCOMMITTED))).rejects.toThrow(/offline/);
});
