// Tracks one partition's leader in the cached metadata, and sends it requests.
import type { HubPartition } from '../../hub/partition.ts';
import { NO_LEADER, type PartitionRecord, partitionKey } from '../metadata/records.ts';
import { hasLiveLeader } from '../metadata/view.ts';
import type { ForwardingContext } from './context.ts';
import { RetryQueue } from './retry-queue.ts';

export class LeaderRoute {
  readonly handle: HubPartition;
  readonly key: string;
  record: PartitionRecord | undefined;
  /** The live leader, or {@link NO_LEADER}. */
  leader = NO_LEADER;
  leaderEpoch = -1;
  readonly #context: ForwardingContext;
  /** Ends the waits of the requests in progress. Dropped when empty; see "Garbage collection" in ../README.md. */
  #interrupts: Set<() => void> | undefined;
  /** By method. Created by the first refusal. */
  #retries: Map<string, RetryQueue> | undefined;

  constructor(context: ForwardingContext, handle: HubPartition) {
    this.#context = context;
    this.handle = handle;
    this.key = partitionKey(handle.topicId, handle.partition);
    this.update();
  }

  /** Whether no live node leads or could be elected, so that waiting for a leader is pointless. */
  get isOffline(): boolean {
    if (this.leader !== NO_LEADER || this.#context.view.isSharedVolume) return false;
    const { isr = [], elr = [] } = this.record ?? {};
    return ![...isr, ...elr].some((nodeId) => this.#context.view.live.has(nodeId));
  }

  /** Reads the cached metadata. Returns whether the leader or its epoch has changed. */
  update(): boolean {
    const { view } = this.#context;
    const record = view.partitions.get(this.handle.topicId)?.get(this.handle.partition)?.value;
    const leader = record !== undefined && hasLiveLeader(view, record) ? record.leader : NO_LEADER;
    const leaderEpoch = record?.leaderEpoch ?? -1;
    this.record = record;
    if (leader === this.leader && leaderEpoch === this.leaderEpoch) return false;
    this.leader = leader;
    this.leaderEpoch = leaderEpoch;
    this.interrupt();
    return true;
  }

  interrupt(): void {
    for (const interrupt of this.#interrupts ?? []) interrupt();
    for (const retries of this.#retries?.values() ?? []) retries.releaseAll();
  }

  /** See {@link DataPlane.askLeader}. */
  async ask<Request, Reply>(
    method: string,
    request: (leaderEpoch: number) => Request,
    timeoutMs: number,
  ): Promise<Reply | undefined> {
    const { clock, peers } = this.#context;
    const deadlineMs = clock.monotonic() + timeoutMs;
    for (let failures = 0; ; failures++) {
      const remainingMs = Math.ceil(deadlineMs - clock.monotonic());
      if (remainingMs <= 0 || this.isOffline || this.handle.deleted || this.#context.isClosed)
        return undefined;
      if (this.leader !== NO_LEADER) {
        const result = await this.#unlessInterrupted(
          peers.request<Request, Reply | undefined>(
            this.leader,
            method,
            request(this.leaderEpoch),
            remainingMs,
          ),
        );
        if (result === undefined) continue;
        if (result.failed === undefined && result.reply !== undefined) {
          this.#retries?.get(method)?.onServed(failures > 0);
          return result.reply;
        }
      }
      await this.#retriesOf(method).wait(failures, deadlineMs);
    }
  }

  #retriesOf(method: string): RetryQueue {
    this.#retries ??= new Map();
    const retries = this.#retries.get(method) ?? new RetryQueue(this.#context.clock);
    this.#retries.set(method, retries);
    return retries;
  }

  #unlessInterrupted<Result>(work: Promise<Result>): Promise<Result | undefined> {
    return new Promise((resolve) => {
      const finish = (result?: Result): void => {
        this.#interrupts?.delete(finish);
        if (this.#interrupts?.size === 0) this.#interrupts = undefined;
        resolve(result);
      };
      this.#interrupts ??= new Set();
      this.#interrupts.add(finish);
      void work.then(finish);
    });
  }
}
