// `npm run test:browser`: drives the dashboard in Chromium against the built hub.
import '../overwrite-buffers.ts';
import { defineConfig } from 'vitest/config';
import { CountReporter } from '../count-reporter.ts';
import { TIERS } from '../tiers.ts';

export default defineConfig({
  test: {
    ...TIERS.browser,
    globalSetup: ['test/build-once.ts'],
    reporters: ['default', new CountReporter()],
    testTimeout: 60_000,
    hookTimeout: 60_000,
    expect: { poll: { timeout: 15_000 } },
    // Otherwise every file loads the source again.
    isolate: false,
    maxWorkers: 2,
  },
});
