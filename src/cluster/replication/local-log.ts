// The files of one replica: opens, truncates and deletes them, and detects when they may have lost records.
import { assert } from '../../../storage/base/assert.ts';
import type { LogConfig, PartitionLog, PartitionOptions } from '../../../storage/index.ts';
import {
  deleteReplica,
  replicaExists,
  resetReplica,
  truncateReplica,
} from '../../../storage/replica/index.ts';
import type { ReplicationContext } from './context.ts';
import type { Reset } from './messages.ts';

/**
 * - `new-disk`, `missing`, `short`, `corrupt`: flushed records may be gone.
 * - `unflushed`: records that were acknowledged before their flush may be gone.
 * - `not-created`: there is no log and no sign that it had records.
 * - `unverified`: only another replica can show a loss, because the disk may be an old snapshot or a cut tail damage.
 */
export type DataLoss =
  'new-disk' | 'missing' | 'short' | 'corrupt' | 'unflushed' | 'not-created' | 'unverified';

export type ReplicaName = Omit<PartitionOptions, 'leaderEpoch' | 'config'>;

/** Resolves once the cluster no longer relies on the lost records. @param log undefined if there is none yet */
export type OnDataLoss = (loss: DataLoss, log: PartitionLog | undefined) => Promise<void>;

/** Calls must not overlap. All may throw storage or file system errors. */
export class LocalLog {
  readonly name: ReplicaName;
  /** Undefined unless the log is open and checked. */
  log: PartitionLog | undefined;
  readonly #context: ReplicationContext;
  readonly #config: () => LogConfig;
  /** Whether an earlier process may have used the log, and this one has not checked its directory yet. */
  #isInherited: boolean;
  #hasLostUnflushed = false;

  constructor(context: ReplicationContext, name: ReplicaName, config: () => LogConfig, isInherited: boolean) {
    this.#context = context;
    this.name = name;
    this.#config = config;
    this.#isInherited = isInherited;
  }

  get mayExist(): boolean {
    return this.#isInherited || this.#context.checkpoint.get(this.name.logId) !== undefined;
  }

  /** The evidence of a loss stays on disk until `onDataLoss` has resolved, so a crash cannot hide it. */
  async open(leaderEpoch: () => number, onDataLoss: OnDataLoss, isSoleCopy = false): Promise<void> {
    assert(this.log === undefined, 'the log is closed before open()');
    const { host, checkpoint, logChanges } = this.#context;
    const { highWatermark = 0, logStartOffset } = checkpoint.get(this.name.logId) ?? {};
    const missing = this.#isInherited ? await this.#checkDirectory(highWatermark) : undefined;
    if (missing !== undefined) await onDataLoss(missing, undefined);
    const log = await logChanges.run(() =>
      host.store.openPartition({
        ...this.name,
        leaderEpoch: leaderEpoch(),
        config: this.#config(),
        replica: { highWatermark, logStartOffset, isSoleCopy },
      }),
    );
    try {
      const loss = missing === undefined ? this.#checkRecords(log, highWatermark) : undefined;
      if (loss !== undefined) await onDataLoss(loss, log);
      this.#isInherited = false;
      this.#hasLostUnflushed = false;
      this.#setCheckpoint(log, false);
      if (log.highWatermark < highWatermark || log.config.flushMessages > 1) await checkpoint.save();
    } catch (error) {
      await host.store.closePartition(log);
      throw error;
    }
    log.setConfig(this.#config());
    this.log = log;
  }

  async #checkDirectory(highWatermark: number): Promise<DataLoss | undefined> {
    const { host, logChanges } = this.#context;
    if (host.isDiskNew) return 'new-disk';
    if (await logChanges.run(() => replicaExists(host.store, this.name))) return undefined;
    return highWatermark > 0 ? 'missing' : 'not-created';
  }

  #checkRecords(log: PartitionLog, highWatermark: number): DataLoss | undefined {
    const { host, checkpoint } = this.#context;
    if (!log.isRepairable) return 'corrupt';
    if (log.logEndOffset < highWatermark) return 'short';
    const bootId = this.#isInherited ? checkpoint.get(this.name.logId)?.unflushedInBoot : undefined;
    const hasRebooted = bootId !== undefined && bootId !== host.bootId;
    if (hasRebooted || this.#hasLostUnflushed) return 'unflushed';
    return this.#isInherited || log.replica!.hasCutTail ? 'unverified' : undefined;
  }

  /** Updates the checkpoint in memory. @param isFinal whether the log will acknowledge nothing more */
  updateCheckpoint(isFinal: boolean): void {
    if (this.log !== undefined && this.log.failed === undefined) this.#setCheckpoint(this.log, isFinal);
  }

  #setCheckpoint(log: PartitionLog, isFinal: boolean): void {
    const { host, checkpoint } = this.#context;
    const mayBeUnflushed = hasUnflushedAcks(log) || (log.config.flushMessages > 1 && !isFinal);
    checkpoint.set(this.name.logId, {
      highWatermark: Math.min(log.highWatermark, log.flushedOffset),
      logStartOffset: log.logStartOffset,
      unflushedInBoot: mayBeUnflushed ? (host.bootId ?? '') : undefined,
    });
  }

  async close(): Promise<void> {
    const { host, logChanges, checkpoint } = this.#context;
    const { log } = this;
    if (log === undefined) return;
    this.log = undefined;
    try {
      await logChanges.run(() => host.store.closePartition(log));
    } finally {
      this.#hasLostUnflushed ||= hasUnflushedAcks(log);
      // The next open must fail its check if recovery cuts off a committed record.
      const entry = checkpoint.get(this.name.logId);
      checkpoint.set(this.name.logId, {
        ...entry,
        highWatermark: Math.min(log.highWatermark, log.flushedOffset),
      });
    }
  }

  /** Leaves the log closed. */
  async truncate(offset: number): Promise<void> {
    const { host, logChanges, counters } = this.#context;
    const { log } = this;
    assert(log !== undefined, 'the log is open before truncate()');
    const { name: partition, logEndOffset, highWatermark, directory } = log;
    counters.truncations++;
    await this.close();
    await this.#lowerCheckpoint(offset);
    const keptAs = await logChanges.run(() => truncateReplica(host.store, this.name, log, offset));
    const level = offset < highWatermark ? 'warn' : 'info';
    host.log[level]('replica-truncated', { partition, logEndOffset, offset, directory, keptAs });
  }

  /** Leaves the log closed. */
  async reset({ logStartOffset, purgedOffset, logEndOffset: leaderEndOffset }: Reset): Promise<void> {
    const { host, logChanges, counters } = this.#context;
    assert(this.log !== undefined, 'the log is open before reset()');
    const { name, leaderEpoch, logEndOffset, highWatermark, failed, directory } = this.log;
    // The leader may lack the records above this offset. A corrupt log has more of them than it can read.
    const uncertainOffset = Math.min(highWatermark, leaderEndOffset ?? highWatermark);
    const hasOwnRecords = failed !== undefined || logEndOffset > Math.max(uncertainOffset, logStartOffset);
    const keepFromOffset = hasOwnRecords ? uncertainOffset : undefined;
    counters.resets++;
    await this.close();
    await this.#lowerCheckpoint(0);
    const keptAs = await logChanges.run(() =>
      resetReplica(host.store, this.name, { leaderEpoch, logStartOffset, purgedOffset }, keepFromOffset),
    );
    host.log.info('replica-reset', { partition: name, logEndOffset, logStartOffset, directory, keptAs });
  }

  async delete(): Promise<void> {
    const { host, logChanges, checkpoint } = this.#context;
    if (this.log !== undefined) host.log.info('replica-deleted', { partition: this.log.name });
    await this.close();
    await this.#lowerCheckpoint(0);
    await logChanges.run(() => deleteReplica(host.store, this.name));
    checkpoint.delete(this.name.logId);
    this.#isInherited = false;
  }

  /** Otherwise a restart would take the records that replace the removed ones as committed. */
  async #lowerCheckpoint(highWatermark: number): Promise<void> {
    assert(this.log === undefined, 'the log is closed, so updateCheckpoint() cannot raise the checkpoint');
    const { checkpoint } = this.#context;
    const entry = checkpoint.get(this.name.logId);
    if (entry === undefined || entry.highWatermark <= highWatermark) return;
    checkpoint.set(this.name.logId, { ...entry, highWatermark });
    await checkpoint.save();
  }
}

/** Whether the log has acknowledged records that are not on disk. */
export function hasUnflushedAcks(log: PartitionLog): boolean {
  return log.replica!.storedOffset > log.flushedOffset;
}
