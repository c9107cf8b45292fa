// Ends a test run with a machine-readable line: `N passed, N failed`.
import type { Reporter, SerializedError, TestModule } from 'vitest/node';

export class CountReporter implements Reporter {
  onTestRunEnd(modules: readonly TestModule[], unhandledErrors: readonly SerializedError[]): void {
    const { passed, failed, skipped } = countTests(modules);
    // Files that fail to load and unhandled errors also count as failures.
    const broken = modules.filter((module) => module.errors().length > 0).length + unhandledErrors.length;
    const notRun = skipped > 0 ? [`${skipped} not run (see each title for the reason)\n`] : [];
    const lines = `${notRun}${passed} passed, ${failed + broken} failed\n`;
    // Print on exit so that this follows the default reporter's summary.
    process.once('exit', () => process.stdout.write(lines));
  }
}

function countTests(modules: readonly TestModule[]): { passed: number; failed: number; skipped: number } {
  const counts = { passed: 0, failed: 0, skipped: 0 };
  for (const module of modules) {
    for (const test of module.children.allTests()) {
      const { state } = test.result();
      if (state === 'pending') counts.failed += 1;
      else counts[state] += 1;
    }
  }
  return counts;
}
