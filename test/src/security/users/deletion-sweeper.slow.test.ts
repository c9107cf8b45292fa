import { expect, onTestFinished, test } from 'vitest';
import { hasCurrentGeneration } from '../../../../protocols/mqtt/sessions/persistence/session-owner.ts';
import type { Hub } from '../../../../protocols/port/index.ts';
import { checkStoredPrincipal, storablePrincipal } from '../../../../protocols/writes/record-access.ts';
import { importStoredPrincipals } from '../../../../src/broker.ts';
import type { LocalHub } from '../../../../src/hub/hub.ts';
import { DeletionSweeper } from '../../../../src/security/users/deletion-sweeper.ts';
import { SkippingClock } from '../../../helpers/clocks.ts';
import { startCluster } from '../../../helpers/cluster.ts';
import { connect, publish } from '../../../helpers/mqtt-operations.ts';
import { startSecureHub, TEST_ACTOR } from '../../../helpers/secure-hub.ts';
import { eventually } from '../../../helpers/wait.ts';
import { willOn } from '../../../protocols/mqtt/roaming/roaming-fixture.ts';
import { passwordOf } from '../../../protocols/mqtt/server/security/credentials.ts';
import {
  credentials,
  disconnect,
  listener,
  persistent,
} from '../../../protocols/mqtt/server/security/fixture.ts';
import { DEAD_LETTER_TOPIC } from '../../../protocols/writes/fixture.ts';
import { BASE } from './fixture.ts';

const DAY_MS = 86_400_000;
const create = (hub: Hub, name: string) =>
  hub.users.put(TEST_ACTOR, name, { password: passwordOf(name), role: 'admin' }, 'create');
const sweep = (hub: Hub) => new DeletionSweeper(hub as LocalHub, importStoredPrincipals).sweep();
const deletedNames = (hub: Hub) => hub.users.deletions().map(([name]) => name);

async function start() {
  const clock = new SkippingClock();
  const running = await startSecureHub(`mqtt.delayed_publish = true\n${BASE}`, { clock });
  onTestFinished(() => running.stop());
  return { clock, hub: running.hub, port: running.port('mqtt') };
}

async function storeDeadLetterSetting(hub: Hub, name: string): Promise<void> {
  const change = {
    changes: [{ name: DEAD_LETTER_TOPIC, value: 'dlq.jobs' }],
    others: 'kept',
    validateOnly: false,
    owner: name,
    principal: { name, listener: 'kafka', remoteAddress: '127.0.0.1' },
  } as const;
  await eventually(async () => expect(await hub.queues.ask('configure', 'jobs', change)).toEqual({}));
}

test('forgets a deletion after a week, unless a stored record or a new user has its name', async () => {
  const { clock, hub, port } = await start();
  const kept = ['session', 'will', 'delayed', 'queue', 'namesake'];
  for (const name of [...kept, 'unused']) await create(hub, name);
  await connect(port, { ...credentials('session'), ...persistent('session') });
  await connect(port, { ...credentials('will'), ...willOn('t/will') });
  await publish(await connect(port, credentials('delayed')), '$delayed/2000000/t/later');
  await storeDeadLetterSetting(hub, 'queue');
  for (const name of [...kept, 'unused']) await hub.users.remove(TEST_ACTOR, name);
  await create(hub, 'namesake');
  // Compaction would remove the ended session and will.
  hub.guardRemovals(async () => 0);
  clock.skip(6 * DAY_MS);
  await sweep(hub);
  expect(deletedNames(hub)).toEqual([...kept, 'unused']);
  clock.skip(2 * DAY_MS);
  await eventually(() => expect(deletedNames(hub)).toEqual(kept));
});

test('depends on the wall clock neither to forget nor to revoke a namesake afterwards', async () => {
  const { clock, hub } = await start();
  await hub.users.removeExternal(TEST_ACTOR, 'ann');
  const generation = hub.users.generationOf('ann');
  clock.skewMs = 30 * DAY_MS;
  await sweep(hub);
  expect(deletedNames(hub)).toEqual(['ann']);
  clock.skewMs = 0;
  clock.skip(8 * DAY_MS);
  await sweep(hub);
  expect(hub.users.generationOf('ann')).toBe(0);
  clock.skewMs = -30 * DAY_MS;
  await hub.users.removeExternal(TEST_ACTOR, 'ann');
  expect(hub.users.generationOf('ann')).toBeGreaterThan(generation);
});

test('a forgotten deletion revokes nothing when it is restored, but a later deletion does', async () => {
  const cluster = await startCluster({
    nodes: 2,
    toml: `anonymous = true\n${listener('mqtt', 'auth = ["plain"]')}`,
  });
  onTestFinished(() => cluster.stop());
  const { hub } = cluster.node(1).broker;
  const store = async (name: string, generation: number) => {
    const put = [{ key: `/polylog/test/security/generation/${name}`, value: String(generation) }];
    cluster.etcd.transact({ compare: [], put, delete: [], leaseId: undefined });
    for (const { broker } of cluster.nodes)
      await eventually(() => expect(broker.hub.users.generationOf(name)).toBe(generation));
  };
  const resumes = async (nodeId: number, name: string) => {
    const client = await connect(cluster.node(nodeId).mqttPort, {
      ...credentials(name),
      ...persistent(name),
    });
    expect(client.connack.reasonCode).toBe(0);
    await disconnect(client);
    return client.connack.sessionPresent;
  };
  const accepted = (name: string, ...generations: number[]) =>
    generations.filter((generation) => hasCurrentGeneration(hub.users, { ...TEST_ACTOR, name, generation }));
  const forgotten = Date.now() + DAY_MS;
  for (const name of ['ann', 'bob']) await create(hub, name);
  await resumes(1, 'bob');
  await store('*', forgotten);
  await resumes(1, 'ann');
  const stored = storablePrincipal(hub, { ...TEST_ACTOR, name: 'ann' });
  await store('ann', forgotten - 1);
  expect([await resumes(2, 'ann'), await resumes(2, 'bob')]).toEqual([true, true]);
  expect(checkStoredPrincipal(hub, stored)).toBeUndefined();
  expect(accepted('bob', 0, forgotten, forgotten + 1)).toEqual([0, forgotten]);

  await hub.users.remove(TEST_ACTOR, 'ann');
  await create(hub, 'ann');
  expect(await resumes(1, 'ann')).toBe(false);
  expect(checkStoredPrincipal(hub, stored)).toMatchObject({ refused: 'forbidden' });
  expect(accepted('ann', 0, forgotten, forgotten + 1, forgotten + 2)).toEqual([forgotten + 1]);
}, 60_000);

test('a cluster forgets only what every member confirms', async () => {
  const cluster = await startCluster({ nodes: 2, toml: 'auth = ["plain"]\nanonymous = true\n' });
  onTestFinished(() => cluster.stop());
  const [hub, other] = [cluster.node(1).broker.hub, cluster.node(2).broker.hub];
  const names = ['queue', 'recent', 'unused'];
  for (const name of names) await create(other, name);
  await storeDeadLetterSetting(other, 'queue');
  for (const name of names) await hub.users.remove(TEST_ACTOR, name);
  await cluster.settled();
  const forgotten: string[] = [];
  hub.users.isSettled = () => true;
  other.users.isSettled = ([name]) => name !== 'recent';
  hub.users.forgetDeletions = async (deletions) => void forgotten.push(...deletions.map(([name]) => name));
  await sweep(hub);
  await cluster.node(2).stop();
  await expect(sweep(hub)).rejects.toThrow(/under-replicated|node 2/);
  expect(forgotten).toEqual(['unused']);
}, 60_000);
