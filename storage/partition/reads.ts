// The read side of a log. Created on first use, to save memory on idle partitions.

import { basename } from 'node:path';
import type { BatchPosition, SegmentView } from '../base/log-types.ts';
import { FileRange } from '../cache/file-block.ts';
import { ChunkRange } from '../cache/tail-cache.ts';
import { BatchCursor } from '../format/batch-cursor.ts';
import { DamageGaps } from '../read/damage-gaps.ts';
import { LogReader } from '../read/log-reader.ts';
import { TimeLookup } from '../read/time-lookup.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import type { LogContext } from './log-context.ts';

export class LogReads {
  readonly byOffset: LogReader;
  readonly gaps: DamageGaps;
  readonly #log: LogContext;
  #byTime: TimeLookup | undefined;

  constructor(store: StoreContext, log: LogContext) {
    const { segments, tail, index, aborted, indexBuilder, background, partition, state } = log;
    this.#log = log;
    this.gaps = new DamageGaps(store, partition, aborted);
    this.byOffset = new LogReader(store, {
      segments,
      tail,
      index,
      aborted,
      logStartOffset: () => partition.logStartOffset,
      onBadIndex: (segment, isEntryWrong) => {
        if (state.isOpen) background.add('indexing', indexBuilder.repair(segment, isEntryWrong));
      },
      ensureOpen: () => state.ensureOpen(),
      gaps: this.gaps,
    });
  }

  /** @throws StorageError io */
  async segments(): Promise<readonly SegmentView[]> {
    const { segments, indexBuilder } = this.#log;
    const { all } = segments;
    await indexBuilder.loadTimes(all);
    return all.map((segment) =>
      describeSegment(segment, segment === segments.newest && segment.index !== undefined),
    );
  }

  /** Locates the batch below `upTo` that contains or follows `offset`. @throws as PartitionLog.read */
  async positionOf(offset: number, upTo: number): Promise<BatchPosition | undefined> {
    const range = await this.#log.partition.read(offset, 1, upTo);
    const hasLocation = range instanceof ChunkRange || range instanceof FileRange;
    const location = hasLocation && range.end > range.start ? range.location : undefined;
    if (location === undefined) return undefined;
    const cursor = new BatchCursor();
    cursor.reset(range);
    cursor.nextBatch();
    const { segment, position } = location;
    const batchPosition = {
      segmentBaseOffset: segment.baseOffset,
      file: basename(segment.path),
      position,
      byteLength: cursor.batchByteLength,
      leaderEpoch: cursor.batchLeaderEpoch,
      baseOffset: cursor.batchBaseOffset,
      lastOffset: cursor.batchLastOffset,
      recordCount: cursor.batchRecordCount,
    };
    range.release?.();
    return batchPosition;
  }

  get byTime(): TimeLookup {
    const { segments, index, indexBuilder, partition } = this.#log;
    this.#byTime ??= new TimeLookup({
      segments,
      index,
      indexBuilder,
      partition,
      readIsolated: async (offset, maxBytes, upTo) =>
        partition.readCached(offset, maxBytes, upTo) ?? this.byOffset.readIsolated(offset, maxBytes, upTo),
    });
    return this.#byTime;
  }
}

function describeSegment(segment: Segment, active: boolean): SegmentView {
  const { path, leaderEpoch, baseOffset, endOffset, byteSize, diskBytes, flushedBytes } = segment;
  const times = segment.times ?? segment.index?.times;
  return {
    file: basename(path),
    leaderEpoch,
    baseOffset,
    endOffset,
    byteSize,
    diskBytes,
    flushedBytes,
    active,
    firstTimestampMs: times?.firstTimestampMs,
    minTimestampMs: times?.minTimestampMs,
    maxTimestampMs: times?.maxTimestampMs,
  };
}
