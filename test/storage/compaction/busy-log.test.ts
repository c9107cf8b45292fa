import { expect, it, onTestFinished, vi } from 'vitest';
import { CompactionPass } from '../../../storage/compaction/pass.ts';
import { Compression } from '../../../storage/compression/compression.ts';
import { STORE_DEFAULTS } from '../../../storage/store-options.ts';
import { Throttle } from '../../../storage/throttle.ts';
import { CompactedDisk } from './compaction-fixture.ts';

/** A log that gets several new segments at the start of each of its first five passes. */
async function busyLog(options = {}) {
  const disk = new CompactedDisk(options);
  await disk.open();
  const write = async () => {
    for (let value = 0; value < 10; value++) await disk.write(`key=${value}`);
  };
  await write();
  const { run } = CompactionPass.prototype;
  const passes = vi.spyOn(CompactionPass.prototype, 'run').mockImplementation(async function () {
    if (passes.mock.calls.length <= 5) await write();
    return run.call(this);
  });
  onTestFinished(() => passes.mockRestore());
  return { disk, passes };
}

it('leaves the segments that close during a compaction to the next run', async () => {
  const { disk, passes } = await busyLog();
  await disk.compact();
  expect(passes).toHaveBeenCalledOnce();
  expect(await disk.records()).toMatch(/\b10:key/);
  await disk.compact();
  expect(await disk.records()).not.toMatch(/\b10:key/);
});

it('exceeds the default rate limit to compact as fast as the log is written', async () => {
  const rate = vi.spyOn(STORE_DEFAULTS, 'compactionBytesPerSecond', 'get').mockReturnValue(1);
  onTestFinished(() => rate.mockRestore());
  const { disk } = await busyLog({ compactionBytesPerSecond: undefined });
  await disk.compact();
  expect(await disk.records()).not.toMatch(/^0:key/);
});

it('waits for a configured rate limit however fast the log is written', async () => {
  const { disk } = await busyLog({ compactionBytesPerSecond: 1 });
  const pause = vi.spyOn(Throttle.prototype, 'pause').mockImplementation(async function () {
    if (this.isOverdrawn) throw new Error('waits for credit');
  });
  onTestFinished(() => pause.mockRestore());
  await disk.compact();
  expect(pause.mock.settledResults.map(({ type }) => type)).toContain('rejected');
  expect(await disk.records()).toMatch(/^0:key/);
});

it('gives no credit for the writes before a run', () => {
  const throttle = new Throttle({ monotonic: () => 0 }, 1);
  let writtenBytes = 1000;
  throttle.allowExtra(() => writtenBytes);
  writtenBytes += 100;
  throttle.spend(100);
  expect(throttle.isOverdrawn).toBe(false);
  throttle.spend(1);
  expect(throttle.isOverdrawn).toBe(true);
});

it('interrupts endless compression after one check interval, so that compaction can run', async () => {
  let nowMs = 0;
  const rewrites = {
    async run() {
      nowMs += 1000;
      return true;
    },
  };
  const compression = new Compression({ clock: { monotonic: () => nowMs }, rewrites }, 1);
  const log = { isCompressing: true, segments: [], compacted: { disk: {} } };
  expect(await compression.run([log], () => false, 2000)).toBe(true);
  expect(nowMs).toBe(2000);
});
