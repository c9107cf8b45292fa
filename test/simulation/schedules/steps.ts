// Steps that targeted schedules share.
import type { Peers } from '../../../protocols/port/index.ts';
import type { PartitionRecord } from '../../../src/cluster/metadata/records.ts';
import { KEY_PREFIX } from '../config.ts';
import { cutFromPeers, freezeCache } from '../faults.ts';
import type { KafkaClient, TopicPartition } from '../kafka-client.ts';
import type { World } from '../world.ts';

/** Starts on a healthy cluster, and must end its own faults. */
export type Schedule = (world: World) => Promise<void>;

export const OFFSETS: TopicPartition = { topic: '__consumer_offsets', partition: 0 };
export const TRANSACTIONS: TopicPartition = { topic: '__transaction_state', partition: 0 };
/** Long enough for a few round trips, and shorter than any timeout. */
export const SETTLE_MS = 150;

/** Elects a member of the ISR, as the controller would. */
export function elect(world: World, source: TopicPartition, leader: number): void {
  changeRecord(world, source, {
    leader,
    leaderEpoch: world.recordOf(source).leaderEpoch + 1,
    leaderBrokerEpoch: world.brokerEpochOf(leader)!,
  });
}

export function changeRecord(world: World, source: TopicPartition, fields: Partial<PartitionRecord>): void {
  const record = world.recordOf(source);
  const [key] = [...world.records].find(([, candidate]) => candidate === record)!;
  const value = JSON.stringify({ ...record, ...fields });
  world.etcd.transact({
    compare: [],
    put: [{ key: KEY_PREFIX + key, value }],
    delete: [],
    leaseId: undefined,
  });
}

/** Creates a topic with one partition, led by node 1. Node 2 coordinates transactions, and node 3 groups. */
export async function arrange(
  world: World,
  client: KafkaClient,
  config: Record<string, string> = {},
): Promise<TopicPartition> {
  const target = (await client.createTopic('subject', 1, config))[0]!;
  await world.recovered();
  for (const [index, source] of [target, TRANSACTIONS, OFFSETS].entries()) elect(world, source, index + 1);
  await world.recovered();
  await world.clock.sleep(SETTLE_MS);
  return target;
}

/** Replaces a node without its noticing: it keeps its lease and its old metadata. Returns the end of the fault. */
export async function deposeSilently(world: World, nodeId: number): Promise<() => void> {
  const ends = [freezeCache(world.node(nodeId)), cutFromPeers(world, world.node(nodeId))];
  world.evict(nodeId);
  await world.until(`node ${nodeId} has left every ISR`, () =>
    [...world.records.values()].every(({ isr }) => !isr.includes(nodeId)),
  );
  await world.clock.sleep(SETTLE_MS);
  return () => {
    for (const end of ends) end();
  };
}

/**
 * Holds back a node's next peer request or its reply, until the returned function is called. A held request times out
 * for its sender.
 */
export function holdNextCall(world: World, nodeId: number, part: 'request' | 'reply'): () => Promise<void> {
  const { member, actor } = world.node(nodeId).process!;
  const peers = member.hub.cluster.multiNode!.peers;
  const request = peers.request.bind(peers);
  let release = (): void => world.scheduler.fail(new Error(`node ${nodeId} sent no request`));
  const intercept = async (...parameters: Parameters<Peers['request']>) => {
    peers.request = request;
    if (part === 'request') {
      release = () => void request(...parameters);
      return { failed: 'timeout', message: 'held' };
    }
    const result = await request(...parameters);
    return new Promise((resolve) => {
      release = () => resolve(result);
    });
  };
  Object.assign(peers, { request: intercept });
  return () => {
    actor.setTimer(0, release);
    return world.clock.sleep(SETTLE_MS);
  };
}
