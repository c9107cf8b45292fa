// The memory for Kafka and HTTP requests. It has two parts, so that a request that has been received can always be
// processed, however many others are still arriving.
import { ClientBuffers } from './client-buffers.ts';
import type { Clock } from './environment.ts';
import { scaleToMemory } from './memory-scale.ts';
import { TlsMemory } from './tls-memory.ts';
import { WorkMemory } from './work-memory.ts';

const MEBIBYTE = 1024 ** 2;
/** The smallest budget fits the largest HTTP upload. */
const BUDGET_BYTES_MIN = 64 * MEBIBYTE;
const BUDGET_BYTES_MAX = 2048 * MEBIBYTE;

/** The state of the whole process, whose separate limits add up to more than its memory. */
export interface MemoryPressure {
  /** While this is set, optional work starts no thread that it can do without. Precedes `isShort`. */
  isTight: boolean;
  /** While this is set, work that would keep more memory is refused. Work on existing state continues. */
  isShort: boolean;
  /** States the current use and its limits. Set if the process is monitored. */
  describeUse?: () => string;
  readonly tls: TlsMemory;
  /** Each function empties a cache or stops idle threads. They are called before any work is refused. */
  readonly caches: Set<() => void>;
}

export interface MemoryBudget {
  readonly pressure: MemoryPressure;
  readonly buffers: ClientBuffers;
  readonly work: WorkMemory;
  /** See {@link scaleToMemory}. */
  scale(fullBytes: number): number;
}

/** @param memoryBytes the memory of the process, a quarter of which becomes the budget */
export function createMemoryBudget(clock: Pick<Clock, 'setTimer'>, memoryBytes = Infinity): MemoryBudget {
  const budgetBytes = Math.min(BUDGET_BYTES_MAX, Math.max(BUDGET_BYTES_MIN, memoryBytes / 4));
  const workBytes = Math.floor(budgetBytes / 4);
  return {
    pressure: { isTight: false, isShort: false, tls: new TlsMemory(memoryBytes), caches: new Set() },
    buffers: new ClientBuffers(3 * workBytes, clock),
    work: new WorkMemory(workBytes),
    scale: (fullBytes) => scaleToMemory(fullBytes, memoryBytes),
  };
}
