// Reads a sink's records from the log, with its filters and its decoding.

import { matchesAny } from '../../../protocols/mapping/topic-filter.ts';
import type {
  Hub,
  Partition,
  RecordCursor,
  RecordPart,
  SinkOptions,
  Span,
  SpanCount,
  UndecodedPart,
  ValueDecoder,
} from '../../../protocols/port/index.ts';
import { lagFrom } from '../../../protocols/records/lag.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import { FieldExpression } from '../schemas/decoding/field-expression.ts';
import { originsOf } from './origin.ts';
import { type Decoding, PendingRecords, recordOf } from './pending-records.ts';
import { RecordRejected, type SinkRecord, type SinkWriter, TargetOutage } from './writer.ts';

export interface RecordServices {
  /** Serializes the cursor's record as the admin API does. `valueJson` replaces the stored value. */
  recordJson(
    cursor: RecordCursor,
    topicJson: string,
    partition: number,
    encodings: {
      readonly valueEncoding: NonNullable<SinkWriter['jsonValueEncoding']>;
      readonly valueJson?: Buffer | undefined;
    },
  ): string;
}

const PARTS = ['key', 'value'] as const;
const COUNT_READ_BYTES = 64 * 1024;

export class SinkReader {
  readonly #hub: Hub;
  readonly #options: SinkOptions;
  readonly #services: RecordServices;
  readonly #writer: SinkWriter;
  readonly #where: FieldExpression | undefined;
  /** Kept between reads, because a decoder remembers Sparkplug births. */
  readonly #decoders = new Map<string, ValueDecoder>();

  constructor(hub: Hub, options: SinkOptions, services: RecordServices, writer: SinkWriter) {
    this.#hub = hub;
    this.#options = options;
    this.#services = services;
    this.#writer = writer;
    this.#where = options.where === undefined ? undefined : new FieldExpression(options.where);
  }

  /** Returns undefined if the log has nothing at the offset now. Throws if the partition cannot be read. */
  async read(
    partition: Partition,
    offset: number,
    maxBytes = this.#options.batchBytesMax,
  ): Promise<PendingRecords | undefined> {
    const decoding = await this.#decodingOf(partition);
    const range = await partition.read({ offset, maxBytes, upTo: 'lastStable' });
    if (range.refused !== undefined) {
      if (range.refused === 'offset-out-of-range' && offset < partition.logStartOffset) return undefined;
      throw unreadable(partition, range.message);
    }
    try {
      return range.nextOffset > offset
        ? new PendingRecords(this.#hub.cursor(), range, offset, decoding)
        : undefined;
    } finally {
      range.release?.();
    }
  }

  /** Counts the records that the sink selects. Offsets beyond the monotonic deadline, or that cannot be read, count as records. */
  async count({ partition, offset: start, endOffset }: Span, deadlineMs: number): Promise<SpanCount> {
    // This reader's decoders must see only the records that are sent.
    const reader = new SinkReader(
      this.#hub,
      { ...this.#options, decodes: false },
      this.#services,
      this.#writer,
    );
    let offset = Math.max(start, partition.logStartOffset);
    let records = 0;
    while (offset < endOffset && this.#hub.clock.monotonic() < deadlineMs) {
      const batch = await reader
        .read(partition, offset, COUNT_READ_BYTES)
        .then((pending) => pending?.peek(Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY))
        .catch(() => undefined);
      if (batch === undefined) break;
      records += batch.records.filter((record) => record.offset < endOffset).length;
      offset = batch.nextOffset;
      await nextSlice('sinks');
    }
    return { records: records + lagFrom(partition, offset, endOffset), isEstimate: offset < endOffset };
  }

  /** Drops the state of a deleted topic. */
  forget({ topicId }: Partition): void {
    this.#decoders.delete(topicId);
  }

  async #decodingOf(source: Partition): Promise<Decoding> {
    const { topic, partition } = source;
    const { jsonValueEncoding: valueEncoding } = this.#writer;
    const topicJson = JSON.stringify(topic);
    const decoder = this.#options.decodes || this.#where ? await this.#decoderOf(source) : undefined;
    let [stamp, arrivalMs] = [Number.NaN, 0];
    return {
      select: (cursor, previous) => {
        const record = this.#select(cursor, source, previous);
        if (record === undefined || this.#writer.files === undefined) return record;
        if (cursor.arrivalStamp !== stamp)
          [stamp, arrivalMs] = [cursor.arrivalStamp, this.#arrivalOf(cursor)];
        record.arrivalMs = arrivalMs;
        return record;
      },
      decode: decoder && ((record) => this.#decode(decoder, record, partition)),
      toJson:
        valueEncoding &&
        ((cursor, valueJson) =>
          this.#services.recordJson(cursor, topicJson, partition, { valueEncoding, valueJson })),
    };
  }

  #select(cursor: RecordCursor, source: Partition, previous: SinkRecord | undefined): SinkRecord | undefined {
    const { mqttFilters } = this.#options;
    if (mqttFilters.length === 0) return this.#withKeyTopic(recordOf(cursor, previous), cursor, source);
    const { topic, partition } = source;
    const mqttTopic = this.#hub.mapping.topicOf(cursor, topic, partition).messageTopic;
    const matches = (name: string): boolean => matchesAny(mqttFilters, name);
    // Subscribers here receive a record from another hub's sink under this topic's name, not the device's.
    const record = cursor.headerCount > 0 ? recordOf(cursor, previous) : undefined;
    if (record?.mqttTopic !== undefined && originsOf(record, topic).length > 0)
      return matches(record.mqttTopic) || matches(mqttTopic) ? record : undefined;
    return matches(mqttTopic) ? { ...(record ?? recordOf(cursor, previous)), mqttTopic } : undefined;
  }

  /** An imported record has no stamp. */
  #arrivalOf({ arrivalStamp }: RecordCursor): number {
    return arrivalStamp > 0 ? this.#hub.arrivals.timeOf(arrivalStamp) : this.#hub.clock.now();
  }

  #withKeyTopic(record: SinkRecord, cursor: RecordCursor, { topic, partition }: Partition): SinkRecord {
    if (!this.#writer.usesMqttTopic || record.mqttTopic !== undefined) return record;
    const mapping = this.#hub.mapping.topicOf(cursor, topic, partition);
    if (mapping.by !== 'name') record.mqttTopic = mapping.messageTopic;
    return record;
  }

  async #decoderOf({ topic, topicId }: Partition): Promise<ValueDecoder> {
    const decoder =
      this.#decoders.get(topicId) ??
      (await this.#hub.schemas.openDecoder({
        topic,
        owner: `sink ${this.#options.name}`,
        isExact: true,
      }));
    this.#decoders.set(topicId, decoder);
    return decoder;
  }

  /** Returns undefined if `where` excludes the record. */
  async #decode(
    decoder: ValueDecoder,
    record: SinkRecord,
    partition: number,
  ): Promise<SinkRecord | undefined> {
    const encoded = { ...record, mqttTopic: sparkplugTopicOf(record) };
    const where = this.#where;
    for (const part of PARTS) {
      if (!where?.paths[part].length) continue;
      const result = await decoder.select(encoded, partition, part, where.paths[part]);
      if (result?.refused !== undefined) return undecodable(record, part, result);
      const holds = result
        ? where.holdsForFields(part, result.output)
        : where.holdsForBytes(part, record[part]);
      if (holds === undefined)
        return withFault(
          record,
          `${part} is too large for where`,
          'it exceeds 1 MiB, 250,000 values or 1,000 levels',
        );
      if (!holds) return undefined;
    }
    if (!this.#options.decodes) return record;
    const decoded: { key?: Buffer; value?: Buffer } = {};
    for (const part of this.#writer.usesKeyFields ? PARTS : (['value'] as const)) {
      const result = await decoder.toJson(encoded, partition, part);
      if (result?.refused !== undefined) return undecodable(record, part, result);
      if (result !== undefined) decoded[part] = Buffer.from(result.output);
    }
    return { ...record, decoded };
  }
}

/** Throws if the decoder is at fault, and not the record. */
function undecodable(record: SinkRecord, part: RecordPart, { refused, reason }: UndecodedPart): SinkRecord {
  if (refused === 'unavailable') throw new TargetOutage(`Records cannot be decoded now: ${reason}.`);
  return withFault(record, `${part} cannot be decoded`, reason);
}

function withFault(record: SinkRecord, problem: string, reason: string): SinkRecord {
  return {
    ...record,
    fault: new RecordRejected(`The ${problem}: ${reason}.`, record.offset, `the ${problem}`),
  };
}

/** A Kafka producer names the MQTT topic in the key. */
function sparkplugTopicOf({ mqttTopic, key }: SinkRecord): string {
  return mqttTopic ?? key?.toString() ?? '';
}

export function unreadable({ topic, partition }: Partition, reason: string): Error {
  return new Error(`${topic}-${partition} cannot be read: ${reason}`);
}
