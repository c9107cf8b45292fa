// `npm run test:controllers`: Home Assistant, ESPHome's command and Node-RED, set up as the manual says.
import '../overwrite-buffers.ts';
import { defineConfig } from 'vitest/config';
import { CountReporter } from '../count-reporter.ts';
import { TIERS } from '../tiers.ts';

export default defineConfig({
  test: {
    ...TIERS.controllers,
    globalSetup: ['test/build-once.ts'],
    reporters: ['default', new CountReporter()],
    testTimeout: 900_000,
    // The first run installs the programs.
    hookTimeout: 1_200_000,
    expect: { poll: { timeout: 45_000, interval: 200 } },
    maxWorkers: 1,
  },
});
