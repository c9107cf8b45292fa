// Reads the offsets of the source's partitions and groups, and detects clients that still change them.
import { isDeepStrictEqual } from 'node:util';
import { OFFSETS_TOPIC } from '../../protocols/kafka/coordinator-state.ts';
import { ERROR_CODES } from '../../protocols/kafka/error-codes.ts';
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import type { Address } from '../config/address.ts';
import { checkErrorCode, type IfPermitted, ImportError } from './errors.ts';
import { ISOLATION, LIST_GROUPS, LIST_OFFSETS, OFFSET_FETCH } from './requests.ts';
import type { KafkaSource } from './source.ts';

const CONCURRENT_REQUESTS = 16;
const OFFSET_QUERIES = {
  start: { timestamp: -2, isolationLevel: ISOLATION.readUncommitted },
  end: { timestamp: -1, isolationLevel: ISOLATION.readUncommitted },
  stable: { timestamp: -1, isolationLevel: ISOLATION.readCommitted },
};
const NAMES_SHOWN_MAX = 10;

export interface PartitionId {
  readonly topic: string;
  readonly partition: number;
}

export interface SourcePartition extends PartitionId {
  readonly startOffset: number;
  readonly endOffset: number;
  /** Below `endOffset` while a transaction is open. */
  readonly stableOffset: number;
}

export interface SourceGroup {
  readonly groupId: string;
  readonly protocolType: string;
  readonly hasMembers: boolean;
  readonly hasOpenTransaction: boolean;
  readonly offsets: readonly (PartitionId & { readonly offset: number; readonly metadata: string })[];
}

export interface Positions {
  /** Sorted by topic and partition. */
  readonly partitions: readonly SourcePartition[];
  /** Only those with offsets in the selected topics. */
  readonly groups: readonly SourceGroup[];
  readonly shareGroups: readonly string[];
}

export const partitionName = ({ topic, partition }: PartitionId): string => `${topic}:${partition}`;

const byPartition = (a: PartitionId, b: PartitionId): number =>
  a.topic === b.topic ? a.partition - b.partition : a.topic < b.topic ? -1 : 1;

export async function readPositions(
  source: KafkaSource,
  isSelected: (topic: string) => boolean,
  ifPermitted: IfPermitted,
): Promise<Positions> {
  const ids = await source.retrying(async () => {
    await source.refresh();
    return listPartitions(source, isSelected);
  });
  const partitions = await mapConcurrently(ids, CONCURRENT_REQUESTS, (id) => readPartition(source, id));
  const names = new Set(ids.map(partitionName));
  return { partitions, ...(await source.retrying(() => readGroups(source, names, ifPermitted))) };
}

export async function readPartition(source: KafkaSource, id: PartitionId): Promise<SourcePartition> {
  const startOffset = await readOffset(source, id, 'start');
  const endOffset = await readOffset(source, id, 'end');
  const stableOffset = Math.min(await readOffset(source, id, 'stable'), endOffset);
  return { ...id, startOffset, endOffset, stableOffset };
}

function listPartitions(source: KafkaSource, isSelected: (topic: string) => boolean): PartitionId[] {
  return source.topics
    .flatMap(({ name: topic, errorCode, partitions }) => {
      if (topic === null || !isSelected(topic)) return [];
      checkErrorCode(errorCode, `topic "${topic}"`);
      return partitions.map((_, partition) => ({ topic, partition }));
    })
    .sort(byPartition);
}

export function readOffset(
  source: KafkaSource,
  id: PartitionId,
  query: keyof typeof OFFSET_QUERIES,
): Promise<number> {
  const { timestamp, isolationLevel } = OFFSET_QUERIES[query];
  const topics = [{ name: id.topic, partitions: [{ partitionIndex: id.partition, timestamp }] }];
  return source.retrying(async () => {
    const leader = source.leaderOf(id.topic, id.partition);
    const response = await source.request(LIST_OFFSETS, { replicaId: -1, isolationLevel, topics }, leader);
    const { errorCode = ERROR_CODES.NONE, offset = -1 } = response.topics[0]?.partitions[0] ?? {};
    checkErrorCode(errorCode, `the offsets of ${partitionName(id)}`);
    if (offset < 0)
      throw new ImportError('unavailable', `Kafka has no ${query} offset for ${partitionName(id)}.`);
    return offset;
  });
}

async function readGroups(
  source: KafkaSource,
  partitionNames: ReadonlySet<string>,
  ifPermitted: IfPermitted,
): Promise<Omit<Positions, 'partitions'>> {
  // No broker would list the groups of a leaderless partition.
  for (const { topic, partition } of listPartitions(source, (name) => name === OFFSETS_TOPIC))
    source.leaderOf(topic, partition);
  const groups = new Map<string, SourceGroup>();
  const shareGroups = new Set<string>();
  for (const broker of source.brokers) {
    const listed = await source.request(LIST_GROUPS, { statesFilter: [], typesFilter: [] }, broker);
    checkErrorCode(listed.errorCode, `the groups of broker ${broker.nodeId}`);
    await mapConcurrently(
      listed.groups,
      CONCURRENT_REQUESTS,
      async ({ groupId, protocolType, groupState }) => {
        if (protocolType === 'share') return void shareGroups.add(groupId);
        const committed = await ifPermitted(
          readCommitted(source, broker, groupId, partitionNames),
          `The offsets of group ${JSON.stringify(groupId)}: they need Describe on the group.`,
        );
        if (committed === undefined) return;
        const hasMembers = groupState !== 'Empty' && groupState !== 'Dead';
        if (committed.offsets.length > 0 || committed.hasOpenTransaction)
          groups.set(groupId, { groupId, protocolType, hasMembers, ...committed });
      },
    );
  }
  return {
    groups: [...groups.keys()].sort().map((id) => groups.get(id)!),
    shareGroups: [...shareGroups].sort(),
  };
}

async function readCommitted(
  source: KafkaSource,
  coordinator: Address,
  groupId: string,
  partitionNames: ReadonlySet<string>,
): Promise<Pick<SourceGroup, 'offsets' | 'hasOpenTransaction'>> {
  const request = { groupId, topics: null, groups: [], requireStable: true };
  const response = await source.request(OFFSET_FETCH, request, coordinator);
  const subject = `the offsets of group ${JSON.stringify(groupId)}`;
  checkErrorCode(response.errorCode, subject);
  let hasOpenTransaction = false;
  const offsets = response.topics.flatMap(({ name: topic, partitions }) =>
    partitions.flatMap(({ partitionIndex: partition, committedOffset: offset, metadata, errorCode }) => {
      if (!partitionNames.has(partitionName({ topic, partition }))) return [];
      if (errorCode === ERROR_CODES.UNSTABLE_OFFSET_COMMIT) hasOpenTransaction = true;
      else checkErrorCode(errorCode, subject);
      return offset < 0 ? [] : { topic, partition, offset, metadata: metadata ?? '' };
    }),
  );
  return { offsets: offsets.sort(byPartition), hasOpenTransaction };
}

export const stillWriting = (names: string): string => `Producers are still writing to ${names}. Stop them.`;

/** Returns the reasons why a copy of `before` would be incomplete. Retention may advance the log starts. */
export function findActivity(before: Positions, now: Positions): string[] {
  const groupName = ({ groupId }: SourceGroup): string => `group ${JSON.stringify(groupId)}`;
  const changed = (entriesOf: (positions: Positions) => [string, unknown][]): string[] => {
    const [old, current] = [new Map(entriesOf(before)), new Map(entriesOf(now))];
    return [...old.keys(), ...current.keys()].filter(
      (key) => !isDeepStrictEqual(old.get(key), current.get(key)),
    );
  };
  const written = changed(({ partitions }) => partitions.map((log) => [partitionName(log), log.endOffset]));
  const open = [
    ...now.partitions.filter(({ stableOffset, endOffset }) => stableOffset < endOffset).map(partitionName),
    ...now.groups.filter(({ hasOpenTransaction }) => hasOpenTransaction).map(groupName),
  ];
  const consuming = [
    ...now.groups.filter(({ hasMembers }) => hasMembers).map(groupName),
    ...changed(({ groups }) => groups.map((group) => [groupName(group), group.offsets])),
  ];
  const reasons: string[] = [];
  if (written.length > 0) reasons.push(stillWriting(listOf(written)));
  if (open.length > 0)
    reasons.push(
      `A transaction is open in ${listOf(open)}. Let it end or time out, or abort it with kafka-transactions.sh.`,
    );
  if (consuming.length > 0)
    reasons.push(
      `Consumers are still active in ${listOf(consuming)}. Stop them, and let their sessions end.`,
    );
  return reasons;
}

function listOf(names: readonly string[]): string {
  const unique = [...new Set(names)];
  const more = unique.length > NAMES_SHOWN_MAX ? ` and ${unique.length - NAMES_SHOWN_MAX} more` : '';
  return unique.slice(0, NAMES_SHOWN_MAX).join(', ') + more;
}
