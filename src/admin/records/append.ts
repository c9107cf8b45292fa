// Appends records for the HTTP and embedded APIs. Each partition's records keep their order and form one atomic batch,
// or several if they exceed `max.message.bytes`.

import type {
  AppendRejected,
  DataPlane,
  Hub,
  Partition,
  Principal,
  Published,
  RecordWriter,
  TopicView,
} from '../../../protocols/port/index.ts';
import { recordAttributes } from '../../../protocols/schema-attribute.ts';
import { AdminError, type ErrorCode } from '../http/errors.ts';
import { rejectionError, requirePartition } from '../topics/errors.ts';
import type { RecordInput } from './input.ts';
import { checkSchemas } from './schema-check.ts';

export type RecordOutcome =
  | { readonly partition: number; readonly offset: number }
  | { readonly partition: number; readonly error: { readonly code: ErrorCode; readonly message: string } };

/** Upper bounds on the encoding overhead, in both the storage format and Kafka's. */
const RECORD_OVERHEAD_BYTES = 48;
const HEADER_OVERHEAD_BYTES = 12;
const BATCH_OVERHEAD_BYTES = 128;

interface SizedRecord {
  readonly input: RecordInput;
  readonly index: number;
  readonly byteLength: number;
}

/**
 * Resolves with one outcome per record, in order, once all batches are acknowledged.
 * @throws AdminError if any record is invalid; nothing is appended in that case
 */
export async function appendRecords(
  hub: Hub,
  topic: TopicView,
  inputs: readonly RecordInput[],
  principal: Principal,
): Promise<RecordOutcome[]> {
  if (topic.name === hub.settings.clientEventsTopic)
    throw new AdminError('internal_topic', `only the hub writes to topic "${topic.name}"`, {
      hint: 'it is the mqtt.client_events_topic; choose another topic',
    });
  const nowMs = hub.clock.now();
  checkRecords(topic, inputs, nowMs);
  const byPartition = groupByPartition(hub, topic, inputs);
  if (topic.config.validation !== undefined) {
    const mismatch = await checkSchemas(hub, topic, principal, inputs);
    if (mismatch !== undefined) {
      await mismatch.kept;
      throw mismatch.error;
    }
  }
  const outcomes = new Array<RecordOutcome>(inputs.length);
  const acknowledgements: Promise<void>[] = [];
  for (const [partition, records] of byPartition) {
    const appender = new PartitionAppender(hub, partition, topic, nowMs, outcomes);
    acknowledgements.push(...appender.append(records));
  }
  await Promise.all(acknowledgements);
  return outcomes;
}

/** @throws AdminError */
function checkRecords({ config }: TopicView, inputs: readonly RecordInput[], nowMs: number): void {
  const isCompacted = config.cleanupPolicy.includes('compact');
  const earliestMs = nowMs - config.messageTimestampBeforeMaxMs;
  const latestMs = nowMs + config.messageTimestampAfterMaxMs;
  for (const [index, input] of inputs.entries()) {
    const field = (name: string): string => (inputs.length === 1 ? name : `records.${index}.${name}`);
    if (isCompacted && input.key === null) throw invalidField(field('key'), 'a compacted topic needs a key');
    const { timestampMs = nowMs } = input;
    if (config.messageTimestampType === 'LogAppendTime') continue;
    if (timestampMs < earliestMs || timestampMs > latestMs)
      throw invalidField(
        field('timestampMs'),
        `${timestampMs} is outside the topic's allowed range around the current time, ${nowMs}`,
      );
  }
}

/** @throws AdminError when there is no such partition, or a record is too large for its topic */
function groupByPartition(
  hub: Hub,
  topic: TopicView,
  inputs: readonly RecordInput[],
): Map<Partition, SizedRecord[]> {
  const { length } = topic.partitions;
  // Keyless records share one partition, which preserves their order.
  const keylessPartition = hub.random.below(length);
  const byPartition = new Map<Partition, SizedRecord[]>();
  for (const [index, input] of inputs.entries()) {
    const defaultPartition = input.key === null ? keylessPartition : hub.partitionFor(input.key, length);
    const requestedPartition = input.partition ?? defaultPartition;
    // A copied record may come from a topic with more partitions. The modulo keeps each source partition in order.
    const partition = requirePartition(
      topic,
      input.isCopy ? requestedPartition % length : requestedPartition,
    );
    const byteLength = estimateRecordBytes(input);
    if (byteLength + BATCH_OVERHEAD_BYTES > topic.config.maxMessageBytes) {
      const field = inputs.length === 1 ? 'value' : `records.${index}.value`;
      const message = `${field}: a record of ${byteLength} bytes exceeds max.message.bytes`;
      throw new AdminError('payload_too_large', message, {
        field,
        hint: `limit: ${topic.config.maxMessageBytes}`,
      });
    }
    const records = byPartition.get(partition) ?? [];
    byPartition.set(partition, records);
    records.push({ input, index, byteLength });
  }
  return byPartition;
}

class PartitionAppender {
  readonly #dataPlane: DataPlane | undefined;
  readonly #partition: Partition;
  readonly #topic: TopicView;
  readonly #nowMs: number;
  readonly #outcomes: RecordOutcome[];

  constructor(hub: Hub, partition: Partition, topic: TopicView, nowMs: number, outcomes: RecordOutcome[]) {
    this.#dataPlane = hub.cluster.multiNode?.dataPlane;
    this.#partition = partition;
    this.#topic = topic;
    this.#nowMs = nowMs;
    this.#outcomes = outcomes;
  }

  /** Stops at the first rejected batch, so that later records cannot overtake it. */
  append(records: readonly SizedRecord[]): Promise<void>[] {
    const acknowledgements: Promise<void>[] = [];
    const bytesMax = this.#topic.config.maxMessageBytes;
    for (let start = 0; start < records.length; ) {
      let byteLength = BATCH_OVERHEAD_BYTES;
      let end = start;
      while (end < records.length && (end === start || byteLength + records[end]!.byteLength <= bytesMax))
        byteLength += records[end++]!.byteLength;
      const batch = records.slice(start, end);
      const appended = this.#appendBatch(batch, byteLength);
      if (!(appended instanceof Promise)) {
        this.#reject(records.slice(start), appended);
        break;
      }
      acknowledgements.push(appended.then((outcome) => this.#recordOutcomes(batch, outcome)));
      start = end;
    }
    return acknowledgements;
  }

  #appendBatch(
    batch: readonly SizedRecord[],
    byteLengthHint: number,
  ): Promise<Published | AppendRejected> | AppendRejected {
    const logAppendTime = this.#topic.config.messageTimestampType === 'LogAppendTime';
    const fill = (writer: RecordWriter): void => {
      for (const { input } of batch)
        writeRecord(writer, input, logAppendTime ? this.#nowMs : (input.timestampMs ?? this.#nowMs));
    };
    if (this.#dataPlane !== undefined)
      return this.#dataPlane.append(this.#partition, { logAppendTime, byteLengthHint }, fill);
    const appended = this.#partition.append({ acks: 'flushed', logAppendTime, byteLengthHint }, fill);
    if (appended.refused !== undefined) return appended;
    return appended.acknowledged.then((outcome) => (outcome.refused === undefined ? appended : outcome));
  }

  #recordOutcomes(batch: readonly SizedRecord[], outcome: Published | AppendRejected): void {
    if (outcome.refused !== undefined) {
      this.#reject(batch, outcome);
      return;
    }
    const { partition } = this.#partition;
    for (const [offsetDelta, { index }] of batch.entries())
      this.#outcomes[index] = { partition, offset: outcome.baseOffset! + offsetDelta };
  }

  #reject(records: readonly SizedRecord[], refused: AppendRejected): void {
    const { code, message } = rejectionError(refused);
    const { partition } = this.#partition;
    for (const { index } of records) this.#outcomes[index] = { partition, error: { code, message } };
  }
}

function writeRecord(writer: RecordWriter, input: RecordInput, timestampMs: number): void {
  const { key, value, headers } = input;
  writer.startRecord(timestampMs, key ?? EMPTY, ...byteRange(key), headers.length);
  for (const { bytes, nameEnd, isNull } of headers) {
    if (isNull) writer.header(bytes, 0, nameEnd, -1, -1);
    else writer.header(bytes, 0, nameEnd, nameEnd, bytes.length);
  }
  writer.endRecord(value ?? EMPTY, ...byteRange(value), recordAttributes(input.schemaId, input.isConfined));
}

function byteRange(bytes: Buffer | null): [start: number, end: number] {
  return bytes === null ? [-1, -1] : [0, bytes.length];
}

function estimateRecordBytes({ key, value, headers }: RecordInput): number {
  let byteLength = RECORD_OVERHEAD_BYTES + (key?.length ?? 0) + (value?.length ?? 0);
  for (const { bytes } of headers) byteLength += HEADER_OVERHEAD_BYTES + bytes.length;
  return byteLength;
}

function invalidField(field: string, reason: string): AdminError {
  return new AdminError('invalid_request', `${field}: ${reason}`, { field });
}

const EMPTY = Buffer.alloc(0);
