// Encodes exactly the acquired records of one partition, so a share consumer receives no record that it must skip.
import type { AcquiredRun, RecordCursor, RecordOutlet, RecordRange } from '../../port/index.ts';
import { type BatchEncoder, OFFSET_DELTA_MAX } from '../records/batch-encoder.ts';
import { encodeRecordWithHeaders, PreviousHeaders } from '../records/record-headers.ts';

const NO_PRODUCER = {
  isTransactional: false,
  isControl: false,
  producerId: -1,
  producerEpoch: -1,
  baseSequence: -1,
};

interface OpenBatch {
  readonly baseOffset: number;
  readonly leaderEpoch: number;
  /** -1 for CreateTime. */
  readonly appendTimeMs: number;
}

export class BatchOutlet implements RecordOutlet {
  readonly acquired: AcquiredRun[] = [];
  readonly chunks: Buffer[] = [];
  byteLength = 0;
  recordCount = 0;
  readonly #encoder: BatchEncoder;
  readonly #cursor: RecordCursor;
  readonly #bytesMax: number;
  readonly #atLeastOne: boolean;
  #previousHeaders = new PreviousHeaders();
  #batch: OpenBatch | undefined;
  #run: { firstOffset: number; lastOffset: number; deliveryCount: number } | undefined;

  /** @param atLeastOne the first record is sent even if it exceeds `bytesMax` */
  constructor(encoder: BatchEncoder, cursor: RecordCursor, bytesMax: number, atLeastOne: boolean) {
    this.#encoder = encoder;
    this.#cursor = cursor;
    this.#bytesMax = bytesMax;
    this.#atLeastOne = atLeastOne;
  }

  open(range: RecordRange): void {
    this.#cursor.reset(range);
    this.#encoder.reset();
    this.#encoder.stage(range.bytes, range.start, range.end);
    this.#previousHeaders = new PreviousHeaders();
  }

  next(fromOffset: number): number {
    const cursor = this.#cursor;
    for (;;) {
      while (cursor.nextRecord()) if (cursor.offset >= fromOffset) return cursor.offset;
      do {
        if (!cursor.nextBatch()) return -1;
      } while (cursor.batchIsControl || cursor.batchLastOffset < fromOffset);
    }
  }

  send(deliveryCount: number): 'sent' | 'return' {
    const cursor = this.#cursor;
    const encoder = this.#encoder;
    const { offset, batchLeaderEpoch: leaderEpoch } = cursor;
    const appendTimeMs = cursor.batchIsLogAppendTime ? cursor.batchMaxTimestampMs : -1;
    const batch = this.#batch;
    const startsBatch =
      batch?.leaderEpoch !== leaderEpoch ||
      batch.appendTimeMs !== appendTimeMs ||
      offset - batch.baseOffset > OFFSET_DELTA_MAX;
    if (startsBatch) {
      this.#endBatch();
      encoder.startBatch(offset);
    }
    const isUnlimited = this.#atLeastOne && this.recordCount === 0;
    const lengthMax = isUnlimited ? Number.POSITIVE_INFINITY : this.#bytesMax - this.byteLength;
    const fits =
      cursor.headerCount === 0 && cursor.attributeCount === 0
        ? encoder.record(cursor, 0, 0, lengthMax)
        : encodeRecordWithHeaders(encoder, cursor, this.#previousHeaders, lengthMax);
    if (!fits) {
      if (startsBatch) encoder.discardBatch();
      return 'return';
    }
    if (startsBatch) this.#batch = { baseOffset: offset, leaderEpoch, appendTimeMs };
    this.recordCount++;
    if (this.#run?.lastOffset === offset - 1 && this.#run.deliveryCount === deliveryCount)
      this.#run.lastOffset = offset;
    else {
      this.#run = { firstOffset: offset, lastOffset: offset, deliveryCount };
      this.acquired.push(this.#run);
    }
    return 'sent';
  }

  close(range: RecordRange): void {
    this.#endBatch();
    // Copied, because the encoder is shared.
    this.chunks.push(Buffer.from(this.#encoder.slice(0)));
    this.byteLength += this.#encoder.length;
    range.release?.();
  }

  #endBatch(): void {
    if (this.#batch === undefined) return;
    const { leaderEpoch, appendTimeMs } = this.#batch;
    this.#encoder.endBatch(this.#run!.lastOffset, {
      ...NO_PRODUCER,
      leaderEpoch,
      isLogAppendTime: appendTimeMs >= 0,
    });
    this.#batch = undefined;
  }
}
