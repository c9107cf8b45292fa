// The cases of `npm run test:cluster`, which need etcd and the built hub.
import '../overwrite-buffers.ts';
import { defineConfig } from 'vitest/config';
import { CountReporter } from '../count-reporter.ts';
import { TIERS } from '../tiers.ts';

export default defineConfig({
  test: {
    ...TIERS.cluster,
    reporters: ['default', new CountReporter()],
    testTimeout: 180_000,
    hookTimeout: 60_000,
    expect: { poll: { timeout: 15_000 } },
    maxWorkers: 2,
  },
});
