// Validates the values of a produced batch. This runs before the append, because it can wait and yield, but a refusal is
// raised inside the append, so that the retry of a batch that is already stored succeeds.

import type {
  Hub,
  InvalidMessage,
  InvalidValue,
  Principal,
  Published,
  TopicView,
  UncheckedValue,
  ValueHeader,
} from '../../port/index.ts';
import { DELAY_HEADER, DELAY_TOPIC } from '../../records/delay-topic.ts';
import { isSchemaHeader } from '../../records/schema-attribute.ts';
import { topicRules } from '../../writes/topic-rules.ts';
import { checkValue } from '../../writes/value-check.ts';
import { RecordsError } from './errors.ts';
import type { RecordBatch } from './record-batch.ts';
import { RECORD_ERRORS_MAX, resetRecordReader } from './record-mapping.ts';
import { RecordReader } from './record-reader.ts';

/** The rest of a batch is not checked after this many invalid records. */
const INVALID_RECORDS_MAX = 10_000;
/** Limit on the headers of a batch's invalid records that are copied to the rejects topic. */
const KEPT_HEADERS_MAX = 100_000;
const BYTES_PER_YIELD_CHECK = 32 * 1024;
/** The cost of a record apart from its value, in bytes of value. */
const RECORD_COST_BYTES = 32;
const DELAY_TARGET = Buffer.from(DELAY_HEADER.TOPIC);

interface Producer {
  readonly hub: Hub;
  readonly principal: Principal;
  readonly clientId: string | undefined;
  readonly resources: { yieldIfDue(): Promise<void> | undefined };
}

interface InvalidEntry {
  readonly topic: TopicView;
  readonly verdict: InvalidValue;
}

export class SchemaCheck {
  /** For each record, the schema that its plain value matched. */
  readonly schemaIds: (Buffer | undefined)[] = [];
  readonly #producer: Producer;
  readonly #topic: TopicView;
  readonly #batch: RecordBatch;
  readonly #section: Buffer;
  readonly #reader: RecordReader;
  readonly #receivedAtMs: number;
  /** By record index. */
  readonly #invalid = new Map<number, InvalidEntry>();
  #unchecked: { readonly topic: TopicView; readonly verdict: UncheckedValue } | undefined;
  #isRefused = false;
  /** The current record. Its topic is undefined if it needs no check. */
  #target: TopicView | undefined;
  #headers: ValueHeader[] | undefined;

  /**
   * @param topic the batch's topic, or the delay topic, whose records are checked against their targets
   * @param section the result of `decompressBatch`
   */
  constructor(producer: Producer, topic: TopicView, batch: RecordBatch, section: Buffer) {
    this.#producer = producer;
    this.#topic = topic;
    this.#batch = batch;
    this.#section = section;
    this.#reader = resetRecordReader(batch, section, new RecordReader());
    this.#receivedAtMs = producer.hub.clock.now();
  }

  /** Throws or rejects with RecordsError only if the batch is malformed. */
  run(): Promise<void> | undefined {
    const { hub } = this.#producer;
    let costBytes = 0;
    while (this.#invalid.size < INVALID_RECORDS_MAX && (this.#target !== undefined || this.#next())) {
      const topic = this.#target;
      const { valueStart, valueEnd } = this.#reader;
      const bytes = valueStart < 0 ? null : this.#section;
      const verdict =
        topic && checkValue(hub, topic, this, bytes, this.#headers, this.#receivedAtMs, valueStart, valueEnd);
      if (verdict instanceof Promise) return verdict.then(() => this.run());
      this.#target = undefined;
      if (verdict?.refused === 'unavailable') {
        this.#unchecked = { topic: topic!, verdict };
        break;
      }
      if (verdict?.refused === 'invalid')
        this.#invalid.set(this.schemaIds.length, { topic: topic!, verdict });
      this.schemaIds.push(verdict?.refused === undefined ? verdict?.schemaId : undefined);
      costBytes += RECORD_COST_BYTES + valueEnd - valueStart;
      if (costBytes < BYTES_PER_YIELD_CHECK) continue;
      costBytes = 0;
      const turn = this.#producer.resources.yieldIfDue();
      if (turn !== undefined) return turn.then(() => this.run());
    }
    return undefined;
  }

  /** With {@link headers}, the `ValueOrigin` of the current record. */
  get key(): Buffer | null {
    return slice(this.#section, this.#reader.keyStart, this.#reader.keyEnd);
  }

  get headers(): ValueHeader[] {
    const reader = this.#reader;
    const headers: ValueHeader[] = [];
    for (reader.rewindHeaders(); reader.nextHeader();) headers.push(currentHeader(reader, this.#section));
    return headers;
  }

  #next(): boolean {
    const reader = this.#reader;
    if (!reader.next()) return false;
    const section = this.#section;
    const isDelayed = this.#topic.name === DELAY_TOPIC;
    this.#target = isDelayed ? undefined : this.#topic;
    this.#headers = undefined;
    while (reader.nextHeader()) {
      if (isSchemaHeader(section, reader.nameStart, reader.nameEnd)) {
        this.#headers ??= [];
        this.#headers.push(currentHeader(reader, section));
      } else if (isDelayed && DELAY_TARGET.compare(section, reader.nameStart, reader.nameEnd) === 0)
        this.#target = this.#delayTarget(currentHeader(reader, section));
    }
    return true;
  }

  /** The delay queue refuses a target that the producer may not write to, without revealing its schema. */
  #delayTarget({ value }: ValueHeader): TopicView | undefined {
    const { hub, principal } = this.#producer;
    const topic = hub.topics.get(value?.toString('utf8', 0, 1024) ?? '');
    if (topic === undefined) return undefined;
    const { isValidated, validatesRedirects } = topicRules(hub.settings, topic, 'client');
    if (!isValidated && !validatesRedirects) return undefined;
    return hub.access.allows(principal, 'write', 'topic', topic.name) ? topic : undefined;
  }

  get hasPassed(): boolean {
    return this.#unchecked === undefined && this.#invalid.size === 0;
  }

  /** Call inside the append, which does not happen for a retry. Throws RecordsError unless every value is valid. */
  enforce(): void {
    const { validation } = this.#producer.hub;
    if (this.#unchecked !== undefined) {
      validation.count(this.#unchecked.topic, 'unavailable', this.#batch.recordCount);
      throw new RecordsError('unavailable', this.#unchecked.verdict.message);
    }
    if (this.#invalid.size === 0) {
      // Delayed records are counted when they are due.
      if (this.#topic.name !== DELAY_TOPIC) validation.count(this.#topic, 'valid', this.#batch.recordCount);
      return;
    }
    this.#isRefused = true;
    const recordErrors = [...this.#invalid]
      .slice(0, RECORD_ERRORS_MAX)
      .map(([recordIndex, { verdict }]) => ({ recordIndex, message: verdict.message }));
    const { recordIndex, message } = recordErrors[0]!;
    throw new RecordsError('invalid-record', `Record ${recordIndex}: ${message}`, { recordErrors });
  }

  /** Call after the append has thrown. Reports the invalid records, and returns what the response should wait for. */
  reject(): Promise<Published>[] {
    if (!this.#isRefused) return [];
    const { hub, principal, clientId } = this.#producer;
    const section = this.#section;
    const reader = resetRecordReader(this.#batch, section, this.#reader);
    const writes = new Set<Promise<Published> | undefined>();
    let headersLeft = KEPT_HEADERS_MAX;
    for (let index = 0; index < this.schemaIds.length && reader.next(); index++) {
      const entry = this.#invalid.get(index);
      if (entry === undefined) continue;
      const { key } = this;
      const value = slice(section, reader.valueStart, reader.valueEnd);
      const headers: ValueHeader[] = [];
      for (; headersLeft > 0 && reader.nextHeader(); headersLeft--)
        headers.push(currentHeader(reader, section));
      const message: InvalidMessage = { protocol: 'kafka', principal, clientId, key, value, headers };
      writes.add(hub.validation.reject(entry.topic, message, entry.verdict));
    }
    return [...writes].filter((write) => write !== undefined);
  }
}

function currentHeader(reader: RecordReader, section: Buffer): ValueHeader {
  return {
    name: section.subarray(reader.nameStart, reader.nameEnd),
    value: slice(section, reader.headerValueStart, reader.headerValueEnd),
  };
}

function slice(section: Buffer, start: number, end: number): Buffer | null {
  return start < 0 ? null : section.subarray(start, end);
}
