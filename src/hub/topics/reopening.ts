// Reopens partitions that failed on an I/O error, a full disk or a slow flush. The log is closed, recovery truncates
// everything behind its last successful flush, and it resumes under the next leader epoch.
import type { Clock, Logger, Timer } from '../../../protocols/port/index.ts';
import { RetryTimer } from '../../../storage/base/retry-timer.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import type { LogStore } from '../../../storage/index.ts';
import { REOPENING_BACK_OFF, REOPENING_FREE_BYTES, REOPENING_TOPICS_MAX } from '../limits.ts';
import type { HubPartition } from '../partition.ts';
import type { HubTopics } from './topics.ts';

interface ReopeningOptions {
  readonly topics: HubTopics;
  readonly store: LogStore;
  readonly clock: Clock;
  readonly log: Logger;
}

/** The partitions of a topic reopen together, because their leader epochs are one MetaStore entry. */
interface FailedTopic {
  readonly topicId: string;
  readonly partitions: Set<HubPartition>;
  readonly retry: RetryTimer;
  /** Runs while no partition is failed, so that a topic that soon fails again keeps its back-off. */
  expiry?: Timer;
}

export class PartitionReopener {
  readonly #options: ReopeningOptions;
  readonly #failedTopics = new Map<string, FailedTopic>();
  readonly #attempts = new Semaphore(REOPENING_TOPICS_MAX);
  #isClosed = false;

  constructor(options: ReopeningOptions) {
    this.#options = options;
  }

  /** Schedules a reopen, unless the failure needs an operator. */
  onLogFailed(partition: HubPartition): void {
    if (this.#isClosed || !partition.needsReopening) return;
    const { topicId } = partition;
    const topic: FailedTopic = this.#failedTopics.get(topicId) ?? {
      topicId,
      partitions: new Set(),
      retry: new RetryTimer(this.#options.clock, REOPENING_BACK_OFF),
    };
    this.#failedTopics.set(topicId, topic);
    topic.expiry?.cancel();
    if (topic.partitions.size === 0) this.#schedule(topic);
    topic.partitions.add(partition);
  }

  /** Reopens a failed partition regardless of the cause. Returns whether it accepts appends. */
  async reopen(partition: HubPartition): Promise<boolean> {
    await this.#reopenAll(partition.topicId, [partition]);
    return partition.log !== undefined && partition.log.failed === undefined;
  }

  close(): void {
    this.#isClosed = true;
    for (const { retry, expiry } of this.#failedTopics.values()) {
      retry.cancel();
      expiry?.cancel();
    }
  }

  #schedule(topic: FailedTopic): void {
    topic.retry.schedule(() => void this.#attempts.run(() => this.#attempt(topic)));
  }

  /** Never rejects. */
  async #attempt(topic: FailedTopic): Promise<void> {
    const { topicId, partitions, retry } = topic;
    const due = await this.#duePartitions(partitions);
    // Waiting for space or for a hung call writes nothing, so it needs no back-off.
    if (due.length === 0) retry.reset();
    const recoverable: HubPartition[] = [];
    for (const partition of due)
      if ((await partition.log?.mayRecover()) !== false) recoverable.push(partition);
    await this.#reopenAll(topicId, recoverable);
    if (this.#isClosed) return;
    for (const partition of partitions) if (!partition.needsReopening) partitions.delete(partition);
    const forget = () => this.#failedTopics.delete(topicId);
    if (partitions.size > 0) this.#schedule(topic);
    else topic.expiry = this.#options.clock.setTimer(REOPENING_BACK_OFF.maxMs, forget);
  }

  /** Measures each volume once. A log may reopen below the reserve, because only then can retention free its space. */
  async #duePartitions(partitions: Iterable<HubPartition>): Promise<HubPartition[]> {
    const { logDirs } = this.#options.store;
    const freeBytes = new Map<string, number>();
    const due: HubPartition[] = [];
    for (const partition of partitions) {
      const { log } = partition;
      if (this.#isClosed || !partition.needsReopening || log?.failure?.isSettled() === false) continue;
      const { name } = (log === undefined ? logDirs.main : logDirs.containing(log.directory)).config;
      if (!freeBytes.has(name)) freeBytes.set(name, (await logDirs.space(name))?.usableBytes ?? Infinity);
      if (freeBytes.get(name)! >= REOPENING_FREE_BYTES) due.push(partition);
    }
    return due;
  }

  async #reopenAll(topicId: string, partitions: readonly HubPartition[]): Promise<void> {
    const { topics, log } = this.#options;
    if (this.#isClosed || partitions.length === 0) return;
    try {
      await topics.reopen(topicId, partitions);
    } catch (error) {
      log.error('partitions-not-reopened', { partitions: partitions.map(({ name }) => name), error });
    }
  }
}
