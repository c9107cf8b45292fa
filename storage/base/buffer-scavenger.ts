// Frees the dead buffers that the hub cannot free itself, such as those of `ws` and of Node's HTTP parser. V8 counts them
// against the old generation's limit, but collects the young generation for them only at 64 MiB. So under a bulk load
// it would run several full collections a second. A scavenge frees the same buffers at a fraction of the cost.
import { getHeapSpaceStatistics, getHeapStatistics } from 'node:v8';

const MIB = 1024 * 1024;
/** Both must stay well below the growth that V8 allows between full collections. */
const GARBAGE_BYTES_MIN = 6 * MIB;
const GARBAGE_HEAP_SHARE = 0.1;
/** The interval doubles while the buffers grow by less than this, and the checks stop at its maximum. */
const BUSY_BYTES_MIN = MIB / 2;
const INTERVAL_MS = { min: 5, max: 5000 } as const;
/** V8 puts an object of this size into its large-object space. */
const LARGE_OBJECT_BYTES_MIN = 128 * 1024;
/** A text, the values that are parsed from it, and their serialized form. */
const TEXT_COPY_COUNT = 3;

/** Set only in a process that the hub has to itself. */
let scavengeNow: (() => void) | undefined;

/** Only a full collection finalizes an object. */
const fullCollections = new FinalizationRegistry<() => void>((callback) => callback());

/** Calls `callback` after each full collection of this thread. */
export function afterFullCollections(callback: () => void): void {
  fullCollections.register({}, () => {
    callback();
    afterFullCollections(callback);
  });
}

/** Watches this thread's buffers after each full collection, for as long as they keep growing. */
export function scavengeDeadBuffers(scavenge: () => void): void {
  scavengeNow = scavenge;
  let timer: NodeJS.Timeout | undefined;
  let previousBytes = 0;
  let lowestBytes = Number.POSITIVE_INFINITY;
  const schedule = (intervalMs: number): void => {
    clearTimeout(timer);
    if (intervalMs <= INTERVAL_MS.max) timer = setTimeout(check, intervalMs, intervalMs).unref();
  };
  const check = (intervalMs: number): void => {
    const { external_memory: bytes, used_heap_size: heapBytes } = getHeapStatistics();
    lowestBytes = Math.min(lowestBytes, bytes);
    if (bytes - lowestBytes >= Math.max(GARBAGE_BYTES_MIN, GARBAGE_HEAP_SHARE * heapBytes)) {
      scavenge();
      // V8 frees the buffers in the background, so a later check finds the new level.
      lowestBytes = bytes;
    }
    schedule(Math.abs(bytes - previousBytes) >= BUSY_BYTES_MIN ? INTERVAL_MS.min : 2 * intervalMs);
    previousBytes = bytes;
  };
  afterFullCollections(() => schedule(INTERVAL_MS.min));
}

/**
 * Scavenges now if parsing a text of this length would cause a scavenge. A large string that survives one enters the old
 * generation at once, so that scavenge would promote the text.
 */
export function scavengeBeforeParsing(textBytes: number): void {
  if (textBytes < LARGE_OBJECT_BYTES_MIN || scavengeNow === undefined) return;
  const space = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_large_object_space')!;
  if (space.space_used_size > 0 && space.space_available_size < TEXT_COPY_COUNT * textBytes) scavengeNow();
}
