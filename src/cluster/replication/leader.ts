// Leads one partition for one leader epoch: advances the high watermark and maintains the ISR.

import type { AppendRejected, Published } from '../../../protocols/port/index.ts';
import { assert } from '../../../storage/base/assert.ts';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import type { PartitionLog } from '../../../storage/index.ts';
import type { LeaderProxy } from '../../hub/leader-proxy.ts';
import type { AppendPause, Leadership } from '../../hub/leadership.ts';
import { toAppendRejection } from '../../hub/storage-errors.ts';
import { liveKey, type PartitionRecord, unverifiedLogOf } from '../metadata/records.ts';
import { COMMITTED, CommitWaiters } from './commit-waiters.ts';
import { Confirmations } from './confirmations.ts';
import { healthyBrokerEpoch, type ReplicationContext } from './context.ts';
import { FollowerProgress, type FollowerStream } from './follower-progress.ts';
import { isCandidate, withIsr, withoutImpaired } from './isr-changes.ts';
import { COMMIT_TIMEOUT_MS, JOIN_WAIT_MS, TRUNCATION_WAIT_MS } from './limits.ts';
import { findMismatch } from './log-matching.ts';
import type { Ack, Diverged, Open, Reset } from './messages.ts';
import type { StoredRecord } from './record-writer.ts';

export interface LeaderOwner {
  readonly handle: { readonly proxy: LeaderProxy | undefined };
  notifyReaders(): void;
  /** Applies the cached record, by calling {@link Leader.update} or {@link Leader.stop}. */
  reconcile(): void;
}

export class Leader implements Leadership {
  readonly log: PartitionLog;
  readonly leaderEpoch: number;
  readonly epochStartOffset: number;
  readonly followers = new Map<number, FollowerProgress>();
  /** The number of the latest barrier, which followers echo. */
  barrier = 0;
  pause: AppendPause | undefined = undefined;
  readonly #context: ReplicationContext;
  readonly #owner: LeaderOwner;
  readonly #waiters: CommitWaiters;
  readonly #confirmations: Confirmations;
  #stored: StoredRecord;
  /** The ISR in a transaction whose outcome is not known yet. */
  #proposedIsr: readonly number[] | undefined;
  /** The other nodes that could be elected: the ISR, the ELR and proposed members. */
  #successors: readonly number[] = [];
  #nextBarrier: Promise<boolean> | undefined;
  /** Set during a handover. Later batches are not sent. */
  #handoverOffset: number | undefined;
  #isAwake = false;
  #isStopped = false;

  /** Call {@link update} before anything else. */
  constructor(context: ReplicationContext, owner: LeaderOwner, log: PartitionLog, stored: StoredRecord) {
    this.#context = context;
    this.#owner = owner;
    this.#stored = stored;
    this.#waiters = new CommitWaiters(context.host.clock);
    this.#confirmations = new Confirmations(context.host.clock);
    this.log = log;
    this.leaderEpoch = stored.value.leaderEpoch;
    this.epochStartOffset = log.logEndOffset;
  }

  get record(): PartitionRecord {
    return this.#stored.value;
  }

  get proxy(): LeaderProxy | undefined {
    return this.#owner.handle.proxy;
  }

  get hasMinIsr(): boolean {
    return this.record.isr.length >= this.record.minIsr;
  }

  get isFenced(): boolean {
    return !this.#context.host.mayLead(this.#successors);
  }

  get sendableEndOffset(): number {
    return this.#handoverOffset ?? this.log.replica!.sealedEndOffset;
  }

  /**
   * Withholds new batches during a handover. Followers learn of the election at different times, and one that received
   * more than the successor would have to truncate its log before the new epoch could commit anything.
   */
  setHandingOver(isHandingOver: boolean): void {
    const hasSuccessor = [...this.followers.values()].some(
      (follower) => this.record.isr.includes(follower.nodeId) && this.#isHealthy(follower),
    );
    this.#handoverOffset = isHandingOver && hasSuccessor ? this.log.replica!.sealedEndOffset : undefined;
    if (!isHandingOver) this.wake();
  }

  setPause(pause: AppendPause | undefined): void {
    this.pause = pause;
    if (pause === undefined && !this.#isStopped) this.advance();
  }

  /** Also called when the log fails or a node's health changes. */
  update(stored: StoredRecord): void {
    assert(!this.#isStopped && stored.value.leaderEpoch === this.leaderEpoch, 'a leader serves one epoch');
    this.#stored = stored;
    const { replicas } = stored.value;
    for (const nodeId of replicas) {
      if (nodeId === this.#context.host.nodeId || this.followers.has(nodeId)) continue;
      this.followers.set(nodeId, new FollowerProgress(nodeId));
    }
    this.#findSuccessors();
    for (const follower of this.followers.values()) {
      if (this.isSuccessor(follower.nodeId)) continue;
      follower.isIncomplete = false;
      if (replicas.includes(follower.nodeId)) continue;
      follower.stream?.close();
      this.followers.delete(follower.nodeId);
    }
    if (this.log.failed !== undefined) this.#waiters.fail(toAppendRejection(this.log.failed));
    if (!this.hasMinIsr) this.#waiters.fail(this.#belowMinIsr('not-enough-replicas-after-append'));
    this.wake();
    this.#review();
  }

  stop(): void {
    this.#isStopped = true;
    for (const { stream } of this.followers.values()) stream?.close();
    this.#context.ticking.delete(this);
    this.#waiters.fail({ refused: 'not-leader', message: `this node no longer leads ${this.log.name}` });
    this.#confirmations.fail();
  }

  checkAppend(needsMinIsr: boolean): AppendRejected | undefined {
    if (this.isFenced) {
      return {
        refused: 'not-leader',
        message: `this node has lost contact with etcd and a replica of ${this.log.name}`,
      };
    }
    // The batch would be acknowledged, withheld from the successor and then truncated.
    if (!needsMinIsr && this.#handoverOffset !== undefined)
      return { refused: 'not-leader', message: `this node is handing over ${this.log.name}` };
    if (this.hasMinIsr) return undefined;
    // A batch of this epoch would make an incomplete log look like the longest.
    const isUnverified = unverifiedLogOf(this.record, this.#context.host.nodeId) !== undefined;
    return needsMinIsr || isUnverified ? this.#belowMinIsr('not-enough-replicas') : undefined;
  }

  whenCommitted(
    write: object,
    endOffset: number,
    timeoutMs = COMMIT_TIMEOUT_MS,
  ): Promise<Published | AppendRejected> {
    if (endOffset <= this.log.highWatermark) return Promise.resolve(COMMITTED);
    if (!this.hasMinIsr) return Promise.resolve(this.#belowMinIsr('not-enough-replicas-after-append'));
    this.#startTicking();
    return this.#waiters.add(write, endOffset, timeoutMs > 0 ? timeoutMs : COMMIT_TIMEOUT_MS);
  }

  whenStartReplicated(offset: number): Promise<boolean> {
    return this.#waitFor(() => this.#everySuccessor(({ logStartOffset }) => logStartOffset >= offset));
  }

  confirm(): Promise<boolean> {
    this.#nextBarrier ??= this.#runBarrier();
    return this.#nextBarrier;
  }

  /** A successor stops following this epoch before it leads, so it cannot both echo the barrier and have taken over. */
  async #runBarrier(): Promise<boolean> {
    await nextTurn();
    this.#nextBarrier = undefined;
    const barrier = ++this.barrier;
    const isEchoed = () => this.#everySuccessor((follower) => follower.barrier >= barrier);
    if (!(await this.#waitFor(() => isEchoed() || !this.hasMinIsr))) return false;
    // Members of the ELR are usually unreachable, so ask etcd instead.
    if (!isEchoed() && !(await this.#context.host.metadata.sync())) return false;
    return !this.#isStopped;
  }

  #waitFor(isConfirmed: () => boolean): Promise<boolean> {
    if (this.#isStopped) return Promise.resolve(false);
    this.wake();
    return this.#confirmations.waitFor(isConfirmed);
  }

  isSuccessor(nodeId: number): boolean {
    return this.#successors.includes(nodeId);
  }

  /** Answers a follower's request. After `wait`, ask again when the record has changed. */
  admit(nodeId: number, open: Open): FollowerProgress | Diverged | Reset | 'wait' {
    const follower = this.followers.get(nodeId);
    if (follower === undefined || open.leaderEpoch !== this.leaderEpoch) return 'wait';
    follower.stream?.close();
    follower.offset = -1;
    const isSuccessor = this.isSuccessor(nodeId);
    const mismatch = findMismatch(this.log, open, isSuccessor);
    follower.isTruncating =
      mismatch?.type === 'diverged' &&
      mismatch.leaderEpoch === open.lastEpoch &&
      mismatch.endOffset >= open.highWatermark;
    if (isSuccessor && (mismatch?.type === 'reset' || open.logEndOffset < this.log.highWatermark)) {
      follower.isIncomplete = true;
      this.#reviewIsr();
      return 'wait';
    }
    if (mismatch?.type === 'reset' && !this.#context.repairs.mayReset(this.log, nodeId, open)) return 'wait';
    return mismatch ?? follower;
  }

  onAck(follower: FollowerProgress, stream: FollowerStream, ack: Ack): void {
    assert(!this.#isStopped && stream === follower.stream, 'only the open follower.stream acknowledges');
    follower.acknowledge(ack.offset);
    follower.logStartOffset = ack.logStartOffset;
    follower.barrier = ack.barrier;
    if (!this.record.isr.includes(follower.nodeId)) {
      // Under constant load, the slowest replica would otherwise never be level with the high watermark.
      const isClose = !follower.isStalled && stream.sentOffset >= this.log.highWatermark;
      if (isClose && this.#isHealthy(follower) && !this.#isImpaired(follower.nodeId))
        follower.joinWaitMs = JOIN_WAIT_MS;
      this.#startTicking();
      this.#reviewIsr();
    }
    this.advance();
    this.#confirmations.check();
  }

  onStreamClosed(follower: FollowerProgress): void {
    follower.stream = undefined;
    follower.joinWaitMs = 0;
    this.#startTicking();
  }

  /** Called when there is something new for the followers. */
  wake(): void {
    this.#startTicking();
    for (const { stream } of this.followers.values()) stream?.wake();
  }

  /** Commits the records that this node and all of its possible successors have stored. */
  advance(): void {
    if (!this.hasMinIsr) return;
    const { log } = this;
    let offset = log.replica!.storedOffset;
    if (this.pause !== undefined) offset = Math.min(offset, this.pause.endOffset);
    for (const follower of this.followers.values()) {
      if (this.isSuccessor(follower.nodeId) || follower.joinWaitMs > 0)
        offset = Math.min(offset, follower.offset);
    }
    if (offset <= log.highWatermark) return;
    log.setHighWatermark(offset);
    this.#waiters.commit(offset);
    this.wake();
    this.#owner.notifyReaders();
  }

  tick(): void {
    const { logEndOffset, name } = this.log;
    let isIdle = this.#waiters.isEmpty && this.#confirmations.isEmpty;
    for (const follower of this.followers.values()) {
      follower.tick(logEndOffset, this.#lagMaxMsOf(follower));
      const isBehind = this.record.isr.includes(follower.nodeId) && !follower.hasReached(logEndOffset);
      if (isBehind || follower.joinWaitMs > 0) isIdle = false;
    }
    if (isIdle) {
      this.#isAwake = false;
      this.#context.ticking.delete(this);
    }
    this.#waiters.expire(name);
    this.#review();
  }

  /**
   * A former leader usually has a tail to cut off. That takes seconds on a busy node, and nothing is committed meanwhile.
   * Next to an unverified log, the tail may instead be the only copy of committed records.
   */
  #lagMaxMsOf({ isTruncating }: FollowerProgress): number {
    const { replicaLagMaxMs } = this.#context.host;
    const { isr, minIsr, unverified } = this.record;
    if (!isTruncating || unverified !== undefined) return replicaLagMaxMs;
    const matched = isr.filter((nodeId) => this.followers.get(nodeId)?.hasReached(this.epochStartOffset));
    const hasEnough = matched.length > 0 && matched.length + 1 >= minIsr;
    return hasEnough ? Math.min(replicaLagMaxMs, TRUNCATION_WAIT_MS) : replicaLagMaxMs;
  }

  #startTicking(): void {
    if (this.#isAwake) return;
    this.#isAwake = true;
    this.#context.ticking.add(this);
  }

  #review(): void {
    this.#reviewIsr();
    this.advance();
    this.#confirmations.check();
  }

  #reviewIsr(): void {
    if (this.#proposedIsr !== undefined) return;
    const { record } = this;
    const followers = [...this.followers.values()];
    const caughtUp = followers.filter(
      (follower) => !record.isr.includes(follower.nodeId) && this.#mayJoin(follower),
    );
    const fit = [...record.isr.filter((id) => !this.#mustLeave(id)), ...caughtUp.map(({ nodeId }) => nodeId)];
    const isr = withoutImpaired(record, fit, (nodeId) => this.#isImpaired(nodeId));
    const joining = caughtUp.filter(({ nodeId }) => isr.includes(nodeId));
    const incomplete = followers.filter(({ isIncomplete }) => isIncomplete).map(({ nodeId }) => nodeId);
    const next = withIsr(record, isr, incomplete);
    const isChanged =
      joining.length > 0 || isr.length < record.isr.length || next.elr.length < record.elr.length;
    if (isChanged) void this.#propose(next, joining); // never rejects
  }

  #mayJoin(follower: FollowerProgress): boolean {
    // Earlier leaders may have committed anything below the epoch's start.
    const committedOffset = Math.max(this.log.highWatermark, this.epochStartOffset);
    // A follower that was removed for lagging can still be level with the high watermark, which it held back.
    if (follower.isStalled || this.#cannotCatchUp(follower)) return false;
    return follower.hasReached(committedOffset) && !follower.isIncomplete && this.#isHealthy(follower);
  }

  #isHealthy({ nodeId, stream }: FollowerProgress): boolean {
    return stream !== undefined && stream.brokerEpoch === healthyBrokerEpoch(this.#context.host, nodeId);
  }

  #isImpaired(nodeId: number): boolean {
    return this.#context.host.conditionsOf(nodeId).length > 0;
  }

  /** Whether the follower's disk would refuse batches. Internal logs may use its reserve. */
  isFull({ nodeId }: FollowerProgress): boolean {
    return this.#context.host.conditionsOf(nodeId).includes('disk-full') && !this.log.isInternal;
  }

  #cannotCatchUp(follower: FollowerProgress): boolean {
    return this.isFull(follower) && follower.offset >= 0 && follower.offset < this.log.logEndOffset;
  }

  #mustLeave(nodeId: number): boolean {
    const { host } = this.#context;
    const follower = this.followers.get(nodeId);
    if (follower === undefined) return false;
    if (follower.isIncomplete || follower.isStalled || this.#cannotCatchUp(follower)) return true;
    return healthyBrokerEpoch(host, nodeId) === undefined;
  }

  async #propose(next: PartitionRecord, joining: readonly FollowerProgress[]): Promise<void> {
    const { records, counters, host } = this.#context;
    const previous = this.record.isr;
    this.#proposedIsr = next.isr;
    this.#findSuccessors();
    // A follower that has registered again may have lost what it acknowledged.
    const guards = joining.map(({ nodeId, stream }) => {
      assert(stream !== undefined, 'a joining follower has a stream');
      return { key: liveKey(nodeId), revision: stream.brokerEpoch };
    });
    const outcome = await records.replace(this.#stored, next, guards);
    if (outcome === 'unknown') return;
    if (outcome === 'applied') {
      counters.isrExpansions += joining.length;
      counters.isrShrinks += previous.length + joining.length - next.isr.length;
      host.log.info('isr-changed', { partition: this.log.name, previous, isr: next.isr, elr: next.elr });
    }
    this.#proposedIsr = undefined;
    this.#owner.reconcile();
  }

  #findSuccessors(): void {
    this.#successors = [...this.followers.keys()].filter(
      (nodeId) => isCandidate(this.record, nodeId) || this.#proposedIsr?.includes(nodeId),
    );
  }

  #everySuccessor(holds: (follower: FollowerProgress) => boolean): boolean {
    return this.#successors.every((nodeId) => holds(this.followers.get(nodeId)!));
  }

  #belowMinIsr(refused: AppendRejected['refused']): AppendRejected {
    const { isr, minIsr } = this.record;
    return {
      refused,
      message: `${this.log.name} has ${isr.length} of the required ${minIsr} in-sync replicas`,
    };
  }
}
