// Sessions that roam in a cluster with enough partitions to use base snapshots and shared checkpoints.
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';
import { SharedCheckpoints } from '../../../../protocols/mqtt/sessions/persistence/shared-checkpoints.ts';
import { CursorBases } from '../../../../protocols/mqtt/sessions/state-records/cursor-base.ts';
import { type Connected, publishPacket, subscribe } from '../../../helpers/mqtt-operations.ts';
import { leave, message } from '../sessions/persistence/sessions-fixture.ts';
import { RoamingCluster } from './roaming-fixture.ts';

vi.setConfig({ testTimeout: 60_000, hookTimeout: 60_000 });

let nodes: RoamingCluster;
beforeAll(async () => {
  nodes = await RoamingCluster.start({
    toml: '[[topic]]\nname = "other"\npartitions = 66\nreplication_factor = 1\n',
  });
});
afterAll(() => nodes.cluster.stop());
afterEach(() => void vi.restoreAllMocks());

async function receive(client: Connected): Promise<string> {
  const { payload, messageId } = await message(client);
  client.send({ cmd: 'puback', messageId: messageId! });
  return String(payload);
}

/** Leaves a session with the message "queued", after its node's snapshot has been replaced. */
async function storeSession() {
  const client = nodes.newClient();
  const { id, topic, first } = client;
  await nodes.publish(first, topic, 'too early');
  const device = await nodes.connect(first, id);
  await subscribe(device, topic);
  const watcher = await nodes.watch(first, 'other/#');
  for (let key = 0; key < 40; key++) device.send(publishPacket(`other/${key}`, { qos: 0 }));
  for (let key = 0; key < 40; key++) await watcher.next();
  await nodes.publish(first, topic, 'live');
  expect(await receive(device)).toBe('live');
  await leave(device);
  await nodes.publish(first, topic, 'queued');
  return client;
}

it('resumes on another node without a loss or a repeat if the checkpoint is lost', async () => {
  const { id, coordinator, second } = await storeSession();
  vi.spyOn(SharedCheckpoints.prototype, 'offsetOf').mockReturnValue(-1);
  vi.spyOn(CursorBases.prototype, 'find').mockReturnValue(undefined);
  const logged = vi.spyOn(nodes.hub(coordinator).log, 'error');
  expect(await receive(await nodes.connect(second, id))).toBe('queued');
  expect(logged).toHaveBeenCalledWith(
    'mqtt-session-checkpoint-lost',
    expect.objectContaining({ clientId: id }),
  );
});

it("resumes from a checkpoint on another node after its coordinator's failover", async () => {
  const { id, coordinator, second } = await storeSession();
  await nodes.evict(coordinator);
  const offsetOf = vi.spyOn(SharedCheckpoints.prototype, 'offsetOf');
  expect(await receive(await nodes.connect(second, id))).toBe('queued');
  expect(offsetOf.mock.results[0]!.value).toBeGreaterThanOrEqual(0);
});
