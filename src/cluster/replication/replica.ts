// Applies one partition's record to this node. Roles change synchronously; work on the files or the record is a task.
import type { Timer } from '../../../protocols/port/index.ts';
import { assert } from '../../../storage/base/assert.ts';
import { RetryTimer } from '../../../storage/base/retry-timer.ts';
import { type PartitionLog, StorageError } from '../../../storage/index.ts';
import { REOPENING_BACK_OFF, REOPENING_FREE_BYTES } from '../../hub/limits.ts';
import type { HubPartition } from '../../hub/partition.ts';
import { liveKey, NO_LEADER, type PartitionRecord, partitionKey } from '../metadata/records.ts';
import type { ReplicationContext } from './context.ts';
import { Follower, type FollowerOwner } from './follower.ts';
import type { FollowerLink } from './follower-link.ts';
import { afterDataLoss, isCandidate, withoutMember } from './isr-changes.ts';
import { Leader, type LeaderOwner } from './leader.ts';
import { REOPEN_BACK_OFF, RETRY_DELAY_MS } from './limits.ts';
import { type DataLoss, hasUnflushedAcks, type LocalLog } from './local-log.ts';
import { LogVerifier } from './log-verifier.ts';
import type { Reset } from './messages.ts';
import type { StoredRecord } from './record-writer.ts';
import { withSuccessorOf, withUnverified } from './verification-changes.ts';

export interface ReplicaOwner {
  linkTo(leaderId: number): FollowerLink;
  /** Answers the followers that are waiting for this partition. */
  answerFollowers(key: string): void;
  /** Ends the broker epoch of this node's previous process, unless the node has registered since. */
  endPreviousRegistration(): Promise<void>;
}

export class Replica implements LeaderOwner, FollowerOwner {
  readonly key: string;
  readonly handle: HubPartition;
  readonly local: LocalLog;
  readonly #context: ReplicationContext;
  readonly #owner: ReplicaOwner;
  readonly #verifier: LogVerifier;
  #role: Leader | Follower | undefined;
  /** An epoch is led only once: a reopened log may have lost batches that followers hold. */
  #lastLedEpoch = -1;
  #task: Promise<void> | undefined;
  /** Set from a failed task until the next attempt. */
  #hasTaskFailed = false;
  /** Created at the first failure. */
  #retryTimer: RetryTimer | undefined;
  /** Repeats the test of a failed disk, or an open that it refused. Neither moves leadership, so this back-off is shorter. */
  #probeTimer: RetryTimer | undefined;
  /** Set while a withdrawal is being written, and for a pause afterwards. */
  #isWithdrawing = false;
  #withdrawalTimer: Timer | undefined;
  /** Interrupts a task's wait for etcd. */
  #interrupt: (() => void) | undefined;
  #isStarted = false;
  #isStopped = false;

  constructor(context: ReplicationContext, owner: ReplicaOwner, handle: HubPartition, local: LocalLog) {
    this.key = partitionKey(handle.topicId, handle.partition);
    this.handle = handle;
    this.local = local;
    this.#context = context;
    this.#owner = owner;
    this.#verifier = new LogVerifier(context, () => this.reconcile());
  }

  get leader(): Leader | undefined {
    return this.#role instanceof Leader ? this.#role : undefined;
  }

  get #stored(): StoredRecord | undefined {
    return this.#context.host.metadata.cached(this.key) as StoredRecord | undefined;
  }

  /** Resolves once the log is open and checked, or has failed to open. */
  async start(): Promise<void> {
    this.#isStarted = true;
    this.reconcile();
    await this.#task;
  }

  /** Leaves the log open. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#retryTimer?.cancel();
    this.#probeTimer?.cancel();
    this.#withdrawalTimer?.cancel();
    this.#interrupt?.();
    this.#verifier.stop();
    this.#endRole();
    await this.#task;
  }

  reconcile(): void {
    if (!this.#isStarted || this.#isStopped) return;
    const stored = this.#stored;
    if (stored === undefined) {
      this.#endRole();
      return;
    }
    const record = stored.value;
    const isAssigned = record.replicas.includes(this.#context.host.nodeId);
    if (this.#task === undefined && !this.#hasTaskFailed) {
      if (isAssigned && this.local.log === undefined) this.#run(() => this.#open());
      else if (!isAssigned && this.local.mayExist) this.#run(() => this.local.delete());
    }
    this.#setSoleCopy(record.replicas.length === 1);
    this.#applyRole(stored);
    assert(this.#role === undefined || this.#task === undefined, 'a replica has no #role during a #task');
    assert(this.#role === undefined || this.#role.log === this.local.log, '#role.log === local.log');
    this.#verifier.update(stored, this.#role);
    // While a log is being truncated, its closed instance keeps the handle's offsets from falling to 0.
    const log = this.local.log ?? (isAssigned && !this.#hasTaskFailed ? this.handle.log : undefined);
    this.leader?.update(stored);
    this.handle.assign(log, record.leaderEpoch, this.leader);
    if (this.leader !== undefined) this.#owner.answerFollowers(this.key);
    else if (this.#task === undefined && !this.#isWithdrawing) void this.#withdraw(stored); // never rejects
  }

  #setSoleCopy(isSoleCopy: boolean): void {
    const { log } = this.local;
    if (log === undefined || log.isSoleCopy === isSoleCopy) return;
    log.replica!.isSoleCopy = isSoleCopy;
    if (log.damagedSegments.length > 0) this.#context.repairs.schedule(log);
  }

  notifyReaders(): void {
    this.handle.notifyAdvance();
  }

  truncate(offset: number): void {
    this.#discardFrom(offset, () => this.local.truncate(offset));
  }

  reset(start: Reset): void {
    this.#discardFrom(start.logEndOffset, () => this.local.reset(start));
  }

  /** @param offset the first record that the leader does not have */
  #discardFrom(offset: number, discard: () => Promise<void>): void {
    const [role, stored] = [this.#role, this.#stored];
    assert(role instanceof Follower && stored !== undefined, 'only a follower truncates to match a leader');
    if (this.#verifier.permitsTruncation(stored.value, role.log, offset)) this.#run(discard);
    else this.reconcile();
  }

  /** Reopens a log that has failed. Returns whether it works now. */
  async reopen(): Promise<boolean> {
    if (this.#task === undefined && !this.#isStopped && this.#hasFailed) {
      this.#hasTaskFailed = false;
      this.#run(() => this.local.close());
    }
    while (this.#task !== undefined) await this.#task;
    return !this.#hasFailed;
  }

  /** Closes the log and runs `work`. The log is opened again afterwards, and a leader gets a new epoch. */
  async whileClosed(work: () => Promise<void>): Promise<void> {
    while (this.#task !== undefined) await this.#task;
    if (!this.#isStarted || this.#isStopped) return;
    let outcome: Promise<void> | undefined;
    this.#hasTaskFailed = false;
    this.#run(async () => {
      await this.local.close();
      outcome = work();
      await outcome.catch(() => {}); // the caller's failure, not the replica's
    });
    await this.#task;
    await outcome;
  }

  /** Cuts off a damaged batch that no other replica has received. It would otherwise block replication for good. */
  discardUncommitted(log: PartitionLog, offset: number): void {
    if (this.#task === undefined && !this.#isStopped && log === this.local.log)
      this.#run(() => this.local.truncate(offset));
  }

  /** A log that was opened with damage rebuilds its producer state once it is repaired. */
  continueAfterRepair(): void {
    const { log } = this.local;
    if (log?.failed !== undefined && log.isRepairable && log.damagedSegments.length === 0) void this.reopen();
    else this.reconcile();
  }

  get #hasFailed(): boolean {
    return this.#hasTaskFailed || this.local.log?.failed !== undefined;
  }

  #isElected(record: PartitionRecord): boolean {
    const { nodeId, brokerEpoch } = this.#context.host;
    return record.leader === nodeId && record.leaderBrokerEpoch === brokerEpoch;
  }

  #wantedRole(record: PartitionRecord, log: PartitionLog): typeof Leader | typeof Follower | undefined {
    const { nodeId, brokerEpoch } = this.#context.host;
    if (this.#task !== undefined || brokerEpoch === undefined || record.leaderEpoch < log.leaderEpoch)
      return undefined;
    // A failed log still serves reads, which is better than having no leader.
    if (this.#isElected(record))
      return this.#hasFailed && this.#hasLiveSuccessor(record) ? undefined : Leader;
    if (record.leader === NO_LEADER || record.leader === nodeId || this.#verifier.objectsTo(record))
      return undefined;
    // A corrupt log follows only to be reset, once a repair has proved impossible.
    return log.failed === undefined || (log.failed.code === 'corrupt' && !log.isRepairable)
      ? Follower
      : undefined;
  }

  #applyRole(stored: StoredRecord): void {
    const { log } = this.local;
    const { leader, leaderEpoch } = stored.value;
    const wanted = log && this.#wantedRole(stored.value, log);
    if (wanted !== undefined && this.#role instanceof wanted && this.#role.leaderEpoch === leaderEpoch)
      return;
    this.#endRole();
    if (log === undefined) return;
    if (wanted === Follower) {
      log.replica!.setRole(leaderEpoch, false);
      this.#role = new Follower(this.#context, this, this.#owner.linkTo(leader), log, stored);
    } else if (wanted === Leader && leaderEpoch > this.#lastLedEpoch) {
      this.#lastLedEpoch = leaderEpoch;
      log.replica!.setRole(leaderEpoch, true);
      const { lostTail } = stored.value;
      if (lostTail !== undefined && log.logEndOffset <= lostTail.offset)
        log.losses.loseTail(lostTail.endOffset);
      this.#role = new Leader(this.#context, this, log, stored);
    }
  }

  #endRole(): void {
    const role = this.#role;
    if (role === undefined) return;
    this.#role = undefined;
    this.#verifier.stop();
    role.stop();
    role.log.replica!.setRole(role.leaderEpoch, false);
    this.handle.assign(role.log, role.leaderEpoch, undefined);
  }

  #hasLiveSuccessor({ isr, elr }: PartitionRecord): boolean {
    const { nodeId, metadata } = this.#context.host;
    return [...isr, ...elr].some((id) => id !== nodeId && metadata.cached(liveKey(id)) !== undefined);
  }

  /** Gives up whatever the record expects of this node that it cannot provide. */
  async #withdraw(stored: StoredRecord): Promise<void> {
    const { host, records } = this.#context;
    const next = this.#recordAfterWithdrawal(stored.value);
    if (next === undefined) return;
    this.#isWithdrawing = true;
    const outcome = await records.replace(stored, next);
    if (outcome === 'unknown' || this.#isStopped) return;
    if (outcome === 'applied') host.log.warn('replica-withdrawn', { partition: this.handle.name });
    // Two failed replicas would otherwise pass the leadership back and forth at full speed.
    this.#withdrawalTimer = host.clock.setTimer(outcome === 'applied' ? RETRY_DELAY_MS : 0, () => {
      this.#isWithdrawing = false;
      this.reconcile();
    });
  }

  #recordAfterWithdrawal(record: PartitionRecord): PartitionRecord | undefined {
    const { nodeId } = this.#context.host;
    const { log } = this.local;
    if (this.#hasFailed && this.#hasLiveSuccessor(record)) {
      // A log that is not open is checked before it leads. One that awaits a repair may become the only complete copy.
      const isLost = log?.failed?.code === 'corrupt' && !log.isRepairable;
      const isComplete = log === undefined || (!isLost && !hasUnflushedAcks(log));
      const isListed = isComplete ? record.isr.includes(nodeId) : isCandidate(record, nodeId);
      if (!isListed) return undefined;
      const next = withoutMember(record, nodeId, isComplete);
      return record.leader === nodeId && isComplete ? this.#withSuccessor(next) : next;
    }
    const needsNewEpoch =
      this.#isElected(record) && log !== undefined && record.leaderEpoch === this.#lastLedEpoch;
    return needsNewEpoch ? { ...record, leader: NO_LEADER } : undefined;
  }

  #withSuccessor(record: PartitionRecord): PartitionRecord {
    const { host, checkpoint } = this.#context;
    const live = new Map<number, number>();
    for (const id of record.replicas) {
      const registration = host.metadata.cached(liveKey(id));
      if (registration !== undefined) live.set(id, registration.revision);
    }
    const { log, name } = this.local;
    const highWatermark = log?.highWatermark ?? checkpoint.get(name.logId)?.highWatermark ?? 0;
    return withSuccessorOf(
      record,
      { nodeId: host.nodeId, highWatermark, logEndOffset: log?.logEndOffset },
      live,
    );
  }

  #run(work: () => Promise<void>): void {
    assert(this.#task === undefined, 'one #task runs at a time');
    this.#endRole();
    this.#task = work()
      .catch((error: unknown) => this.#onTaskFailed(error))
      .then(() => {
        this.#task = undefined;
        this.reconcile();
      });
  }

  #onTaskFailed(error: unknown): void {
    if (this.#isStopped) return;
    this.#context.host.log.error('replica-failed', { partition: this.handle.name, error });
    this.#hasTaskFailed = true;
    this.handle.assign(undefined, this.handle.leaderEpoch, undefined);
    const failure = error instanceof StorageError ? error : new StorageError('io', String(error), error);
    this.handle.failToOpen(failure);
    // A disk can stay full for hours, and each attempt runs recovery.
    const mayPassSoon = this.handle.needsReopening && failure.code !== 'disk-full';
    if (this.local.log === undefined && mayPassSoon) this.#probeLater(() => this.reopen());
    else this.#retryLater(() => this.reopen());
  }

  async #open(): Promise<void> {
    await this.local.open(
      () => this.#stored?.value.leaderEpoch ?? this.handle.leaderEpoch,
      (loss, log) =>
        new Promise((resolve, reject) => {
          this.#interrupt = () => reject(new StorageError('closed', `${this.handle.name} is closed`));
          if (this.#isStopped) this.#interrupt();
          else this.#reportLoss(loss, log).then(resolve, reject);
        }),
      this.#stored?.value.replicas.length === 1,
    );
    const log = this.local.log!;
    const recoveredOffset = log.flushedOffset;
    log.onCommitted = () => {
      // A write that is acknowledged before its flush does not show that the disk works.
      if (log.flushedOffset > recoveredOffset) this.#retryTimer?.reset();
      this.#role?.advance();
    };
    log.replica!.onSealed = () => this.leader?.wake();
    log.onStartMoved = () => {
      this.leader?.wake();
      this.notifyReaders();
    };
    log.onFailed = () => this.#onLogFailed(log);
    log.onDamaged = () => this.#context.repairs.schedule(log);
    if (log.damagedSegments.length > 0) log.onDamaged();
  }

  /**
   * Leaves the ISR and the ELR after a loss. The record is rewritten even if this node is in neither, which defeats a
   * transaction in flight that would add it. A log that remains a candidate is listed as unverified.
   */
  async #reportLoss(loss: DataLoss, log: PartitionLog | undefined): Promise<void> {
    const { host, records } = this.#context;
    const { nodeId } = host;
    const isLost = loss !== 'unverified';
    if (isLost && loss !== 'not-created')
      host.log.warn('replica-incomplete', { partition: this.handle.name, reason: loss });
    if (this.#stored?.value.replicas.length === 1 && loss !== 'new-disk') return;
    await this.#owner.endPreviousRegistration();
    const remainder = {
      nodeId,
      lastEpoch: log?.replica?.lastEpoch ?? -1,
      logEndOffset: log?.logEndOffset ?? 0,
    };
    const hasAllFlushed = loss === 'unflushed' || loss === 'not-created';
    for (
      let stored = this.#stored;
      stored?.value.replicas.includes(nodeId) && !this.#isStopped;
      stored = this.#stored
    ) {
      const next = withUnverified(
        isLost ? afterDataLoss(stored.value, nodeId, hasAllFlushed ? remainder : undefined) : stored.value,
        { ...remainder, ...(log?.replica?.hasCutTail && { hasCutTail: true }) },
      );
      if (next === stored.value) return;
      const outcome = await records.replace(stored, next);
      if (outcome === 'applied') return;
      if (outcome === 'unknown') throw new StorageError('closed', 'the metadata store is closed');
    }
  }

  #onLogFailed(log: PartitionLog): void {
    if (this.#role instanceof Follower) this.#endRole();
    this.reconcile();
    this.notifyReaders();
    if (log.failure?.isTransient()) this.#retryLater(() => this.#reopenIfDiskWorks(log));
  }

  async #reopenIfDiskWorks(log: PartitionLog): Promise<void> {
    const { logDirs } = this.#context.host.store;
    const { failure } = log;
    if (log !== this.local.log || !failure?.isTransient()) return;
    // Waiting for a hung call costs nothing, so it needs no backoff.
    if (!failure.isSettled()) for (const timer of [this.#retryTimer, this.#probeTimer]) timer?.reset();
    if (
      failure.isSettled() &&
      (await logDirs.hasFreeSpace(logDirs.containing(log.directory), REOPENING_FREE_BYTES)) &&
      (await log.mayRecover())
    )
      await this.reopen();
    else if (log === this.local.log) this.#probeLater(() => this.#reopenIfDiskWorks(log));
  }

  /** @param retry must not reject */
  #probeLater(retry: () => Promise<unknown>): void {
    if (this.#isStopped) return;
    this.#probeTimer ??= new RetryTimer(this.#context.host.clock, REOPENING_BACK_OFF);
    this.#probeTimer.schedule(() => void retry());
  }

  /** @param retry must not reject */
  #retryLater(retry: () => Promise<unknown>): void {
    if (this.#isStopped) return;
    this.#retryTimer ??= new RetryTimer(this.#context.host.clock, REOPEN_BACK_OFF);
    this.#retryTimer.schedule(() => void retry());
  }
}
