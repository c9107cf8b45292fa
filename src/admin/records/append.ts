// Appends records for the HTTP and embedded APIs. Each partition's records keep their order and form one atomic batch,
// or several if they exceed `max.message.bytes`.

import { mappingOf } from '../../../protocols/mapping/hub-mapping.ts';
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
import { recordAttributes } from '../../../protocols/records/schema-attribute.ts';
import { checkHeaders } from '../../../protocols/writes/header-checks.ts';
import {
  checkRecord,
  kafkaBatchBytes,
  storedBytes,
  writePlainRecord,
} from '../../../protocols/writes/plain-record.ts';
import { authorizeRecord } from '../../../protocols/writes/record-access.ts';
import {
  checkHeaderCount,
  closedTopic,
  type TimestampRules,
  timestampRules,
  topicRules,
  type WriteRefusal,
  type WriteRules,
} from '../../../protocols/writes/topic-rules.ts';
import { auditDenial } from '../http/access.ts';
import { AdminError, type ErrorCode } from '../http/errors.ts';
import { rejectionError, requirePartition } from '../topics/errors.ts';
import type { RecordInput } from './input.ts';
import { checkSchemas } from './schema-check.ts';

export type RecordOutcome =
  | { readonly partition: number; readonly offset: number }
  | { readonly partition: number; readonly error: { readonly code: ErrorCode; readonly message: string } };

/** An upper bound on a batch's frame, in both the storage format and Kafka's. */
const BATCH_OVERHEAD_BYTES = 128;

/** The error code of each refusal, and the field of the record that it concerns. */
const REFUSALS: Readonly<Record<WriteRefusal['refused'], readonly [code: ErrorCode, field?: string]>> = {
  closed: ['internal_topic'],
  forbidden: ['forbidden'],
  'no-key': ['invalid_request', 'key'],
  'too-large': ['payload_too_large', 'value'],
  'too-many-headers': ['invalid_request', 'headers'],
};

interface SizedRecord {
  readonly input: RecordInput;
  readonly index: number;
  readonly byteLength: number;
  readonly isConfined: boolean;
}

/** Records that have passed every rule but validation. */
interface AcceptedRecords {
  readonly rules: WriteRules;
  readonly timestamps: TimestampRules;
  readonly principal: Principal;
  readonly inputs: readonly RecordInput[];
  readonly byPartition: ReadonlyMap<Partition, readonly SizedRecord[]>;
}

/** Concurrent appends that share this object keep their order while one of them waits for a redirect. */
export interface AppendSequence {
  latestWait?: Promise<unknown> | undefined;
}

/** @throws AdminError if only the hub writes to the topic, which need not exist */
export function requireOpenTopic(hub: Hub, name: string, topic: TopicView | undefined): void {
  const closed = closedTopic(hub.settings, name, topic, 'client');
  if (closed !== undefined) throw refusalError(closed, String);
}

/** @throws AdminError if any record breaks a rule or names a partition that does not exist. A denial is audited. */
export function acceptRecords(
  hub: Hub,
  topic: TopicView,
  inputs: readonly RecordInput[],
  principal: Principal,
): AcceptedRecords {
  const rules = topicRules(hub.settings, topic, 'client');
  const timestamps = timestampRules(rules, hub.clock);
  const { length } = topic.partitions;
  // Keyless records share one partition, which preserves their order.
  const keylessPartition = hub.random.below(length);
  const byPartition = new Map<Partition, SizedRecord[]>();
  for (const [index, input] of inputs.entries()) {
    const field = (name: string): string => (inputs.length === 1 ? name : `records.${index}.${name}`);
    const authorized = authorizeRecord(hub.access, principal, topic.name, input);
    if (authorized.refused !== undefined)
      throw auditDenial(hub.access, principal, 'write', authorized.kind, authorized.name);
    const refusal =
      checkHeaderCount(input.headers.length) ?? checkRecord(rules, input, kafkaBatchBytes(input));
    if (refusal !== undefined)
      throw refusalError(
        refusal,
        field,
        refusal.refused === 'too-large' ? `limit: ${rules.bytesMax}` : undefined,
      );
    checkTimestamp(timestamps, input, field);
    const defaultPartition = input.key === null ? keylessPartition : hub.partitionFor(input.key, length);
    const requestedPartition = input.partition ?? defaultPartition;
    // A copied record may come from a topic with more partitions. The modulo keeps each source partition in order.
    const partition = requirePartition(
      topic,
      input.isCopy ? requestedPartition % length : requestedPartition,
    );
    byPartition
      .getOrInsert(partition, [])
      .push({ input, index, byteLength: storedBytes(input), isConfined: authorized.isConfined });
  }
  return { rules, timestamps, principal, inputs, byPartition };
}

/**
 * Resolves with one outcome per record, in order, once all batches are acknowledged.
 * @throws AdminError if any value is invalid; nothing is appended in that case
 */
export async function appendRecords(
  hub: Hub,
  accepted: AcceptedRecords,
  sequence: AppendSequence = {},
): Promise<RecordOutcome[]> {
  const { rules, principal, inputs } = accepted;
  if (rules.isValidated || rules.validatesRedirects) {
    const mismatch = await checkSchemas(hub, rules.topic, principal, inputs);
    if (mismatch !== undefined) {
      await mismatch.kept;
      throw mismatch.error;
    }
  }
  for (const input of inputs) checkHeaders(hub, { principal }, rules.topic.name, input);
  const outcomes = new Array<RecordOutcome>(inputs.length);
  const acknowledgements: Promise<void>[] = [];
  const indexed = indexRedirects(hub, accepted, sequence.latestWait);
  if (indexed !== undefined) {
    sequence.latestWait = indexed;
    await indexed;
    if (sequence.latestWait === indexed) sequence.latestWait = undefined;
  }
  for (const [partition, records] of accepted.byPartition)
    acknowledgements.push(...new PartitionAppender(hub, partition, accepted, outcomes).append(records));
  await Promise.all(acknowledgements);
  return outcomes;
}

/** Returns what the append must wait for, so that no crash separates a record from its redirect. */
function indexRedirects(
  hub: Hub,
  { rules, byPartition }: AcceptedRecords,
  earlier: Promise<unknown> | undefined,
): Promise<unknown> | undefined {
  const waits = new Set([earlier]);
  for (const [partition, records] of byPartition)
    for (const { input } of records) waits.add(mappingOf(hub).indexRecord(rules.topic, partition, input));
  waits.delete(undefined);
  return waits.size === 0 ? undefined : Promise.all(waits);
}

type FieldPath = (name: string) => string;

function checkTimestamp(rules: TimestampRules, { timestampMs }: RecordInput, path: FieldPath): void {
  if (timestampMs === undefined || rules.logAppendTimeMs >= 0) return;
  if (timestampMs >= rules.earliestTimestampMs && timestampMs <= rules.latestTimestampMs) return;
  const field = path('timestampMs');
  const reason = `${timestampMs} is outside the topic's allowed range around the current time, ${rules.nowMs}`;
  throw new AdminError('invalid_request', `${field}: ${reason}`, { field });
}

function refusalError({ refused, message }: WriteRefusal, path: FieldPath, hint?: string): AdminError {
  const [code, name] = REFUSALS[refused];
  if (name === undefined) return new AdminError(code, message, { hint: 'choose another topic' });
  return new AdminError(code, `${path(name)}: ${message}`, { field: path(name), hint });
}

class PartitionAppender {
  readonly #dataPlane: DataPlane | undefined;
  readonly #partition: Partition;
  readonly #accepted: AcceptedRecords;
  readonly #outcomes: RecordOutcome[];

  constructor(hub: Hub, partition: Partition, accepted: AcceptedRecords, outcomes: RecordOutcome[]) {
    this.#dataPlane = hub.cluster.multiNode?.dataPlane;
    this.#partition = partition;
    this.#accepted = accepted;
    this.#outcomes = outcomes;
  }

  /** Stops at the first rejected batch, so that later records cannot overtake it. */
  append(records: readonly SizedRecord[]): Promise<void>[] {
    const acknowledgements: Promise<void>[] = [];
    const { bytesMax } = this.#accepted.rules;
    for (let start = 0; start < records.length;) {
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
    const { nowMs, logAppendTimeMs } = this.#accepted.timestamps;
    const logAppendTime = logAppendTimeMs >= 0;
    const fill = (writer: RecordWriter): void => {
      for (const { input, isConfined } of batch) {
        const timestampMs = logAppendTime ? logAppendTimeMs : (input.timestampMs ?? nowMs);
        writePlainRecord(writer, timestampMs, input, recordAttributes(input.schemaId, isConfined));
      }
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
