// Rack-aware placement of replicas.
import { type ConfigValues, valueInEffect } from '../../hub/topics/configs.ts';
import type { TopicRecord } from '../../hub/topics/meta-records.ts';
import { configDefaultsOf } from '../../hub/topics/topic.ts';
import { conditionsOf } from '../metadata/impairment.ts';
import { NO_LEADER, type PartitionRecord } from '../metadata/records.ts';
import { isAvailable, type Membership } from '../metadata/view.ts';
import { orderReplicas, stripeAt } from './stripes.ts';

/**
 * Extends `existing` to `count` replicas, or to all nodes if there are fewer. Prefers available nodes, of those the
 * ones that report no condition, and then the racks with the fewest replicas.
 */
export function placeReplicas(
  membership: Membership,
  position: number,
  count: number,
  existing: readonly number[] = [],
): number[] {
  const all = [...membership.nodes.keys()].sort((a, b) => a - b);
  const rackOf = (nodeId: number) => membership.nodes.get(nodeId)?.value.rack;
  const replicas = [...existing];
  const inSameRack = (nodeId: number) => replicas.filter((other) => rackOf(other) === rackOf(nodeId)).length;
  const tierOf = (nodeId: number) =>
    isAvailable(membership, nodeId) ? Math.min(1, conditionsOf(membership, nodeId).length) : 2;
  for (const tier of [0, 1, 2]) {
    if (replicas.length >= count) break;
    const nodeIds = all.filter((nodeId) => tierOf(nodeId) === tier);
    const nodes = nodeIds.map((nodeId) => ({ nodeId, rack: rackOf(nodeId) }));
    const ordered = new Set([...stripeAt(nodes, count, position), ...orderReplicas(nodeIds, position)]);
    const candidates = [...ordered].filter((nodeId) => !existing.includes(nodeId));
    while (replicas.length < count && candidates.length > 0) {
      const counts = candidates.map(inSameRack);
      replicas.push(...candidates.splice(counts.indexOf(Math.min(...counts)), 1));
    }
  }
  return replicas;
}

/**
 * The replicas of every topic that MQTT creates. One leader orders a connection's publishes without a further round trip.
 * Undefined for a single copy, because all those topics would then fail together.
 */
export function sharedReplicas(membership: Membership, count: number): number[] | undefined {
  // Sorted, so that the absence of a replica does not change the preferred leader.
  return count > 1 ? placeReplicas(membership, 0, count).sort((a, b) => a - b) : undefined;
}

/** `min.insync.replicas` for a partition with this many replicas, capped at that number. */
export function minIsrOf(topic: TopicRecord, defaultConfig: ConfigValues, replicas: number): number {
  return Math.min(configuredMinIsr(topic, defaultConfig, replicas), replicas);
}

export function configuredMinIsr(topic: TopicRecord, defaultConfig: ConfigValues, replicas: number): number {
  return Number(
    valueInEffect('min.insync.replicas', topic.config, configDefaultsOf(topic, defaultConfig, replicas)),
  );
}

/** The first record of a partition. Any replica may be in the ISR, because the log is empty. */
export function newPartition(
  replicas: readonly number[],
  minIsr: number,
  membership: Membership,
): PartitionRecord {
  const available = replicas.filter((nodeId) => isAvailable(membership, nodeId));
  const leader = available[0] ?? NO_LEADER;
  const isr = available.length > 0 ? available : replicas;
  return {
    leader,
    leaderEpoch: 0,
    leaderBrokerEpoch: membership.live.get(leader) ?? 0,
    replicas,
    isr,
    elr: isr.length < minIsr ? replicas.filter((nodeId) => !isr.includes(nodeId)) : [],
    minIsr,
    adding: [],
    removing: [],
  };
}
