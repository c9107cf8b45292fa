// Describes the benchmark machine.
import { availableParallelism, cpus, loadavg, release, totalmem } from 'node:os';

const GIB = 1024 ** 3;

export function describeMachine(): Readonly<Record<string, string | number>> {
  return {
    node: process.version,
    system: `${process.platform} ${release()}`,
    processor: cpus()[0]?.model.trim() ?? 'unknown',
    cores: availableParallelism(),
    memoryGiB: Math.round(totalmem() / GIB),
    // Results from a busy machine are unreliable.
    loadBefore: Math.round((loadavg()[0] ?? 0) * 100) / 100,
  };
}
