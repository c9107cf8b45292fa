// The tests that need only Node, with one project for each of their tiers.
import './test/overwrite-buffers.ts';
import { defineConfig } from 'vitest/config';
import { CountReporter } from './test/count-reporter.ts';
import { LongestFirst } from './test/longest-first.ts';
import { TIERS } from './test/tiers.ts';

const shared = {
  setupFiles: ['test/property-seed.ts', 'test/counted-work.ts'],
  testTimeout: 20_000,
  hookTimeout: 30_000,
  // The default of one second would make every wait a timed test.
  expect: { poll: { timeout: 15_000 } },
  pool: 'forks',
  // Tests allocate heavily. A larger young generation lets more garbage die before it is copied.
  execArgv: ['--min-semi-space-size=16', '--max-semi-space-size=32'],
  // Share modules within a worker: they are stateless, and loading dominates the time of short tests.
  isolate: false,
  // Transforms each version of a file once, for all suites and runs.
  fsModuleCache: true,
};

export default defineConfig({
  test: {
    projects: [
      { test: { ...shared, name: 'quick', ...TIERS.quick } },
      // The limit only ends a hang. Some of these tests need more than ten seconds of CPU time.
      { test: { ...shared, name: 'slow', ...TIERS.slow, testTimeout: 60_000 } },
      { test: { ...shared, name: 'long', ...TIERS.long, testTimeout: 60_000 } },
      { test: { ...shared, name: 'isolated', ...TIERS.isolated, isolate: true } },
    ],
    globalSetup: ['test/build-once.ts'],
    reporters: ['default', new CountReporter()],
    maxWorkers: 2,
    fsModuleCache: true,
    sequence: { sequencer: LongestFirst },
    coverage: { include: ['{src,protocols,storage}/**/*.ts'], reporter: ['text-summary', 'html'] },
  },
});
