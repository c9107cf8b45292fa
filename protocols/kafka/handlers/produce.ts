// Produce. Each partition has one batch, which is decoded into the store and fails independently (KIP-467). The
// response waits for `acks`, but the connection's next Produce does not, so pipelined requests share a flush. With
// acks=0 an error closes the connection, and other requests still wait for the flush so that they see the records.
//
// A retry from an idempotent producer gets the original result once that satisfies `acks`. The log rejects sequence
// gaps and stale epochs (KIP-98). The first transactional batch in a partition is verified with the coordinator, which
// prevents hanging transactions; from version 12 the request also adds the partition (KIP-890).
//
// `timeoutMs` limits the wait for other replicas. The store's watchdog fails stalled local writes.

import assert from 'node:assert/strict';
import { freeIfLarge } from '../../../storage/base/free-buffer.ts';
import { thread } from '../../../storage/base/scheduler.ts';
import { PRODUCER_QUOTAS } from '../../access/quota-wait.ts';
import type {
  Acks,
  Appended,
  AppendRejected,
  BatchOptions,
  DelayAdmission,
  Partition,
  Published,
  RecordDraft,
  TopicView,
} from '../../port/index.ts';
import { DELAY_TOPIC } from '../../records/delay-topic.ts';
import { chargeDelayed } from '../../writes/quota.ts';
import {
  closedTopic,
  type TimestampRules,
  timestampRules,
  topicRules,
  type WriteRules,
} from '../../writes/topic-rules.ts';
import {
  authorize,
  type Call,
  CLOSE_CONNECTION,
  DeferredResponse,
  defineApi,
  NO_RESPONSE,
  type NoResponse,
  type Outcome,
} from '../api.ts';
import { APPEND_ERROR_CODES, ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { recordsErrorCode } from '../internal-errors.ts';
import { checkLeadership, leaderHint } from '../leadership.ts';
import { ProduceRequest, ProduceResponse } from '../messages/produce.ts';
import { COMPRESSION } from '../records/compression.ts';
import { DecompressionLease } from '../records/decompression-lease.ts';
import { writeDelayedRecords } from '../records/delayed-records.ts';
import { invalidRecord, RecordsError } from '../records/errors.ts';
import { checkBatchHeaders } from '../records/header-checks.ts';
import {
  ATTRIBUTES_AT,
  BASE_SEQUENCE_AT,
  BATCH_HEADER_BYTES,
  MAGIC,
  MAGIC_AT,
  PRODUCER_EPOCH_AT,
  PRODUCER_ID_AT,
  type RecordBatch,
  TRANSACTIONAL_BIT,
} from '../records/record-batch.ts';
import {
  decompressBatch,
  estimateStoredBytes,
  toBatchOptions,
  validateBatch,
  type WriteOptions,
  writeRecords,
  writeRecordsInParts,
} from '../records/record-mapping.ts';
import { indexRedirects, mayRedirect } from '../records/redirects.ts';
import { SchemaCheck } from '../records/schema-check.ts';
import type { Gap } from '../refused-batches.ts';
import { brokers } from '../requests/nodes.ts';
import { applyGuard, type GuardVerdict } from '../security/record-guard.ts';
import { PRODUCE_VERSIONS, producerErrorCode } from '../transactions/verification.ts';
import { type Verified, verifiedCode } from '../transactions/verifier.ts';

const ACKS: ReadonlyMap<number, Acks> = new Map([
  [-1, 'flushed'],
  [0, 'flushed'],
  [1, 'written'],
]);
/** First version that allows zstd (KIP-110). */
const ZSTD_VERSION_MIN = 7;
const LEADER_HINTS_SINCE_VERSION = 10;
const TOPIC_IDS_SINCE_VERSION = 13;
/** Refusals that can end between two pipelined requests. */
const TRANSIENT_CODES: ReadonlySet<number> = new Set([
  ERROR_CODES.NOT_LEADER_OR_FOLLOWER,
  ERROR_CODES.NOT_ENOUGH_REPLICAS,
  ERROR_CODES.CONCURRENT_TRANSACTIONS,
  ERROR_CODES.KAFKA_STORAGE_ERROR,
  ERROR_CODES.REQUEST_TIMED_OUT,
]);
/** Growth by decompression that a request may store before it is charged to the quota. */
const UNCHARGED_BYTES_MAX = 1024 * 1024;
/** A request with many items checks whether it must yield after this many. */
const ITEMS_PER_YIELD_CHECK = 16;
/** A request that has appended more than this checks after every item. */
const UNCHECKED_BYTES_MAX = 128 * 1024;
/**
 * A batch with this many records takes about 10 ms to decode, so that is done in slices before its append. The extra
 * copy does not pay for librdkafka's default of 10,000, but 1 MiB can hold 100,000, and more if it is compressed.
 */
const DRAFT_RECORDS_MIN = 32_768;
/** Applies while other clients send small requests. Until V8 has compiled the decoder, this many take 10 ms too. */
const BUSY_DRAFT_RECORDS_MIN = 4096;
const UNCONFIRMED: AppendRejected = { refused: 'not-leader', message: 'This node may have been deposed.' };

type PartitionData = ProduceRequest['topicData'][number]['partitionData'][number];
type PartitionResult = ProduceResponse['responses'][number]['partitionResponses'][number];

type Acknowledgement = Published | AppendRejected;

/** One partition of the request. Processing sets either `result` (an error) or `acknowledgementIndex`. */
interface ProduceItem {
  /** Undefined for an unknown topic id. */
  readonly topic: string | undefined;
  readonly data: PartitionData;
  result: PartitionResult | undefined;
  appended: Appended | undefined;
  verified: Verified | undefined;
  gap: Gap | undefined;
  logAppendTimeMs: number;
  /** Index into `ProduceState.acknowledgements`. */
  acknowledgementIndex: number;
}

interface Producer {
  readonly producerId: number;
  readonly producerEpoch: number;
}

/** An item that may be appended once its records are decompressed. */
interface CheckedItem {
  readonly state: ProduceState;
  readonly item: ProduceItem;
  readonly rules: WriteRules;
  readonly destination: Destination;
  readonly partition: Partition;
  readonly batch: RecordBatch;
  /** Set once the values have been validated. */
  schemaCheck: SchemaCheck | undefined;
  /** Set if the records have been decoded ahead of the append. */
  draft:
    | {
        readonly records: RecordDraft;
        readonly hasLogAppendTime: boolean;
        readonly hasControlHeaders: boolean;
      }
    | undefined;
  hasAwaitedRedirects: boolean;
}

/** Abandons an append, because a record must not reach the log before its entry in the index of redirects is stored. */
class PendingRedirects extends Error {
  readonly stored: Promise<unknown>;

  constructor(stored: Promise<unknown>) {
    super('The batch has a redirect that is not stored yet');
    this.stored = stored;
  }
}

/** The steps that differ between an ordinary topic and the delay topic. */
interface Destination {
  /** The records name their target topics, whose access rules and schemas apply instead of this topic's. */
  readonly hasTargets: boolean;
  /** Throws RecordsError, and appends nothing, if a record is invalid. */
  append(
    checkedItem: CheckedItem,
    recordBytes: Buffer,
    options: BatchOptions,
    timestamps: TimestampRules,
    verdict: GuardVerdict | undefined,
  ): Appended | AppendRejected;
}

const ORDINARY: Destination = { hasTargets: false, append: appendOrdinary };
const DELAYED: Destination = { hasTargets: true, append: appendDelayed };

/** State shared by the items of one request. */
interface ProduceState {
  readonly request: ProduceRequest;
  readonly call: Call;
  readonly items: readonly ProduceItem[];
  /** Undefined if the request's value is invalid. */
  readonly acks: Acks | undefined;
  /** The promises that the response waits for, in append order. Consecutive appends that share a flush share one. */
  readonly acknowledgements: Promise<Acknowledgement>[];
  /** With acks=1, these resolve when the records become visible to consumers. */
  readonly visibilityWaits: Promise<unknown>[];
  appendedBytes: number;
  appendedRecords: number;
  /** Bytes that decompression added and that the quota has not been charged for. */
  unchargedBytes: number;
  /** The previous item has stored delayed records or rejects, which can be far larger than the request. */
  hasStoredCopies: boolean;
  /** Validation or the delay queue has received views of the request, and may keep them. */
  hasSharedViews: boolean;
  throttleTimeMs: number;
}

export const produce = defineApi({
  key: 0,
  name: 'Produce',
  min: 3,
  max: 13,
  overlaps: 'same-api',
  quotas: PRODUCER_QUOTAS,
  request: ProduceRequest,
  response: ProduceResponse,
  needsSync: ({ topicData }, topics) =>
    topicData.some(({ name, topicId, partitionData }) => {
      const topic = topics.get(name) ?? topics.getById(topicId);
      return partitionData.some(({ index }) => topic?.partitions[index] === undefined);
    }),
  handle: handleProduce,
});

function handleProduce(
  request: ProduceRequest,
  call: Call,
): Outcome<ProduceResponse> | Promise<Outcome<ProduceResponse>> {
  const items: ProduceItem[] = [];
  for (const { name, topicId, partitionData } of request.topicData) {
    const topic =
      call.version >= TOPIC_IDS_SINCE_VERSION ? call.kafka.hub.topics.getById(topicId)?.name : name;
    for (const data of partitionData) items.push(createItem(topic, data));
  }
  const acks = ACKS.get(request.acks);
  const state: ProduceState = {
    request,
    call,
    items,
    acks,
    acknowledgements: [],
    visibilityWaits: [],
    appendedBytes: 0,
    appendedRecords: 0,
    unchargedBytes: 0,
    hasStoredCopies: false,
    hasSharedViews: false,
    throttleTimeMs: 0,
  };
  const pendingAdd = checkTransaction(state);
  const pendingItems =
    pendingAdd === undefined ? processItems(state, 0) : pendingAdd.then(() => processItems(state, 0));
  return pendingItems === undefined
    ? respondWhenAcknowledged(state)
    : pendingItems.then(() => respondWhenAcknowledged(state));
}

/** Adds or verifies all new partitions together, with a single coordinator request. */
function checkTransaction(state: ProduceState): Promise<unknown> | undefined {
  const { transactionalId } = state.request;
  if (transactionalId === null) return undefined;
  const mode = state.call.version >= PRODUCE_VERSIONS.implicitAddSince ? 'add' : 'verify';
  const additions: {
    readonly item: ProduceItem;
    readonly producer: Producer;
    readonly partition: Partition;
  }[] = [];
  for (const item of state.items) {
    const topic = item.topic === undefined ? undefined : state.call.kafka.hub.topics.get(item.topic);
    const partition = topic?.partitions[item.data.index];
    const producer = readTransactionalProducer(item.data.records);
    if (partition === undefined || producer === undefined || hasOpenTransaction(partition, producer))
      continue;
    if (checkItem(state, item, topic, partition) === ERROR_CODES.NONE)
      additions.push({ item, producer, partition });
  }
  const [first] = additions;
  if (first === undefined) return undefined;
  const { transactions } = state.call.kafka;
  // A request normally has one producer. Batches from any other are added separately.
  const isFirstProducer = ({ producer }: { readonly producer: Producer }): boolean =>
    producer.producerId === first.producer.producerId &&
    producer.producerEpoch === first.producer.producerEpoch;
  const add = async (producer: Producer, group: typeof additions): Promise<void> => {
    const partitions = group.map(({ partition }) => partition);
    const verified = await transactions.verifier.check({ transactionalId, ...producer }, partitions, mode);
    // Some partition is not in the transaction. Separate verifications find out which.
    if (verified.code === ERROR_CODES.TRANSACTION_ABORTABLE) return;
    for (const { item } of group) item.verified = verified;
  };
  const otherAdditions = additions.filter((addition) => !isFirstProducer(addition));
  return Promise.all([
    add(first.producer, additions.filter(isFirstProducer)),
    ...otherAdditions.map((addition) => add(addition.producer, [addition])),
  ]);
}

function needsNoVerification({ partition, batch }: CheckedItem): boolean {
  return !batch.isTransactional || hasOpenTransaction(partition, batch);
}

function hasOpenTransaction(partition: Partition, { producerId, producerEpoch }: Producer): boolean {
  return partition.transactionStart(producerId, producerEpoch) >= 0;
}

async function appendVerified(checkedItem: CheckedItem, recordBytes: Buffer): Promise<void> {
  const { state, item, partition, batch } = checkedItem;
  const { producerId, producerEpoch } = batch;
  const identity = { transactionalId: state.request.transactionalId ?? '', producerId, producerEpoch };
  const { verifier } = state.call.kafka.transactions;
  const verified = item.verified ?? (await verifier.check(identity, [partition], 'verify'));
  if (partition.reservation !== undefined) await partition.reservation;
  const code = verifiedCode(verified);
  // Append synchronously after the check, so that no marker can come in between.
  if (code === ERROR_CODES.NONE) await appendAfterRedirects(checkedItem, recordBytes);
  else item.result = transactionFailure(state, item, code);
}

function transactionFailure({ call }: ProduceState, item: ProduceItem, code: ErrorCode): PartitionResult {
  const clientCode = producerErrorCode(code, call.version, PRODUCE_VERSIONS, ERROR_CODES.NOT_ENOUGH_REPLICAS);
  const message =
    clientCode === ERROR_CODES.INVALID_TXN_STATE ? 'Partition was not added to the transaction' : null;
  return failure(item, clientCode, message);
}

function createItem(topic: string | undefined, data: PartitionData): ProduceItem {
  return {
    topic,
    data,
    result: undefined,
    appended: undefined,
    verified: undefined,
    gap: undefined,
    logAppendTimeMs: -1,
    acknowledgementIndex: -1,
  };
}

/** Processes items in order. Returns a promise only to wait for decoding, verification or backpressure. */
function processItems(state: ProduceState, startIndex: number): Promise<void> | undefined {
  const { items } = state;
  for (let index = startIndex; index < items.length; index++) {
    const pending = processItem(state, items[index] as ProduceItem);
    if (index + 1 === items.length) return pending;
    const pause = pending?.then(() => pauseBetweenItems(state, 0)) ?? pauseBetweenItems(state, index + 1);
    if (pause !== undefined) return pause.then(() => processItems(state, index + 1));
  }
  return undefined;
}

function pauseBetweenItems(state: ProduceState, itemCount: number): Promise<void> | undefined {
  const { kafka, resources } = state.call;
  if (state.appendedBytes > kafka.settings.heldBytesMax) return awaitAcknowledgements(state);
  return itemCount % ITEMS_PER_YIELD_CHECK === 0 || state.appendedBytes > UNCHECKED_BYTES_MAX
    ? resources.yieldIfDue()
    : undefined;
}

function processItem(state: ProduceState, item: ProduceItem): Promise<void> | undefined {
  if (item.result !== undefined) return undefined;
  const { call } = state;
  const quotaWait = state.hasStoredCopies ? call.throttle.waitToProduce(call, call.onCancel) : undefined;
  // The item waits only once, because throttled publishers can keep their user in debt.
  state.hasStoredCopies = false;
  if (quotaWait !== undefined) return retryAfter(quotaWait, state, item);
  const { hub } = call.kafka;
  const topic = item.topic === undefined ? undefined : hub.topics.get(item.topic);
  const partition = topic?.partitions[item.data.index];
  const errorCode = checkItem(state, item, topic, partition);
  if (errorCode !== ERROR_CODES.NONE || topic === undefined || partition === undefined) {
    item.result = failure(item, errorCode, null);
    return undefined;
  }
  try {
    const rules = topicRules(hub.settings, topic, 'produce');
    const batch = validateBatch(item.data.records, { batchBytesMax: rules.bytesMax });
    if (batch.compression === COMPRESSION.zstd && state.call.version < ZSTD_VERSION_MIN)
      throw new RecordsError('unsupported-compression', 'zstd requires Produce version 7 or later');
    if (hub.cluster.multiNode?.dataPlane.isReservedProducerId(batch.producerId))
      throw invalidRecord(`Producer id ${batch.producerId} is reserved; request one with InitProducerId`);
    const destination = topic.name === DELAY_TOPIC ? DELAYED : ORDINARY;
    const checkedItem: CheckedItem = {
      state,
      item,
      rules,
      destination,
      partition,
      batch,
      schemaCheck: undefined,
      draft: undefined,
      hasAwaitedRedirects: false,
    };
    const pending =
      batch.compression === COMPRESSION.none
        ? validateAndAppend(checkedItem, batch.bytes)
        : decompressAndAppend(checkedItem);
    return pending?.catch((error: unknown) => failItem(state, item, error));
  } catch (error) {
    failItem(state, item, error);
    return undefined;
  }
}

function validateAndAppend(checkedItem: CheckedItem, recordBytes: Buffer): Promise<void> | undefined {
  const { state, rules, destination } = checkedItem;
  const needsCheck =
    rules.isValidated ||
    destination.hasTargets ||
    (rules.validatesRedirects && mayRedirect(state.call.kafka.hub, rules.topic, recordBytes));
  return needsCheck ? appendValidated(checkedItem, recordBytes) : decodeAndAppend(checkedItem, recordBytes);
}

function appendValidated(checkedItem: CheckedItem, recordBytes: Buffer): Promise<void> | undefined {
  const { state, rules, batch } = checkedItem;
  const { kafka, principal, clientId, resources } = state.call;
  const producer = { hub: kafka.hub, principal, clientId: clientId ?? undefined, resources };
  state.hasSharedViews = true;
  const schemaCheck = new SchemaCheck(producer, rules.topic, batch, recordBytes);
  const fail = (error: unknown): never => {
    const kept = schemaCheck.reject();
    state.acknowledgements.push(...kept);
    state.hasStoredCopies ||= kept.length > 0;
    throw error;
  };
  const store = (): Promise<void> | undefined => {
    checkedItem.schemaCheck = schemaCheck;
    try {
      return decodeAndAppend(checkedItem, recordBytes)?.catch(fail);
    } catch (error) {
      return fail(error);
    }
  };
  return schemaCheck.run()?.then(store) ?? store();
}

function decodeAndAppend(checkedItem: CheckedItem, recordBytes: Buffer): Promise<void> | undefined {
  const { state, destination, batch } = checkedItem;
  const usesDraft =
    batch.recordCount >= BUSY_DRAFT_RECORDS_MIN &&
    (batch.recordCount >= DRAFT_RECORDS_MIN || thread.scheduler.hasRecentRequest) &&
    destination === ORDINARY &&
    estimateStoredBytes(batch, recordBytes) + recordBytes.length <= state.call.resources.room();
  return usesDraft ? draftAndAppend(checkedItem, recordBytes) : verifyAndAppend(checkedItem, recordBytes);
}

/** The connection's next request waits for this one, and the checks of access and sequence still run with the append. */
async function draftAndAppend(checkedItem: CheckedItem, recordBytes: Buffer): Promise<void> {
  const { kafka, resources } = checkedItem.state.call;
  const storedBytes = estimateStoredBytes(checkedItem.batch, recordBytes);
  const records = kafka.hub.draft(storedBytes, recordBytes.length);
  resources.hold(storedBytes + recordBytes.length);
  try {
    await fillDraft(checkedItem, recordBytes, records);
    await verifyAndAppend(checkedItem, recordBytes);
  } finally {
    records.release();
    resources.hold(0);
  }
}

async function fillDraft(checkedItem: CheckedItem, recordBytes: Buffer, records: RecordDraft): Promise<void> {
  const { state, rules, batch } = checkedItem;
  const timestamps = timestampRules(rules, state.call.kafka.hub.clock);
  const parts = writeRecordsInParts(
    records.writer,
    batch,
    recordBytes,
    toWriteOptions(checkedItem, timestamps),
  );
  try {
    let part = parts.next();
    for (; !part.done; part = parts.next()) await state.call.resources.yieldIfDue();
    checkedItem.draft = {
      records,
      hasLogAppendTime: timestamps.logAppendTimeMs >= 0,
      hasControlHeaders: part.value,
    };
  } catch (error) {
    // The append reports invalid records, unless it finds that the batch is a duplicate or is not authorized.
    if (!(error instanceof RecordsError)) throw error;
  }
}

function verifyAndAppend(checkedItem: CheckedItem, recordBytes: Buffer): Promise<void> | undefined {
  const { reservation } = checkedItem.partition;
  if (reservation !== undefined) return reservation.then(() => verifyAndAppend(checkedItem, recordBytes));
  if (!needsNoVerification(checkedItem)) return appendVerified(checkedItem, recordBytes);
  return appendAfterRedirects(checkedItem, recordBytes);
}

function appendAfterRedirects(checkedItem: CheckedItem, recordBytes: Buffer): Promise<void> | undefined {
  try {
    append(checkedItem, recordBytes);
    return undefined;
  } catch (error) {
    if (!(error instanceof PendingRedirects)) throw error;
    checkedItem.hasAwaitedRedirects = true;
    return error.stored.then(() => verifyAndAppend(checkedItem, recordBytes));
  }
}

/** Holds work memory from before the decompression until the append is acknowledged. */
function decompressAndAppend(checkedItem: CheckedItem): Promise<void> | undefined {
  const { state, item, batch } = checkedItem;
  const { kafka, owner } = state.call;
  const lease = new DecompressionLease(kafka.hub.memory.work, owner);
  const store = (recordBytes: Buffer): Promise<void> | undefined => {
    const quotaWait = chargeExpansion(state, recordBytes.length - (batch.end - batch.start));
    if (quotaWait !== undefined) {
      lease.release();
      return retryAfter(quotaWait, state, item);
    }
    const keep = (): void => {
      if (item.appended) lease.keepUntil(item.appended.acknowledged, recordBytes.length);
      else lease.release();
      // The codecs allocate their output. As garbage, it would cause several full collections per second.
      if (!state.hasSharedViews) freeIfLarge(recordBytes);
    };
    const pending = validateAndAppend(checkedItem, recordBytes);
    if (pending === undefined) keep();
    return pending?.then(keep);
  };
  const storeInSlice = async (recordBytes: Buffer): Promise<void> => {
    await state.call.resources.yieldIfDue();
    await store(recordBytes);
  };
  const fail = (error: unknown): never => {
    lease.release();
    throw error;
  };
  try {
    const output = decompressBatch(batch, kafka.settings.decompressedBytesMax, lease);
    if (output instanceof Promise) return output.then(storeInSlice).catch(fail);
    return (output.length > UNCHECKED_BYTES_MAX ? storeInSlice(output) : store(output))?.catch(fail);
  } catch (error) {
    return fail(error);
  }
}

/**
 * Charges the bytes that decompression added. A request is normally charged after it is served, which would let a small
 * request store any amount. Returns a wait, and charges nothing, if the batch must not be stored yet.
 */
function chargeExpansion(state: ProduceState, bytes: number): Promise<boolean> | undefined {
  const { call } = state;
  if (!call.kafka.hub.quotas.active || bytes <= 0) return undefined;
  if (state.unchargedBytes + bytes <= UNCHARGED_BYTES_MAX) {
    state.unchargedBytes += bytes;
    return undefined;
  }
  const wait = call.throttle.waitToProduce(call, call.onCancel);
  if (wait !== undefined) return wait;
  call.throttle.charge(call, state.unchargedBytes + bytes);
  state.unchargedBytes = 0;
  return undefined;
}

async function retryAfter(
  quotaWait: Promise<boolean>,
  state: ProduceState,
  item: ProduceItem,
): Promise<void> {
  if (await quotaWait) return processItem(state, item);
  for (const later of state.items.slice(state.items.indexOf(item)))
    later.result = failure(later, ERROR_CODES.REQUEST_TIMED_OUT, 'The producer is over its quota.');
}

/** Checks that do not require decoding the records. */
function checkItem(
  state: ProduceState,
  item: ProduceItem,
  topic: TopicView | undefined,
  partition: Partition | undefined,
): ErrorCode {
  if (state.acks === undefined) return ERROR_CODES.INVALID_REQUIRED_ACKS;
  if (!isTransactionAuthorized(state, item)) return ERROR_CODES.TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
  if (item.topic === undefined) return ERROR_CODES.UNKNOWN_TOPIC_ID;
  if (!authorize(state.call, 'write', 'topic', item.topic)) return ERROR_CODES.TOPIC_AUTHORIZATION_FAILED;
  if (closedTopic(state.call.kafka.hub.settings, item.topic, topic, 'produce') !== undefined)
    return ERROR_CODES.INVALID_TOPIC_EXCEPTION;
  if (topic === undefined || partition === undefined) return ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION;
  return checkLeadership(state.call.kafka.hub.cluster, partition);
}

/** Runs in the same tick as the append, because rules can change during decompression or verification. */
function checkRecordAccess(
  { state: { call }, item, destination, partition, batch }: CheckedItem,
  recordBytes: Buffer,
): PartitionResult | GuardVerdict | undefined {
  const { access } = call.kafka.hub;
  if (!access.enforced) return undefined;
  const code = ERROR_CODES.TOPIC_AUTHORIZATION_FAILED;
  if (!authorize(call, 'write', 'topic', partition.topic)) return failure(item, code, null);
  if (destination.hasTargets) return undefined;
  const guard = access.recordGuard(call.principal, partition.topic);
  const verdict = guard && applyGuard(guard, batch, recordBytes);
  if (verdict?.forbiddenTopic === undefined) return verdict;
  access.denied(call.principal, 'write', 'mqtt', verdict.forbiddenTopic);
  return failure(
    item,
    code,
    "Not authorized to publish to the MQTT topic selected by a record's key or mqtt.topic header.",
  );
}

/** Throws RecordsError, and appends nothing, if a record is invalid. */
function append(checkedItem: CheckedItem, recordBytes: Buffer): void {
  const { state, item, rules, destination, partition, batch } = checkedItem;
  const verdict = checkRecordAccess(checkedItem, recordBytes);
  if (verdict !== undefined && 'errorCode' in verdict) {
    item.result = verdict;
    return;
  }
  const { hub, refusedBatches } = state.call.kafka;
  if (batch.baseSequence > 0 && refusedBatches.isFirstMissing(partition, batch)) {
    reject(checkedItem, { refused: 'gap', message: 'Expected sequence number 0.' });
    return;
  }
  const timestamps = timestampRules(rules, hub.clock);
  const { logAppendTimeMs } = timestamps;
  let options = toBatchOptions(
    batch,
    recordBytes,
    state.acks ?? 'flushed',
    logAppendTimeMs >= 0,
    state.call.owner,
    destination === ORDINARY && checkedItem.draft === undefined ? recordBytes.length : undefined,
  );
  if (hub.cluster.multiNode !== undefined) options = withReplication(options, state.request);
  const appended = destination.append(checkedItem, recordBytes, options, timestamps, verdict);
  if (appended.refused !== undefined) {
    reject(checkedItem, appended);
    return;
  }
  if (batch.baseSequence === 0) refusedBatches.onFirstAppended(partition, batch);
  const { counters } = state.call.kafka;
  state.appendedBytes +=
    batch.compression === COMPRESSION.none ? batch.end - batch.start : recordBytes.length;
  if (appended.duplicate !== true) {
    state.appendedRecords += batch.recordCount;
    counters.recordsAppended += batch.recordCount;
    counters.bytesAppended += item.data.records?.length ?? 0;
  }
  item.appended = appended;
  item.logAppendTimeMs = appended.duplicate === true ? appended.logAppendTimeMs : logAppendTimeMs;
  item.acknowledgementIndex = pushUnlessLast(state.acknowledgements, appended.acknowledged);
  if (appended.settled !== undefined) pushUnlessLast(state.visibilityWaits, appended.settled);
}

function toWriteOptions(
  { rules, schemaCheck }: CheckedItem,
  timestamps: TimestampRules,
  verdict?: GuardVerdict,
): WriteOptions {
  return {
    logAppendTimeMs: timestamps.logAppendTimeMs,
    earliestTimestampMs: timestamps.earliestTimestampMs,
    latestTimestampMs: timestamps.latestTimestampMs,
    requireKeys: rules.requiresKey,
    confinedIndexes: verdict?.confinedIndexes,
    schemaIds: schemaCheck?.schemaIds,
  };
}

function appendOrdinary(
  checkedItem: CheckedItem,
  recordBytes: Buffer,
  options: BatchOptions,
  timestamps: TimestampRules,
  verdict: GuardVerdict | undefined,
): Appended | AppendRejected {
  const { state, rules, partition, batch, schemaCheck, draft, hasAwaitedRedirects } = checkedItem;
  const { logAppendTimeMs } = timestamps;
  const isDraftCurrent =
    draft?.hasLogAppendTime === logAppendTimeMs >= 0 && verdict?.confinedIndexes === undefined;
  const { hub } = state.call.kafka;
  const at = { partition, offset: partition.highWatermark };
  let hasControlHeaders = false;
  const appended = partition.append(options, (writer) => {
    if (isDraftCurrent) draft.records.copyTo(writer, logAppendTimeMs);
    hasControlHeaders = isDraftCurrent
      ? draft.hasControlHeaders
      : writeRecords(writer, batch, recordBytes, toWriteOptions(checkedItem, timestamps, verdict));
    if (schemaCheck?.hasPassed !== false) {
      const stored = indexRedirects(
        hub,
        rules.topic,
        at,
        batch,
        recordBytes,
        hasControlHeaders,
        hasAwaitedRedirects,
      );
      if (stored !== undefined) throw new PendingRedirects(stored);
    }
    schemaCheck?.enforce();
  });
  if (hasControlHeaders && appended.refused === undefined && appended.duplicate !== true)
    checkBatchHeaders(hub, state.call, partition.topic, batch, recordBytes);
  return appended;
}

/** The checks run inside the append, so that the retry of a stored batch cannot be refused. */
function appendDelayed(
  { state, partition, batch, schemaCheck }: CheckedItem,
  recordBytes: Buffer,
  options: BatchOptions,
): Appended | AppendRejected {
  const { call } = state;
  let admission: DelayAdmission | undefined;
  const appended = partition.append(options, (writer) => {
    admission = writeDelayedRecords(
      writer,
      { hub: call.kafka.hub, principal: call.principal, clientId: call.clientId },
      batch,
      recordBytes,
    );
    schemaCheck?.enforce();
  });
  if (appended.refused !== undefined || admission === undefined) return appended;
  admission.holdUntil(appended.settled ?? appended.acknowledged);
  chargeDelayed(call.kafka.hub.quotas, call, admission.records);
  state.hasStoredCopies = true;
  return appended;
}

/** A sequence gap can be fatal to a producer, and a deposed leader sees gaps where its successor has the batches. */
function reject({ state, item, partition, batch }: CheckedItem, rejection: AppendRejected): void {
  const { clock, cluster } = state.call.kafka.hub;
  if (rejection.refused === 'gap') item.gap = { partition, producer: batch, atMs: clock.monotonic() };
  if (rejection.refused !== 'gap' || cluster.multiNode === undefined) {
    item.result = failure(item, APPEND_ERROR_CODES[rejection.refused], rejection.message);
    return;
  }
  const confirmed = partition.confirmLeadership().then((isLeader) => (isLeader ? rejection : UNCONFIRMED));
  item.acknowledgementIndex = pushUnlessLast(state.acknowledgements, confirmed);
}

/** Only acks=all depends on other replicas. */
function withReplication(options: BatchOptions, { acks, timeoutMs }: ProduceRequest): BatchOptions {
  return acks === -1 ? { ...options, timeoutMs: Math.max(1, timeoutMs) } : { ...options, acks: 'written' };
}

function partitionOf({ kafka }: Call, { topic, data }: ProduceItem): Partition | undefined {
  return topic === undefined ? undefined : kafka.hub.topics.partition(topic, data.index);
}

function rememberRefusal(call: Call, item: ProduceItem, { errorCode }: PartitionResult): void {
  if (!TRANSIENT_CODES.has(errorCode)) return;
  const { records } = item.data;
  const partition = partitionOf(call, item);
  if (partition === undefined || !hasHeader(records)) return;
  const baseSequence = records.readInt32BE(BASE_SEQUENCE_AT);
  if (baseSequence >= 0) call.kafka.refusedBatches.add(partition, { ...readProducer(records), baseSequence });
}

/** NOT_ENOUGH_REPLICAS is retriable and means "not stored", so the producer keeps its epoch and sequence numbers. */
function withRetriableGap({ kafka }: Call, item: ProduceItem, result: PartitionResult): PartitionResult {
  const isGap = result.errorCode === ERROR_CODES.OUT_OF_ORDER_SEQUENCE_NUMBER;
  if (!isGap || item.gap === undefined || !kafka.refusedBatches.explains(item.gap)) return result;
  const message = 'An earlier batch was refused; retry the batches in order.';
  return failure(item, ERROR_CODES.NOT_ENOUGH_REPLICAS, message);
}

/** Returns the index of `value`. */
function pushUnlessLast<T>(values: T[], value: T): number {
  if (values.length === 0 || values[values.length - 1] !== value) values.push(value);
  return values.length - 1;
}

/** A transactional batch requires an authorized transactional id (KIP-98). */
function isTransactionAuthorized({ request, call }: ProduceState, { data }: ProduceItem): boolean {
  const { transactionalId } = request;
  return transactionalId === null
    ? readTransactionalProducer(data.records) === undefined
    : authorize(call, 'write', 'transactional-id', transactionalId);
}

/** Reads the producer from the header of a transactional batch that has not been validated yet. */
function readTransactionalProducer(records: Buffer | null): Producer | undefined {
  if (!hasHeader(records) || (records.readInt16BE(ATTRIBUTES_AT) & TRANSACTIONAL_BIT) === 0) return undefined;
  return readProducer(records);
}

function hasHeader(records: Buffer | null): records is Buffer {
  return records !== null && records.length >= BATCH_HEADER_BYTES && records[MAGIC_AT] === MAGIC;
}

function readProducer(records: Buffer): Producer {
  return {
    producerId: Number(records.readBigInt64BE(PRODUCER_ID_AT)),
    producerEpoch: records.readInt16BE(PRODUCER_EPOCH_AT),
  };
}

async function awaitAcknowledgements(state: ProduceState): Promise<void> {
  await Promise.all(state.acknowledgements);
  state.appendedBytes = 0;
}

/** Charges the decompressed bytes, including those of rejected batches, and returns the throttle time. */
function chargeQuota({ call, items, appendedRecords, unchargedBytes }: ProduceState): number {
  const bytes = items.reduce((sum, { data }) => sum + (data.records?.length ?? 0), unchargedBytes);
  return call.throttle.produced(call, bytes, appendedRecords);
}

/**
 * Defers the response until all appends are acknowledged. A single promise is passed on unwrapped, so that the
 * connection can recognize requests that share a flush and write their responses together.
 */
function respondWhenAcknowledged(state: ProduceState): Outcome<ProduceResponse> {
  if (state.call.kafka.hub.quotas.active) state.throttleTimeMs = chargeQuota(state);
  // The next request may be appended before this one is answered.
  for (const item of state.items)
    if (item.result !== undefined) rememberRefusal(state.call, item, item.result);
  const { call, acknowledgements, visibilityWaits, appendedBytes } = state;
  call.kafka.hub.quotas.noteWrite(call.principal, call.clientId ?? '', appendedBytes);
  const [first] = acknowledgements;
  if (first === undefined) return respond(state, []);
  const settled = visibilityWaits.length > 1 ? Promise.all(visibilityWaits) : visibilityWaits[0];
  const options = { settled, heldBytes: appendedBytes, releasesRequest: !state.hasSharedViews };
  return acknowledgements.length === 1
    ? DeferredResponse.of(first, (ack) => respond(state, [ack]), options)
    : DeferredResponse.of(Promise.all(acknowledgements), (acks) => respond(state, acks), options);
}

function respond(
  state: ProduceState,
  acknowledgements: readonly Acknowledgement[],
): ProduceResponse | NoResponse {
  const { call } = state;
  const results = state.items.map((item) => {
    const result = buildPartitionResult(item, acknowledgements);
    if (result.errorCode === ERROR_CODES.NONE) return result;
    if (item.result === undefined) rememberRefusal(call, item, result);
    return withLeaderHint(call, item, withRetriableGap(call, item, result));
  });
  if (state.request.acks === 0)
    return results.some(({ errorCode }) => errorCode !== ERROR_CODES.NONE) ? CLOSE_CONNECTION : NO_RESPONSE;
  let next = 0;
  const responses: ProduceResponse['responses'][number][] = [];
  for (const { name, topicId, partitionData } of state.request.topicData) {
    if (partitionData.length === 0) continue;
    responses.push({ name, topicId, partitionResponses: results.slice(next, next + partitionData.length) });
    next += partitionData.length;
  }
  const { throttleTimeMs } = state;
  return results.some(({ currentLeader }) => currentLeader !== undefined)
    ? { responses, throttleTimeMs, nodeEndpoints: brokers(state.call) }
    : { responses, throttleTimeMs };
}

function withLeaderHint(call: Call, item: ProduceItem, result: PartitionResult): PartitionResult {
  if (call.version < LEADER_HINTS_SINCE_VERSION) return result;
  const partition = partitionOf(call, item);
  const currentLeader = partition && leaderHint(call.kafka.hub.cluster, partition, result.errorCode);
  return currentLeader === undefined ? result : { ...result, currentLeader };
}

function buildPartitionResult(
  item: ProduceItem,
  acknowledgements: readonly Acknowledgement[],
): PartitionResult {
  const { appended, result, logAppendTimeMs } = item;
  if (result !== undefined) return result;
  const acknowledgement = acknowledgements[item.acknowledgementIndex];
  if (acknowledgement?.refused !== undefined)
    return failure(item, APPEND_ERROR_CODES[acknowledgement.refused], acknowledgement.message);
  assert(appended !== undefined && acknowledgement !== undefined, `produce to ${item.topic} has no result`);
  const { baseOffset, logStartOffset } = appended;
  return { index: item.data.index, errorCode: ERROR_CODES.NONE, baseOffset, logAppendTimeMs, logStartOffset };
}

function failItem(state: ProduceState, item: ProduceItem, error: unknown): void {
  const code = recordsErrorCode(state.call.kafka.hub, `Produce to ${item.topic}-${item.data.index}`, error);
  item.result =
    error instanceof RecordsError
      ? {
          ...failure(item, code, error.message),
          recordErrors: error.recordErrors.map(({ recordIndex, message }) => ({
            batchIndex: recordIndex,
            batchIndexErrorMessage: message,
          })),
        }
      : failure(item, code, null);
}

function failure({ data }: ProduceItem, errorCode: ErrorCode, errorMessage: string | null): PartitionResult {
  return { index: data.index, errorCode, baseOffset: -1, errorMessage };
}
