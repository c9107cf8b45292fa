// The memory available to the process, from which default limits are derived.

import { totalmem } from 'node:os';
import { getHeapStatistics } from 'node:v8';
import { Cgroup } from './cgroup.ts';

export interface AvailableMemory {
  /** Limit on the resident size of the process: heap, buffers and native memory. */
  readonly totalBytes: number;
  /** Limit on JavaScript objects and strings. At most half of `totalBytes`, which leaves room for buffers. */
  readonly heapBytes: number;
}

export interface HostMemory {
  readonly physicalBytes: number;
  /** The cgroup's limit. Without one, Node reports undefined, 0 or a number above the physical memory. */
  readonly constrainedBytes: number | undefined;
  readonly heapLimitBytes: number;
}

/** @param limitBytes `server.memory_limit`, which replaces the detected total but cannot raise V8's heap limit */
export function availableMemory(limitBytes?: number, host: HostMemory = hostMemory()): AvailableMemory {
  const totalBytes = limitBytes ?? Math.min(host.physicalBytes, host.constrainedBytes || Infinity);
  return { totalBytes, heapBytes: Math.min(host.heapLimitBytes, Math.floor(totalBytes / 2)) };
}

function hostMemory(): HostMemory {
  return {
    physicalBytes: totalmem(),
    // Node ignores parent cgroups.
    constrainedBytes: Math.min(process.constrainedMemory() || Infinity, new Cgroup().limitBytes),
    heapLimitBytes: getHeapStatistics().heap_size_limit,
  };
}
