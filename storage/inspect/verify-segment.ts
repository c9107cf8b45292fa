// Checks the checksums, frames, batch headers and offset order of one segment. The caller evaluates offset gaps.

import { STAMPS_PER_MS } from '../base/wall-time.ts';
import type { FileSystem } from '../files/file-system.ts';
import { StampScanner } from '../format/arrival-stamp.ts';
import { type ControlRecord, decodeControlRecord } from '../format/control-record.ts';
import {
  ATTRIBUTE_ABORTS,
  ATTRIBUTE_CONTROL,
  ATTRIBUTE_LOG_APPEND_TIME,
  ATTRIBUTE_TRANSACTIONAL,
  BATCH_ATTRIBUTES_AT,
  BATCH_BASE_SEQUENCE_AT,
  BATCH_FIRST_TIMESTAMP_AT,
  BATCH_FRAME_BYTES,
  BATCH_LAST_OFFSET_DELTA_AT,
  BATCH_LEADER_EPOCH_AT,
  BATCH_PRODUCER_EPOCH_AT,
  BATCH_PRODUCER_ID_AT,
  BATCH_RECORD_COUNT_AT,
  batchBaseOffsetAt,
  batchLastOffsetAt,
  batchMaxTimestampAt,
  readInt64,
} from '../format/frame.ts';
import { hasEpochIn } from '../segments/extents.ts';
import { type InspectedBatch, type InvalidRange, inspectBatches } from './batches.ts';
import { INVALID_REASONS } from './dump.ts';
import type { FindingLocation, Findings, InspectionTotals } from './findings.ts';
import { batchFrameProblem, RecordFrame } from './frames.ts';

export interface CheckedSegment {
  readonly path: string;
  readonly leaderEpoch: number;
  /** The highest epoch that a batch may have, if the segment may be merged. */
  readonly lastEpoch?: number | undefined;
  readonly baseOffset: number;
  readonly byteSize: number;
}

interface SegmentContext {
  /** Only the newest segment can end in a torn write. */
  readonly isNewest: boolean;
  /** Records below this offset are known to have been flushed. */
  readonly flushedOffset: number;
  /** The next segment's base offset, or `flushedOffset` for the newest. */
  readonly endOffset: number;
  /** Called for each valid batch, in order. */
  readonly onBatch: (batch: CheckedBatch) => void;
}

export interface CheckedBatch {
  readonly baseOffset: number;
  readonly position: number;
  readonly endOffset: number;
  readonly endPosition: number;
  /** -1 without a producer. */
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
  readonly isTransactional: boolean;
  readonly isControl: boolean;
  readonly aborts: boolean;
  /** The transaction marker of a control batch. */
  readonly control: ControlRecord | undefined;
  /** The maximum over the segment's earlier batches; undefined for the first batch. */
  readonly maxTimestampBeforeMs: number | undefined;
  /** The first record's time of arrival, or else its timestamp. Undefined without a readable record. */
  readonly timeMs: number | undefined;
}

/** An offset gap `[fromOffset, toOffset)` that no batch covers. */
interface OffsetGap {
  readonly position: number;
  readonly fromOffset: number;
  readonly toOffset: number;
}

export interface SegmentFindings {
  /** The offset after the last valid batch, or the base offset if there is none. */
  readonly endOffset: number;
  readonly endPosition: number;
  /** The first record's timestamp. Undefined if there is no record. */
  readonly firstTimestampMs: number | undefined;
  readonly startsWithEmptyBatch: boolean;
  readonly maxTimestampMs: number | undefined;
  readonly isCorrupt: boolean;
  readonly gaps: readonly OffsetGap[];
  /** Whether a batch spans more offsets than it has records. */
  readonly hasCompactedBatches: boolean;
}

const KNOWN_ATTRIBUTES =
  ATTRIBUTE_TRANSACTIONAL | ATTRIBUTE_CONTROL | ATTRIBUTE_LOG_APPEND_TIME | ATTRIBUTE_ABORTS;

export function checkSegment(
  fileSystem: FileSystem,
  segment: CheckedSegment,
  context: SegmentContext,
  findings: Findings,
  totals: InspectionTotals,
): Promise<SegmentFindings> {
  return new SegmentCheck(segment, context, findings, totals).run(fileSystem);
}

class SegmentCheck {
  readonly #segment: CheckedSegment;
  readonly #context: SegmentContext;
  readonly #findings: Findings;
  readonly #totals: InspectionTotals;
  readonly #stamps = new StampScanner();
  readonly #record = new RecordFrame();
  readonly #gaps: OffsetGap[] = [];
  #endOffset: number;
  #endPosition = 0;
  #firstTimestampMs: number | undefined;
  #startsWithEmptyBatch = false;
  #maxTimestampMs: number | undefined;
  #isCorrupt = false;
  #hasCompactedBatches = false;
  #isTorn = false;
  /** The expected offset is unknown directly after a corrupt range. */
  #followsCorruption = false;
  /** Reported once the next batch shows which offsets it covers. */
  #damage: { readonly location: FindingLocation; readonly message: string } | undefined;

  constructor(
    segment: CheckedSegment,
    context: SegmentContext,
    findings: Findings,
    totals: InspectionTotals,
  ) {
    this.#segment = segment;
    this.#context = context;
    this.#findings = findings;
    this.#totals = totals;
    this.#endOffset = segment.baseOffset;
  }

  async run(fileSystem: FileSystem): Promise<SegmentFindings> {
    const { path, byteSize } = this.#segment;
    for await (const part of inspectBatches(fileSystem, path, byteSize)) {
      if (this.#isTorn) break;
      if (part.kind === 'invalid') this.#onInvalidRange(part);
      else this.#onBatch(part);
    }
    this.#reportDamage(this.#context.endOffset);
    this.#totals.segments++;
    this.#totals.bytes += byteSize;
    return {
      endOffset: this.#endOffset,
      endPosition: this.#endPosition,
      firstTimestampMs: this.#firstTimestampMs,
      startsWithEmptyBatch: this.#startsWithEmptyBatch,
      maxTimestampMs: this.#maxTimestampMs,
      isCorrupt: this.#isCorrupt,
      gaps: this.#gaps,
      hasCompactedBatches: this.#hasCompactedBatches,
    };
  }

  #onInvalidRange({ position, byteLength, status, endsFile }: InvalidRange): void {
    const { isNewest, flushedOffset } = this.#context;
    const location = { path: this.#segment.path, position, offset: this.#endOffset };
    if (status === 'newer') {
      this.#findings.error('format', location, INVALID_REASONS.newer);
    } else if (isNewest && this.#endOffset >= flushedOffset) {
      // The disk may have persisted later writes first. None was acknowledged as durable, so recovery drops them all.
      this.#isTorn = true;
      if (status === 'preallocated') return;
      const message = 'torn write: the next start truncates the segment here';
      this.#findings.warning('torn-end', location, `${message}, ${this.#segment.byteSize - position} bytes`);
      return;
    } else {
      const suffix = endsFile ? 'no valid batch follows' : 'followed by a valid batch';
      const reason = INVALID_REASONS[status === 'preallocated' ? 'bad' : status];
      this.#reportDamage(0);
      this.#damage = { location, message: `${reason}: ${byteLength} bytes, ${suffix}` };
    }
    this.#isCorrupt = true;
    this.#followsCorruption = true;
  }

  #reportDamage(endOffset: number): void {
    if (this.#damage === undefined) return;
    const { location, message } = this.#damage;
    const offsets =
      endOffset > this.#endOffset ? `; offsets ${this.#endOffset} to ${endOffset - 1} are unreadable` : '';
    this.#findings.error('damaged', location, message + offsets);
    this.#damage = undefined;
  }

  #onBatch(batch: InspectedBatch): void {
    const { view, at, position, byteLength } = batch;
    const baseOffset = batchBaseOffsetAt(view, at);
    const location: FindingLocation = { path: this.#segment.path, position, offset: baseOffset };
    const lastOffset = batchLastOffsetAt(view, at);
    this.#reportDamage(baseOffset);
    this.#checkBaseOffset(baseOffset, location);
    const attributes = view.getUint16(at + BATCH_ATTRIBUTES_AT);
    const isControl = (attributes & ATTRIBUTE_CONTROL) !== 0;
    const control = isControl ? decodeControlRecord(view, at, byteLength) : undefined;
    this.#checkFrame(view, at, control, location);
    const hasRecords = this.#checkRecords(batch, location);
    this.#context.onBatch({
      baseOffset,
      position,
      endOffset: lastOffset + 1,
      endPosition: position + byteLength,
      producerId: readInt64(view, at + BATCH_PRODUCER_ID_AT),
      producerEpoch: view.getInt16(at + BATCH_PRODUCER_EPOCH_AT),
      baseSequence: view.getInt32(at + BATCH_BASE_SEQUENCE_AT),
      isTransactional: (attributes & ATTRIBUTE_TRANSACTIONAL) !== 0,
      isControl,
      aborts: (attributes & ATTRIBUTE_ABORTS) !== 0,
      control,
      maxTimestampBeforeMs: this.#maxTimestampMs,
      timeMs: hasRecords ? this.#timeOf(batch) : undefined,
    });
    if (view.getUint32(at + BATCH_RECORD_COUNT_AT) > 0)
      this.#firstTimestampMs ??= readInt64(view, at + BATCH_FIRST_TIMESTAMP_AT);
    else if (position === 0) this.#startsWithEmptyBatch = true;
    const maxTimestampMs = batchMaxTimestampAt(view, at);
    this.#maxTimestampMs = Math.max(this.#maxTimestampMs ?? maxTimestampMs, maxTimestampMs);
    this.#endOffset = Math.max(this.#endOffset, lastOffset + 1);
    this.#endPosition = position + byteLength;
    this.#followsCorruption = false;
    this.#totals.batches++;
  }

  #checkBaseOffset(baseOffset: number, location: FindingLocation): void {
    const expectedOffset = this.#endOffset;
    if (!Number.isSafeInteger(baseOffset) || baseOffset < 0) {
      this.#findings.error('batch', location, 'the base offset is outside the range 0 to 2^53 - 1');
    } else if (baseOffset < expectedOffset) {
      this.#findings.error(
        'order',
        location,
        `the batch overlaps the previous one, which ends at ${expectedOffset}`,
      );
    } else if (baseOffset > expectedOffset && !this.#followsCorruption) {
      this.#gaps.push({ position: location.position ?? 0, fromOffset: expectedOffset, toOffset: baseOffset });
    }
  }

  #checkFrame(
    view: DataView,
    at: number,
    control: ControlRecord | undefined,
    location: FindingLocation,
  ): void {
    const report = (message: string): void => this.#findings.error('batch', location, message);
    const problem = batchFrameProblem(view, at);
    if (problem !== undefined) this.#findings.error('frame', location, problem);
    const leaderEpoch = view.getUint32(at + BATCH_LEADER_EPOCH_AT);
    if (!hasEpochIn(view, at, this.#segment)) {
      const epochs = `the batch has leader epoch ${leaderEpoch}, expected ${this.#segment.leaderEpoch}`;
      this.#findings.error('leader-epoch', location, epochs);
    }
    const attributes = view.getUint16(at + BATCH_ATTRIBUTES_AT);
    if ((attributes & ~KNOWN_ATTRIBUTES) !== 0) report(`invalid batch attributes ${attributes}`);
    this.#checkControl(attributes, control, location);
    const producerId = readInt64(view, at + BATCH_PRODUCER_ID_AT);
    const producerEpoch = view.getInt16(at + BATCH_PRODUCER_EPOCH_AT);
    const baseSequence = view.getInt32(at + BATCH_BASE_SEQUENCE_AT);
    const hasNoProducer = producerId === -1 && producerEpoch === -1 && baseSequence === -1;
    const hasProducer = producerId >= 0 && producerEpoch >= 0 && baseSequence >= -1;
    if (!hasNoProducer && !hasProducer) {
      report(`invalid producer: ID ${producerId}, epoch ${producerEpoch}, sequence ${baseSequence}`);
    }
  }

  #checkControl(attributes: number, control: ControlRecord | undefined, location: FindingLocation): void {
    const report = (message: string): void => this.#findings.error('batch', location, message);
    const aborts = (attributes & ATTRIBUTE_ABORTS) !== 0;
    if (control === undefined) {
      // Control batches written before transaction markers existed can hold any value, but they never abort.
      if (aborts) report('the batch has the abort flag but no transaction marker');
      return;
    }
    const { firstOffset, stableOffset } = control;
    const offset = location.offset ?? 0;
    if (firstOffset < -1 || firstOffset >= offset)
      report(`the marker has invalid first offset ${firstOffset}`);
    if (stableOffset < 0 || stableOffset > offset + 1)
      report(`the marker has invalid last stable offset ${stableOffset}`);
  }

  #timeOf({ view, at }: InspectedBatch): number {
    this.#stamps.reset(at + BATCH_FRAME_BYTES);
    const { stamp, isTimed } = this.#stamps.scanTo(view, at + BATCH_FRAME_BYTES);
    return isTimed ? stamp / STAMPS_PER_MS : readInt64(view, at + BATCH_FIRST_TIMESTAMP_AT);
  }

  /** Returns whether the batch starts with a well-formed record that has a timestamp. */
  #checkRecords(batch: InspectedBatch, location: FindingLocation): boolean {
    const { view, at } = batch;
    const count = view.getUint32(at + BATCH_RECORD_COUNT_AT);
    const offsetCount = view.getUint32(at + BATCH_LAST_OFFSET_DELTA_AT) + 1;
    const report = (message: string): void => this.#findings.error('batch', location, message);
    if (count > offsetCount) report(`${count} records in a batch that covers ${offsetCount} offsets`);
    const isCompacted = count < offsetCount;
    if (isCompacted) this.#hasCompactedBatches = true;
    const summary = this.#readRecords(batch, isCompacted);
    if (summary === undefined) return false;
    this.#totals.records += summary.count;
    if (summary.count !== count) report(`the batch declares ${count} records but contains ${summary.count}`);
    const maxTimestampMs = batchMaxTimestampAt(view, at);
    if (maxTimestampMs !== summary.maxTimestampMs) {
      report(`the max timestamp is ${maxTimestampMs}, expected ${summary.maxTimestampMs}`);
    }
    const firstTimestampMs = readInt64(view, at + BATCH_FIRST_TIMESTAMP_AT);
    if (firstTimestampMs !== summary.firstTimestampMs) {
      report(`the first timestamp is ${firstTimestampMs}, expected ${summary.firstTimestampMs}`);
    }
    return summary.firstTimestampMs >= 0;
  }

  /** Returns undefined if a corrupt length hides the remaining frames. */
  #readRecords(batch: InspectedBatch, isCompacted: boolean): RecordSummary | undefined {
    const { view, position } = batch;
    const record = this.#record;
    const end = batch.at + batch.byteLength;
    const lastOffset = batchLastOffsetAt(view, batch.at);
    let expectedOffset = batchBaseOffsetAt(view, batch.at);
    let count = 0;
    let firstTimestampMs = -1;
    let maxTimestampMs = -1;
    for (let at = batch.at + BATCH_FRAME_BYTES; at < end; at += record.byteLength) {
      const problem = record.tryRead(view, at, end);
      const offset = end - at >= 8 ? readInt64(view, at) : expectedOffset;
      const location = { path: this.#segment.path, position: position + at - batch.at, offset };
      if (problem !== undefined) this.#findings.error('frame', location, problem);
      if (record.byteLength === 0) return undefined;
      if (isCompacted ? offset < expectedOffset || offset > lastOffset : offset !== expectedOffset) {
        this.#findings.error(
          'order',
          location,
          `the record has offset ${offset}, expected ${expectedOffset}`,
        );
      }
      expectedOffset = offset + 1;
      count++;
      if (problem !== undefined) continue;
      const timestampMs = readInt64(view, record.timestampAt);
      if (count === 1) firstTimestampMs = timestampMs;
      if (count === 1 || timestampMs > maxTimestampMs) maxTimestampMs = timestampMs;
    }
    return { count, firstTimestampMs, maxTimestampMs };
  }
}

/** Both timestamps are -1 for an empty batch. */
interface RecordSummary {
  readonly count: number;
  readonly firstTimestampMs: number;
  readonly maxTimestampMs: number;
}
