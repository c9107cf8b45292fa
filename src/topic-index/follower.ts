// Indexes new records in the background, in batches, while the tail cache still has them.

import type { Partition, Timer, TopicView } from '../../protocols/port/index.ts';
import { countOffsets } from '../../protocols/records/lag.ts';
import { mayRun, nextSlice } from '../../storage/base/scheduler.ts';
import type { IndexHost } from './context.ts';
import type { PartitionIndex } from './partition-index.ts';

/** A partition is indexed once it has this many new records, or else after the delay. */
const BATCH_RECORDS = 1024;
export const INDEX_DELAY_MS = 200;
/** If more of the log than this follows the last span, it is left to the lookups that need it. */
const RESUMED_BYTES_MAX = 256 * 1024 * 1024;
/** Less of the log than this is cheaper to index again at a start than to store at a stop. */
export const SMALL_LOG_BYTES = 64 * 1024;

interface Followed {
  readonly partition: Partition;
  /** Where indexing continues, unless the partition has a later span or a slightly earlier one. */
  position: number;
  stopListening(): void;
}

export class Follower {
  /** Defined while partitions are due. Never rejects. */
  running: Promise<void> | undefined;
  readonly #hub: IndexHost;
  readonly #indexOf: (partition: Partition) => PartitionIndex | undefined;
  readonly #followed = new Map<Partition, Followed>();
  readonly #delayed = new Set<Followed>();
  readonly #due = new Set<Followed>();
  readonly #stopListening: () => void;
  #timer: Timer | undefined;

  /** @param indexOf returns undefined if this node has no replica */
  constructor(hub: IndexHost, indexOf: (partition: Partition) => PartitionIndex | undefined) {
    this.#hub = hub;
    this.#indexOf = indexOf;
    this.#stopListening = hub.topics.onChange(({ kind, topic }) => {
      if (kind === 'deleted') for (const partition of topic.partitions) this.#unfollow(partition);
      else this.#follow(topic);
    });
    for (const topic of hub.topics.list()) this.#follow(topic);
  }

  /** The committed records that have yet to be indexed. */
  get lag(): number {
    let lag = 0;
    for (const { partition, position } of this.#followed.values())
      lag += countOffsets(partition, position, partition.lastStableOffset);
    return lag;
  }

  close(): void {
    this.#stopListening();
    this.#timer?.cancel();
    for (const partition of this.#followed.keys()) this.#unfollow(partition);
  }

  #follow({ internal, partitions }: TopicView): void {
    for (const partition of internal ? [] : partitions) {
      if (this.#followed.has(partition)) continue;
      const followed: Followed = {
        partition,
        position:
          partition.byteSize < SMALL_LOG_BYTES ? partition.logStartOffset : partition.lastStableOffset,
        stopListening: partition.onAdvance(() => this.#schedule(followed)),
      };
      this.#followed.set(partition, followed);
      if (partition.lastStableOffset > 0) this.#enqueue(followed);
    }
  }

  #unfollow(partition: Partition): void {
    const followed = this.#followed.get(partition);
    if (followed === undefined) return;
    followed.stopListening();
    this.#followed.delete(partition);
    this.#delayed.delete(followed);
    this.#due.delete(followed);
  }

  #schedule(followed: Followed): void {
    if (followed.partition.highWatermark - followed.position >= BATCH_RECORDS) {
      this.#enqueue(followed);
      return;
    }
    this.#delayed.add(followed);
    this.#timer ??= this.#hub.clock.setTimer(INDEX_DELAY_MS, () => {
      this.#timer = undefined;
      for (const delayed of this.#delayed) this.#enqueue(delayed);
      this.#delayed.clear();
    });
  }

  #enqueue(followed: Followed): void {
    this.#due.add(followed);
    this.running ??= this.#run();
  }

  /** Visits the due partitions round-robin. One that fails is retried when it next advances. Never rejects. */
  async #run(): Promise<void> {
    // A partition's listeners are called in the middle of a commit.
    await nextSlice('indexes');
    for (const followed of this.#due) {
      this.#due.delete(followed);
      const work = this.#advance(followed);
      if (work !== undefined) {
        this.#due.add(followed);
        await work;
      }
      if (!mayRun('indexes')) await nextSlice('indexes');
    }
    this.running = undefined;
  }

  /** Returns a promise if the partition needs another visit after it. */
  #advance(followed: Followed): Promise<void> | undefined {
    const { partition } = followed;
    const index = this.#indexOf(partition);
    if (index === undefined) followed.position = partition.lastStableOffset;
    if (index?.canBuild !== true) return index?.loading;
    const { stableEnd, indexedEnd = followed.position } = index;
    const isNear = indexedEnd >= followed.position - index.offsetsIn(RESUMED_BYTES_MAX);
    const start = Math.max(isNear ? indexedEnd : followed.position, partition.logStartOffset);
    followed.position = Math.min(start, stableEnd);
    if (start >= stableEnd) return undefined;
    const work = index.build(start, stableEnd);
    followed.position = index.indexedEnd ?? start;
    return work;
  }
}
