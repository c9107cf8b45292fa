// Sets how far the heap grows between full garbage collections, because V8's own choice errs both ways. With many
// devices it lets the heap quadruple. With bulk data it may allow only 8 MiB, which socket read buffers use up at once.
import { getHeapStatistics } from 'node:v8';
import { afterFullCollections } from '../../../storage/base/buffer-scavenger.ts';
import { setV8Option } from './v8-options.ts';

const MIB = 1024 * 1024;
const HEADROOM_BYTES = 28 * MIB;
/** A larger heap has many connections or partitions, and needs no fixed headroom beyond this size. */
const SMALL_HEAP_BYTES_MAX = 72 * MIB;
/**
 * Keeps the cost of collections proportional to allocation when the heap is large. Faster growth would make a fleet's
 * reconnection cheaper, but take tens of MiB more.
 */
const GROWTH_PERCENT_MIN = 35;

const EXTERNAL_FLAG = 'external-memory-accounted-in-global-limit';
/** The flag is set while the estimated peak is below the first share of the memory limit, and cleared above the second. */
const [EXTERNAL_START_SHARE, EXTERNAL_STOP_SHARE] = [0.5, 0.6];

interface Usage {
  readonly heapBytes: number;
  readonly externalBytes: number;
  readonly residentBytes: number;
}

/** Affects the whole process, so an embedded hub must not call it. An explicit flag takes precedence. */
export function limitOldGenerationGrowth(memoryBytes: number): void {
  const explicit = process.execArgv.join(' ').replaceAll('_', '-');
  if (explicit.includes('heap-growing')) return;
  let percent = 0;
  let countsExternal: boolean | undefined;
  // Other threads read the flags meanwhile, so each is written only when its value changes.
  const update = (): void => {
    const { used_heap_size: heapBytes, external_memory: externalBytes } = getHeapStatistics();
    if (growthPercent(heapBytes) !== percent) {
      percent = growthPercent(heapBytes);
      setV8Option(`--heap-growing-percent=${percent}`);
    }
    if (!explicit.includes('external-memory')) {
      const usage = { heapBytes, externalBytes, residentBytes: process.memoryUsage.rss() };
      const shouldCount = shouldCountExternal(usage, memoryBytes, countsExternal === true);
      if (shouldCount !== countsExternal) setV8Option(`--${shouldCount ? '' : 'no-'}${EXTERNAL_FLAG}`);
      countsExternal = shouldCount;
    }
  };
  update();
  afterFullCollections(update);
}

export function growthPercent(usedBytes: number): number {
  const headroomBytes = Math.min(HEADROOM_BYTES, SMALL_HEAP_BYTES_MAX - usedBytes);
  return Math.max(GROWTH_PERCENT_MIN, Math.round((100 * headroomBytes) / usedBytes));
}

/**
 * By default, new buffers and TLS connections use up the growth that is meant for the heap, which causes more collections
 * in a large fleet. With the flag, their sum may grow by the same percentage. That leaves more dead buffers, so it needs room.
 */
export function shouldCountExternal(usage: Usage, memoryBytes: number, isCounting: boolean): boolean {
  const { heapBytes, externalBytes, residentBytes } = usage;
  const peakBytes = residentBytes + ((heapBytes + externalBytes) * GROWTH_PERCENT_MIN) / 100;
  const share = isCounting ? EXTERNAL_STOP_SHARE : EXTERNAL_START_SHARE;
  return heapBytes >= SMALL_HEAP_BYTES_MAX && peakBytes <= share * memoryBytes;
}
