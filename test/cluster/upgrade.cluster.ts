import { beforeAll, expect, test } from 'vitest';
import { LAST_RELEASE, releasedProgram } from '../release/released-program.ts';
import type { HubNode } from './harness/hub-node.ts';
import { NO_FALSE_EVICTIONS } from './harness/process-cluster.ts';
import { underLoad } from './operations-load.ts';
import { awaitProgress } from './rounds/rounds.ts';

const versionOf = async (hub: HubNode) =>
  (await hub.request<{ version: string }>('GET', '/api/v1/info')).version;

let program: string;

beforeAll(async () => {
  program = await releasedProgram(LAST_RELEASE);
}, 600_000);

test.each([
  { mode: 'replicated', isSharedVolume: false },
  { mode: 'shared-volume', isSharedVolume: true },
])('a $mode cluster of the last release upgrades node by node under load', async ({ isSharedVolume }) => {
  await underLoad(
    async (cluster, workloads) => {
      for (const hub of cluster.hubs) {
        const released = await versionOf(hub);
        await hub.stop('SIGTERM');
        hub.upgrade();
        await cluster.recover();
        expect(await versionOf(hub)).not.toBe(released);
        // Each release then leads partitions that the other follows or forwards to.
        await hub.admin('partitions elect');
        await awaitProgress(workloads);
      }
      await cluster.hubs[0]!.admin('cluster upgrade');
    },
    NO_FALSE_EVICTIONS,
    { program, isSharedVolume },
  );
});
