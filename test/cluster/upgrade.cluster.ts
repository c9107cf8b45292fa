import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { withVariants } from '../helpers/variants.ts';
import { until } from '../helpers/wait.ts';
import {
  LAST_RELEASE,
  LEVEL_2_RELEASE,
  LEVEL_3_RELEASE,
  LEVEL_4_RELEASE,
  LEVEL_5_RELEASE,
  LEVEL_6_RELEASE,
  LEVEL_7_RELEASE,
  LEVEL_8_RELEASE,
  releasedProgram,
} from '../release/released-program.ts';
import type { HubNode } from './harness/hub-node.ts';
import { LONG_LEASES } from './harness/process-cluster.ts';
import { settleLeaders } from './harness/settle-leaders.ts';
import { underLoad } from './operations-load.ts';
import { checkPlacedRoutes, createPlacedResources } from './placed-routes.ts';
import { awaitProgress, HUB_CONFIG } from './rounds/rounds.ts';

const versionOf = async (hub: HubNode) =>
  (await hub.request<{ version: string }>('GET', '/api/v1/info')).version;

/** The placed admin operations that versions 0.4.0 to 0.9.0 lack. */
const NEW_OPERATIONS: string[] = [];
/** The same for version 0.3.0. */
const OPERATIONS_ABOVE_LEVEL_3 = [...NEW_OPERATIONS, 'getClock', 'getBackups'];
/** The same for version 0.2.0. */
const OPERATIONS_ABOVE_LEVEL_2 = [
  ...OPERATIONS_ABOVE_LEVEL_3,
  'listVolumes',
  'getTopicVolumes',
  'getScrub',
  'listSinks',
  'listProblems',
  'listMqttDevices',
  'listValidatedTopics',
  'getDelayQueue',
  'listDelayedMessages',
];
const MISSING_OPERATIONS: Readonly<Record<string, string[]>> = {
  [LEVEL_2_RELEASE]: OPERATIONS_ABOVE_LEVEL_2,
  [LEVEL_3_RELEASE]: OPERATIONS_ABOVE_LEVEL_3,
  [LEVEL_4_RELEASE]: NEW_OPERATIONS,
  [LEVEL_5_RELEASE]: NEW_OPERATIONS,
  [LEVEL_6_RELEASE]: NEW_OPERATIONS,
  [LEVEL_7_RELEASE]: NEW_OPERATIONS,
  [LEVEL_8_RELEASE]: NEW_OPERATIONS,
  [LAST_RELEASE]: NEW_OPERATIONS,
};

/** Gives a bridge an error to report. */
const failingBroker = createServer((socket) => socket.destroy());
let toml: string;

beforeAll(async () => {
  for (const { release } of CASES) await releasedProgram(release);
  await once(failingBroker.listen(0, '127.0.0.1'), 'listening');
  const { port } = failingBroker.address() as AddressInfo;
  toml = `${HUB_CONFIG}[[bridge]]\nname = "remote"\nurl = "mqtt://127.0.0.1:${port}"\nout = ["bridged/#"]\n`;
}, 600_000);

afterAll(() => void failingBroker.close());

const CASES = withVariants(
  [
    { release: LEVEL_2_RELEASE, mode: 'replicated' },
    { release: LEVEL_3_RELEASE, mode: 'replicated' },
    { release: LEVEL_4_RELEASE, mode: 'replicated' },
    { release: LEVEL_5_RELEASE, mode: 'replicated' },
    { release: LEVEL_6_RELEASE, mode: 'replicated' },
    { release: LEVEL_7_RELEASE, mode: 'replicated' },
    { release: LEVEL_8_RELEASE, mode: 'replicated' },
    { release: LAST_RELEASE, mode: 'replicated' },
  ],
  [{ release: LEVEL_2_RELEASE, mode: 'shared-volume' }],
);

test.each(CASES)(
  'a $mode cluster of release $release upgrades node by node under load',
  async ({ release, mode }) => {
    const isLevel2 = release === LEVEL_2_RELEASE;
    const isBelowLevel4 = isLevel2 || release === LEVEL_3_RELEASE;
    await underLoad(
      async (cluster, workloads) => {
        // kafkajs fails a transaction if the group's coordinator moves during it.
        await settleLeaders(cluster);
        await createPlacedResources(cluster);
        for (const hub of cluster.hubs) {
          const released = await versionOf(hub);
          await hub.stop('SIGTERM');
          hub.upgrade();
          await cluster.recover();
          expect(await versionOf(hub)).not.toBe(released);
          // Each release then leads partitions that the other follows or forwards to.
          await hub.admin('partitions elect');
          await awaitProgress(workloads);
          await checkPlacedRoutes(cluster, hub, MISSING_OPERATIONS[release]!);
          if (isBelowLevel4)
            await expect(hub.request('POST', '/api/v1/backup')).rejects.toThrow('polylog cluster upgrade');
          else
            await until('a backup succeeds during the upgrade', () =>
              hub.admin(`backup ${cluster.directory}/via-${hub.nodeId}.tar`),
            );
        }
        const configureQueue = () =>
          cluster.hubs[1]!.request('PATCH', '/api/v1/queues/g/settings', {
            settings: { 'share.delivery.count.limit': '3' },
          });
        if (isLevel2) await expect(configureQueue()).rejects.toThrow('polylog cluster upgrade');
        const config = isLevel2
          ? { 'polylog.schema.validation': true }
          : { 'polylog.schema.subject.strategy': 'topic-record-name' };
        const validate = () =>
          cluster.hubs[0]!.request('POST', '/api/v1/topics', { topic: 'validated', config });
        if (isBelowLevel4) await expect(validate()).rejects.toThrow('polylog cluster upgrade');
        await cluster.hubs[0]!.admin('cluster upgrade');
        await until('validation can be enabled', validate);
        await configureQueue();
        await until('a backup succeeds', () => cluster.hubs[0]!.admin(`backup ${cluster.directory}/hub.tar`));
      },
      LONG_LEASES,
      { program: await releasedProgram(release), isSharedVolume: mode === 'shared-volume', toml },
    );
  },
  // The case is CPU-bound, so its total time follows the machine's speed.
  600_000,
);
