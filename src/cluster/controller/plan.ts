// The controller's decisions, as a pure function from metadata and time to transactions.
import { assert } from '../../../storage/base/assert.ts';
import type { MetaTransaction } from '../../../storage/index.ts';
import type { ConfigValues } from '../../hub/topics/configs.ts';
import type { TopicRecord } from '../../hub/topics/meta-records.ts';
import {
  CATALOG_KEY,
  CATALOG_WRITE,
  PARTITIONS_PER_TRANSACTION,
  tombstoneKey,
  unchanged,
} from '../metadata/cluster-records.ts';
import { liveKey, NO_LEADER, type PartitionRecord, partitionKey } from '../metadata/records.ts';
import { hasLiveLeader, type Metadata, type Stored } from '../metadata/view.ts';
import { electIfNeeded, electPreferred, withMinIsr } from './election.ts';
import { minIsrOf } from './placement.ts';
import { completeReassignment, grow } from './reassignment.ts';
import { ABSENT_CANDIDATE_WAIT_MS } from './unverified-election.ts';
import { nextVolumeRecord } from './volume-election.ts';

/** How long a partition's record must be unchanged before leadership returns to its preferred replica. */
export const PREFERRED_LEADER_DELAY_MS = 30_000;
/** How long partition records may exist without their topic, which is written after them. */
export const ORPHAN_DELAY_MS = 60_000;

export interface Step {
  readonly transaction: MetaTransaction;
  readonly elections: number;
}

export interface Plan {
  /** Independent of each other. */
  readonly steps: readonly Step[];
  /** When to plan again if the metadata does not change; Infinity for never. */
  readonly nextAtMs: number;
}

interface PartitionChange {
  readonly key: string;
  readonly before: Stored<PartitionRecord>;
  readonly value: PartitionRecord;
}

/** @param defaultConfig the cluster's defaults for topic configs */
export function plan(metadata: Metadata, defaultConfig: ConfigValues, nowMs: number): Plan {
  let nextAtMs = Number.POSITIVE_INFINITY;
  const isDue = (atMs: number): boolean => {
    if (atMs > nowMs) nextAtMs = Math.min(nextAtMs, atMs);
    return atMs <= nowMs;
  };
  const topicsById = new Map([...metadata.topics.values()].map(({ value }) => [value.topicId, value]));
  const changes: PartitionChange[] = [];
  const obsoleteKeys: string[] = [];
  for (const [topicId, partitions] of metadata.partitions) {
    const topic = topicsById.get(topicId);
    const minIsrs: number[] = [];
    for (const [partition, before] of partitions) {
      if (topic === undefined || partition >= topic.logIds.length) {
        if (metadata.tombstones.has(topicId) || isDue(before.seenAtMs + ORPHAN_DELAY_MS))
          obsoleteKeys.push(partitionKey(topicId, partition));
        continue;
      }
      const minIsrFor = (replicas: number) =>
        (minIsrs[replicas] ??= minIsrOf(topic, defaultConfig, replicas));
      let value = nextRecord(before.value, topic, partition, minIsrFor, metadata);
      if (value === before.value && value.leader === NO_LEADER && value.unverified !== undefined)
        value = electIfNeeded(value, metadata, isDue(before.seenAtMs + ABSENT_CANDIDATE_WAIT_MS));
      if (value === before.value) {
        const preferred = electPreferred(value, metadata);
        if (preferred !== value && isDue(before.seenAtMs + PREFERRED_LEADER_DELAY_MS)) value = preferred;
      }
      if (value === before.value) continue;
      const isElection = value.leaderEpoch !== before.value.leaderEpoch && value.leader !== NO_LEADER;
      assert(!isElection || hasLiveLeader(metadata, value), 'a leader is elected with its live broker epoch');
      changes.push({ key: partitionKey(topicId, partition), before, value });
    }
  }
  for (const [topicId, { value }] of metadata.tombstones) {
    const isAwaited = value.nodes.some((nodeId) => metadata.nodes.has(nodeId));
    if (!isAwaited && !metadata.partitions.has(topicId)) obsoleteKeys.push(tombstoneKey(topicId));
  }
  const steps: Step[] = [];
  for (let start = 0; start < changes.length; start += PARTITIONS_PER_TRANSACTION)
    steps.push(changeStep(changes.slice(start, start + PARTITIONS_PER_TRANSACTION)));
  if (obsoleteKeys.length > 0) steps.push(cleanupStep(obsoleteKeys, metadata));
  return { steps, nextAtMs };
}

function nextRecord(
  record: PartitionRecord,
  { replication, logIds }: TopicRecord,
  partition: number,
  minIsrFor: (replicas: number) => number,
  metadata: Metadata,
): PartitionRecord {
  if (metadata.isSharedVolume) return nextVolumeRecord(record, logIds[partition]!, metadata);
  const elected = electIfNeeded(record, metadata);
  if (elected !== record) return elected;
  let next = completeReassignment(record, minIsrFor, metadata);
  if (replication?.grows) next = grow(next, replication.factor, logIds[partition]!, metadata);
  // Replicas that are still being added must not make the partition refuse writes.
  const minIsr = minIsrFor(next.replicas.length - next.adding.length);
  return minIsr === next.minIsr ? next : withMinIsr(next, minIsr);
}

function changeStep(changes: readonly PartitionChange[]): Step {
  const elected = changes.filter(
    ({ before, value }) => value.leaderEpoch !== before.value.leaderEpoch && value.leader !== NO_LEADER,
  );
  const brokerEpochs = new Map(elected.map(({ value }) => [value.leader, value.leaderBrokerEpoch]));
  const partitionGuards = changes.map(({ key, before }) => unchanged(key, before.revision));
  const candidateGuards = [...brokerEpochs].map(([nodeId, epoch]) => unchanged(liveKey(nodeId), epoch));
  const put = changes.map(({ key, value }) => ({ key, value }));
  return { transaction: { if: [...partitionGuards, ...candidateGuards], put }, elections: elected.length };
}

/** The catalog guard fails if a topic has claimed the partitions, and the catalog write makes a later claim fail. */
function cleanupStep(keys: readonly string[], { catalogRevision }: Metadata): Step {
  const transaction = {
    if: [unchanged(CATALOG_KEY, catalogRevision)],
    put: [CATALOG_WRITE],
    delete: keys.slice(0, PARTITIONS_PER_TRANSACTION),
  };
  return { transaction, elections: 0 };
}
