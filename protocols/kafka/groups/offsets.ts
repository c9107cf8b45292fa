// Commits and reads offsets. A commit is durable and applied before it is acknowledged. Offsets are tied to
// the topic id, so a recreated topic starts with none.

import { nextSlice } from '../../../storage/base/scheduler.ts';
import type { Hub, TopicView } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { ZERO_UUID } from '../wire/reader.ts';
import { checkCommit, type MemberIdentity } from './classic/membership.ts';
import { checkMemberCommit, checkOffsetFetch, EPOCH_VERSION_MIN } from './consumer/members.ts';
import type { GroupCoordinator } from './coordinator.ts';
import { estimateOffsetBytes, type GroupEntry } from './group-store.ts';
import { deleteOffsets, type ExpirySettings, OffsetExpiry } from './offset-expiry.ts';
import { type CommittedOffset, encodeOffset, type UnwrittenOffset } from './state-records.ts';

export interface OffsetSettings extends ExpirySettings {
  /** offset.metadata.max.bytes */
  readonly metadataBytesMax: number;
}

export interface Committer extends MemberIdentity {
  /** The request's API version. */
  readonly version: number;
  /** A group created by the commit counts towards this owner's share. */
  readonly owner: string | undefined;
}

/**
 * A large commit is written in chunks of this many offsets. Applying one blocks the event loop for a few milliseconds.
 */
export const COMMIT_CHUNK_ITEMS = 1_000;

export interface CommitItem {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly leaderEpoch: number;
  readonly metadata: string;
}

export class GroupOffsets {
  readonly #hub: Hub;
  readonly #coordinator: GroupCoordinator;
  readonly #settings: OffsetSettings;
  readonly #expiry: OffsetExpiry;
  readonly #stopWatchingTopics: () => void;

  constructor(hub: Hub, coordinator: GroupCoordinator, settings: OffsetSettings) {
    this.#hub = hub;
    this.#coordinator = coordinator;
    this.#settings = settings;
    this.#stopWatchingTopics = hub.topics.onChange(({ kind, topic }) => {
      if (kind === 'deleted') void this.#dropTopic(topic);
    });
    this.#expiry = new OffsetExpiry(hub, coordinator, settings);
  }

  close(): void {
    this.#expiry.close();
    this.#stopWatchingTopics();
  }

  /** Returns one code per item; items fail independently. As in Kafka, unknown partitions are rejected first. */
  commit(groupId: string, identity: Committer, items: readonly CommitItem[]): Promise<ErrorCode[]> {
    return items.length > 0 && items.every(this.partitionExists, this)
      ? this.#commitExisting(groupId, identity, items)
      : this.#commitSome(groupId, identity, items);
  }

  async #commitSome(
    groupId: string,
    identity: Committer,
    items: readonly CommitItem[],
  ): Promise<ErrorCode[]> {
    const existingItems = items.filter(this.partitionExists, this);
    const codes =
      existingItems.length === 0 ? [] : await this.#commitExisting(groupId, identity, existingItems);
    const codesByItem = new Map(existingItems.map((item, index) => [item, codes[index]]));
    return items.map((item) => codesByItem.get(item) ?? ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION);
  }

  partitionExists({ topic, partition }: CommitItem): boolean {
    return this.#hub.topics.partition(topic, partition) !== undefined;
  }

  async #commitExisting(
    groupId: string,
    identity: Committer,
    items: readonly CommitItem[],
  ): Promise<ErrorCode[]> {
    const failAll = (code: ErrorCode): ErrorCode[] => items.map(() => code);
    const availability = this.#coordinator.availability(groupId);
    if (availability !== ERROR_CODES.NONE) return failAll(availability);
    const existingEntry = this.#coordinator.store.get(groupId);
    // Only a standalone consumer, which has no generation, can create a group by committing.
    if (existingEntry === undefined && identity.generation >= 0)
      return failAll(
        identity.version >= EPOCH_VERSION_MIN
          ? ERROR_CODES.GROUP_ID_NOT_FOUND
          : ERROR_CODES.ILLEGAL_GENERATION,
      );
    const entry = this.#coordinator.claim(groupId, identity.owner);
    if (typeof entry === 'number') return failAll(entry);
    // Pin the entry, which may be new and otherwise unused.
    entry.recordsInFlight++;
    try {
      return await (items.length > COMMIT_CHUNK_ITEMS
        ? this.#commitInChunks(entry, identity, items)
        : this.#commitChunk(entry, identity, items));
    } finally {
      entry.recordsInFlight--;
      this.#coordinator.removeIfUnused(entry);
    }
  }

  /** Yields to the event loop and revalidates the member for each chunk. */
  async #commitInChunks(
    entry: GroupEntry,
    identity: Committer,
    items: readonly CommitItem[],
  ): Promise<ErrorCode[]> {
    const chunkWrites: Promise<ErrorCode[]>[] = [];
    for (let start = 0; start < items.length; start += COMMIT_CHUNK_ITEMS) {
      if (start > 0) await nextSlice('requests');
      chunkWrites.push(this.#commitChunk(entry, identity, items.slice(start, start + COMMIT_CHUNK_ITEMS)));
    }
    return (await Promise.all(chunkWrites)).flat();
  }

  async #commitChunk(
    entry: GroupEntry,
    identity: Committer,
    items: readonly CommitItem[],
  ): Promise<ErrorCode[]> {
    const error = this.#checkMember(entry, identity, items);
    if (error !== ERROR_CODES.NONE) return items.map(() => error);
    const codes = items.map(this.itemChecker(entry));
    const acceptedItems = codes.every(isSuccess)
      ? items
      : items.filter((_item, index) => isSuccess(codes[index]));
    const records = acceptedItems.map((item) =>
      encodeOffset({ ...item, groupId: entry.groupId }, this.toStoredOffset(item)),
    );
    if (records.length === 0) return codes;
    entry.inFlightCommits.add(acceptedItems);
    const writeCode = await this.#coordinator.store.write(entry, records);
    entry.inFlightCommits.delete(acceptedItems);
    return isSuccess(writeCode) ? codes : codes.map((code) => (isSuccess(code) ? writeCode : code));
  }

  #checkMember(entry: GroupEntry, identity: Committer, items: readonly CommitItem[]): ErrorCode {
    const { memberId, generation } = identity;
    if (entry.consumer === undefined)
      return this.#coordinator.transition(entry, (group, ctx) => checkCommit(group, identity, ctx));
    const partitions = items.map(({ topic, partition }) => ({
      topicId: this.#hub.topics.get(topic)?.topicId ?? ZERO_UUID,
      partition,
    }));
    return checkMemberCommit(entry.consumer, { memberId, epoch: generation }, identity.version, partitions);
  }

  /** Returns a check for the items of one write, which counts the memory of those that it has accepted. */
  itemChecker(entry: GroupEntry): (item: CommitItem) => ErrorCode {
    const { offsetBytes } = this.#coordinator.store;
    let addedBytes = 0;
    return (item) => {
      const { topic, partition, metadata } = item;
      // The topic may have been deleted during an earlier chunk.
      if (!this.partitionExists(item)) return ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION;
      if (Buffer.byteLength(metadata) > this.#settings.metadataBytesMax)
        return ERROR_CODES.OFFSET_METADATA_TOO_LARGE;
      // At the memory limit, existing offsets can still be updated.
      const growth =
        estimateOffsetBytes(item) - estimateOffsetBytes(entry.offsets.get(topic)?.get(partition));
      if (growth <= 0) return ERROR_CODES.NONE;
      if (!offsetBytes.fits(entry.owner, addedBytes + growth)) return ERROR_CODES.INVALID_COMMIT_OFFSET_SIZE;
      addedBytes += growth;
      return ERROR_CODES.NONE;
    };
  }

  /** Validates the member id and epoch of OffsetFetch v9+. Non-members send neither. */
  checkFetch(groupId: string, memberId: string | null, epoch: number): ErrorCode {
    const group = this.#coordinator.store.get(groupId)?.consumer;
    if (group === undefined || (memberId === null && epoch < 0)) return ERROR_CODES.NONE;
    return checkOffsetFetch(group, { memberId: memberId ?? '', epoch });
  }

  toStoredOffset({ topic, offset, leaderEpoch, metadata }: CommitItem): UnwrittenOffset {
    const topicId = this.#hub.topics.get(topic)?.topicId ?? ZERO_UUID;
    return { offset, leaderEpoch, metadata, committedAtMs: this.#hub.clock.now(), topicId };
  }

  /** Ignores an offset that belongs to a deleted topic of the same name. */
  committed(groupId: string, topic: string, partition: number): CommittedOffset | undefined {
    const committed = this.#coordinator.store.get(groupId)?.offsets.get(topic)?.get(partition);
    return committed !== undefined && this.matchesTopicId(topic, committed) ? committed : undefined;
  }

  /** The group's committed offsets, as topic → partition → offset. Deleted topics are omitted. */
  allCommitted(groupId: string): Map<string, Map<number, CommittedOffset>> {
    const offsetsByTopic = new Map<string, Map<number, CommittedOffset>>();
    for (const [topic, partitions] of this.#coordinator.store.get(groupId)?.offsets ?? []) {
      const validOffsets = [...partitions].filter(([, committed]) => this.matchesTopicId(topic, committed));
      if (validOffsets.length > 0) offsetsByTopic.set(topic, new Map(validOffsets));
    }
    return offsetsByTopic;
  }

  /** Whether the group has an offset that {@link committed} ignores. */
  hasUnknownTopic(groupId: string): boolean {
    for (const [topic, partitions] of this.#coordinator.store.get(groupId)?.offsets ?? [])
      for (const committed of partitions.values()) if (!this.matchesTopicId(topic, committed)) return true;
    return false;
  }

  matchesTopicId(topic: string, committed: CommittedOffset): boolean {
    const view = this.#hub.topics.get(topic);
    return view !== undefined && (committed.topicId === ZERO_UUID || committed.topicId === view.topicId);
  }

  async #dropTopic(topic: TopicView): Promise<void> {
    for (const entry of this.#coordinator.store.entries()) {
      const partitions = [...(entry.offsets.get(topic.name) ?? [])]
        .filter(([, { topicId }]) => topicId === topic.topicId || topicId === ZERO_UUID)
        .map(([partition]) => partition);
      await deleteOffsets(this.#coordinator, entry, topic.name, partitions);
    }
  }
}

function isSuccess(code: ErrorCode | undefined): boolean {
  return code === ERROR_CODES.NONE;
}
