// Encodes batches whose records already have offsets.
import { assert } from '../base/assert.ts';
import type { BatchOptions } from '../base/log-types.ts';
import { Chunk } from '../cache/tail-cache.ts';
import type { BatchCursor } from '../format/batch-cursor.ts';
import { encodeControlRecord } from '../format/control-record.ts';
import {
  ATTRIBUTE_CONTROL,
  BATCH_CHECKSUM_AT,
  BATCH_LAST_OFFSET_DELTA_AT,
  batchChecksum,
  writeInt64,
} from '../format/frame.ts';
import { type StateRecord, writeStateRecords } from '../state/state-table.ts';
import { BatchWriter } from '../write/batch-writer.ts';

export const IMPORT_LEADER_EPOCH = 0;
/** A source batch is split at this size, because readers load whole batches. */
const SPLIT_BYTES = 1024 * 1024;
const INITIAL_BYTES = 64 * 1024;
const NO_OWNER = { evict: () => {} };

/** A cursor over the records of one batch. Offsets ascend, and may have gaps. */
export type ImportedRecords = Readonly<
  Pick<
    BatchCursor,
    | 'bytes'
    | 'batchIsLogAppendTime'
    | 'nextRecord'
    | 'offset'
    | 'timestampMs'
    | 'keyStart'
    | 'keyEnd'
    | 'valueStart'
    | 'valueEnd'
    | 'headerCount'
    | 'nextHeader'
    | 'nameStart'
    | 'nameEnd'
    | 'itemStart'
    | 'itemEnd'
  >
>;

export interface ImportedBatch {
  readonly bytes: Buffer;
  readonly baseOffset: number;
  readonly endOffset: number;
  readonly maxTimestampMs: number;
}

const allocate = (byteLength: number): Chunk => new Chunk(Buffer.allocUnsafe(byteLength), NO_OWNER);

export class ImportEncoder {
  readonly #writer = new BatchWriter(allocate(INITIAL_BYTES), allocate);

  /** Keeps gaps between the offsets, as compaction does. */
  *records(records: ImportedRecords): Generator<ImportedBatch> {
    const writer = this.#writer;
    for (let hasRecord = records.nextRecord(); hasRecord;) {
      let endOffset = records.offset;
      this.#begin(endOffset, { logAppendTime: records.batchIsLogAppendTime });
      for (; hasRecord && writer.byteLength < SPLIT_BYTES; hasRecord = records.nextRecord()) {
        const { bytes, offset } = records;
        assert(offset >= endOffset, 'the offsets of a batch ascend');
        const recordAt = writer.byteLength;
        writer.startRecord(records.timestampMs, bytes, records.keyStart, records.keyEnd, records.headerCount);
        while (records.nextHeader())
          writer.header(bytes, records.nameStart, records.nameEnd, records.itemStart, records.itemEnd);
        writer.endRecord(bytes, records.valueStart, records.valueEnd, null);
        writeInt64(writer.chunk.view, recordAt, offset);
        endOffset = offset + 1;
      }
      yield this.#finish(endOffset);
    }
  }

  state(offset: number, records: readonly StateRecord[], timestampMs: number): ImportedBatch {
    this.#begin(offset, {});
    writeStateRecords(this.#writer, records, timestampMs);
    return this.#finish(offset + records.length);
  }

  /** A commit marker of producer 0 that ends no transaction. */
  marker(offset: number, timestampMs: number): ImportedBatch {
    const value = encodeControlRecord({ coordinatorEpoch: 0, firstOffset: -1, stableOffset: offset + 1 });
    this.#begin(offset, { transactional: true, producerId: 0, producerEpoch: 0 }, ATTRIBUTE_CONTROL);
    this.#writer.startRecord(timestampMs, value, -1, -1, 0);
    this.#writer.endRecord(value, 0, value.length, null);
    return this.#finish(offset + 1);
  }

  /** Every batch starts at position 0 of the chunk. */
  #begin(offset: number, options: BatchOptions, controlAttributes = 0): void {
    this.#writer.begin(this.#writer.chunk, offset, IMPORT_LEADER_EPOCH, options, controlAttributes);
  }

  #finish(endOffset: number): ImportedBatch {
    this.#writer.finish();
    const { chunk, baseOffset, nextOffset, byteLength, maxTimestampMs } = this.#writer;
    if (nextOffset < endOffset) {
      chunk.view.setUint32(BATCH_LAST_OFFSET_DELTA_AT, endOffset - 1 - baseOffset);
      chunk.view.setUint32(BATCH_CHECKSUM_AT, batchChecksum(chunk.bytes, chunk.view, 0, byteLength));
    }
    return { bytes: Buffer.from(chunk.bytes.subarray(0, byteLength)), baseOffset, endOffset, maxTimestampMs };
  }
}
