// Encodes a sequential consumer's next range while it processes the current response. The Java consumer fetches only
// when it has nearly run out of records, and would otherwise be idle during encoding. Only records already in the log
// are prefetched.

import type { Partition, Visibility } from '../../port/index.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { reportInternalError } from '../internal-errors.ts';
import type { EncodedRange } from './encoded-range-cache.ts';
import { encodeRanges, type FetchContext } from './encoding.ts';
import { needsRead } from './readable-end.ts';
import { type FetchItem, type FetchReadContext, readItem, releaseItem } from './reading.ts';

/** Smaller responses are cheap enough to encode on demand. */
const PREFETCH_BYTES_MIN = 64 * 1024;
const PREFETCH_BYTES_MAX = 1024 * 1024;

export interface PrefetchTarget {
  readonly partition: Partition;
  readonly upTo: Visibility;
  readonly offset: number;
  readonly bytesMax: number;
  /** The item of the preceding response. */
  readonly item: FetchItem;
}

/**
 * Predicts the consumer's next fetch, if possible. Call it for every response.
 * @param byteLength this partition's bytes in the response
 */
export function predictNextFetch(
  { rangeCache }: FetchContext,
  item: FetchItem,
  upTo: Visibility,
  {
    offset,
    byteLength,
    bytesMax,
  }: { readonly offset: number; readonly byteLength: number; readonly bytesMax: number },
): PrefetchTarget | undefined {
  const { partition, request } = item;
  // A single oversized record may exceed the limit in a response, but not in the cache.
  if (byteLength < PREFETCH_BYTES_MIN || byteLength > bytesMax) return undefined;
  if (partition === undefined || !needsRead(partition, offset, upTo)) return undefined;
  if (!rangeCache.recordFullResponse(partition, upTo, request.fetchOffset, offset)) return undefined;
  return { partition, upTo, offset, bytesMax: Math.min(bytesMax, PREFETCH_BYTES_MAX), item };
}

/** Call this after sending the preceding response, to avoid delaying it. Never rejects. */
export async function prefetch(kafka: FetchContext, target: PrefetchTarget): Promise<void> {
  const { rangeCache, encoder, cursor, hub } = kafka;
  const { partition, upTo, offset, bytesMax } = target;
  const hasRecords = !partition.deleted && needsRead(partition, offset, upTo);
  if (!hasRecords || !rangeCache.beginPrefetch(partition, upTo, offset, bytesMax)) return;
  const item = createPrefetchItem(target);
  let encoded: EncodedRange | undefined;
  try {
    const readContext: FetchReadContext = {
      items: [item],
      upTo,
      bytesMax,
      isById: false,
      cursor,
      rangeCache,
    };
    await readItem(readContext, item, bytesMax, false);
    if (item.ranges.length > 0) {
      encoder.reset();
      encoded = encodeRanges(kafka, item, { bytesMax, atLeastOne: true });
    }
  } catch (error) {
    reportInternalError(hub, `prefetching ${partition.topic}-${partition.partition}`, error);
  }
  releaseItem(item);
  rangeCache.endPrefetch(partition, upTo, { offset, bytesMax }, encoded);
}

function createPrefetchItem({ item, offset, bytesMax }: PrefetchTarget): FetchItem {
  return {
    ...item,
    request: { ...item.request, fetchOffset: offset, partitionMaxBytes: bytesMax },
    errorCode: ERROR_CODES.NONE,
    divergingEpoch: undefined,
    cachedRanges: [],
    cachedEndOffset: offset,
    ranges: [],
    leaderEpoch: -1,
    compactionCount: -1,
    emptyEndOffset: -1,
  };
}
