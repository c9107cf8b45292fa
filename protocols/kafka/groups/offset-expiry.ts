// Expires committed offsets. By default, an old offset is spared while it is in the log, so that a consumer that
// returns misses no stored record. Groups with only such offsets are evicted when their room is needed.

import { ageMs } from '../../../storage/base/wall-time.ts';
import type { Hub, Timer } from '../../port/index.ts';
import { countOffsets } from '../../records/lag.ts';
import { ZERO_UUID } from '../wire/reader.ts';
import type { GroupCoordinator } from './coordinator.ts';
import type { GroupEntry } from './group-store.ts';
import { type CommittedOffset, encodeGroup, encodeOffset } from './state-records.ts';

export interface ExpirySettings {
  /** How long offsets are retained after their group becomes empty. */
  readonly retentionMs: number;
  /** Whether an older offset lasts while it is at or after the log start offset. */
  readonly sparesOffsetsInLog: boolean;
  readonly retentionCheckMs: number;
}

/** Limits the searches for evictable groups, which a refused client could otherwise cause with every request. */
const SEARCH_INTERVAL_MS = 1000;
/** Above this share of the memory for offsets, spared groups are evicted, so that they never make a commit fail. */
const SPARING_MEMORY_SHARE = 0.5;

export class OffsetExpiry {
  readonly #hub: Hub;
  readonly #coordinator: GroupCoordinator;
  readonly #settings: ExpirySettings;
  /** By owner, the most recently used group first. */
  readonly #evictable = new Map<string | undefined, GroupEntry[]>();
  readonly #evicting = new Set<GroupEntry>();
  #searchedAtMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(hub: Hub, coordinator: GroupCoordinator, settings: ExpirySettings) {
    this.#hub = hub;
    this.#coordinator = coordinator;
    this.#settings = settings;
    coordinator.evictGroup = (owner) => {
      const entry = this.#takeEvictable(owner);
      return entry && { entry, done: this.#evict(entry) };
    };
    this.#schedule();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #schedule(): void {
    if (this.#isClosed) return;
    this.#timer = this.#hub.clock.setTimer(this.#settings.retentionCheckMs, () => {
      void this.#expire().then(() => this.#schedule());
    });
  }

  async #expire(): Promise<void> {
    const { store } = this.#coordinator;
    const { multiNode } = this.#hub.cluster;
    // A node without a replica learns the log start offset only by asking.
    if (multiNode !== undefined && this.#settings.sparesOffsetsInLog)
      await Promise.all(
        [...this.#topicsOfOldOffsets()].map((topic) => multiNode.dataPlane.refreshOffsets(topic)),
      );
    for (const entry of store.entries()) {
      for (const [topic, partitions] of [...entry.offsets]) {
        // Check for each topic, because a member may join during the previous write.
        if (hasMembers(entry)) break;
        const expired = [...partitions]
          .filter(
            ([partition, offset]) => this.#isOld(entry, offset) && !this.#isSpared(topic, partition, offset),
          )
          .map(([partition]) => partition);
        await deleteOffsets(this.#coordinator, entry, topic, expired);
      }
      await this.#dropGroup(entry);
    }
    while (store.offsetBytes.total > store.offsetBytes.limit * SPARING_MEMORY_SHARE) {
      const entry = this.#takeEvictable(undefined);
      if (entry === undefined) return;
      await this.#evict(entry);
      if (entry.offsets.size > 0) return;
    }
  }

  #topicsOfOldOffsets(): Set<string> {
    const topics = new Set<string>();
    for (const entry of this.#coordinator.store.entries())
      for (const [topic, partitions] of hasMembers(entry) ? [] : entry.offsets)
        if ([...partitions.values()].some((offset) => this.#isOld(entry, offset))) topics.add(topic);
    return topics;
  }

  /** The age counts from the later of the commit and the last leave (KIP-211). */
  #isOld(entry: GroupEntry, { committedAtMs }: CommittedOffset): boolean {
    const isOld = (stampMs: number): boolean => ageMs(this.#hub.clock, stampMs) > this.#settings.retentionMs;
    return isOld(committedAtMs) && isOld(becameEmptyAtMs(entry) ?? committedAtMs);
  }

  #isSpared(topic: string, partition: number, { offset, topicId }: CommittedOffset): boolean {
    const log = this.#hub.topics.partition(topic, partition);
    if (!this.#settings.sparesOffsetsInLog || log === undefined) return false;
    // Retention may have deleted only offsets that a restore has skipped.
    return (
      countOffsets(log, offset, log.logStartOffset) === 0 &&
      (topicId === log.topicId || topicId === ZERO_UUID)
    );
  }

  #isEvictable(entry: GroupEntry): boolean {
    const { groupId, offsets, pendingCount, recordsInFlight } = entry;
    if (this.#coordinator.store.get(groupId) !== entry || this.#evicting.has(entry)) return false;
    if (hasMembers(entry) || offsets.size === 0 || pendingCount + recordsInFlight > 0) return false;
    for (const partitions of offsets.values())
      for (const offset of partitions.values()) if (!this.#isOld(entry, offset)) return false;
    return true;
  }

  /** The least recently used evictable group of `owner`, or else of the owner who has the most. */
  #takeEvictable(owner: string | undefined): GroupEntry | undefined {
    if (this.#hub.clock.monotonic() - this.#searchedAtMs >= SEARCH_INTERVAL_MS) this.#searchEvictable();
    for (;;) {
      let entries = owner === undefined ? undefined : (this.#evictable.get(owner) ?? []);
      if (entries === undefined)
        for (const each of this.#evictable.values()) if (each.length > (entries?.length ?? 0)) entries = each;
      const entry = entries?.pop();
      if (entry === undefined || this.#isEvictable(entry)) return entry;
    }
  }

  #searchEvictable(): void {
    this.#searchedAtMs = this.#hub.clock.monotonic();
    this.#evictable.clear();
    const found = this.#coordinator.store
      .entries()
      .filter((entry) => this.#isEvictable(entry))
      .map((entry) => ({ entry, usedAtMs: lastUsedAtMs(entry) }));
    for (const { entry } of found.sort((left, right) => right.usedAtMs - left.usedAtMs)) {
      this.#evictable.getOrInsert(entry.owner, []).push(entry);
    }
  }

  /** Never rejects. */
  async #evict(entry: GroupEntry): Promise<void> {
    this.#hub.log.warn('group-evicted', { group: entry.groupId, client: entry.owner });
    this.#evicting.add(entry);
    // All writes start now, so that they precede the commit of a consumer that returns.
    await Promise.all(
      [...entry.offsets].map(([topic, partitions]) =>
        deleteOffsets(this.#coordinator, entry, topic, [...partitions.keys()]),
      ),
    );
    await this.#dropGroup(entry);
    this.#evicting.delete(entry);
  }

  /** Deletes a group that has no members and no offsets. */
  async #dropGroup(entry: GroupEntry): Promise<void> {
    const { groupId, group, consumer, offsets } = entry;
    if (this.#coordinator.store.get(groupId) !== entry || hasMembers(entry) || offsets.size > 0) return;
    if (consumer !== undefined) await this.#coordinator.consumers.erase(entry);
    else if (group.isRecorded) await this.#coordinator.store.write(entry, [encodeGroup(groupId, null)]);
    this.#coordinator.removeIfUnused(entry);
  }
}

export async function deleteOffsets(
  coordinator: GroupCoordinator,
  entry: GroupEntry,
  topic: string,
  partitions: readonly number[],
): Promise<void> {
  if (partitions.length === 0) return;
  const { groupId } = entry;
  const records = partitions.map((partition) => encodeOffset({ groupId, topic, partition }, null));
  // If the write fails, the offsets of a deleted topic stay hidden and expire later.
  await coordinator.store.write(entry, records);
  coordinator.removeIfUnused(entry);
}

/** Includes pending members. */
function hasMembers({ group, consumer }: GroupEntry): boolean {
  if (consumer !== undefined && consumer.members.size > 0) return true;
  return group.state !== 'empty' || group.pendingMembers.size > 0;
}

function becameEmptyAtMs({ group, consumer }: GroupEntry): number | undefined {
  if (consumer !== undefined) return consumer.emptySinceMs;
  return group.isRecorded ? group.stateSinceMs : undefined;
}

function lastUsedAtMs(entry: GroupEntry): number {
  let usedAtMs = becameEmptyAtMs(entry) ?? 0;
  for (const partitions of entry.offsets.values())
    for (const { committedAtMs } of partitions.values()) usedAtMs = Math.max(usedAtMs, committedAtMs);
  return usedAtMs;
}
