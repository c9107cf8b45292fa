// From what a Fetch has read of a partition to the batches of its answer.

import type { AbortedTransaction } from '../../port/index.ts';
import type { KafkaContext } from '../api.ts';
import { PRODUCER_ID_AT } from '../records/record-batch.ts';
import { type EncodeOptions, encodeBatches } from '../records/record-mapping.ts';
import type { EncodedStretch } from './encoded-range-cache.ts';
import type { FetchItem } from './reading.ts';

/** What was read, behind what was encoded before. Its bytes are the encoder's until that is reset. */
export function encodeRanges(
  { encoder, cursor }: Pick<KafkaContext, 'encoder' | 'cursor'>,
  { ranges, encodedUpTo, leaderEpoch, compactionCount }: FetchItem,
  limits: Pick<EncodeOptions, 'bytesMax' | 'atLeastOne'>,
): EncodedStretch {
  const start = encoder.length;
  const aborted: AbortedTransaction[] = [];
  let records = 0;
  let nextOffset = encodedUpTo;
  for (const range of ranges) {
    if (range.nextOffset <= encodedUpTo) continue;
    const ownBytes = encoder.length - start;
    const options = {
      fromOffset: nextOffset,
      bytesMax: limits.bytesMax - ownBytes,
      atLeastOne: limits.atLeastOne && ownBytes === 0,
    };
    const encoded = encodeBatches(encoder, cursor, range, options);
    ({ nextOffset } = encoded);
    records += encoded.records;
    // The range may begin before the output. A client told of an abort whose marker it never receives would discard
    // that producer's committed records.
    const overlapping = range.aborted?.filter(({ lastOffset }) => lastOffset >= encodedUpTo);
    addAborted(aborted, overlapping, nextOffset);
    if (nextOffset < range.nextOffset) break;
  }
  const bytes = encoder.slice(start);
  return { firstOffset: encodedUpTo, nextOffset, bytes, records, aborted, leaderEpoch, compactionCount };
}

/** In the order of their first offsets. One that an earlier range overlaps too is there already. */
export function addAborted(
  aborted: AbortedTransaction[],
  more: readonly AbortedTransaction[] | undefined,
  toOffset: number,
): void {
  if (more === undefined || more.length === 0) return;
  const known = new Set(aborted.map(({ producerId, firstOffset }) => `${producerId}/${firstOffset}`));
  for (const each of more) {
    if (each.firstOffset >= toOffset || known.has(`${each.producerId}/${each.firstOffset}`)) continue;
    aborted.push(each);
  }
  aborted.sort((a, b) => a.firstOffset - b.firstOffset);
}

/**
 * Moves the aborted transaction that the first of `batches` continues to the front of the list. The protocol defines no
 * order, but kafkajs consumes one entry per record, and would otherwise deliver aborted records after each split.
 */
export function listContinuedAbortFirst(
  aborted: AbortedTransaction[],
  batches: Buffer,
  fetchOffset: number,
): void {
  if (aborted.length < 2 || batches.length === 0) return;
  const producerId = Number(batches.readBigInt64BE(PRODUCER_ID_AT));
  const index = aborted.findIndex(
    (each) => each.producerId === producerId && each.firstOffset <= fetchOffset,
  );
  if (index > 0) aborted.unshift(...aborted.splice(index, 1));
}
