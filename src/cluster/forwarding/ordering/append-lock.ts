// A leader's side of a round: one node at a time reserves the next append to some of the partitions.
import type { Timer } from '../../../../protocols/port/index.ts';
import { Semaphore } from '../../../../storage/base/semaphore.ts';
import { timers } from '../../../../storage/base/timers.ts';
import type { HubPartition } from '../../../hub/partition.ts';
import type { ForwardingContext } from '../context.ts';
import type { Addressed } from '../messages.ts';
import { LOCK_LEASE_MS } from './limits.ts';
import type { LockReply, LockRequest } from './messages.ts';

interface Holder {
  readonly nodeId: number;
  readonly lockId: number;
  readonly partitions: HubPartition[];
  readonly lease: Timer;
  readonly released: Promise<void>;
  resolve(): void;
  /** Other nodes' requests, by node. The request server bounds their number. */
  readonly deferred: Map<number, (() => void)[]>;
}

export class AppendLock {
  readonly #context: ForwardingContext;
  readonly #findLed: (address: Addressed) => HubPartition | undefined;
  readonly #turns = new Semaphore(1);
  #holder: Holder | undefined;

  constructor(context: ForwardingContext, findLed: (address: Addressed) => HubPartition | undefined) {
    this.#context = context;
    this.#findLed = findLed;
  }

  /** Defined while a round may still append with stamps below this node's clock. */
  get released(): Promise<void> | undefined {
    return this.#holder?.released;
  }

  /** The node's earlier batches have been appended or refused when this resolves. */
  async acquire(nodeId: number, { lockId, partitions }: LockRequest): Promise<LockReply> {
    const { clock, linger, counters } = this.#context;
    await this.#turns.acquire();
    linger.end();
    let resolve!: () => void;
    const released = new Promise<void>((settle) => {
      resolve = settle;
    });
    const lease = clock.setTimer(LOCK_LEASE_MS, () => {
      counters.orderTimeouts++;
      this.release(nodeId, lockId);
    });
    this.#holder = { nodeId, lockId, partitions: [], lease, released, resolve, deferred: new Map() };
    const unled: string[] = [];
    for (const address of partitions) {
      const handle = this.#findLed(address);
      if (handle === undefined) unled.push(address.key);
      else {
        handle.reservation = released;
        this.#holder.partitions.push(handle);
      }
    }
    return { unled };
  }

  release(nodeId: number, lockId: number): void {
    const holder = this.#holder;
    if (holder?.nodeId !== nodeId || holder.lockId !== lockId) return;
    this.#holder = undefined;
    holder.lease.cancel();
    for (const handle of holder.partitions) handle.reservation = undefined;
    holder.resolve();
    // The writers that await `released` go before the next holder.
    timers.setImmediate(() => this.#turns.release());
    for (const requests of holder.deferred.values()) for (const run of requests) run();
  }

  /** Whether the partition has had no append since it was reserved under this lock. */
  isReserved(handle: HubPartition, nodeId: number, lockId: number): boolean {
    return (
      handle.reservation !== undefined && this.#holder?.nodeId === nodeId && this.#holder.lockId === lockId
    );
  }

  /** Runs a request once no other node has reserved its partition. A node's requests keep their order. */
  whenFree<Reply>(nodeId: number, address: Addressed, run: () => Promise<Reply>): Promise<Reply> {
    const holder = this.#holder;
    if (holder === undefined || holder.nodeId === nodeId) return run();
    const requests = holder.deferred.get(nodeId) ?? [];
    if (requests.length === 0 && this.#findLed(address)?.reservation === undefined) return run();
    holder.deferred.set(nodeId, requests);
    return new Promise((resolve) => requests.push(() => resolve(run())));
  }

  close(): void {
    if (this.#holder !== undefined) this.release(this.#holder.nodeId, this.#holder.lockId);
  }
}
