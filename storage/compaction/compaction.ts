// Schedules log compaction, one log at a time. A failed log is retried with exponential backoff, and a damaged replica is
// skipped until it is repaired. A sole copy is compacted around its damaged segments.

import type { Random } from '../base/environment.ts';
import { backOffMs } from '../base/retry-timer.ts';
import { toStorageError } from '../errors.ts';
import { NoSpaceForCopy } from '../files/disk-space.ts';
import { COMPACTION_BACK_OFF } from '../limits.ts';
import type { CompactedLog, CompactionCheckpoint } from '../partition/compacted-log.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import { epochStarts } from '../segments/leader-epochs.ts';
import { readClocks } from '../segments/retention.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import { Throttle } from '../throttle.ts';
import {
  checkpointAfterRound,
  NOTHING_COMPACTED,
  readCompactionCheckpoint,
  tombstonesExpireBelow,
  writeCompactionCheckpoint,
} from './checkpoint.ts';
import { KeyOffsetMap } from './key-offset-map.ts';
import { CompactionPass } from './pass.ts';
import { type CompactionPlan, isUrgent, planCompaction } from './plan.ts';
import { deleteObsoleteFiles } from './segment-swap.ts';

/** A pass reads a new byte twice, and writes it once at most. */
const IO_PER_DIRTY_BYTE = 3;

export interface CompactionOptions {
  readonly random: Random;
  /** Memory limit of the key-to-offset map. */
  readonly mapBytes: number;
  /** Combined read and write limit. */
  readonly bytesPerSecond: number;
  /** Whether the I/O that keeps up with concurrent appends is exempt from the limit. */
  readonly keepsUpWithAppends: boolean;
}

/** Compresses a segment that has been rewritten. Never rejects. */
export type Recompress = (log: PartitionLog, segment: Segment, stopped: () => boolean) => Promise<void>;

export interface CompactionFailure {
  readonly topic: string;
  readonly partition: number;
  readonly reason: string;
}

interface LogState {
  /** Whether the checkpoint in memory covers a damaged segment, and is therefore not stored. */
  isCheckpointProvisional: boolean;
  failures: number;
  retryAtMonotonicMs: number;
  /** Why the last attempt failed. Cleared once no compaction is due. */
  reason?: string | undefined;
  /** Set if the last attempt failed for lack of space. */
  shortage?: { readonly copyBytes: number; readonly flushedOffset: number } | undefined;
}

export class Compaction {
  readonly #context: StoreContext;
  readonly #options: CompactionOptions;
  readonly #recompress: Recompress;
  readonly #throttle: Throttle;
  readonly #states = new WeakMap<CompactedLog, LogState>();

  constructor(context: StoreContext, options: CompactionOptions, recompress: Recompress) {
    this.#context = context;
    this.#options = options;
    this.#recompress = recompress;
    this.#throttle = new Throttle(context.clock, options.bytesPerSecond);
  }

  /** The logs whose last compaction failed. Damage is reported separately. */
  failures(logs: readonly PartitionLog[]): CompactionFailure[] {
    return logs.flatMap((log) => {
      const { reason, shortage } = this.#states.get(log.compacted) ?? {};
      if (!log.config.compacts || log.compacted.disk.hasOvercome(shortage)) return [];
      return reason === undefined ? [] : { topic: log.topic, partition: log.partition, reason };
    });
  }

  /** Compacts eligible logs, overdue ones first and then the dirtiest. Never rejects. */
  async run(logs: readonly PartitionLog[], stopped: () => boolean): Promise<void> {
    if (this.#options.keepsUpWithAppends)
      this.#throttle.allowExtra(() => IO_PER_DIRTY_BYTE * this.#context.counters.dirtiedBytes);
    const dueLogs: { readonly partition: PartitionLog; readonly plan: CompactionPlan }[] = [];
    for (const candidate of logs) {
      if (stopped()) return;
      if (!candidate.config.compacts) continue;
      const log = candidate.compacted;
      if (!log.isWritable()) continue;
      const plan = await this.#runWithBackoff(log, async () => {
        await closeIfUrgent(candidate);
        return this.#plan(log);
      });
      if (plan !== undefined) dueLogs.push({ partition: candidate, plan });
      if (this.#throttle.shouldPause()) await this.#throttle.pause();
    }
    dueLogs.sort(
      (a, b) => Number(b.plan.isOverdue) - Number(a.plan.isOverdue) || b.plan.dirtyRatio - a.plan.dirtyRatio,
    );
    for (const { partition } of dueLogs) {
      if (stopped()) return;
      const log = partition.compacted;
      await this.#context.rewrites.run(log.directory, () => {
        // Closing the log cancels this work and waits for it.
        const compacting = this.#runWithBackoff(log, () => this.#compact(partition, stopped)).then(() => {});
        log.background.add('compacting', compacting);
        return compacting;
      });
    }
  }

  /** Returns undefined if `work` fails or the log is in backoff. */
  async #runWithBackoff<Result>(log: CompactedLog, work: () => Promise<Result>): Promise<Result | undefined> {
    const state = this.#getOrCreateState(log);
    if (mayOvercomeShortage(log, state)) {
      state.shortage = undefined;
      state.retryAtMonotonicMs = Number.NEGATIVE_INFINITY;
    }
    if (this.#context.clock.monotonic() < state.retryAtMonotonicMs) return undefined;
    try {
      return await work();
    } catch (error) {
      // Errors are expected while a log closes its files.
      if (log.state.isWritable) this.#onFailure(log, state, error);
      return undefined;
    }
  }

  #onFailure(log: CompactedLog, state: LogState, error: unknown): void {
    const failure = toStorageError(error, `compacting ${log.name}`);
    if (failure.code === 'closed') return;
    const { flushedOffset } = log.partition;
    state.shortage =
      error instanceof NoSpaceForCopy ? { copyBytes: error.copyBytes, flushedOffset } : undefined;
    if (failure.code === 'corrupt') {
      // The next run knows the damaged segment, and skips it or waits for its repair.
      if (!hasDamage(log)) state.retryAtMonotonicMs = Number.POSITIVE_INFINITY;
      this.#context.log.error('compaction.damaged', { log: log.name, error: failure });
      return;
    }
    const delayMs = backOffMs(COMPACTION_BACK_OFF, state.failures++);
    state.reason = failure.message;
    state.retryAtMonotonicMs = this.#context.clock.monotonic() + delayMs;
    this.#context.log.warn('compaction.failed', { log: log.name, retryInMs: delayMs, error: failure });
  }

  async #plan(log: CompactedLog): Promise<CompactionPlan | undefined> {
    const checkpoint = await this.#loadCheckpoint(log);
    const now = readClocks(this.#context.clock);
    const plan = await planCompaction(log, checkpoint, now, (segment) =>
      log.indexBuilder.loadOrScanTimes(segment),
    );
    if (plan === undefined) this.#getOrCreateState(log).reason = undefined;
    return plan;
  }

  async #compact(partition: PartitionLog, stopped: () => boolean): Promise<void> {
    const log = partition.compacted;
    const { fileSystem, clock, removalGuards } = this.#context;
    const state = this.#getOrCreateState(log);
    await deleteObsoleteFiles(this.#context, log.directory, log.obsoleteFiles);
    const startedAtMs = clock.monotonic();
    let passes = 0;
    let map: KeyOffsetMap | undefined;
    let firstPlannedEnd: number | undefined;
    for (;;) {
      // Plan again: the log may have changed, and the previous pass may have filled the map.
      const plan = await this.#plan(log);
      if (plan === undefined || stopped() || !log.isWritable()) break;
      const plannedEnd = plan.segments.at(-1)?.endOffset ?? 0;
      if ((await removalGuards.limit(log.partition, plannedEnd)) < plannedEnd) break;
      const previousCheckpoint = await this.#loadCheckpoint(log);
      firstPlannedEnd ??= plannedEnd;
      // Segments that have closed meanwhile wait for the next run, or a busy log would starve all others.
      if (plannedEnd > firstPlannedEnd && previousCheckpoint.cleanedOffset >= firstPlannedEnd) break;
      const bytesBefore = plan.segments.reduce((bytes, { byteSize }) => bytes + byteSize, 0);
      map ??= new KeyOffsetMap(this.#options.mapBytes, plan.dirtyOffsets, this.#newHashKey());
      map.clear();
      const { wallMs } = readClocks(clock);
      const tombstoneExpiryOffset = tombstonesExpireBelow(
        previousCheckpoint.rounds,
        wallMs,
        log.config().deleteRetentionMs,
        clock.guard,
      );
      log.reach = {
        endOffset: Math.max(plannedEnd, log.reach?.endOffset ?? 0),
        purgedOffset: Math.max(tombstoneExpiryOffset, log.reach?.purgedOffset ?? 0),
      };
      await log.beforePurging(tombstoneExpiryOffset);
      // The file tells `log verify` that gaps between offsets are legal, also after an interrupted first pass.
      if (previousCheckpoint === NOTHING_COMPACTED)
        await writeCompactionCheckpoint(fileSystem, log.directory, previousCheckpoint);
      const pass = new CompactionPass(this.#context, {
        log,
        segments: plan.segments,
        cleanedOffset: previousCheckpoint.cleanedOffset,
        map,
        throttle: log.disk.isScarce ? new Throttle(clock, Number.POSITIVE_INFINITY) : this.#throttle,
        tombstonesExpireBelow: tombstoneExpiryOffset,
        tombstonesTrackedBelow: previousCheckpoint.rounds.at(-1)?.endOffset ?? 0,
        segmentBytes: partition.segmentBytes(),
        recompress: (segment) => this.#recompress(partition, segment, stopped),
        stopped,
      });
      const { endOffset, keptTombstones, hasSkippedDamage } = await pass.run();
      const nextCheckpoint = checkpointAfterRound(
        previousCheckpoint,
        endOffset,
        clock.now(),
        tombstoneExpiryOffset,
        keptTombstones,
        clock.guard,
      );
      // The segment may become readable again, and must then be compacted before any later tombstone expires.
      state.isCheckpointProvisional ||= hasSkippedDamage;
      if (!state.isCheckpointProvisional)
        await writeCompactionCheckpoint(fileSystem, log.directory, nextCheckpoint);
      log.checkpoint = nextCheckpoint;
      state.failures = 0;
      passes++;
      this.#context.log.debug('compaction.pass', {
        log: log.name,
        endOffset,
        bytesBefore,
        bytes: log.segments.byteSize,
      });
    }
    map?.free();
    if (passes === 0) return;
    this.#context.counters.compactions++;
    const tookMs = Math.round(clock.monotonic() - startedAtMs);
    this.#context.log.info('compaction.done', { log: log.name, passes, tookMs });
  }

  async #loadCheckpoint(log: CompactedLog): Promise<CompactionCheckpoint> {
    const state = this.#getOrCreateState(log);
    if (state.isCheckpointProvisional && !hasDamage(log)) {
      state.isCheckpointProvisional = false;
      log.checkpoint = undefined;
    }
    if (log.checkpoint === undefined) {
      const stored = await readCompactionCheckpoint(this.#context.fileSystem, log.directory);
      // A checkpoint past the offset at which the log was opened is stale: the log has been truncated.
      const offsetAtOpen = epochStarts(log.segments).find(([epoch]) => epoch === log.state.leaderEpoch)?.[1];
      // A replica changes epochs while it is open, and its truncation removes a stale checkpoint.
      const { replica, flushedOffset } = log.partition;
      const validOffset = replica === undefined ? (offsetAtOpen ?? log.stableOffset()) : flushedOffset;
      log.checkpoint ??= stored.cleanedOffset > validOffset ? NOTHING_COMPACTED : stored;
    }
    return log.checkpoint;
  }

  #getOrCreateState(log: CompactedLog): LogState {
    return this.#states.getOrInsertComputed(log, () => ({
      isCheckpointProvisional: false,
      failures: 0,
      retryAtMonotonicMs: Number.NEGATIVE_INFINITY,
    }));
  }

  /** A fresh hash key for each run prevents producers from crafting collisions. */
  #newHashKey(): Buffer {
    const hex = this.#options.random.uuid().replaceAll('-', '');
    const secret = Buffer.alloc(16);
    secret.write(hex, 'hex');
    return secret;
  }
}

/** Only closed segments are compacted, and on a small disk the active one may hold the whole log. */
async function closeIfUrgent(partition: PartitionLog): Promise<void> {
  const log = partition.compacted;
  const { newest } = log.segments;
  if (!log.disk.isScarce || newest === undefined || log.isClosed(newest)) return;
  if (isUrgent(log, newest.byteSize, partition.byteSize)) await partition.sealActiveSegment();
}

/** A backoff ends early if the copy now fits, or if new records, which may be superseded, have filled the disk. */
function mayOvercomeShortage({ disk, partition, state }: CompactedLog, { shortage }: LogState): boolean {
  if (shortage === undefined) return false;
  if (Number.isFinite(disk.rewriteSpaceBytes) && disk.rewriteSpaceBytes >= shortage.copyBytes) return true;
  return disk.isLow && !state.isInternal && partition.flushedOffset !== shortage.flushedOffset;
}

function hasDamage({ segments }: CompactedLog): boolean {
  return segments.all.some(({ damage }) => damage !== undefined);
}
