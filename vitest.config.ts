// One project for each tier of test/tiers.ts.
import { defineConfig, type ViteUserConfig } from 'vitest/config';
import { parseCLI } from 'vitest/node';
import { CountReporter } from './test/count-reporter.ts';
import { LongestFirst } from './test/longest-first.ts';
import { selectTiers, TIERS, type Tier } from './test/tiers.ts';

const common = {
  env: {
    POLYLOG_TEST_OVERWRITE: process.env['POLYLOG_TEST_OVERWRITE'] ?? '1',
    AWS_EC2_METADATA_DISABLED: 'true',
  },
  hookTimeout: 60_000,
  // The default of one second would make every wait a timed test.
  expect: { poll: { timeout: 15_000 } },
  maxWorkers: 2,
};

const nodeOnly = {
  setupFiles: ['test/property-seed.ts', 'test/counted-work.ts'],
  testTimeout: 20_000,
  hookTimeout: 30_000,
  // Tests allocate heavily. A larger young generation lets more garbage die before it is copied.
  execArgv: ['--min-semi-space-size=16', '--max-semi-space-size=32'],
  // Share modules within a worker: they are stateless, and loading dominates the time of short tests.
  isolate: false,
};

// Projects with different `maxWorkers` need different values of `groupOrder`.
const SETTINGS: Record<Tier, ViteUserConfig['test']> = {
  quick: nodeOnly,
  // The limit only ends a hang. Some of these tests need more than ten seconds of CPU time.
  slow: { ...nodeOnly, testTimeout: 60_000 },
  long: { ...nodeOnly, testTimeout: 60_000 },
  isolated: { ...nodeOnly, isolate: true },
  cluster: { testTimeout: 180_000 },
  // These tests measure the hub as it runs in production.
  limits: { env: {}, testTimeout: 120_000, maxWorkers: 1, sequence: { groupOrder: 1 } },
  browser: { testTimeout: 60_000, isolate: false },
  habits: {
    testTimeout: 180_000,
    hookTimeout: 120_000,
    expect: { poll: { timeout: 30_000 } },
    // A slow device mostly waits, so several habits share the cores.
    maxWorkers: 3,
    maxConcurrency: 2,
    sequence: { groupOrder: 2 },
  },
  // Allows for shrinking a script that stalls the hub.
  comparison: { testTimeout: 600_000, hookTimeout: 120_000 },
  controllers: {
    testTimeout: 900_000,
    // The first run installs the programs.
    hookTimeout: 1_200_000,
    expect: { poll: { timeout: 45_000, interval: 200 } },
    maxWorkers: 1,
    sequence: { groupOrder: 1 },
  },
};

const { filter, options } = parseCLI(['vitest', ...process.argv.slice(2)], { allowUnknownOptions: true });

export default defineConfig({
  test: {
    projects: selectTiers([options.project ?? []].flat(), filter).map((name) => ({
      test: { ...common, name, ...TIERS[name], ...SETTINGS[name] },
    })),
    globalSetup: ['test/build-once.ts'],
    reporters: ['default', new CountReporter()],
    // Transforms each version of a file once, for all suites and runs.
    fsModuleCache: true,
    sequence: { sequencer: LongestFirst },
    coverage: { include: ['{src,protocols,storage}/**/*.ts'], reporter: ['text-summary', 'html'] },
  },
});
