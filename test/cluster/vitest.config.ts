// The cases of `npm run test:cluster`, which need etcd and the built hub.
import { defineConfig } from 'vitest/config';

export default defineConfig({
  test: { include: ['test/cluster/*.cluster.ts'], testTimeout: 120_000, hookTimeout: 60_000, maxWorkers: 2 },
});
