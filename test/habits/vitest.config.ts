// `npm run test:habits`: the habits of real devices, against a generated fleet and against Mosquitto.
import '../overwrite-buffers.ts';
import { defineConfig } from 'vitest/config';
import { CountReporter } from '../count-reporter.ts';
import { TIERS } from '../tiers.ts';

export default defineConfig({
  test: {
    ...TIERS.habits,
    globalSetup: ['test/build-once.ts'],
    reporters: ['default', new CountReporter()],
    testTimeout: 180_000,
    hookTimeout: 120_000,
    expect: { poll: { timeout: 30_000 } },
    // A slow device mostly waits, so several habits share the cores.
    maxWorkers: 3,
    maxConcurrency: 2,
  },
});
