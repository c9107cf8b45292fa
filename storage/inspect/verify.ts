// Verifies one partition's segments, metadata files and index. Read-only.

import { basename, join } from 'node:path';
import type { OffsetRange } from '../base/log-types.ts';
import { toStorageError } from '../errors.ts';
import {
  COMPACTION_CHECKPOINT_FILE,
  isCleanedFileName,
  parseMergeMarkerName,
  parseSegmentFileName,
} from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { BATCH_FRAME_BYTES } from '../format/frame.ts';
import { recordedStartOffset } from '../recovery/lost-segments.ts';
import { findSuperseded } from '../recovery/superseded-segments.ts';
import { laterEpochsOf, readLeaderEpochs } from '../segments/leader-epochs.ts';
import { decompressedView } from '../zstd-files/either-form.ts';
import type { Findings, InspectionTotals } from './findings.ts';
import { checkOrphanedRows, type InspectedIndex, SegmentIndexCheck } from './verify-index.ts';
import {
  checkCheckpoint,
  checkCleanedOffset,
  checkLeaderEpochs,
  checkManifest,
  type LogBounds,
  type RecoveryFiles,
  readCleanedOffset,
  readRecoveryFiles,
} from './verify-metadata-files.ts';
import { checkProducerSnapshot, type ProducerSnapshotCheck } from './verify-producers.ts';
import {
  type CheckedBatch,
  type CheckedSegment,
  checkSegment,
  type SegmentFindings,
} from './verify-segment.ts';
import { TransactionCheck } from './verify-transactions.ts';

interface VerifyLogOptions {
  readonly fileSystem: FileSystem;
  /** The partition directory. */
  readonly directory: string;
  /** Undefined skips the index check. */
  readonly index: InspectedIndex | undefined;
  /** Whether the topic is compacted, which makes offset gaps legal. Undefined if its config is unavailable. */
  readonly compacts: boolean | undefined;
  /** An offset that the log has reached, according to files outside its directory. */
  readonly reachedOffset?: number | undefined;
  /** Reports each batch that covers several offsets and has no record or producer. */
  readonly onGap?: (range: OffsetRange) => void;
  /** Reports each batch with records, and when it arrived. */
  readonly onRecords?: (range: OffsetRange, timeMs: number) => void;
  /** Reports the first offset of the oldest transaction that is open at the log's end. */
  readonly onOpenTransaction?: (offset: number) => void;
  /** Reports the cumulative segment bytes read, including those already in `totals`. */
  readonly onRead?: (bytes: number) => void;
}

/** I/O errors are reported as findings, not thrown. */
export async function verifyLog(
  options: VerifyLogOptions,
  findings: Findings,
  totals: InspectionTotals,
): Promise<void> {
  totals.logs++;
  try {
    await new LogCheck(
      { ...options, fileSystem: decompressedView(options.fileSystem) },
      findings,
      totals,
    ).run();
  } catch (error) {
    const { message } = toStorageError(error, 'reading');
    findings.error('io', { path: options.directory }, message);
  }
}

class LogCheck {
  readonly #options: VerifyLogOptions;
  readonly #findings: Findings;
  readonly #totals: InspectionTotals;
  readonly #transactions: TransactionCheck;
  #compacts = false;
  #snapshot: ProducerSnapshotCheck | undefined;
  #wasCompacted = false;
  #isMerging = false;

  constructor(options: VerifyLogOptions, findings: Findings, totals: InspectionTotals) {
    this.#options = options;
    this.#findings = findings;
    this.#totals = totals;
    this.#transactions = new TransactionCheck(findings);
  }

  async run(): Promise<void> {
    const { fileSystem, directory, index } = this.#options;
    const findings = this.#findings;
    const names = await fileSystem.readdir(directory);
    const recoveryFiles = await readRecoveryFiles(fileSystem, directory, names, findings);
    const { manifest, checkpoint } = recoveryFiles;
    this.#isMerging = names.some((name) => parseMergeMarkerName(name) !== undefined);
    const files = await this.#withEpochs(await this.#listSegments(names), manifest?.leaderEpoch);
    const segments = this.#skipBelowLogStart(files, manifest?.logStartOffset ?? 0);
    const cleanedOffset = await readCleanedOffset(fileSystem, directory, names, findings);
    // A replica copies batches that its leader has compacted, but not the leader's compaction checkpoint.
    const isReplica = manifest?.purgedOffset !== undefined;
    this.#compacts = (this.#options.compacts ?? isReplica) || names.includes(COMPACTION_CHECKPOINT_FILE);
    this.#wasCompacted = this.#compacts;
    this.#snapshot = await checkProducerSnapshot(fileSystem, directory, names, findings);
    const startOffset = Math.max(manifest?.logStartOffset ?? 0, segments[0]?.baseOffset ?? 0);
    this.#transactions.startAt(startOffset);
    const bounds = await this.#checkSegments(segments, recoveryFiles);
    if (manifest !== undefined) {
      const logStartOffset = recordedStartOffset(manifest, names, files[0]?.baseOffset);
      checkManifest(directory, { ...manifest, logStartOffset }, bounds, findings);
    }
    if (checkpoint !== undefined) checkCheckpoint(directory, checkpoint, bounds, startOffset, findings);
    await checkLeaderEpochs(fileSystem, directory, names, bounds, findings);
    const endOffset = Math.max(bounds.endOffset ?? 0, startOffset);
    const { reachedOffset = 0 } = this.#options;
    if (
      !bounds.isCorrupt &&
      Math.max(endOffset, manifest?.highWatermark ?? 0, manifest?.usedEndOffset ?? 0) < reachedOffset
    ) {
      const message = `the log had reached offset ${reachedOffset}, so these files are an older copy; the next start skips the missing offsets`;
      findings.error('records-missing', { path: directory, offset: endOffset }, message);
    }
    checkCleanedOffset(directory, cleanedOffset, endOffset, findings);
    const hasAllBatches = !this.#wasCompacted && !bounds.isCorrupt && !manifest?.gaps?.length;
    this.#snapshot?.finish(startOffset, endOffset, hasAllBatches);
    this.#transactions.finish(hasAllBatches);
    const { openOffset } = this.#transactions;
    if (openOffset !== undefined) this.#options.onOpenTransaction?.(openOffset);
    if (index !== undefined) {
      const baseOffsets = new Set(files.map(({ baseOffset }) => baseOffset));
      await checkOrphanedRows(index, directory, baseOffsets, findings);
    }
  }

  /** Returns the non-empty segments in offset order. */
  async #listSegments(names: readonly string[]): Promise<CheckedSegment[]> {
    const { fileSystem, directory } = this.#options;
    const segments: CheckedSegment[] = [];
    for (const name of names) {
      const path = join(directory, name);
      if (isCleanedFileName(name)) {
        const message =
          'temporary file of an interrupted compaction, merge or compression; the next start removes it';
        this.#findings.warning('left-over', { path }, message);
      }
      const parsed = parseSegmentFileName(name);
      if (parsed === undefined) continue;
      const { size } = await fileSystem.stat(path);
      if (size > 0) segments.push({ path, ...parsed, byteSize: size });
      else
        this.#findings.warning(
          'left-over',
          { path },
          'empty segment; the next start removes it unless its offsets are missing',
        );
    }
    segments.sort((a, b) => a.baseOffset - b.baseOffset || a.leaderEpoch - b.leaderEpoch);
    if (this.#isMerging) return segments;
    const named = segments.map((segment) => ({ ...segment, name: basename(segment.path) }));
    const superseded = new Set(await findSuperseded(fileSystem, directory, named));
    for (const { path } of superseded) {
      const message =
        'a merged or compacted segment overlaps this file; the next start keeps it as a .cut file';
      this.#findings.warning('left-over', { path }, message);
    }
    return named.filter((segment) => !superseded.has(segment));
  }

  /** Without a valid leader-epochs.json, any epoch up to the next segment's may have been merged into a segment. */
  async #withEpochs(
    segments: readonly CheckedSegment[],
    logEpoch: number | undefined,
  ): Promise<CheckedSegment[]> {
    const stored = await readLeaderEpochs(this.#options.fileSystem, this.#options.directory);
    return segments.map((segment, index) => {
      const next = segments[index + 1];
      if (stored !== undefined && !stored.isMerged) return segment;
      const nextEpoch = Math.max(segment.leaderEpoch, next?.leaderEpoch ?? logEpoch ?? 0);
      // After an interrupted merge, the file overlaps its successors.
      const endOffset = (this.#isMerging ? undefined : next?.baseOffset) ?? Number.POSITIVE_INFINITY;
      const lastEpoch = stored ? laterEpochsOf(stored.starts, segment, endOffset)?.at(-2) : nextEpoch;
      return { ...segment, lastEpoch };
    });
  }

  /** Skips segments before the log start offset. A crash can undo any subset of their deletions. */
  #skipBelowLogStart(segments: readonly CheckedSegment[], logStartOffset: number): readonly CheckedSegment[] {
    const first = segments.findLastIndex(({ baseOffset }) => baseOffset <= logStartOffset);
    for (const { path } of segments.slice(0, Math.max(first, 0))) {
      const message = `the segment is before the log start offset ${logStartOffset}; the next start removes it`;
      this.#findings.warning('left-over', { path }, message);
    }
    return segments.slice(Math.max(first, 0));
  }

  async #checkSegments(
    segments: readonly CheckedSegment[],
    recoveryFiles: RecoveryFiles,
  ): Promise<LogBounds> {
    const { manifest, checkpoint } = recoveryFiles;
    const flushedOffset = Math.max(manifest?.highWatermark ?? 0, checkpoint?.logEndOffset ?? 0);
    let segmentFindings: SegmentFindings | undefined;
    let checkpointOffset: number | undefined;
    let isCorrupt = false;
    for (const [index, segment] of segments.entries()) {
      const isNewest = index === segments.length - 1;
      this.#checkOrder(segments[index - 1], segment);
      if (isNewest && checkpoint?.bytePosition === 0) checkpointOffset = segment.baseOffset;
      segmentFindings = await this.#checkSegment(
        segment,
        segments[index + 1],
        flushedOffset,
        ({ endPosition, endOffset }) => {
          if (isNewest && endPosition === checkpoint?.bytePosition) checkpointOffset = endOffset;
        },
      );
      isCorrupt ||= segmentFindings.isCorrupt;
      this.#wasCompacted ||= segmentFindings.hasCompactedBatches;
      this.#checkGaps(segment, segmentFindings, segments[index + 1]);
    }
    const newestIsCorrupt = segmentFindings?.isCorrupt ?? false;
    return { segments, endOffset: segmentFindings?.endOffset, checkpointOffset, newestIsCorrupt, isCorrupt };
  }

  async #checkSegment(
    segment: CheckedSegment,
    next: CheckedSegment | undefined,
    flushedOffset: number,
    onBatch: (batch: CheckedBatch) => void,
  ): Promise<SegmentFindings> {
    const { fileSystem, index, onRead } = this.#options;
    const findings = this.#findings;
    const totals = this.#totals;
    const indexCheck = index && new SegmentIndexCheck(index, segment, findings, totals);
    await indexCheck?.load();
    const context = {
      isNewest: next === undefined,
      flushedOffset,
      endOffset: next?.baseOffset ?? flushedOffset,
      onBatch: (batch: CheckedBatch) => {
        indexCheck?.onBatch(batch);
        // The next file has the same batch.
        if (!this.#isMerging || batch.endOffset <= (next?.baseOffset ?? Number.POSITIVE_INFINITY)) {
          this.#snapshot?.onBatch(batch);
          this.#transactions.onBatch(segment.path, batch);
        }
        onBatch(batch);
        const { baseOffset: offset, endOffset, position, endPosition, producerId } = batch;
        if (endPosition - position === BATCH_FRAME_BYTES && endOffset > offset + 1 && producerId < 0)
          this.#options.onGap?.({ offset, endOffset });
        if (batch.timeMs !== undefined) this.#options.onRecords?.({ offset, endOffset }, batch.timeMs);
        onRead?.(totals.bytes + batch.endPosition);
      },
    };
    const segmentFindings = await checkSegment(fileSystem, segment, context, findings, totals);
    await indexCheck?.finish(segmentFindings);
    return segmentFindings;
  }

  #checkOrder(previous: CheckedSegment | undefined, { path, leaderEpoch, baseOffset }: CheckedSegment): void {
    if (previous === undefined) return;
    const location = { path, offset: baseOffset };
    if (leaderEpoch < previous.leaderEpoch) {
      const message = `leader epoch ${leaderEpoch} is lower than the previous segment's ${previous.leaderEpoch}`;
      this.#findings.error('order', location, message);
    }
    if (baseOffset === previous.baseOffset) {
      this.#findings.error('order', location, `${basename(previous.path)} begins at the same offset`);
    }
  }

  /**
   * A gap within a segment is legal given evidence of compaction: the topic config, the checkpoint or a compacted
   * batch. A gap between segments never is, because compaction keeps each segment's final batch.
   */
  #checkGaps(
    { path }: CheckedSegment,
    { gaps, hasCompactedBatches, endOffset, endPosition, isCorrupt }: SegmentFindings,
    next: CheckedSegment | undefined,
  ): void {
    for (const { position, fromOffset, toOffset } of gaps) {
      if (this.#compacts || hasCompactedBatches) continue;
      const gap = `offsets ${fromOffset} to ${toOffset - 1} are missing from an uncompacted segment`;
      this.#findings.error('hole', { path, position, offset: fromOffset }, gap);
    }
    if (next === undefined || isCorrupt || endOffset === next.baseOffset) return;
    const location = { path, position: endPosition, offset: endOffset };
    if (endOffset < next.baseOffset) {
      const gap = `offsets ${endOffset} to ${next.baseOffset - 1} are missing before ${basename(next.path)}`;
      this.#findings.error('hole', location, gap);
      return;
    }
    const overlap = `the segment ends at offset ${endOffset} and overlaps ${basename(next.path)}`;
    // A compaction or merge that is interrupted between its rename and its deletions leaves an overlap.
    if (this.#wasCompacted || this.#isMerging) this.#findings.warning('left-over', location, overlap);
    else this.#findings.error('order', location, overlap);
  }
}
