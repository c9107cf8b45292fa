// A preload for a hub. On SIGUSR2, it prints the count of full collections, the bytes allocated in V8's heap, and those
// that have entered its old generation. It does not print each second, because restarting v8.GCProfiler so often takes
// hundreds of MiB.
const { constants, PerformanceObserver } = require('node:perf_hooks');
const { GCProfiler, getHeapSpaceStatistics, getHeapStatistics } = require('node:v8');

const totals = { event: 'heap-report', fullCollections: 0, promotedBytes: 0, allocatedBytes: 0 };
let lastBytes;

function onCollections(list) {
  const fullCount = list
    .getEntries()
    .filter(({ detail }) => detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR).length;
  const bytes = getHeapSpaceStatistics()
    .filter(({ space_name: name }) => name === 'old_space' || name === 'large_object_space')
    .reduce((sum, space) => sum + space.space_used_size, 0);
  totals.fullCollections += fullCount;
  totals.promotedBytes += Math.max(0, bytes - (lastBytes ?? bytes));
  lastBytes = bytes;
}

let profiler;
let collectedBytes = 0;

/** Every allocated byte is still in the heap, or has been collected. */
function countAllocations() {
  for (const { beforeGC, afterGC } of profiler?.stop().statistics ?? [])
    collectedBytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
  profiler = new GCProfiler();
  profiler.start();
  totals.allocatedBytes = collectedBytes + getHeapStatistics().used_heap_size;
}

if (require('node:worker_threads').isMainThread) {
  new PerformanceObserver(onCollections).observe({ type: 'gc' });
  process.on('SIGUSR2', () => {
    countAllocations();
    process.stderr.write(`${JSON.stringify(totals)}\n`);
  });
}
