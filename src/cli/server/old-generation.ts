// Leaves a small heap enough headroom between full garbage collections. V8 counts socket read buffers towards the limit
// that starts one, and may set that limit only 8 MiB above the live heap. A follower receives that much before a
// young-generation collection frees it, and would spend half its CPU time on several full collections per second.
import { getHeapStatistics, setFlagsFromString } from 'node:v8';

const HEADROOM_BYTES = 64 * 1024 * 1024;
const GROWTH_PERCENT_MAX = 200;
const GROWTH_PERCENT_STEP = 25;
const CHECK_INTERVAL_MS = 1000;

/** The value for `--heap-growing-percent`. A heap larger than the headroom gets 0, which lets V8 choose. */
export function heapGrowthPercent(heapBytes: number): number {
  if (heapBytes > HEADROOM_BYTES) return 0;
  const percent = Math.min((100 * HEADROOM_BYTES) / heapBytes, GROWTH_PERCENT_MAX);
  return Math.floor(percent / GROWTH_PERCENT_STEP) * GROWTH_PERCENT_STEP;
}

/** Affects the whole process, so an embedded hub must not call it. An explicit flag takes precedence. */
export function keepOldGenerationHeadroom(): void {
  if (/heap[-_]growing/.test(process.execArgv.join(' '))) return;
  let currentPercent = 0;
  setInterval(() => {
    const percent = heapGrowthPercent(getHeapStatistics().used_heap_size);
    if (percent !== currentPercent) setFlagsFromString(`--heap-growing-percent=${percent}`);
    currentPercent = percent;
  }, CHECK_INTERVAL_MS).unref();
}
