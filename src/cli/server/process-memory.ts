// Gives the memory monitor access to this process. It sets a V8 flag, so an embedded hub must not use it.

import { readFileSync } from 'node:fs';
import { getHeapStatistics } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Cgroup } from '../../config/cgroup.ts';
import type { ProcessMemory } from '../../hub/memory-monitor.ts';
import { setV8Option } from './v8-options.ts';

const MIB = 1024 * 1024;
/** About what a busy fetch, scan or I/O thread holds. */
const THREAD_BYTES = 15 * MIB;
/** Returning the heap's freed pages takes two more collections, so smaller amounts stay. */
const RETURNED_BYTES_MIN = 16 * MIB;

/**
 * V8 reports only the sum of both generations. The young one's part is small by default, but can be a large share of a
 * heap that the flag has reduced.
 */
function oldGenerationBytesMax(heapBytesMax: number): number {
  const flags = [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ');
  return Number(/^.*max[-_]old[-_]space[-_]size=(\d+)/.exec(flags)?.[1]) * MIB || heapBytesMax;
}

type Collector = (...options: [] | [{ type: 'minor' } | { type: 'major'; flavor: 'last-resort' }]) => void;

let gc: Collector | undefined;
let cgroup: Cgroup | undefined;
let residentBytes = 0;
let threadCount = 0;
/** The largest size of the heap's pages since their last return to the kernel. */
let peakHeapPageBytes = 0;

process.on('worker', (worker) => {
  threadCount++;
  worker.once('exit', () => threadCount--);
});

function measureAnonymous(): number {
  try {
    // Other encodings take 16 KiB from Node's buffer pool, which brings the next full garbage collection closer.
    return (
      Number(/^RssAnon:\s*(\d+)/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1]) * 1024 ||
      residentBytes
    );
  } catch {
    return residentBytes;
  }
}

/**
 * V8 keeps the pages that a collection frees, until it finds the process idle. After a fleet has left, those
 * pages would count as a shortage, and keep the fleet from returning.
 */
function returnFreedPages(): void {
  if (peakHeapPageBytes - getHeapStatistics().total_physical_size < RETURNED_BYTES_MIN) return;
  collect({ type: 'major', flavor: 'last-resort' });
  peakHeapPageBytes = 0;
}

/** Call before any thread starts, and before {@link collect}. */
export function exposeCollector(): void {
  setV8Option('--expose-gc');
}

/** The function exists only in contexts that are newer than the flag. Without it, garbage waits for V8's own collection. */
export const collect: Collector = (...options) => {
  gc ??= (runInNewContext('globalThis.gc') as Collector | undefined) ?? (() => {});
  gc(...options);
};

export const PROCESS_MEMORY: ProcessMemory = {
  measure() {
    try {
      residentBytes = process.memoryUsage.rss();
    } catch {
      // On Linux this opens a file, which fails while no descriptor is free. The last value stays.
    }
    const { used_heap_size, heap_size_limit, external_memory, total_physical_size } = getHeapStatistics();
    peakHeapPageBytes = Math.max(peakHeapPageBytes, total_physical_size);
    return {
      residentBytes,
      heapBytes: used_heap_size,
      heapBytesMax: oldGenerationBytesMax(heap_size_limit),
      bufferBytes: external_memory,
      threadBytes: threadCount * THREAD_BYTES,
    };
  },

  measureAnonymous,

  measureNative() {
    const { total_physical_size, external_memory } = getHeapStatistics();
    return measureAnonymous() - total_physical_size - external_memory - threadCount * THREAD_BYTES;
  },

  measureCgroup() {
    cgroup ??= new Cgroup();
    return cgroup.measure();
  },

  collectGarbage() {
    collect();
    // V8 frees buffers in the background, and counts them until the next collection has waited for that.
    collect({ type: 'minor' });
    returnFreedPages();
  },
};
