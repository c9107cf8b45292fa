// A leader's side of the rounds. A round reserves a range of future stamps, and other writes overtake it until then.
import type { Timer } from '../../../../protocols/port/index.ts';
import { timers } from '../../../../storage/base/timers.ts';
import { STAMPS_PER_MS } from '../../../../storage/index.ts';
import type { HubPartition, StampReservation } from '../../../hub/partition.ts';
import type { ForwardingContext } from '../context.ts';
import type { Addressed } from '../messages.ts';
import { LOCK_LEASE_MS } from './limits.ts';
import type { LockReply, LockRequest, ReserveReply, ReserveRequest, UnlockRequest } from './messages.ts';

interface Reservation extends StampReservation {
  readonly key: string;
  readonly handle: HubPartition;
  readonly lease: Timer;
  resolve(): void;
}

export interface Write {
  readonly nodeId: number;
  /** Only a group has more than one. */
  readonly keys: readonly string[];
  readonly group?: { readonly stampCount: number; readonly after: readonly string[] } | undefined;
  /** Set for a round's batch. */
  readonly lockId?: number | undefined;
  /**
   * Absent if the write only ends its reservation.
   * @param isReserved whether the batch may use its round's stamps instead
   */
  run?(firstStamp: number, isReserved: boolean): void;
}

interface Claim extends LockRequest {
  readonly nodeId: number;
  answer(reply: LockReply): void;
}

export class Reservations {
  readonly #context: ForwardingContext;
  readonly #find: (key: string) => HubPartition | undefined;
  readonly #findLed: (address: Addressed) => HubPartition | undefined;
  /** Bounded by their leases. */
  readonly #all = new Set<Reservation>();
  /** In order of arrival. The request server bounds both. */
  readonly #claims: Claim[] = [];
  readonly #deferred: { readonly write: Write; readonly receivedStamp: number }[] = [];
  /** The partition keys in `#deferred`, by node. */
  readonly #deferredKeys = new Map<number, Set<string>>();
  #isGrantScheduled = false;
  /** Set while a round's batch is early. */
  #timer: Timer | undefined;

  constructor(
    context: ForwardingContext,
    find: (key: string) => HubPartition | undefined,
    findLed: (address: Addressed) => HubPartition | undefined,
  ) {
    this.#context = context;
    this.#find = find;
    this.#findLed = findLed;
  }

  /** Resolves once nothing can be appended to these topics, or to any, with stamps below this node's present clock. */
  whenSettled(topicIds: readonly string[] | undefined): Promise<unknown> {
    const { latest } = this.#context.arrivals;
    const due = [...this.#all].filter(
      ({ firstStamp, handle }) => firstStamp <= latest && (topicIds?.includes(handle.topicId) ?? true),
    );
    return Promise.all(due.map(({ ended }) => ended));
  }

  /** Reserves all the partitions or none, without waiting. */
  reserve(nodeId: number, request: ReserveRequest): ReserveReply {
    const { partitions, firstStamp, endStamp } = request;
    const stamp = this.#context.arrivals.next();
    // A group needs new stamps, so a reservation could starve it or deadlock with it.
    const wanted = new Set(this.#deferred.flatMap(({ write }) => (write.group ? write.keys : [])));
    const isApart = (other: StampReservation) => other.endStamp <= firstStamp || endStamp <= other.firstStamp;
    const isGranted =
      stamp < firstStamp &&
      partitions.every(
        (address) => !wanted.has(address.key) && this.#findLed(address)?.reservations.every(isApart),
      );
    if (isGranted) this.#add(nodeId, request);
    return { isGranted, stamp };
  }

  /** The reply follows the node's earlier appends to the named partitions, and their refusals. */
  lock(nodeId: number, request: LockRequest): Promise<LockReply> {
    return new Promise((answer) => {
      this.#claims.push({ ...request, nodeId, answer });
      this.#grantSoon();
    });
  }

  release(nodeId: number, { lockId, keys, isFilled }: UnlockRequest): void {
    // A cancelled round must not queue: the batch of a round with later stamps may be ahead, and waiting for it.
    if (!isFilled || keys === undefined) this.#end(nodeId, lockId, keys);
    else for (const key of keys) this.submit({ nodeId, keys: [key], lockId });
    this.#runDeferred();
  }

  /** Runs a write at once, unless it must follow a round that is due. A node's writes to one partition keep their order. */
  submit(write: Write): void {
    const { size } = this.#all;
    this.#runOrDefer(write, this.#context.arrivals.next());
    if (this.#all.size < size) this.#runDeferred();
  }

  close(): void {
    for (const claim of this.#claims.splice(0)) claim.answer({ isBusy: true });
    for (const { nodeId, lockId } of this.#all) this.#end(nodeId, lockId, undefined);
    this.#runDeferred();
  }

  #runOrDefer(write: Write, receivedStamp: number): void {
    const { nodeId, keys, group, lockId } = write;
    const deferredKeys = this.#deferredKeys.get(nodeId);
    const isBehind = deferredKeys && [...keys, ...(group?.after ?? [])].some((key) => deferredKeys.has(key));
    if (!isBehind && this.#tryRun(write, receivedStamp)) {
      // Reports also wait for a reservation that the partition has dropped at a change of role.
      if (lockId !== undefined) this.#end(nodeId, lockId, keys);
      return;
    }
    this.#deferred.push({ write, receivedStamp });
    if (deferredKeys === undefined) this.#deferredKeys.set(nodeId, new Set(keys));
    else for (const key of keys) deferredKeys.add(key);
  }

  #tryRun({ nodeId, keys, group, lockId, run }: Write, receivedStamp: number): boolean {
    if (run === undefined) return true;
    const { arrivals, clock } = this.#context;
    const stamp = arrivals.next(group?.stampCount);
    const reservations = keys.flatMap((key) => this.#find(key)?.reservations ?? []);
    const [first] = reservations;
    const own = reservations.find((other) => other.nodeId === nodeId && other.lockId === lockId);
    if (group !== undefined) {
      if (reservations.some(({ firstStamp }) => firstStamp <= arrivals.latest)) return false;
      run(stamp, false);
    } else if (own === undefined) {
      // A node sends a batch ahead of its own round only while its clock is below the round's stamps.
      if (first !== undefined && first.firstStamp <= receivedStamp && first.nodeId !== nodeId) return false;
      run(Math.min(stamp, first?.firstStamp ?? stamp), false);
    } else {
      if (own !== first) return false;
      if (stamp < own.firstStamp) {
        // An early append would move the cluster's stamps ahead of the time.
        this.#timer ??= clock.setTimer(1, () => this.#runDeferred());
        return false;
      }
      run(stamp, true);
    }
    return true;
  }

  #runDeferred(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (let count = 0; count !== this.#deferred.length;) {
      count = this.#deferred.length;
      this.#deferredKeys.clear();
      for (const { write, receivedStamp } of this.#deferred.splice(0)) this.#runOrDefer(write, receivedStamp);
    }
    this.#grantSoon();
  }

  #add(nodeId: number, { lockId, partitions, firstStamp, endStamp }: ReserveRequest): void {
    const { arrivals, clock, counters } = this.#context;
    const leaseMs = Math.ceil((firstStamp - arrivals.latest) / STAMPS_PER_MS) + LOCK_LEASE_MS;
    for (const { key } of partitions) {
      const handle = this.#find(key)!;
      const { promise: ended, resolve } = Promise.withResolvers<void>();
      const lease = clock.setTimer(leaseMs, () => {
        counters.orderTimeouts++;
        this.release(nodeId, { lockId });
      });
      const reservation = { nodeId, lockId, firstStamp, endStamp, key, handle, lease, ended, resolve };
      this.#all.add(reservation);
      handle.reservations = [...handle.reservations, reservation].sort(
        (left, right) => left.firstStamp - right.firstStamp,
      );
    }
  }

  #end(nodeId: number, lockId: number, keys: readonly string[] | undefined): void {
    for (const reservation of this.#all) {
      const { key, handle } = reservation;
      if (reservation.nodeId !== nodeId || reservation.lockId !== lockId || keys?.includes(key) === false)
        continue;
      this.#all.delete(reservation);
      handle.reservations = handle.reservations.filter((other) => other !== reservation);
      reservation.lease.cancel();
      reservation.resolve();
    }
  }

  /** Deferred, so that the refusals of earlier batches are sent first. */
  #grantSoon(): void {
    if (this.#isGrantScheduled || this.#claims.length === 0) return;
    this.#isGrantScheduled = true;
    timers.setImmediate(() => {
      this.#isGrantScheduled = false;
      for (const claim of this.#claims.splice(0)) {
        const deferredKeys = this.#deferredKeys.get(claim.nodeId);
        if (claim.after.some((key) => deferredKeys?.has(key))) this.#claims.push(claim);
        else claim.answer({});
      }
    });
  }
}
