// Lists groups, and deletes groups and offsets. A deletion writes the offset and group tombstones in one batch. A
// member that joins during that write starts a new group.

import type { StateRecord } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { type Group, protocolMetadata } from './classic/group.ts';
import { type ConsumerGroup, consumerGroupState } from './consumer/consumer-group.ts';
import { subscribedTopicsOf } from './consumer/target-assignment.ts';
import { decodeSubscription } from './consumer-protocol.ts';
import type { GroupCoordinator } from './coordinator.ts';
import type { GroupEntry } from './group-store.ts';
import {
  CLASSIC_STATE_NAMES,
  CONSUMER_PROTOCOL_TYPE,
  CONSUMER_STATE_NAMES,
  type GroupType,
} from './group-types.ts';
import { encodeGroup, encodeOffset, encodePendingOffset } from './state-records.ts';

export interface ListedGroup {
  readonly groupId: string;
  readonly protocolType: string;
  readonly groupState: string;
  readonly groupType: GroupType;
}

export function toListedGroup({ groupId, group, consumer }: GroupEntry): ListedGroup {
  if (consumer !== undefined)
    return {
      groupId,
      protocolType: CONSUMER_PROTOCOL_TYPE,
      groupState: CONSUMER_STATE_NAMES[consumerGroupState(consumer)],
      groupType: 'consumer',
    };
  return {
    groupId,
    protocolType: group.protocolType ?? '',
    groupState: CLASSIC_STATE_NAMES[group.state],
    groupType: 'classic',
  };
}

export interface PartitionToDelete {
  readonly topic: string;
  readonly partition: number;
}

export class GroupAdministration {
  readonly #coordinator: GroupCoordinator;

  constructor(coordinator: GroupCoordinator) {
    this.#coordinator = coordinator;
  }

  async deleteGroup(groupId: string): Promise<ErrorCode> {
    const availability = this.#coordinator.availability(groupId);
    if (availability !== ERROR_CODES.NONE) return availability;
    const entry = this.#coordinator.store.get(groupId);
    if (entry === undefined || entry.group.state === 'dead') return ERROR_CODES.GROUP_ID_NOT_FOUND;
    if (hasMembers(entry)) return ERROR_CODES.NON_EMPTY_GROUP;
    const records: StateRecord[] = offsetTombstones(entry);
    if (entry.consumer !== undefined) {
      const code = await this.#coordinator.consumers.erase(entry, records);
      this.#coordinator.removeIfUnused(entry);
      return code;
    }
    // An in-flight group record needs a tombstone too.
    if (entry.group.isRecorded || entry.recordsInFlight > 0) records.push(encodeGroup(groupId, null));
    // Nothing is persisted; the group holds only a pending member id.
    if (records.length === 0) return ERROR_CODES.NONE;
    return this.#write(entry, records);
  }

  /** Returns a top-level error, or one code per partition. Offsets of subscribed topics are not deleted (KIP-496). */
  async deleteOffsets(
    groupId: string,
    partitions: readonly PartitionToDelete[],
  ): Promise<ErrorCode | ErrorCode[]> {
    const availability = this.#coordinator.availability(groupId);
    if (availability !== ERROR_CODES.NONE) return availability;
    const entry = this.#coordinator.store.get(groupId);
    if (entry === undefined || entry.group.state === 'dead') return ERROR_CODES.GROUP_ID_NOT_FOUND;
    const { group, consumer, offsets } = entry;
    // Subscriptions of other protocol types cannot be decoded.
    if (group.state !== 'empty' && group.protocolType !== CONSUMER_PROTOCOL_TYPE)
      return ERROR_CODES.NON_EMPTY_GROUP;
    const isSubscribed =
      consumer === undefined ? classicSubscriptionMatcher(group) : consumerSubscriptionMatcher(consumer);
    const codes = partitions.map(({ topic }) =>
      isSubscribed(topic) ? ERROR_CODES.GROUP_SUBSCRIBED_TO_TOPIC : ERROR_CODES.NONE,
    );
    const records = partitions
      .filter(({ topic }) => !isSubscribed(topic))
      .flatMap((target) => [
        ...(offsets.get(target.topic)?.has(target.partition)
          ? [encodeOffset({ groupId, ...target }, null)]
          : []),
        ...pendingTombstones(
          entry,
          (topic, partition) => topic === target.topic && partition === target.partition,
        ),
      ]);
    if (records.length === 0) return codes;
    const writeCode = await this.#write(entry, records);
    return codes.map((code) => (code === ERROR_CODES.NONE ? writeCode : code));
  }

  async #write(entry: GroupEntry, records: readonly StateRecord[]): Promise<ErrorCode> {
    const writeCode = await this.#coordinator.store.write(entry, records);
    this.#coordinator.removeIfUnused(entry);
    return writeCode;
  }
}

export function hasMembers({ group, consumer }: GroupEntry): boolean {
  return group.state !== 'empty' || (consumer !== undefined && consumer.members.size > 0);
}

/** Includes the pending offsets of open transactions. */
function offsetTombstones(entry: GroupEntry): StateRecord[] {
  const { groupId, offsets } = entry;
  const committedTombstones = [...offsets].flatMap(([topic, partitions]) =>
    [...partitions.keys()].map((partition) => encodeOffset({ groupId, topic, partition }, null)),
  );
  return [...committedTombstones, ...pendingTombstones(entry, () => true)];
}

function pendingTombstones(
  { groupId, pendingOffsets }: GroupEntry,
  matches: (topic: string, partition: number) => boolean,
): StateRecord[] {
  return [...pendingOffsets].flatMap(([producerId, topics]) =>
    [...topics].flatMap(([topic, partitions]) =>
      [...partitions.keys()]
        .filter((partition) => matches(topic, partition))
        .map((partition) => encodePendingOffset({ groupId, producerId, topic, partition }, null)),
    ),
  );
}

function consumerSubscriptionMatcher(group: ConsumerGroup): (topic: string) => boolean {
  const topics = new Set([...group.members.values()].flatMap((member) => subscribedTopicsOf(group, member)));
  return (topic) => topics.has(topic);
}

/** A member whose subscription cannot be decoded counts as subscribed to every topic. */
function classicSubscriptionMatcher(group: Group): (topic: string) => boolean {
  const topics = new Set<string>();
  for (const member of group.members.values()) {
    // During a rebalance no protocol may be selected yet, so use all of the member's protocols.
    const metadata = member.protocols.map(({ name }) => protocolMetadata(member, group.protocolName ?? name));
    const subscriptions = metadata.map(decodeSubscription);
    if (subscriptions.length === 0 || subscriptions.includes(undefined)) return () => true;
    for (const subscription of subscriptions)
      for (const topic of subscription?.topics ?? []) topics.add(topic);
  }
  return (topic) => topics.has(topic);
}
