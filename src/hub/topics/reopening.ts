// Reopens partitions that failed on a full disk, or on the timeout of a flush that later succeeded. Such a log has lost no
// acknowledged records: it is closed, its unacknowledged tail is truncated, and it resumes under the next leader epoch.
// Other failures need a restart or an explicit reopen, because a disk that failed a flush cannot be trusted.
import type { Clock, Logger, Timer } from '../../../protocols/port/index.ts';
import type { LogStore } from '../../../storage/index.ts';
import { REOPENING_DELAY_MAX_MS, REOPENING_DELAY_MIN_MS, REOPENING_FREE_BYTES } from '../limits.ts';
import type { HubPartition } from '../partition.ts';
import type { HubTopics } from './topics.ts';

interface ReopeningOptions {
  readonly topics: HubTopics;
  readonly store: LogStore;
  readonly clock: Clock;
  readonly log: Logger;
}

export class PartitionReopener {
  readonly #options: ReopeningOptions;
  /** Partitions waiting for free space, or for a hung call to return. */
  readonly #waitingPartitions = new Set<HubPartition>();
  #timer: Timer | undefined;
  #delayMs = REOPENING_DELAY_MIN_MS;
  #isRunning = false;
  #isClosed = false;

  constructor(options: ReopeningOptions) {
    this.#options = options;
  }

  /** Schedules a reopen if the partition failed on a full or slow disk, or for lack of descriptors. */
  onLogFailed(partition: HubPartition): void {
    if (!partition.log?.failure?.isTransient() && !partition.isOpenErrorTransient) return;
    this.#waitingPartitions.add(partition);
    this.#schedule();
  }

  /** Reopens a failed partition regardless of the cause. Returns whether it accepts appends. */
  async reopen(partition: HubPartition): Promise<boolean> {
    await this.#reopenAll([partition]);
    this.#waitingPartitions.delete(partition);
    return partition.log !== undefined && partition.log.failed === undefined;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#waitingPartitions.clear();
  }

  #schedule(): void {
    if (this.#isClosed || this.#isRunning || this.#timer !== undefined || this.#waitingPartitions.size === 0)
      return;
    this.#timer = this.#options.clock.setTimer(this.#delayMs, () => {
      this.#timer = undefined;
      void this.#attemptReopen(); // never rejects
    });
  }

  async #attemptReopen(): Promise<void> {
    this.#isRunning = true;
    const partitions = await this.#readyPartitions();
    if (partitions.length > 0) await this.#reopenWaiting(partitions);
    this.#isRunning = false;
    this.#schedule();
  }

  /** Measures each volume once. */
  async #readyPartitions(): Promise<HubPartition[]> {
    const { logDirs } = this.#options.store;
    const hasSpaceByVolume = new Map<string, boolean>();
    const partitions: HubPartition[] = [];
    for (const partition of this.#waitingPartitions) {
      const failure = partition.log?.failure;
      if (failure?.isSettled() === false) continue;
      if (failure?.isTransient() === false) {
        this.#waitingPartitions.delete(partition);
        continue;
      }
      const dir = partition.log === undefined ? logDirs.main : logDirs.containing(partition.log.directory);
      const { name } = dir.config;
      if (!hasSpaceByVolume.has(name))
        hasSpaceByVolume.set(name, await logDirs.hasFreeSpace(dir, REOPENING_FREE_BYTES));
      if (hasSpaceByVolume.get(name)) partitions.push(partition);
    }
    return partitions;
  }

  async #reopenWaiting(partitions: readonly HubPartition[]): Promise<void> {
    await this.#reopenAll(partitions);
    for (const partition of this.#waitingPartitions) {
      const isFailed = partition.log?.failed !== undefined || partition.isOpenErrorTransient;
      if (partition.deleted || !isFailed) this.#waitingPartitions.delete(partition);
    }
    // Back off, because every attempt increments the leader epoch and the failure may be permanent.
    const isDone = !partitions.some((partition) => this.#waitingPartitions.has(partition));
    this.#delayMs = isDone ? REOPENING_DELAY_MIN_MS : Math.min(2 * this.#delayMs, REOPENING_DELAY_MAX_MS);
  }

  /** Groups by topic, because a topic's leader epochs are one MetaStore entry. */
  async #reopenAll(partitions: readonly HubPartition[]): Promise<void> {
    const { topics, log } = this.#options;
    const byTopic = new Map<string, HubPartition[]>();
    for (const partition of partitions) {
      const group = byTopic.get(partition.topicId);
      if (group === undefined) byTopic.set(partition.topicId, [partition]);
      else group.push(partition);
    }
    for (const [topicId, failedPartitions] of byTopic) {
      if (this.#isClosed) return;
      try {
        await topics.reopen(topicId, failedPartitions);
      } catch (error) {
        log.error('partitions-not-reopened', { partitions: failedPartitions.map(({ name }) => name), error });
      }
    }
  }
}
