// Runs the slowest test files first, so that no worker sits idle at the end. Without cached timings Vitest orders by
// file size, and the slowest files here are among the smallest.
import { BaseSequencer, type TestSpecification } from 'vitest/node';

/** Alternates single-core tests with tests that also load a second core through child processes or disk I/O. */
const LONGEST: readonly string[] = [
  'simulation/simulation.slow.test.ts',
  'protocols/mqtt/roaming/roaming.long.test.ts',
  'crash/storage-programs.slow.test.ts',
  'crash/store-kill.slow.test.ts',
  'crash/storage-programs-2.long.test.ts',
  'crash/transactions-kill.long.test.ts',
  'crash/transactions.slow.test.ts',
  'crash/kill.test.ts',
  'crash/transactions-2.long.test.ts',
  'src/cli/server/start.slow.test.ts',
  'src/admin/contract.slow.test.ts',
  'storage/inspect/inspection.slow.test.ts',
  'fuzz/kafka-decoders.slow.test.ts',
  'crash/mqtt-sessions.slow.test.ts',
  'src/aedes/persistence.slow.test.ts',
  'protocols/kafka/transactions/mixed-versions.slow.test.ts',
];

export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = await super.sort(files);
    // The sort is stable, so the other files keep their order.
    return sorted.sort((a, b) => rankOf(a) - rankOf(b));
  }
}

function rankOf({ moduleId }: TestSpecification): number {
  const rank = LONGEST.findIndex((file) => moduleId.endsWith(`/test/${file}`));
  return rank < 0 ? LONGEST.length : rank;
}
