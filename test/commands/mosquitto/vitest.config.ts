// `npm run test:comparison`: generated scripts against a generated fleet and against Mosquitto.
import '../../overwrite-buffers.ts';
import { defineConfig } from 'vitest/config';
import { CountReporter } from '../../count-reporter.ts';
import { TIERS } from '../../tiers.ts';

export default defineConfig({
  test: {
    ...TIERS.comparison,
    globalSetup: ['test/build-once.ts'],
    reporters: ['default', new CountReporter()],
    // Allows for shrinking a script that stalls the hub.
    testTimeout: 600_000,
    hookTimeout: 120_000,
    maxWorkers: 2,
  },
});
