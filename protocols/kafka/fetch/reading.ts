// Reads the partitions of a Fetch, up to the request and partition limits. The first non-empty batch is read whatever
// its size (KIP-74); the encoder splits it if necessary. Ranges emptied by compaction are skipped and do not count
// towards `minBytes`.
//
// The client's limits count encoded bytes. The memory that the stored ranges take has a separate limit.

import type { Partition, RecordCursor, RecordRange, Visibility } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode, READ_ERROR_CODES } from '../error-codes.ts';
import { EMPTY_RANGE_SCAN_BYTES, hasRecordFrom } from '../records/empty-range.ts';
import { SPLIT_BYTES_MIN } from '../records/record-mapping.ts';
import { STORED_RECORD_BYTES_MIN } from '../records/record-sizes.ts';
import type { CachedRange, EncodedRangeCache, Prefetch } from './encoded-range-cache.ts';
import { estimateEncodedSize } from './encoded-size.ts';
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
  readonly minBytes: number;
  /** The stored and cached bytes that the items hold. At most one batch exceeds `heldBytesMax`. */
  heldBytes: number;
  readonly heldBytesMax: number;
  /** An item may hold this multiple of its limit, so that the first items leave memory for the others. */
  readonly heldPerByteMax: number;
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

/** Limits on the stored bytes that a fetch reads beyond its limit: per unread record, per byte of the limit, and in total. */
const OVERHEAD_PER_RECORD_MAX = 256;
const OVERHEAD_PER_BYTE_MAX = 7;
const OVERHEAD_BYTES_MAX = 6 * 1024 * 1024;
/** The encoder copies each range into its arena, so a read is enlarged only up to this size. */
const ENLARGED_READ_BYTES_MAX = 1024 * 1024;
/** This share of a limit is not worth another read or an estimate. */
const NEGLIGIBLE_SHARE = 1 / 16;

/** Stored bytes per encoded byte in each partition's latest read. Without it, every lease would assume tiny records. */
const storedRatios = new WeakMap<Partition, number>();
const STORED_RATIO_MARGIN = 1.25;

/** Limit on cached ranges per partition, since each is a separate chunk of the socket write. */
const CACHED_RANGES_MAX = 32;

/** The most that {@link readTails} reads. Below it, the records' size matters to no limit of the hub. */
const TAIL_BYTES_MAX = 32 * 1024;

/**
 * Reads synchronously for a consumer that keeps up: the few unread records are all in the tail cache, so they need no
 * memory lease or size estimate. Returns their stored size, or undefined if the caller must use {@link readItems}.
 */
export function readTails(fetch: FetchReadContext): number | undefined {
  if (fetch.minBytes > 1) return undefined;
  const bytesMax = Math.min(TAIL_BYTES_MAX, Math.floor(fetch.bytesMax * NEGLIGIBLE_SHARE));
  let bytes = 0;
  for (const item of fetch.items) {
    if (!needsReading(item, fetch.upTo)) continue;
    const itemBytes = readTail(fetch, item, Math.min(item.request.partitionMaxBytes, bytesMax - bytes));
    if (itemBytes === undefined) {
      fetch.items.forEach(releaseItem);
      return undefined;
    }
    bytes += itemBytes;
  }
  fetch.heldBytes = bytes;
  return bytes;
}

function readTail({ upTo, cursor }: FetchReadContext, item: FetchItem, bytesMax: number): number | undefined {
  const { partition } = item;
  let offset = item.request.fetchOffset;
  if (partition === undefined || partition.deleted || offset < partition.logStartOffset) return undefined;
  const endOffset = readableEndOffset(partition, upTo);
  if (endOffset - offset > bytesMax / STORED_RECORD_BYTES_MIN) return undefined;
  item.leaderEpoch = partition.leaderEpoch;
  item.compactionCount = partition.compactionCount;
  let bytes = 0;
  do {
    const range = partition.readCached?.(offset, bytesMax - bytes, upTo);
    if (range === undefined) return undefined;
    item.ranges.push(range);
    bytes += range.end - range.start;
    if (bytes >= bytesMax || range.nextOffset <= offset) return undefined;
    offset = range.nextOffset;
  } while (offset < endOffset);
  return hasRecordFrom(cursor, item.ranges[0]!, item.request.fetchOffset) ? bytes : undefined;
}

/** Reads the items in order, up to the request's limit. Returns their estimated encoded size. */
export async function readItems(fetch: FetchReadContext): Promise<number> {
  let bytes = 0;
  fetch.heldBytes = 0;
  for (const item of fetch.items) {
    releaseItem(item);
    if (!needsReading(item, fetch.upTo)) continue;
    const bytesLeft = Math.min(fetch.bytesMax - bytes, fetch.heldBytesMax - fetch.heldBytes);
    for (let pending = pendingPrefetch(fetch, item, bytesLeft); pending !== undefined;) {
      await pending;
      pending = pendingPrefetch(fetch, item, bytesLeft);
    }
    bytes += await readItem(fetch, item, bytesLeft, bytes);
  }
  return bytes;
}

/** False if {@link readItems} would read nothing. */
export function hasUnreadItems({ items, upTo }: FetchReadContext): boolean {
  for (const item of items) if (needsReading(item, upTo)) return true;
  return false;
}

function needsReading(item: FetchItem, upTo: Visibility): boolean {
  return item.errorCode === ERROR_CODES.NONE && item.divergingEpoch === undefined && !isAtEnd(item, upTo);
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
export function planMemory({ items, upTo, bytesMax }: FetchReadContext): {
  wantedBytes: number;
  heldPerByteMax: number;
} {
  let bytes = 0;
  let unreadCount = 0;
  let storedRatio = 1;
  for (const item of items) {
    const { partition, request } = item;
    if (item.errorCode !== ERROR_CODES.NONE || partition === undefined || isAtEnd(item, upTo)) continue;
    bytes += Math.max(1, request.partitionMaxBytes);
    unreadCount += Math.max(0, readableEndOffset(partition, upTo) - request.fetchOffset);
    storedRatio = Math.max(storedRatio, storedRatios.get(partition) ?? Number.POSITIVE_INFINITY);
  }
  if (bytes === 0) return { wantedBytes: 0, heldPerByteMax: 1 };
  const limit = Math.max(1, Math.min(bytes, bytesMax));
  const overhead = Math.min(
    unreadCount * OVERHEAD_PER_RECORD_MAX,
    Math.ceil(limit * Math.min(OVERHEAD_PER_BYTE_MAX, storedRatio * STORED_RATIO_MARGIN - 1)),
    OVERHEAD_BYTES_MAX,
  );
  const wantedBytes = Math.max(TYPICAL_BATCH_BYTES_MAX, limit + overhead);
  return { wantedBytes, heldPerByteMax: wantedBytes / limit };
}

/**
 * Returns the item's estimated encoded size.
 * @param earlierBytes the size of the earlier items. If they have records, the limits are strict (KIP-74).
 */
export async function readItem(
  fetch: FetchReadContext,
  item: FetchItem,
  bytesLeft: number,
  earlierBytes: number,
): Promise<number> {
  const { partition, request } = item;
  if (partition === undefined) return 0;
  if (partition.deleted) {
    item.errorCode = fetch.isById ? ERROR_CODES.UNKNOWN_TOPIC_ID : ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION;
    return 0;
  }
  const maxBytes = Math.min(request.partitionMaxBytes, bytesLeft);
  const heldBytesMax = Math.min(
    fetch.heldBytesMax,
    fetch.heldBytes + Math.floor(maxBytes * fetch.heldPerByteMax),
  );
  item.leaderEpoch = partition.leaderEpoch;
  item.compactionCount = partition.compactionCount;
  let bytes = appendCachedRanges(fetch, item, partition, maxBytes);
  fetch.heldBytes += bytes;
  let offset = item.cachedEndOffset;
  const minBytes = fetch.minBytes - earlierBytes;
  // If cached ranges fill over half of the limit, stop here, so that the next fetch starts at the same offset as those
  // of other consumers.
  if (2 * bytes > maxBytes && bytes >= minBytes) return bytes;
  const enoughBytes = Math.min(maxBytes, Math.max(minBytes, maxBytes * (1 - NEGLIGIBLE_SHARE)));
  let storedPerEncodedByte = 1;
  let itemHeldBytes = bytes;
  while (needsRead(partition, offset, fetch.upTo)) {
    const isFirst = earlierBytes + bytes === 0;
    const roomBytes = heldBytesMax - fetch.heldBytes;
    if (!isFirst && (bytes >= enoughBytes || roomBytes <= 0)) break;
    const isSkipping = item.ranges.length === 0 && item.emptyEndOffset >= 0;
    const missingBytes = maxBytes - bytes;
    const enlargedBytes = Math.min(Math.floor(missingBytes * storedPerEncodedByte), ENLARGED_READ_BYTES_MAX);
    const wantedBytes = Math.min(roomBytes, Math.max(missingBytes, enlargedBytes));
    const readBytes = Math.max(isSkipping ? EMPTY_RANGE_SCAN_BYTES : 1, wantedBytes);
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
    // A consumer at the end of the log is usually far from every limit.
    const isSizeIrrelevant =
      minBytes <= 1 &&
      rangeBytes <= missingBytes &&
      fetch.heldBytes + rangeBytes <= fetch.bytesMax * NEGLIGIBLE_SHARE &&
      !needsRead(partition, range.nextOffset, upTo);
    const size = isSizeIrrelevant ? undefined : estimateEncodedSize(fetch.cursor, range, offset);
    const encodedBytes = size?.bytes ?? rangeBytes;
    const maySplit = isFirst || (bytes === 0 && maxBytes >= SPLIT_BYTES_MIN);
    const mayFit = rangeBytes <= wantedBytes || (encodedBytes <= missingBytes && rangeBytes <= roomBytes);
    if (!maySplit && !mayFit) {
      range.release?.();
      break;
    }
    item.ranges.push(range);
    bytes += encodedBytes;
    fetch.heldBytes += rangeBytes;
    storedPerEncodedByte = Math.min(rangeBytes / encodedBytes, 1 + OVERHEAD_PER_BYTE_MAX);
    itemHeldBytes += rangeBytes;
    offset = range.nextOffset;
    if (size === undefined) continue;
    storedRatios.set(partition, storedPerEncodedByte);
    // A read returns at least one whole batch, which would probably be discarded.
    if (itemHeldBytes >= maxBytes && bytes >= minBytes && bytes + size.batchBytesMin > maxBytes) break;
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
  for (let index = 0; index < item.cachedRanges.length; index++) {
    const range = item.cachedRanges[index]!;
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
  if (item.cachedRanges.length > 0) {
    for (const { ref } of item.cachedRanges) ref.release();
    item.cachedRanges = [];
  }
  item.cachedEndOffset = item.request.fetchOffset;
  releaseRanges(item);
}

export function releaseRanges(item: FetchItem): void {
  item.emptyEndOffset = -1;
  if (item.ranges.length === 0) return;
  for (const range of item.ranges) range.release?.();
  item.ranges = [];
}
