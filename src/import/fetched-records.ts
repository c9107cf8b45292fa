// Reads the batches of a fetch response as a read_committed consumer does.
import {
  BATCH_LENGTH_AT,
  checkBatchCrc,
  LEADER_EPOCH_AT,
  type RecordBatch,
  readRecordBatch,
} from '../../protocols/kafka/records/record-batch.ts';
import { resetRecordReader } from '../../protocols/kafka/records/record-mapping.ts';
import { RecordReader } from '../../protocols/kafka/records/record-reader.ts';
import type { ImportedRecords } from '../../storage/import/index.ts';

interface AbortedTransaction {
  readonly producerId: number;
  readonly firstOffset: number;
}

export interface FetchedBatch {
  readonly batch: RecordBatch;
  readonly endOffset: number;
  /** False for transaction markers, aborted batches and batches that compaction has emptied. */
  readonly isVisible: boolean;
}

/** Omits a last batch that the fetch limit has cut. @throws RecordsError */
export function splitBatches(bytes: Buffer, aborted: readonly AbortedTransaction[]): FetchedBatch[] {
  const upcoming = aborted.toSorted((a, b) => b.firstOffset - a.firstOffset);
  const abortedProducers = new Set<number>();
  const batches: FetchedBatch[] = [];
  for (let at = 0; at + LEADER_EPOCH_AT <= bytes.length;) {
    if (at + LEADER_EPOCH_AT + bytes.readInt32BE(at + BATCH_LENGTH_AT) > bytes.length) break;
    const batch = readRecordBatch(bytes, at, bytes.length);
    checkBatchCrc(batch);
    const endOffset = batch.baseOffset + batch.lastOffsetDelta + 1;
    while (upcoming.length > 0 && upcoming.at(-1)!.firstOffset < endOffset)
      abortedProducers.add(upcoming.pop()!.producerId);
    if (batch.isControl) abortedProducers.delete(batch.producerId);
    const isAborted = batch.isTransactional && abortedProducers.has(batch.producerId);
    batches.push({ batch, endOffset, isVisible: !batch.isControl && !isAborted && batch.recordCount > 0 });
    at = batch.end;
  }
  return batches;
}

export class FetchedRecords extends RecordReader implements ImportedRecords {
  readonly bytes: Buffer;
  readonly batchIsLogAppendTime: boolean;
  offset = -1;
  timestampMs = -1;
  /** The records so far whose timestamp the hub cannot store, such as one in nanoseconds. They get −1. */
  invalidTimestamps = 0;
  readonly #batch: RecordBatch;
  readonly #fromOffset: number;

  /** @param section the result of `decompressBatch` */
  constructor(batch: RecordBatch, section: Buffer, fromOffset: number) {
    super();
    this.bytes = section;
    this.batchIsLogAppendTime = batch.isLogAppendTime;
    this.#batch = batch;
    this.#fromOffset = fromOffset;
    resetRecordReader(batch, section, this);
  }

  get itemStart(): number {
    return this.headerValueStart;
  }

  get itemEnd(): number {
    return this.headerValueEnd;
  }

  nextRecord(): boolean {
    const { baseOffset, baseTimestampMs, maxTimestampMs, isLogAppendTime } = this.#batch;
    do {
      if (!this.next()) return false;
      this.offset = baseOffset + this.offsetDelta;
    } while (this.offset < this.#fromOffset);
    this.timestampMs = isLogAppendTime ? maxTimestampMs : baseTimestampMs + this.timestampDelta;
    // An unsafe base has been rounded, which makes every sum inexact.
    const isExact =
      Number.isSafeInteger(this.timestampMs) && (isLogAppendTime || Number.isSafeInteger(baseTimestampMs));
    if (!isExact || this.timestampMs < -1) {
      this.timestampMs = -1;
      this.invalidTimestamps++;
    }
    return true;
  }
}
