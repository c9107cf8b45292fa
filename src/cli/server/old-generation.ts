// Sets how far the heap grows between full garbage collections, because V8's own choice errs both ways. With many
// devices it lets the heap quadruple. With bulk data it may allow only 8 MiB, which socket read buffers use up at once.
import { getHeapStatistics, setFlagsFromString } from 'node:v8';

const HEADROOM_BYTES = 28 * 1024 * 1024;
/** Keeps the cost of collections proportional to allocation when the heap is large. */
const GROWTH_PERCENT_MIN = 50;

/** Only a full collection finalizes an object. */
const fullCollections = new FinalizationRegistry(updateGrowth);

/** Affects the whole process, so an embedded hub must not call it. An explicit flag takes precedence. */
export function limitOldGenerationGrowth(): void {
  if (!/heap[-_]growing/.test(process.execArgv.join(' '))) updateGrowth();
}

function updateGrowth(): void {
  const percent = Math.round((100 * HEADROOM_BYTES) / getHeapStatistics().used_heap_size);
  setFlagsFromString(`--heap-growing-percent=${Math.max(GROWTH_PERCENT_MIN, percent)}`);
  fullCollections.register({}, undefined);
}
