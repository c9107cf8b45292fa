// Fetch. Stored records are encoded as uncompressed v2 batches when the response is written, and a waiting fetch holds
// no record data. Errors are returned without waiting. A read_committed consumer receives the list of aborted
// transactions and filters records itself (KIP-98).
//
// Supports size limits (KIP-74), sessions (KIP-227), epoch checks (KIP-320, KIP-595), topic ids (KIP-516) and leader
// hints (KIP-951). Replica fetches and rack-aware reads are not supported.

import { CONSUMER_QUOTAS } from '../../access/quota-wait.ts';
import type { AbortedTransaction, Partition } from '../../port/index.ts';
import { authorize, type Call, DeferredResponse, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import type { EncodedRange } from '../fetch/encoded-range-cache.ts';
import { addAborted, encodeRanges, listContinuedAbortFirst } from '../fetch/encoding.ts';
import { predictNextFetch, prefetch } from '../fetch/prefetch.ts';
import {
  appendCachedRanges,
  type FetchItem,
  type FetchReadContext,
  hasUnreadItems,
  planMemory,
  readItems,
  readTails,
  releaseItem,
  releaseRanges,
  trimToLimit,
} from '../fetch/reading.ts';
import type { FetchedPartition, FetchSession } from '../fetch/session.ts';
import type { FetchPlan } from '../fetch/sessions.ts';
import { type WatchedPartition, waitForBytes } from '../fetch/wait.ts';
import { holdWhenRoom } from '../fetch/wait-for-room.ts';
import { checkLeadership, leaderHint } from '../leadership.ts';
import { FetchRequest, FetchResponse } from '../messages/fetch.ts';
import type { BatchEncoder } from '../records/batch-encoder.ts';
import { encodeEmptyRange } from '../records/empty-range.ts';
import { brokers } from '../requests/nodes.ts';
import { RecordChunks } from '../wire/record-chunks.ts';

const READ_COMMITTED = 1;
const ISOLATION_LEVELS: ReadonlySet<number> = new Set([0, READ_COMMITTED]);
/** The response size that an owner without room still gets. */
const SHORT_RESPONSE_BYTES = 64 * 1024;
/** A larger batch is charged to the memory budget before it is read. */
const UNRESERVED_BATCH_BYTES_MAX = 16 * 1024 * 1024;
/** A larger response is encoded partition by partition, in the scheduler's slices. */
const UNSLICED_BYTES_MAX = 2 * 1024 * 1024;
const NO_RECORDS = Buffer.alloc(0);

/** Earlier versions have no top-level error code. */
const REQUEST_ERROR_SINCE_VERSION = 7;
const SESSIONS_SINCE_VERSION = 7;
const TOPIC_IDS_SINCE_VERSION = 13;
/** First version with leader hints (KIP-951). */
const LEADER_HINTS_SINCE_VERSION = 16;

type PartitionResult = FetchResponse['responses'][number]['partitions'][number];
interface TopicResult {
  readonly topic: string;
  readonly topicId: string;
  readonly partitions: PartitionResult[];
}

interface Fetch extends FetchReadContext {
  readonly request: FetchRequest;
  readonly call: Call;
  readonly context: Exclude<FetchPlan, { readonly kind: 'rejected' }>;
  /** The version of the access rules when the request arrived. */
  readonly accessVersion: number;
  /** The partitions to read. An incremental fetch has only those that may have something new to report. */
  items: readonly FetchItem[];
  /** Lowered before a read if the owner is short of memory. */
  bytesMax: number;
  heldBytesMax: number;
  heldPerByteMax: number;
  batchBytesMax: number | undefined;
  /** These start the prefetches, after the response is sent. */
  readonly sentCallbacks: (() => void)[];
}

export const fetch = defineApi({
  key: 1,
  name: 'Fetch',
  min: 4,
  max: 17,
  quotas: CONSUMER_QUOTAS,
  request: FetchRequest,
  response: FetchResponse,
  handle: handleFetch,
});

function handleFetch(request: FetchRequest, call: Call): FetchResponse | DeferredResponse<FetchResponse> {
  const isValidIsolation = ISOLATION_LEVELS.has(request.isolationLevel);
  if (!isValidIsolation && call.version >= REQUEST_ERROR_SINCE_VERSION)
    return { errorCode: ERROR_CODES.INVALID_REQUEST, responses: [] };
  const context = call.kafka.fetchSessions.begin(request, usesTopicIds(call), call.principal.name);
  if (context.kind === 'rejected') return { errorCode: context.errorCode, responses: [] };
  const allowedBytes = call.throttle.limitFetch(call, call.kafka.settings.fetchBytesMax);
  const bytesMax = Math.max(0, Math.min(request.maxBytes, allowedBytes));
  const upTo = request.isolationLevel === READ_COMMITTED ? 'lastStable' : 'highWatermark';
  const partitions = context.kind === 'full' ? context.fetched : context.session.duePartitions(upTo);
  const items = createFetchItems(partitions, request, call);
  if (!isValidIsolation) for (const item of items) item.errorCode = ERROR_CODES.INVALID_REQUEST;
  const { cursor, rangeCache } = call.kafka;
  const isById = usesTopicIds(call);
  const fetch: Fetch = {
    request,
    call,
    context,
    upTo,
    bytesMax,
    minBytes: request.minBytes,
    heldBytes: 0,
    heldPerByteMax: 1,
    heldBytesMax: bytesMax,
    batchBytesMax: undefined,
    withheldBytes: undefined,
    items,
    cursor,
    rangeCache,
    isById,
    accessVersion: call.kafka.hub.access.version,
    sentCallbacks: [],
  };
  return DeferredResponse.of(runFetch(fetch), () => respond(fetch), { sentCallbacks: fetch.sentCallbacks });
}

/** Reads the partitions, waiting for `minBytes` if necessary. */
async function runFetch(fetch: Fetch): Promise<void> {
  const { request, call, context, upTo } = fetch;
  const session = context.kind === 'incremental' ? context.session : undefined;
  let bytes = 0;
  // A consumer that keeps up goes straight to the wait.
  if (hasUnreadItems(fetch)) {
    const tailBytes = holdTails(fetch);
    bytes = tailBytes ?? (await readWithinBudget(fetch));
    if (tailBytes === undefined && session !== undefined) addDuePartitions(fetch, session);
  }
  const { items } = fetch;
  const maxWaitMs = Math.min(request.maxWaitMs, call.kafka.settings.fetchMaxWaitMs);
  const minBytes = Math.min(request.minBytes, fetch.bytesMax);
  const mayWait =
    maxWaitMs > 0 &&
    !haveRulesChanged(fetch) &&
    (items.length > 0 || session !== undefined) &&
    items.every(isReadable);
  if (mayWait && bytes < minBytes) {
    const watched = items.map(toWatchedPartition);
    // Do not pin buffers during the wait.
    for (const item of items) releaseItem(item);
    call.resources.hold(0);
    const { hub, timings } = call.kafka;
    const outcome = await waitForBytes(hub, {
      watched,
      session,
      missingBytes: minBytes - bytes,
      maxWaitMs,
      upTo,
      cursor: fetch.cursor,
      histogram: timings.fetchWait,
      onCancel: call.onCancel,
    });
    if (outcome === 'disconnected') return;
    if (hub.cluster.multiNode !== undefined) session?.markFencedDue();
    if (session !== undefined) fetch.items = createFetchItems(session.duePartitions(upTo), request, call);
    if (holdTails(fetch) === undefined) await readWithinBudget(fetch);
  }
  if (fetch.heldBytes > UNSLICED_BYTES_MAX && fetch.items.length > 1) await encodeAhead(fetch);
  if (call.kafka.hub.cluster.multiNode !== undefined && fetch.items.some(movesConsumer))
    await Promise.all(fetch.items.filter(movesConsumer).map(confirmLeadership));
}

/** Replaces the items' stored ranges with encoded ones, which the response only has to refer to. */
async function encodeAhead(fetch: Fetch): Promise<void> {
  const { call, rangeCache, upTo } = fetch;
  let encodedBytes = 0;
  for (const item of fetch.items) {
    const { partition } = item;
    if (partition === undefined || item.ranges.length + item.cachedRanges.length === 0) continue;
    await call.resources.yieldIfDue();
    call.kafka.encoder.reset();
    const { encoded, partitionBytes } = encodeUncached(fetch, item, partition, encodedBytes);
    encodedBytes += partitionBytes;
    if (encoded.bytes.length === 0) continue;
    item.cachedRanges.push(rangeCache.offer(partition, upTo, encoded) ?? rangeCache.copyToPool(encoded));
    item.cachedEndOffset = encoded.nextOffset;
    releaseRanges(item);
  }
}

/** {@link readTails}, whose records count as the connection's until the client has read them. */
function holdTails(fetch: Fetch): number | undefined {
  const bytes = readTails(fetch);
  if (bytes !== undefined) fetch.call.resources.hold(bytes);
  return bytes;
}

/** Reads under a lease of work memory. The records then count as the connection's until the client has read them. */
async function readWithinBudget(fetch: Fetch, reservedBytes = 0): Promise<number> {
  const { kafka, owner, resources } = fetch.call;
  fetch.batchBytesMax = reservedBytes === 0 ? UNRESERVED_BATCH_BYTES_MAX : undefined;
  fetch.withheldBytes = undefined;
  const { wantedBytes, heldPerByteMax } = planMemory(fetch);
  fetch.heldPerByteMax = heldPerByteMax;
  if (wantedBytes === 0) return readItems(fetch);
  const reserved = kafka.hub.memory.work.reserve(owner, wantedBytes);
  const lease = reserved instanceof Promise ? await reserved : reserved;
  let bytes: number;
  try {
    if (reserved !== lease) await resources.yieldIfDue();
    // A smaller response is backpressure that always makes progress.
    if (reservedBytes === 0) {
      const roomBytes = Math.max(SHORT_RESPONSE_BYTES, Math.floor(resources.room() / 4));
      fetch.bytesMax = Math.min(fetch.bytesMax, roomBytes);
      // Batches above the partition limits may take the whole request limit, so that each partition gets a part.
      fetch.heldBytesMax = Math.min(Math.max(wantedBytes, fetch.bytesMax), roomBytes);
    }
    bytes = await readItems(fetch);
    resources.hold(fetch.heldBytes);
  } finally {
    lease.release();
  }
  return fetch.withheldBytes === undefined ? bytes : readOversized(fetch, fetch.withheldBytes, bytes);
}

/** Reads again, including a withheld batch. Without room for it, the response keeps the `bytes` already read. */
async function readOversized(fetch: Fetch, batchBytes: number, bytes: number): Promise<number> {
  const { call } = fetch;
  if (bytes > 0 && call.resources.room() === 0) return bytes;
  const isReserved = await holdWhenRoom(call.kafka.hub.clock, call, fetch.heldBytes + batchBytes);
  return isReserved ? readWithinBudget(fetch, batchBytes) : bytes;
}

function movesConsumer({ errorCode, divergingEpoch }: FetchItem): boolean {
  return errorCode === ERROR_CODES.OFFSET_OUT_OF_RANGE || divergingEpoch !== undefined;
}

/** A deposed leader lacks its successor's records, and must not make their consumers reset their positions. */
async function confirmLeadership(item: FetchItem): Promise<void> {
  if (!(await item.partition?.confirmLeadership())) item.errorCode = ERROR_CODES.NOT_LEADER_OR_FOLLOWER;
}

/** Adds partitions that advanced during the read. */
function addDuePartitions(fetch: Fetch, session: FetchSession): void {
  const { items, request, call } = fetch;
  const includedPartitions = new Set(items.map(({ source }) => source));
  const newPartitions = session.duePartitions(fetch.upTo).filter((source) => !includedPartitions.has(source));
  if (newPartitions.length > 0) fetch.items = [...items, ...createFetchItems(newPartitions, request, call)];
}

/** Keeps the request order, but moves partitions with errors to the end. */
function createFetchItems(
  partitions: readonly FetchedPartition[],
  request: FetchRequest,
  call: Call,
): FetchItem[] {
  const items = partitions.map((source) => createFetchItem(source, request, call));
  if (items.every(hasNoError)) return items;
  return [...items.filter(hasNoError), ...items.filter((item) => !hasNoError(item))];
}

function hasNoError({ errorCode }: FetchItem): boolean {
  return errorCode === ERROR_CODES.NONE;
}

function isReadable(item: FetchItem): boolean {
  return hasNoError(item) && item.divergingEpoch === undefined;
}

function createFetchItem(
  source: FetchedPartition,
  { replicaId, replicaState }: FetchRequest,
  call: Call,
): FetchItem {
  const { topic, request } = source;
  const name = usesTopicIds(call) ? call.kafka.hub.topics.getById(topic.topicId)?.name : topic.topic;
  const partition = name === undefined ? undefined : call.kafka.hub.topics.partition(name, request.partition);
  const item: FetchItem = {
    source,
    topic,
    request,
    partition,
    errorCode: ERROR_CODES.NONE,
    divergingEpoch: undefined,
    cachedRanges: [],
    cachedEndOffset: request.fetchOffset,
    ranges: [],
    leaderEpoch: -1,
    compactionCount: -1,
    emptyEndOffset: -1,
  };
  if (name === undefined) item.errorCode = unknownIdError(topic, call);
  else if (!authorize(call, 'read', 'topic', name)) item.errorCode = ERROR_CODES.TOPIC_AUTHORIZATION_FAILED;
  else if (partition === undefined) item.errorCode = ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION;
  else {
    item.errorCode = checkLeadership(call.kafka.hub.cluster, partition, request.currentLeaderEpoch);
    if (item.errorCode !== ERROR_CODES.NONE) return item;
    if (Math.max(replicaId, replicaState.replicaId) >= 0)
      item.errorCode = replicaFetchError(request.currentLeaderEpoch);
    else checkDivergence(item, partition);
  }
  return item;
}

/** Distinguishes a topic that was recreated during the session from an unknown one. */
function unknownIdError({ resolvedName }: FetchItem['topic'], call: Call): ErrorCode {
  const isRecreated = resolvedName !== undefined && call.kafka.hub.topics.get(resolvedName) !== undefined;
  return isRecreated ? ERROR_CODES.INCONSISTENT_TOPIC_ID : ERROR_CODES.UNKNOWN_TOPIC_ID;
}

/** Followers use the peer protocol, so a replica fetch implies stale metadata. */
function replicaFetchError(currentLeaderEpoch: number): ErrorCode {
  return currentLeaderEpoch < 0 ? ERROR_CODES.NOT_LEADER_OR_FOLLOWER : ERROR_CODES.UNKNOWN_LEADER_EPOCH;
}

/** Detects log divergence (KIP-595). A diverged consumer gets the epoch's end offset and no records. */
function checkDivergence(item: FetchItem, partition: Partition): void {
  const { lastFetchedEpoch, fetchOffset } = item.request;
  if (lastFetchedEpoch < 0) return;
  const end = partition.endOfEpoch(lastFetchedEpoch);
  const isKnownEpoch = end !== undefined && lastFetchedEpoch <= partition.leaderEpoch;
  if (!isKnownEpoch || fetchOffset < partition.logStartOffset)
    item.errorCode = ERROR_CODES.OFFSET_OUT_OF_RANGE;
  else if (end.leaderEpoch < lastFetchedEpoch || end.endOffset < fetchOffset)
    item.divergingEpoch = { epoch: end.leaderEpoch, endOffset: end.endOffset };
}

function usesTopicIds(call: Call): boolean {
  return call.version >= TOPIC_IDS_SINCE_VERSION;
}

function toWatchedPartition(item: FetchItem): WatchedPartition {
  // Only items without an error wait, and those have a partition.
  const partition = item.partition as Partition;
  const { source, request } = item;
  return {
    partition,
    source,
    fetchOffset: request.fetchOffset,
    countedUpTo: item.ranges.at(-1)?.nextOffset ?? Math.max(item.emptyEndOffset, item.cachedEndOffset),
  };
}

/** Builds the response. It refers to the shared encoder's buffer, so it must be written before any await. */
function respond(fetch: Fetch): FetchResponse {
  const { context, call, request } = fetch;
  call.kafka.encoder.reset();
  if (
    context.kind === 'incremental' &&
    !call.kafka.fetchSessions.isCurrent(context.session, request.sessionEpoch)
  ) {
    for (const item of fetch.items) releaseItem(item);
    return { errorCode: ERROR_CODES.INVALID_FETCH_SESSION_EPOCH, responses: [] };
  }
  if (haveRulesChanged(fetch)) rejectUnauthorizedItems(fetch);
  if (call.kafka.hub.cluster.multiNode !== undefined) rejectDeposedItems(fetch);
  const session = getOrOpenSession(fetch);
  let encodedBytes = 0;
  const responses: TopicResult[] = [];
  let topic: FetchItem['topic'] | undefined;
  let hasLeaderHint = false;
  for (const item of fetch.items) {
    const result = buildPartitionResult(fetch, item, encodedBytes);
    encodedBytes += result.records?.length ?? 0;
    const mustInclude = session === undefined || session.recordResult(item, item.partition, result);
    if (!mustInclude && context.kind === 'incremental') continue;
    if (item.topic === topic) responses.at(-1)?.partitions.push(result);
    else responses.push({ topic: item.topic.topic, topicId: item.topic.topicId, partitions: [result] });
    topic = item.topic;
    hasLeaderHint ||= result.currentLeader !== undefined;
  }
  const nodeEndpoints = hasLeaderHint ? brokers(call) : [];
  const throttleTimeMs = call.throttle.fetched(call, encodedBytes);
  return { throttleTimeMs, sessionId: session?.id ?? 0, responses, nodeEndpoints };
}

function haveRulesChanged({ call, accessVersion }: Fetch): boolean {
  return call.kafka.hub.access.version !== accessVersion;
}

function rejectUnauthorizedItems({ call, items }: Fetch): void {
  for (const item of items.filter(hasNoError)) {
    if (item.partition === undefined || authorize(call, 'read', 'topic', item.partition.topic)) continue;
    releaseItem(item);
    item.errorCode = ERROR_CODES.TOPIC_AUTHORIZATION_FAILED;
  }
}

/** Leadership can end during a read or wait. A follower's offsets must not make a consumer reset its position. */
function rejectDeposedItems({ call, items }: Fetch): void {
  for (const item of items) {
    const wasRead = hasNoError(item) || item.errorCode === ERROR_CODES.OFFSET_OUT_OF_RANGE;
    if (item.partition === undefined || !wasRead) continue;
    const code = checkLeadership(call.kafka.hub.cluster, item.partition, item.request.currentLeaderEpoch);
    if (code === ERROR_CODES.NONE) continue;
    releaseItem(item);
    item.errorCode = code;
  }
}

/** Returns the request's session, creating one if a full request calls for it. */
function getOrOpenSession({ context, call, upTo }: Fetch): FetchSession | undefined {
  if (context.kind === 'incremental') return context.session;
  if (!context.opensSession || call.version < SESSIONS_SINCE_VERSION) return undefined;
  return call.kafka.fetchSessions.open(context.fetched, usesTopicIds(call), call, upTo);
}

function buildPartitionResult(fetch: Fetch, item: FetchItem, encodedBytes: number): PartitionResult {
  const { partition, request, divergingEpoch } = item;
  if (item.errorCode !== ERROR_CODES.NONE || partition === undefined) return failure(fetch, item);
  const { records, abortedTransactions } = encodeItem(fetch, item, partition, encodedBytes);
  const result = {
    partitionIndex: request.partition,
    errorCode: ERROR_CODES.NONE,
    highWatermark: partition.highWatermark,
    lastStableOffset: partition.lastStableOffset,
    logStartOffset: partition.logStartOffset,
    records,
    abortedTransactions,
  };
  return divergingEpoch === undefined ? result : { ...result, divergingEpoch };
}

/** Combines the cached ranges with newly encoded records, and releases the item. */
function encodeItem(
  fetch: Fetch,
  item: FetchItem,
  partition: Partition,
  encodedBytes: number,
): Required<Pick<PartitionResult, 'records' | 'abortedTransactions'>> {
  // Fast path for idle partitions.
  if (item.cachedRanges.length === 0 && item.ranges.length === 0 && item.emptyEndOffset < 0)
    return { records: NO_RECORDS, abortedTransactions: fetch.upTo === 'lastStable' ? [] : null };
  const { encoder, counters } = fetch.call.kafka;
  const start = encoder.length;
  if (item.ranges.length === 0 && item.emptyEndOffset > item.cachedEndOffset)
    encodeEmptyRange(encoder, item.cachedEndOffset, item.emptyEndOffset);
  const { encoded, partitionBytes } = encodeUncached(fetch, item, partition, encodedBytes);
  planPrefetch(fetch, item, encoded.nextOffset, partitionBytes);
  const newCacheEntry = fetch.rangeCache.offer(partition, fetch.upTo, encoded);
  const cachedRanges =
    newCacheEntry === undefined ? item.cachedRanges : [...item.cachedRanges, newCacheEntry];
  const uncachedBytes = newCacheEntry === undefined ? uncachedFrom(encoder, start, encoded) : NO_RECORDS;
  const aborted: AbortedTransaction[] = [];
  for (let index = 0; index <= item.cachedRanges.length; index++) {
    const range = item.cachedRanges[index] ?? encoded;
    counters.recordsFetched += range.records;
    addAborted(aborted, range.aborted, range.nextOffset);
  }
  listContinuedAbortFirst(aborted, (item.cachedRanges[0] ?? encoded).bytes, item.request.fetchOffset);
  const chunks = new RecordChunks(
    cachedRanges.map((range) => range.ref),
    uncachedBytes,
  );
  // Ownership of the cached ranges passes to the response.
  item.cachedRanges = [];
  releaseItem(item);
  return {
    records: chunks,
    abortedTransactions: fetch.upTo === 'lastStable' ? aborted : null,
  };
}

/** An empty range may precede the encoded records. */
function uncachedFrom(encoder: BatchEncoder, start: number, { bytes }: EncodedRange): Buffer {
  return encoder.length - start === bytes.length ? bytes : encoder.slice(start);
}

/** Encodes the records that follow the item's cached ranges. `partitionBytes` includes those ranges. */
function encodeUncached(
  fetch: Fetch,
  item: FetchItem,
  partition: Partition,
  encodedBytes: number,
): { readonly encoded: EncodedRange; readonly partitionBytes: number } {
  const bytesMax = Math.min(item.request.partitionMaxBytes, fetch.bytesMax - encodedBytes);
  let partitionBytes = trimToLimit(item, bytesMax, encodedBytes === 0);
  if (item.ranges.length > 0) {
    // Another fetch may have cached these records since they were read.
    const bytes = appendCachedRanges(fetch, item, partition, bytesMax - partitionBytes);
    partitionBytes += bytes;
    // As in `readItem`, end on a cached range once over half of the limit is filled.
    if (bytes > 0 && 2 * partitionBytes > bytesMax && encodedBytes + partitionBytes >= fetch.minBytes)
      releaseRanges(item);
  }
  const atLeastOne = encodedBytes + partitionBytes === 0;
  const encoded = encodeRanges(fetch.call.kafka, item, { bytesMax: bytesMax - partitionBytes, atLeastOne });
  return { encoded, partitionBytes: partitionBytes + encoded.bytes.length };
}

function planPrefetch(fetch: Fetch, item: FetchItem, offset: number, byteLength: number): void {
  const { kafka } = fetch.call;
  const bytesMax = Math.min(item.request.partitionMaxBytes, fetch.bytesMax);
  const target = predictNextFetch(kafka, item, fetch.upTo, { offset, byteLength, bytesMax });
  if (target !== undefined) fetch.sentCallbacks.push(() => void prefetch(kafka, target));
}

function failure({ call }: Fetch, { request, partition, errorCode }: FetchItem): PartitionResult {
  const result = {
    partitionIndex: request.partition,
    errorCode,
    highWatermark: -1,
    abortedTransactions: null,
    records: NO_RECORDS,
  };
  if (call.version < LEADER_HINTS_SINCE_VERSION || partition === undefined) return result;
  const currentLeader = leaderHint(call.kafka.hub.cluster, partition, errorCode);
  return currentLeader === undefined ? result : { ...result, currentLeader };
}
