// The memory for Kafka and HTTP requests. It has two parts, so that a request that has been received can always be
// processed, however many others are still arriving.
import { ClientBuffers } from './client-buffers.ts';
import type { Clock } from './environment.ts';
import { WorkMemory } from './work-memory.ts';

const MEBIBYTE = 1024 ** 2;
/** The smallest budget fits the largest HTTP upload. */
const BUDGET_BYTES_MIN = 64 * MEBIBYTE;
const BUDGET_BYTES_MAX = 2048 * MEBIBYTE;

export interface MemoryBudget {
  readonly buffers: ClientBuffers;
  readonly work: WorkMemory;
}

/** @param memoryBytes the memory of the process, a quarter of which becomes the budget */
export function createMemoryBudget(clock: Pick<Clock, 'setTimer'>, memoryBytes = Infinity): MemoryBudget {
  const budgetBytes = Math.min(BUDGET_BYTES_MAX, Math.max(BUDGET_BYTES_MIN, memoryBytes / 4));
  const workBytes = Math.floor(budgetBytes / 4);
  return { buffers: new ClientBuffers(3 * workBytes, clock), work: new WorkMemory(workBytes) };
}
