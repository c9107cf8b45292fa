// Encodes a sequential consumer's next range while it processes the current response. The Java consumer fetches only
// when it has nearly run out of records, and would otherwise be idle during encoding. Only records already in the log
// are prefetched.
//
// A fetch thread does this work if the log can lend it the file. The main thread does it otherwise, and reports any
// error that stopped the thread.

import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import type { AbortedTransaction, Hub, Partition, Visibility } from '../../port/index.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { reportInternalError } from '../internal-errors.ts';
import { type CachedRange, type EncodedRange, isSameVersion, type Prefetch } from './encoded-range-cache.ts';
import { addAborted, encodeRanges, type FetchContext } from './encoding.ts';
import { needsRead } from './readable-end.ts';
import { type FetchItem, type FetchReadContext, readItem, releaseItem } from './reading.ts';
import type { FetchThreads } from './threads.ts';

/** Smaller responses are cheap enough to encode on demand. */
const PREFETCH_BYTES_MIN = 64 * 1024;
const PREFETCH_BYTES_MAX = 1024 * 1024;
/** Bounds the stored bytes that the main thread holds for a prefetch. */
const STORED_PER_ENCODED_BYTE_MAX = 3;
/** A thread encodes the second range while the main thread sends the first. */
const THREAD_RANGES_AHEAD = 2;
/**
 * The fetch limits for which threads pay. Below them, messages between the threads cost too much. Above them, the main
 * thread would still encode most of each response.
 */
const THREAD_LIMIT_BYTES_MIN = 512 * 1024;
const THREAD_LIMIT_BYTES_MAX = THREAD_RANGES_AHEAD * PREFETCH_BYTES_MAX;

export interface PrefetchTarget {
  readonly partition: Partition;
  readonly upTo: Visibility;
  readonly offset: number;
  readonly bytesMax: number;
  /** Undefined if the main thread is to encode the range. */
  readonly threads: FetchThreads | undefined;
  /** The item of the preceding response. */
  readonly item: FetchItem;
}

/**
 * Predicts the consumer's next fetch, if possible. Call it for every response.
 * @param byteLength this partition's bytes in the response
 */
export function predictNextFetch(
  { rangeCache, fetchThreads }: FetchContext,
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
  const suitsThreads = bytesMax >= THREAD_LIMIT_BYTES_MIN && bytesMax <= THREAD_LIMIT_BYTES_MAX;
  const threads = suitsThreads ? fetchThreads : undefined;
  return { partition, upTo, offset, bytesMax: Math.min(bytesMax, PREFETCH_BYTES_MAX), threads, item };
}

/** Only one of the consumers that share a prefetch starts the range after it. */
const continuedPrefetches = new WeakSet<Prefetch>();

/** Call this after sending the preceding response, to avoid delaying it. Never rejects. */
export async function prefetch(kafka: FetchContext, target: PrefetchTarget): Promise<void> {
  const first = startPrefetch(kafka, target, { mayUseMainThread: true });
  if (target.threads === undefined || first === undefined) return void (await first);
  let continuation: Promise<CachedRange | undefined> | undefined;
  if (typeof first !== 'number') {
    if (continuedPrefetches.has(first)) return;
    continuedPrefetches.add(first);
    // The second range's offset is unknown until the first is encoded, so its job is queued as a continuation.
    continuation = encodeInThread(kafka, target, true);
  }
  const offset = await first;
  if (offset !== undefined)
    await startPrefetch(kafka, { ...target, offset }, { mayUseMainThread: false, continuation });
  (await continuation)?.ref.release();
}

interface PrefetchMeans {
  readonly mayUseMainThread: boolean;
  /** A job that probably encodes this range. Its result is borrowed. */
  readonly continuation?: Promise<CachedRange | undefined> | undefined;
}

/** Prefetches a range, unless it is cached or in progress. Returns its end offset, if prefetching can continue there. */
function startPrefetch(
  kafka: FetchContext,
  target: PrefetchTarget,
  means: PrefetchMeans,
): number | Prefetch | undefined {
  const { rangeCache } = kafka;
  const { partition, upTo, offset, bytesMax, threads } = target;
  if (partition.deleted || !needsRead(partition, offset, upTo)) return undefined;
  if (!rangeCache.beginPrefetch(partition, upTo, offset, bytesMax))
    return rangeCache.endOfRange(partition, upTo, offset);
  const running = prefetchRange(kafka, target, means);
  if (threads !== undefined) rangeCache.sharePrefetch(partition, upTo, offset, running);
  return running;
}

/** Completes a prefetch that has begun. Resolves with the range's end offset if a thread encoded it. */
async function prefetchRange(
  kafka: FetchContext,
  target: PrefetchTarget,
  { mayUseMainThread, continuation }: PrefetchMeans,
): Prefetch {
  const { rangeCache, encoder, cursor, hub } = kafka;
  const { partition, upTo, offset, bytesMax } = target;
  const item = createPrefetchItem(target);
  let fromThread = continuation && (await continuation);
  if (fromThread?.firstOffset === offset) fromThread.ref.retain();
  else fromThread = await encodeInThread(kafka, target, false);
  let encoded: EncodedRange | undefined;
  try {
    if (fromThread === undefined && mayUseMainThread) {
      const readContext: FetchReadContext = {
        items: [item],
        upTo,
        bytesMax,
        minBytes: 0,
        heldBytes: 0,
        heldBytesMax: STORED_PER_ENCODED_BYTE_MAX * bytesMax,
        heldPerByteMax: STORED_PER_ENCODED_BYTE_MAX,
        isById: false,
        cursor,
        rangeCache,
      };
      await readItem(readContext, item, bytesMax, 0);
      await yieldIfDue('fetch');
    }
    if (item.ranges.length > 0) {
      encoder.reset();
      encoded = encodeRanges(kafka, item, { bytesMax, atLeastOne: true });
    }
  } catch (error) {
    reportPrefetchError(hub, partition, error);
  }
  releaseItem(item);
  rangeCache.endPrefetch(partition, upTo, target, fromThread ?? encoded);
  fromThread?.ref.release();
  // Stop prefetching if the leader changed or the log was compacted.
  return fromThread && isSameVersion(fromThread, partition) ? fromThread.nextOffset : undefined;
}

/** Encodes the target's range, or as a continuation the one after it. The caller must release it. Never rejects. */
async function encodeInThread(
  { rangeCache, hub }: FetchContext,
  { partition, upTo, offset, bytesMax, threads }: PrefetchTarget,
  isContinuation: boolean,
): Promise<CachedRange | undefined> {
  if (threads === undefined) return undefined;
  const { leaderEpoch, compactionCount } = partition;
  const result = await partition
    .readInThread({ offset, upTo }, async (span) => {
      if (!isContinuation) return threads.encode(span, bytesMax, rangeCache.pool);
      // Without capacity the result would be discarded. Checked late, because other partitions reserve theirs first.
      if (!rangeCache.hasPrefetchCapacity(bytesMax)) return undefined;
      return threads.encodeNext(span, bytesMax, rangeCache.pool);
    })
    .catch((error: unknown) => reportPrefetchError(hub, partition, error));
  if (result === undefined) return undefined;
  const { ref, firstOffset, nextOffset, records } = result;
  const aborted: AbortedTransaction[] = [];
  addAborted(aborted, result.aborted, nextOffset);
  return { firstOffset, nextOffset, bytes: ref.bytes, ref, records, aborted, leaderEpoch, compactionCount };
}

function reportPrefetchError(hub: Hub, { topic, partition }: Partition, error: unknown): undefined {
  reportInternalError(hub, `prefetching ${topic}-${partition}`, error);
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
