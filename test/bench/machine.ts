// Describes the benchmark machine.
import { availableParallelism, cpus, loadavg, release, totalmem } from 'node:os';
import { automaticIoThreads } from '../../src/config/io-threads.ts';
import { availableMemory } from '../../src/config/memory.ts';
import { TEST_IO_THREADS } from '../helpers/io-threads.ts';

const GIB = 1024 ** 3;

/** The I/O threads of this checkout's hubs, unless a row names its own. */
export function describeIoThreads(memoryLimitBytes?: number): string {
  if (TEST_IO_THREADS > 0) return `${TEST_IO_THREADS}`;
  const count = automaticIoThreads(availableMemory(memoryLimitBytes).totalBytes);
  return count === 0 ? 'auto (none)' : `auto (${count} with TLS; none without)`;
}

export function describeMachine(memoryLimitBytes?: number): Readonly<Record<string, string | number>> {
  return {
    node: process.version,
    system: `${process.platform} ${release()}`,
    processor: cpus()[0]?.model.trim() ?? 'unknown',
    cores: availableParallelism(),
    memoryGiB: Math.round(totalmem() / GIB),
    ioThreads: describeIoThreads(memoryLimitBytes),
    // Results from a busy machine are unreliable.
    loadBefore: Math.round((loadavg()[0] ?? 0) * 100) / 100,
  };
}
