// Sets how far the heap grows between full garbage collections, because V8's own choice errs both ways. With many
// devices it lets the heap quadruple. With bulk data it may allow only 8 MiB, which socket read buffers use up at once.
import { getHeapStatistics, setFlagsFromString } from 'node:v8';

const MIB = 1024 * 1024;
const HEADROOM_BYTES = 28 * MIB;
/** A larger heap has many connections or partitions, and needs no fixed headroom beyond this size. */
const SMALL_HEAP_BYTES_MAX = 72 * MIB;
/**
 * Keeps the cost of collections proportional to allocation when the heap is large. Faster growth would make a fleet's
 * reconnection cheaper, but take tens of MiB more.
 */
const GROWTH_PERCENT_MIN = 35;

/** Only a full collection finalizes an object. */
const fullCollections = new FinalizationRegistry(updateGrowth);

/** Affects the whole process, so an embedded hub must not call it. An explicit flag takes precedence. */
export function limitOldGenerationGrowth(): void {
  if (/heap[-_]growing/.test(process.execArgv.join(' '))) return;
  updateGrowth();
}

export function growthPercent(usedBytes: number): number {
  const headroomBytes = Math.min(HEADROOM_BYTES, SMALL_HEAP_BYTES_MAX - usedBytes);
  return Math.max(GROWTH_PERCENT_MIN, Math.round((100 * headroomBytes) / usedBytes));
}

function updateGrowth(): void {
  setFlagsFromString(`--heap-growing-percent=${growthPercent(getHeapStatistics().used_heap_size)}`);
  fullCollections.register({}, undefined);
}
