// Runs every *.test.ts under test/, except the suites that need external programs.
import { defineConfig } from 'vitest/config';
import { CountReporter } from './test/count-reporter.ts';
import { LongestFirst } from './test/longest-first.ts';

export default defineConfig({
  test: {
    include: ['test/**/*.test.ts'],
    exclude: ['test/interop/**', 'test/bench/**', 'node_modules/**'],
    globalSetup: ['test/build-once.ts'],
    setupFiles: ['test/property-seed.ts', 'test/buffer-transfer.ts'],
    reporters: ['default', new CountReporter()],
    testTimeout: 20_000,
    hookTimeout: 30_000,
    pool: 'forks',
    // Tests allocate heavily. A larger young generation lets more garbage die before it is copied.
    execArgv: ['--min-semi-space-size=16', '--max-semi-space-size=32'],
    // Share modules within a worker: they are stateless, and loading dominates the time of short tests.
    isolate: false,
    maxWorkers: 2,
    sequence: { sequencer: LongestFirst },
  },
});
