// Encodes stored ranges as the record batches of a Fetch response.

import type { AbortedTransaction, Hub, RecordCursor } from '../../port/index.ts';
import type { BatchEncoder } from '../records/batch-encoder.ts';
import { PRODUCER_ID_AT } from '../records/record-batch.ts';
import { type EncodeOptions, encodeBatches } from '../records/record-mapping.ts';
import type { EncodedRange, EncodedRangeCache } from './encoded-range-cache.ts';
import type { FetchItem } from './reading.ts';
import type { FetchThreads } from './threads.ts';

export interface FetchContext {
  readonly hub: Hub;
  /** Shared by all connections. Do not await between encoding and writing the response. */
  readonly encoder: BatchEncoder;
  readonly rangeCache: EncodedRangeCache;
  readonly cursor: RecordCursor;
  /** Undefined if all records are encoded on the main thread. */
  readonly fetchThreads: FetchThreads | undefined;
}

/** Encodes the records from `cachedEndOffset` on. The returned bytes are valid until the encoder is reset. */
export function encodeRanges(
  { encoder, cursor }: Pick<FetchContext, 'encoder' | 'cursor'>,
  { ranges, cachedEndOffset, leaderEpoch, compactionCount }: FetchItem,
  limits: Pick<EncodeOptions, 'bytesMax' | 'atLeastOne'>,
): EncodedRange {
  const start = encoder.length;
  const aborted: AbortedTransaction[] = [];
  let records = 0;
  let nextOffset = cachedEndOffset;
  for (const range of ranges) {
    if (range.nextOffset <= cachedEndOffset) continue;
    const partitionBytes = encoder.length - start;
    const options = {
      fromOffset: nextOffset,
      bytesMax: limits.bytesMax - partitionBytes,
      atLeastOne: limits.atLeastOne && partitionBytes === 0,
      isContinuation: partitionBytes > 0,
    };
    const encoded = encodeBatches(encoder, cursor, range, options);
    ({ nextOffset } = encoded);
    records += encoded.records;
    // Omit transactions that ended before the first encoded offset. A client told of an abort whose marker it never
    // receives would discard that producer's committed records.
    const overlapping = range.aborted?.filter(({ lastOffset }) => lastOffset >= cachedEndOffset);
    addAborted(aborted, overlapping, nextOffset);
    if (nextOffset < range.nextOffset) break;
  }
  const bytes = encoder.slice(start);
  return { firstOffset: cachedEndOffset, nextOffset, bytes, records, aborted, leaderEpoch, compactionCount };
}

/** Merges `additions` into `aborted`, without duplicates and ordered by first offset. */
export function addAborted(
  aborted: AbortedTransaction[],
  additions: readonly AbortedTransaction[] | undefined,
  toOffset: number,
): void {
  if (additions === undefined || additions.length === 0) return;
  const existingKeys = new Set(aborted.map(({ producerId, firstOffset }) => `${producerId}/${firstOffset}`));
  for (const txn of additions) {
    if (txn.firstOffset >= toOffset || existingKeys.has(`${txn.producerId}/${txn.firstOffset}`)) continue;
    aborted.push(txn);
  }
  aborted.sort((a, b) => a.firstOffset - b.firstOffset);
}

/**
 * If `batches` starts inside an aborted transaction, moves that transaction to the front of `aborted`. The protocol
 * defines no order, but kafkajs consumes one entry per record, and would otherwise deliver aborted records when a
 * transaction spans two responses.
 */
export function listContinuedAbortFirst(
  aborted: AbortedTransaction[],
  batches: Buffer,
  fetchOffset: number,
): void {
  if (aborted.length < 2 || batches.length === 0) return;
  const producerId = Number(batches.readBigInt64BE(PRODUCER_ID_AT));
  const index = aborted.findIndex((txn) => txn.producerId === producerId && txn.firstOffset <= fetchOffset);
  if (index > 0) aborted.unshift(...aborted.splice(index, 1));
}
