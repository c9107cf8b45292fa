// A leader's side of a locked round: a node reserves the next append to some partitions. Other partitions are unaffected.
import type { Timer } from '../../../../protocols/port/index.ts';
import { timers } from '../../../../storage/base/timers.ts';
import type { HubPartition } from '../../../hub/partition.ts';
import type { ForwardingContext } from '../context.ts';
import type { Addressed } from '../messages.ts';
import { LOCK_LEASE_MS } from './limits.ts';
import type { LockReply, LockRequest } from './messages.ts';

interface Holder {
  readonly nodeId: number;
  readonly lockId: number;
  readonly partitions: ReadonlyMap<string, HubPartition>;
  readonly lease: Timer;
  readonly released: Promise<void>;
  resolve(): void;
}

export interface Write {
  readonly nodeId: number;
  readonly keys: readonly string[];
  /** Further partitions in which the node's earlier writes go first. */
  readonly after?: readonly string[];
  run(): void;
}

interface Claim extends LockRequest {
  readonly nodeId: number;
  answer(reply: LockReply): void;
}

const BUSY: LockReply = { unled: [], isBusy: true };

export class AppendLock {
  readonly #context: ForwardingContext;
  readonly #findLed: (address: Addressed) => HubPartition | undefined;
  /** By partition key. */
  readonly #holders = new Map<string, Holder>();
  /** In order of arrival. The request server bounds both. */
  readonly #claims: Claim[] = [];
  readonly #deferred: Write[] = [];
  /** The partition keys in `#deferred`, by node. */
  readonly #deferredKeys = new Map<number, Set<string>>();
  #isGrantScheduled = false;

  constructor(context: ForwardingContext, findLed: (address: Addressed) => HubPartition | undefined) {
    this.#context = context;
    this.#findLed = findLed;
  }

  /** Resolves once no round can append to these topics, or to any, with stamps below this node's present clock. */
  whenReleased(topicIds: readonly string[] | undefined): Promise<unknown> {
    const releases = new Set<Promise<void>>();
    for (const [key, { partitions, released }] of this.#holders)
      if (topicIds?.includes(partitions.get(key)!.topicId) ?? true) releases.add(released);
    return Promise.all(releases);
  }

  /** Unless it is busy, the reply follows the node's earlier appends to the named partitions, and their refusals. */
  acquire(nodeId: number, request: LockRequest): Promise<LockReply> {
    this.#grantSoon();
    return new Promise((answer) => this.#claims.push({ ...request, nodeId, answer }));
  }

  /** Also withdraws a request that is still waiting. */
  release(nodeId: number, lockId: number): void {
    const isMeant = (lock: Holder | Claim) => lock.nodeId === nodeId && lock.lockId === lockId;
    const index = this.#claims.findIndex(isMeant);
    if (index >= 0) this.#claims.splice(index, 1)[0]!.answer(BUSY);
    if (this.#claims.length > 0) this.#grantSoon();
    const holder = [...this.#holders.values()].find(isMeant);
    if (holder === undefined) return;
    holder.lease.cancel();
    for (const [key, handle] of holder.partitions) {
      this.#holders.delete(key);
      handle.reservation = undefined;
    }
    holder.resolve();
    this.#deferredKeys.clear();
    for (const write of this.#deferred.splice(0)) this.whenFree(write);
  }

  /** Whether the partition has had no append since it was reserved under this lock. */
  isReserved(key: string, nodeId: number, lockId: number): boolean {
    const holder = this.#holders.get(key);
    if (holder?.nodeId !== nodeId || holder.lockId !== lockId) return false;
    return holder.partitions.get(key)!.reservation !== undefined;
  }

  /** Runs a write once no other node has locked its partitions. A node's writes to one partition keep their order. */
  whenFree(write: Write): void {
    const { nodeId, keys, after } = write;
    const deferredKeys = this.#deferredKeys.get(nodeId);
    const mustWait =
      keys.some((key) => (this.#holders.get(key)?.nodeId ?? nodeId) !== nodeId || deferredKeys?.has(key)) ||
      after?.some((key) => deferredKeys?.has(key));
    if (mustWait) {
      this.#deferred.push(write);
      if (deferredKeys === undefined) this.#deferredKeys.set(nodeId, new Set(keys));
      else for (const key of keys) deferredKeys.add(key);
    } else write.run();
  }

  close(): void {
    for (const claim of this.#claims.splice(0)) claim.answer(BUSY);
    for (const { nodeId, lockId } of this.#holders.values()) this.release(nodeId, lockId);
  }

  /** Deferred, so that the writers that await a `reservation` go before the next holder. */
  #grantSoon(): void {
    if (this.#isGrantScheduled) return;
    this.#isGrantScheduled = true;
    timers.setImmediate(() => {
      this.#isGrantScheduled = false;
      const wanted = new Set([...this.#deferredKeys.values()].flatMap((keys) => [...keys]));
      for (const claim of this.#claims.splice(0)) {
        if (this.#isGrantable(claim, wanted)) this.#grant(claim);
        else if (claim.isTry) claim.answer(BUSY);
        else {
          this.#claims.push(claim);
          for (const { key } of claim.partitions) wanted.add(key);
        }
      }
    });
  }

  /** @param wanted the partitions that writes and earlier claims are waiting for */
  #isGrantable({ nodeId, partitions, after }: Claim, wanted: ReadonlySet<string>): boolean {
    const deferredKeys = this.#deferredKeys.get(nodeId);
    if (deferredKeys !== undefined && (after?.some((key) => deferredKeys.has(key)) ?? true)) return false;
    return !partitions.some(({ key }) => this.#holders.has(key) || wanted.has(key));
  }

  #grant(claim: Claim): void {
    const { clock, counters } = this.#context;
    const { nodeId, lockId } = claim;
    const partitions = new Map<string, HubPartition>();
    const unled: string[] = [];
    for (const address of claim.partitions) {
      const handle = this.#findLed(address);
      if (handle === undefined) unled.push(address.key);
      else partitions.set(address.key, handle);
    }
    claim.answer({ unled });
    if (partitions.size === 0) return;
    let resolve!: () => void;
    const released = new Promise<void>((settle) => {
      resolve = settle;
    });
    const lease = clock.setTimer(LOCK_LEASE_MS, () => {
      counters.orderTimeouts++;
      this.release(nodeId, lockId);
    });
    const holder: Holder = { nodeId, lockId, partitions, lease, released, resolve };
    for (const [key, handle] of partitions) {
      this.#holders.set(key, holder);
      handle.reservation = released;
    }
  }
}
