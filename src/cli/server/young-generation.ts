// Limits V8's young generation to 8 MiB; by default it grows to 32 MiB under load. Socket read buffers are freed only by
// a young-generation collection, so the limit lowers memory use. It also saves some CPU time for Kafka producers.
// A large fleet gets 16 MiB, which halves its collections and promotes a fifth less to the old generation.
//
// --max-semi-space-size cannot be set in a running process, but the growth factor can. V8 resets that factor when a
// worker thread starts.
import { PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics } from 'node:v8';
import { setV8Option } from './v8-options.ts';

const MIB = 1024 * 1024;
/** The young generation has two semi-spaces of 4 MiB. This includes V8's overhead. */
const SEMI_SPACE_BYTES_MAX = 4.5 * MIB;
/** The limit doubles with this much in the old space, which takes a few thousand devices, and this much memory. */
const LARGE_OLD_SPACE_BYTES_MIN = 96 * MIB;
const LARGE_MEMORY_BYTES_MIN = 768 * MIB;

/** Affects the whole process, so an embedded hub must not call it. An explicit semi-space flag takes precedence. */
export function limitYoungGeneration(memoryBytes: number): void {
  if (/semi[-_]space/.test([...process.execArgv, process.env['NODE_OPTIONS']].join(' '))) return;
  // V8 would allocate all objects of a site in the old generation because a burst of them survived.
  setV8Option('--no-allocation-site-pretenuring');
  let isGrowing: boolean | undefined;
  updateGrowthFactor();
  // Any collection can resize it. A size that V8 has shrunk must grow again at once, or large bodies would be promoted.
  new PerformanceObserver(updateGrowthFactor).observe({ type: 'gc' });
  process.on('worker', (worker) =>
    worker.once('online', () => {
      isGrowing = undefined;
      updateGrowthFactor();
    }),
  );

  function updateGrowthFactor(): void {
    const spaces = getHeapSpaceStatistics();
    const young = spaces.find((space) => space.space_name === 'new_space')!;
    const old = spaces.find((space) => space.space_name === 'old_space')!;
    const isLarge = memoryBytes >= LARGE_MEMORY_BYTES_MIN && old.space_size >= LARGE_OLD_SPACE_BYTES_MIN;
    // `space_size` would count only the pages that are committed at the moment.
    const semiSpaceBytes = young.space_used_size + young.space_available_size;
    const mayDouble = 2 * semiSpaceBytes <= (isLarge ? 2 : 1) * SEMI_SPACE_BYTES_MAX;
    if (mayDouble === isGrowing) return;
    isGrowing = mayDouble;
    setV8Option(`--semi-space-growth-factor=${isGrowing ? 2 : 1}`);
  }
}
