// Reads a log for a restore point as a consumer would, so that no file is held and no lock is taken.
import type { OffsetRange, RecordRange } from '../base/log-types.ts';
import { yieldIfDue } from '../base/scheduler.ts';
import { readCompactionCheckpoint } from '../compaction/checkpoint.ts';
import { StorageError } from '../errors.ts';
import { emptyBatch } from '../format/empty-batch.ts';
import {
  BATCH_LEADER_EPOCH_AT,
  batchBaseOffsetAt,
  batchByteLengthAt,
  batchLastOffsetAt,
  viewOf,
} from '../format/frame.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import { encodeProducerSnapshot } from '../producers/snapshot.ts';
import { type EpochStart, epochAt, epochStarts } from '../segments/leader-epochs.ts';
import { modifiedAtMs } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';

const SLICE_BYTES = 1024 * 1024;
const SLICE_BYTES_MIN = 4096;

/** A log at one instant. */
export interface LogPosition {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  readonly startOffset: number;
  readonly endOffset: number;
  readonly leaderEpoch: number;
  /** Set if it is above `endOffset`: the next record gets at least this offset. */
  readonly usedEndOffset?: number | undefined;
  /** The leader epochs that have batches, ascending. They reveal a truncation between two points. */
  readonly epochs: readonly EpochStart[];
  /** The uncompressed size. */
  readonly byteSize: number;
  readonly compacts: boolean;
  /** Whether some of its records are unreadable, or were lost recently. */
  readonly hasDamage?: boolean;
  /** The offsets whose records the log has lost for good. The last range can lie beyond `endOffset`. */
  readonly lostRanges?: readonly OffsetRange[] | undefined;
  /** The producer snapshot at `endOffset`, if there are producers. */
  readonly producers?: { readonly base64: string; readonly stableOffset: number } | undefined;
}

/** Whole batches of one segment and leader epoch, with verified checksums. */
export interface LogSlice {
  /** The requested offset, or a higher one if the records between have been deleted. */
  readonly offset: number;
  readonly nextOffset: number;
  /** Empty only if retention or compaction has removed everything up to the requested end. */
  readonly bytes: Buffer;
  /** Whether the offsets are unreadable. `bytes` is then an empty batch. */
  readonly isDamaged: boolean;
  /** Whether `offset` begins a segment. A restore then begins one too. */
  readonly startsSegment: boolean;
  /** The time of the segment's last append. */
  readonly appendedAtMs: number;
  /** Before the read, each key had at most one record below this offset. */
  readonly cleanedOffset: number;
  /** Tombstones and transaction markers below this offset may be missing. */
  readonly purgedOffset: number;
  /** Records may be missing in favour of later ones below this offset. */
  readonly compactedOffset: number;
}

/** Reads the header of the first batch in `bytes`. */
export function describeBatch(bytes: Buffer): { readonly baseOffset: number; readonly leaderEpoch: number } {
  return {
    baseOffset: batchBaseOffsetAt(viewOf(bytes), 0),
    leaderEpoch: bytes.readUInt32BE(BATCH_LEADER_EPOCH_AT),
  };
}

/**
 * Copies the batches of one leader epoch, since a merged segment can hold several. A restore ends a segment there, so an
 * empty batch covers the offsets that compaction has removed from the epoch's end.
 * @param continuedEpoch the epoch that began before `fromOffset` and includes it, if any. It may have no batch left.
 */
function copyFirstEpoch(
  log: PartitionLog,
  range: RecordRange,
  fromOffset: number,
  continuedEpoch: number | undefined,
): Pick<LogSlice, 'bytes' | 'nextOffset'> {
  const batches = range.bytes.subarray(range.start, range.end);
  if (batches.length === 0) return { bytes: Buffer.alloc(0), nextOffset: range.nextOffset };
  const view = viewOf(batches);
  const batchEpochAt = (at: number) => view.getUint32(at + BATCH_LEADER_EPOCH_AT);
  const endBefore = (at: number) =>
    Math.min(log.endOfEpoch(batchEpochAt(at) - 1)?.endOffset ?? 0, batchBaseOffsetAt(view, at));
  const epoch = continuedEpoch !== undefined && endBefore(0) > fromOffset ? continuedEpoch : batchEpochAt(0);
  let [at, offset] = [0, fromOffset];
  for (; at < batches.length && batchEpochAt(at) === epoch; at += batchByteLengthAt(view, at))
    offset = batchLastOffsetAt(view, at) + 1;
  if (at === batches.length) return { bytes: Buffer.from(batches), nextOffset: range.nextOffset };
  const nextOffset = Math.max(offset, endBefore(at));
  const gap = nextOffset > offset ? [emptyBatch(offset, epoch, nextOffset - offset)] : [];
  return { bytes: Buffer.concat([batches.subarray(0, at), ...gap]), nextOffset };
}

/**
 * A merged segment can hold thousands of epochs, and reading the rest of it for each would take quadratic time. Its reads
 * therefore start small, and grow until they reach the next epoch.
 */
async function readFirstEpoch(
  log: PartitionLog,
  offset: number,
  endOffset: number,
): Promise<Pick<LogSlice, 'bytes' | 'nextOffset'>> {
  const { segments } = log.compacted;
  const segment = segments.at(segments.floorIndex(offset));
  const isMerged = segment?.laterEpochs !== undefined;
  const previous = isMerged && offset > segment.baseOffset ? epochAt(segment, offset - 1) : undefined;
  const continuedEpoch = previous && previous.endOffset > offset ? previous.leaderEpoch : undefined;
  const limitOffset = Math.min(endOffset, segment?.endOffset ?? endOffset);
  for (let maxBytes = isMerged ? SLICE_BYTES_MIN : SLICE_BYTES; ; maxBytes *= 4) {
    const range = await log.read(offset, maxBytes, endOffset);
    await yieldIfDue('backup');
    const copy = copyFirstEpoch(log, range, offset, continuedEpoch);
    range.release?.();
    const isComplete = copy.nextOffset < range.nextOffset || range.nextOffset >= limitOffset;
    if (isComplete || maxBytes >= SLICE_BYTES) return copy;
  }
}

export class LogSlices {
  readonly #context: StoreContext;
  /** By log, the checkpoint's offset when it was first read. It bounds what earlier processes have purged. */
  readonly #initialCleanedOffsets = new WeakMap<PartitionLog, number>();

  constructor(context: StoreContext) {
    this.#context = context;
  }

  /** @throws StorageError if the log is closed or has failed */
  position(log: PartitionLog): LogPosition {
    const { segments, state } = log.compacted;
    state.ensureWritable();
    log.sealShared();
    const { topic, topicId, partition, leaderEpoch, logEndOffset, usedEndOffset, producers } = log;
    const snapshot = producers?.size
      ? encodeProducerSnapshot(producers, leaderEpoch, logEndOffset)
      : undefined;
    return {
      topic,
      topicId,
      partition,
      startOffset: log.logStartOffset,
      endOffset: logEndOffset,
      leaderEpoch,
      usedEndOffset: usedEndOffset > logEndOffset ? usedEndOffset : undefined,
      epochs: epochStarts(segments),
      byteSize: log.byteSize,
      compacts: log.config.compacts,
      hasDamage: log.damagedSegments.length > 0 || log.losses.reported.length > 0,
      lostRanges: log.losses.lost,
      producers: snapshot && {
        base64: snapshot.bytes.toString('base64'),
        stableOffset: snapshot.stableOffset,
      },
    };
  }

  /** Flushes the log up to `endOffset` and reads the next batches below it. @throws StorageError */
  async read(log: PartitionLog, fromOffset: number, endOffset: number): Promise<LogSlice> {
    const flushError = log.flushedOffset < endOffset ? await log.flush() : undefined;
    if (flushError !== undefined) throw flushError;
    const cleanedOffset = await this.#cleanedOffset(log);
    for (;;) {
      const offset = Math.min(Math.max(fromOffset, log.logStartOffset), endOffset);
      try {
        const batches = await this.#readBatches(log, offset, endOffset);
        const { reach } = log.compacted;
        const purgedBefore = log.replica?.purgedOffset ?? this.#initialCleanedOffsets.get(log) ?? 0;
        return {
          ...batches,
          offset,
          cleanedOffset,
          purgedOffset: Math.max(purgedBefore, reach?.purgedOffset ?? 0),
          compactedOffset: Math.max(cleanedOffset, reach?.endOffset ?? 0),
        };
      } catch (error) {
        const isOvertaken = error instanceof StorageError && error.code === 'offset-out-of-range';
        if (!isOvertaken || log.logStartOffset <= offset) throw error;
      }
    }
  }

  async #cleanedOffset(log: PartitionLog): Promise<number> {
    let initial = this.#initialCleanedOffsets.get(log);
    if (initial === undefined) {
      const stored = await readCompactionCheckpoint(this.#context.fileSystem, log.directory);
      // A checkpoint past the log end is left over from a truncation.
      initial = stored.cleanedOffset > log.logEndOffset ? 0 : stored.cleanedOffset;
      this.#initialCleanedOffsets.set(log, initial);
    }
    return log.compacted.checkpoint?.cleanedOffset ?? initial;
  }

  async #readBatches(
    log: PartitionLog,
    offset: number,
    endOffset: number,
  ): Promise<Pick<LogSlice, 'bytes' | 'nextOffset' | 'isDamaged' | 'startsSegment' | 'appendedAtMs'>> {
    const { bytes, nextOffset } =
      offset < endOffset
        ? await readFirstEpoch(log, offset, endOffset)
        : { bytes: Buffer.alloc(0), nextOffset: endOffset };
    const { segments } = log.compacted;
    const segment = segments.at(segments.floorIndex(offset));
    const nowMs = this.#context.clock.now();
    const indexedAtMs = (segment?.index?.times ?? segment?.times)?.appendedAtMs;
    // The file may have been replaced since the read. A time that is too late only delays retention.
    const appendedAtMs =
      indexedAtMs ?? (segment ? await modifiedAtMs(this.#context, segment).catch(() => nowMs) : nowMs);
    return {
      bytes,
      nextOffset,
      isDamaged:
        segment?.damage?.ranges?.some((gap) => gap.offset <= offset && offset < gap.endOffset) === true,
      startsSegment: segment?.baseOffset === offset,
      appendedAtMs,
    };
  }
}
