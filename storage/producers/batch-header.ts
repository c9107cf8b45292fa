// Reads the producer fields of a stored batch.
import { decodeControlRecord } from '../format/control-record.ts';
import {
  ATTRIBUTE_CONTROL,
  ATTRIBUTE_TRANSACTIONAL,
  BATCH_ATTRIBUTES_AT,
  BATCH_BASE_SEQUENCE_AT,
  BATCH_LAST_OFFSET_DELTA_AT,
  BATCH_PRODUCER_EPOCH_AT,
  BATCH_PRODUCER_ID_AT,
  batchBaseOffsetAt,
  batchByteLengthAt,
  batchMaxTimestampAt,
  readInt64,
} from '../format/frame.ts';
import type { ProducerBatch } from './producer-states.ts';

/** Undefined if the batch does not affect producer state. */
export function producerBatchAt(view: DataView, at: number): ProducerBatch | undefined {
  const producerId = readInt64(view, at + BATCH_PRODUCER_ID_AT);
  if (producerId < 0) return undefined;
  const isControl = isControlAt(view, at);
  const batch = {
    producerId,
    epoch: view.getInt16(at + BATCH_PRODUCER_EPOCH_AT),
    baseSequence: view.getInt32(at + BATCH_BASE_SEQUENCE_AT),
    // The original count, before any compaction.
    recordCount: view.getUint32(at + BATCH_LAST_OFFSET_DELTA_AT) + 1,
    baseOffset: batchBaseOffsetAt(view, at),
    maxTimestampMs: batchMaxTimestampAt(view, at),
    isTransactional: isTransactionalAt(view, at),
    isControl,
    coordinatorEpoch: isControl ? coordinatorEpochAt(view, at) : -1,
  };
  // A stored batch can have invalid values in these fields.
  return batch.epoch < 0 || (batch.baseSequence < 0 && !isControl) ? undefined : batch;
}

/** True for a transaction marker too. */
export function isTransactionalAt(view: DataView, at: number): boolean {
  return (view.getUint16(at + BATCH_ATTRIBUTES_AT) & ATTRIBUTE_TRANSACTIONAL) !== 0;
}

export function isControlAt(view: DataView, at: number): boolean {
  return (view.getUint16(at + BATCH_ATTRIBUTES_AT) & ATTRIBUTE_CONTROL) !== 0;
}

/** −1 if the batch is incomplete or not a transaction marker. */
function coordinatorEpochAt(view: DataView, at: number): number {
  const byteLength = batchByteLengthAt(view, at);
  if (at + byteLength > view.byteLength) return -1;
  return decodeControlRecord(view, at, byteLength)?.coordinatorEpoch ?? -1;
}
