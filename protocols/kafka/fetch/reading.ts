// Reads the partitions of a Fetch, up to the request and partition limits. The first non-empty batch is read whatever
// its size (KIP-74); the encoder splits it if necessary. Ranges emptied by compaction are skipped and do not count
// towards `minBytes`.

import type { Partition, RecordCursor, RecordRange, Visibility } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode, READ_ERROR_CODES } from '../error-codes.ts';
import { EMPTY_RANGE_SCAN_BYTES, hasRecordFrom } from '../records/empty-range.ts';
import { SPLIT_BYTES_MIN } from '../records/record-mapping.ts';
import type { CachedRange, EncodedRangeCache, Prefetch } from './encoded-range-cache.ts';
import { needsRead, readableEndOffset } from './readable-end.ts';
import type { FetchedPartition } from './session.ts';

/** A partition of a Fetch request and the data read from it. */
export interface FetchItem extends FetchedPartition {
  /**
   * The request or session entry that this item was created from. In a fetch session, a later request may have replaced
   * its `request`.
   */
  readonly source: FetchedPartition;
  /** Undefined if the lookup failed with `errorCode`. */
  readonly partition: Partition | undefined;
  errorCode: ErrorCode;
  /** Set if the consumer has read past the end of its last leader epoch. No records are returned then. */
  divergingEpoch: { readonly epoch: number; readonly endOffset: number } | undefined;
  /** Consecutive cached ranges starting at the fetch offset. The item holds a reference to each. */
  cachedRanges: CachedRange[];
  /** End of `cachedRanges`, and the first offset that needs encoding. */
  cachedEndOffset: number;
  /** Consecutive stored ranges. The first contains at least one record to return. */
  ranges: RecordRange[];
  /** The partition's leader epoch. It and `compactionCount` are captured before `ranges` is read. */
  leaderEpoch: number;
  compactionCount: number;
  /** There are no records from the fetch offset up to this offset; -1 if nothing was skipped. */
  emptyEndOffset: number;
}

export interface FetchReadContext {
  readonly items: readonly FetchItem[];
  /** The offset at which reading stops, as set by the isolation level. */
  readonly upTo: Visibility;
  readonly bytesMax: number;
  /** Topics are named by id. */
  readonly isById: boolean;
  readonly cursor: RecordCursor;
  readonly rangeCache: EncodedRangeCache;
  /** A larger batch is not read from its file. Its size is stored in `withheldBytes` instead. */
  readonly batchBytesMax?: number | undefined;
  withheldBytes?: number | undefined;
}

/** The default `max.message.bytes`. A batch is read whole, however little the request asks for. */
const TYPICAL_BATCH_BYTES_MAX = 1024 * 1024;

/** Limit on cached ranges per partition, since each is a separate chunk of the socket write. */
const CACHED_RANGES_MAX = 32;

/** Reads the items in order, up to the request's limit. Returns the stored plus cached bytes read. */
export async function readItems(fetch: FetchReadContext): Promise<number> {
  let bytes = 0;
  for (const item of fetch.items) {
    releaseItem(item);
    if (item.errorCode !== ERROR_CODES.NONE || item.divergingEpoch !== undefined || isAtEnd(item, fetch.upTo))
      continue;
    const bytesLeft = fetch.bytesMax - bytes;
    for (let pending = pendingPrefetch(fetch, item, bytesLeft); pending !== undefined; ) {
      await pending;
      pending = pendingPrefetch(fetch, item, bytesLeft);
    }
    bytes += await readItem(fetch, item, bytesLeft, bytes > 0);
  }
  return bytes;
}

/** The prefetch in progress whose records {@link readItem} would otherwise read again. */
function pendingPrefetch(
  { rangeCache, upTo }: FetchReadContext,
  { partition, request }: FetchItem,
  bytesLeft: number,
): Prefetch | undefined {
  const maxBytes = Math.min(request.partitionMaxBytes, bytesLeft);
  if (partition === undefined || maxBytes <= 0) return undefined;
  return rangeCache.pendingPrefetch(partition, upTo, request.fetchOffset, maxBytes / 2);
}

/** The memory that {@link readItems} is expected to take; 0 if no item has records. An oversized batch can exceed it. */
export function readableBytesMax({ items, upTo, bytesMax }: FetchReadContext): number {
  let bytes = 0;
  for (const item of items) {
    if (item.errorCode === ERROR_CODES.NONE && !isAtEnd(item, upTo))
      bytes += Math.max(1, item.request.partitionMaxBytes);
  }
  return bytes === 0 ? 0 : Math.max(TYPICAL_BATCH_BYTES_MAX, Math.min(bytes, bytesMax));
}

/** @param hasBytes the response already has records, so the limits are strict (KIP-74) */
export async function readItem(
  fetch: FetchReadContext,
  item: FetchItem,
  bytesLeft: number,
  hasBytes: boolean,
): Promise<number> {
  const { partition, request } = item;
  if (partition === undefined) return 0;
  if (partition.deleted) {
    item.errorCode = fetch.isById ? ERROR_CODES.UNKNOWN_TOPIC_ID : ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION;
    return 0;
  }
  const maxBytes = Math.min(request.partitionMaxBytes, bytesLeft);
  item.leaderEpoch = partition.leaderEpoch;
  item.compactionCount = partition.compactionCount;
  let bytes = appendCachedRanges(fetch, item, partition, maxBytes);
  let offset = item.cachedEndOffset;
  // If cached ranges fill over half of the limit, stop here, so that the next fetch starts at the same offset as those
  // of other consumers.
  if (2 * bytes > maxBytes) return bytes;
  while (needsRead(partition, offset, fetch.upTo)) {
    const isFirst = !hasBytes && bytes === 0;
    if (!isFirst && bytes >= maxBytes) break;
    const isSkipping = item.ranges.length === 0 && item.emptyEndOffset >= 0;
    const readBytes = Math.max(isSkipping ? EMPTY_RANGE_SCAN_BYTES : 1, maxBytes - bytes);
    const { upTo, batchBytesMax } = fetch;
    const range = await partition.read({ offset, maxBytes: readBytes, upTo, batchBytesMax });
    if (range.refused !== undefined) {
      item.errorCode = READ_ERROR_CODES[range.refused];
      releaseItem(item);
      return 0;
    }
    const rangeBytes = range.end - range.start;
    // A batch that follows other records of the partition is left to the next fetch.
    if (bytes === 0) fetch.withheldBytes ??= range.withheldBytes;
    if (rangeBytes === 0) break;
    if (item.ranges.length === 0 && !hasRecordFrom(fetch.cursor, range, item.cachedEndOffset)) {
      range.release?.();
      offset = range.nextOffset;
      item.emptyEndOffset = offset;
      continue;
    }
    // An oversized batch counts in full towards the request's limit, which bounds the memory that one fetch holds.
    const maySplit = isFirst || (bytes === 0 && maxBytes >= SPLIT_BYTES_MIN);
    if (!maySplit && bytes + rangeBytes > maxBytes) {
      range.release?.();
      break;
    }
    item.ranges.push(range);
    bytes += rangeBytes;
    offset = range.nextOffset;
  }
  return bytes;
}

/** Appends cached ranges to the item, starting at `cachedEndOffset`. Returns the bytes added. */
export function appendCachedRanges(
  { rangeCache, upTo }: FetchReadContext,
  item: FetchItem,
  partition: Partition,
  bytesMax: number,
): number {
  const end = readableEndOffset(partition, upTo);
  let bytes = 0;
  while (item.cachedEndOffset >= partition.logStartOffset && item.cachedRanges.length < CACHED_RANGES_MAX) {
    const query = { offset: item.cachedEndOffset, end, bytesMax: bytesMax - bytes };
    const range = rangeCache.find(partition, upTo, query);
    if (range === undefined) break;
    item.cachedRanges.push(range);
    item.cachedEndOffset = range.nextOffset;
    bytes += range.bytes.length;
  }
  return bytes;
}

/**
 * Drops cached ranges that no longer fit, and all data after them. Earlier partitions may have grown when encoded.
 * @param atLeastOne the response has no records yet
 * @returns the remaining bytes
 */
export function trimToLimit(item: FetchItem, bytesMax: number, atLeastOne: boolean): number {
  let bytes = 0;
  for (const [index, range] of item.cachedRanges.entries()) {
    if (bytes + range.bytes.length > bytesMax && !(atLeastOne && index === 0)) {
      for (const excess of item.cachedRanges.splice(index)) excess.ref.release();
      item.cachedEndOffset = range.firstOffset;
      releaseRanges(item);
      break;
    }
    bytes += range.bytes.length;
  }
  return bytes;
}

/** Whether the consumer has caught up. Checking this first avoids an await for most partitions of a large session. */
function isAtEnd({ partition, request }: FetchItem, upTo: Visibility): boolean {
  return partition !== undefined && !partition.deleted && !needsRead(partition, request.fetchOffset, upTo);
}

/** Releases the item's buffers. Call it once the encoder has copied what it needs. */
export function releaseItem(item: FetchItem): void {
  for (const { ref } of item.cachedRanges) ref.release();
  item.cachedRanges = [];
  item.cachedEndOffset = item.request.fetchOffset;
  releaseRanges(item);
}

export function releaseRanges(item: FetchItem): void {
  for (const range of item.ranges) range.release?.();
  item.ranges = [];
  item.emptyEndOffset = -1;
}
