// Reads a sink's records from the log, with its filters and its decoding.

import { matchesAny } from '../../../protocols/mapping/topic-filter.ts';
import type {
  Hub,
  Partition,
  RecordCursor,
  SinkOptions,
  ValueDecoder,
} from '../../../protocols/port/index.ts';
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

export class RecordReader {
  readonly #hub: Hub;
  readonly #options: SinkOptions;
  readonly #services: RecordServices;
  readonly #writer: SinkWriter;
  /** Kept between reads, because a decoder remembers Sparkplug births. */
  readonly #decoders = new Map<string, ValueDecoder>();

  constructor(hub: Hub, options: SinkOptions, services: RecordServices, writer: SinkWriter) {
    this.#hub = hub;
    this.#options = options;
    this.#services = services;
    this.#writer = writer;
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

  /** Drops the state of a deleted topic. */
  forget({ topicId }: Partition): void {
    this.#decoders.delete(topicId);
  }

  async #decodingOf(source: Partition): Promise<Decoding> {
    const { topic, partition } = source;
    const { jsonValueEncoding: valueEncoding } = this.#writer;
    const topicJson = JSON.stringify(topic);
    const decoder = this.#options.decodes ? await this.#decoderOf(source) : undefined;
    return {
      select: (cursor) => this.#select(cursor, source),
      decode: decoder && ((record) => this.#decode(decoder, record, partition)),
      toJson:
        valueEncoding &&
        ((cursor, valueJson) =>
          this.#services.recordJson(cursor, topicJson, partition, { valueEncoding, valueJson })),
    };
  }

  #select(cursor: RecordCursor, source: Partition): SinkRecord | undefined {
    const { mqttFilters } = this.#options;
    if (mqttFilters.length === 0) return this.#withKeyTopic(recordOf(cursor), cursor, source);
    const { topic, partition } = source;
    const mqttTopic = this.#hub.mapping.topicOf(cursor, topic, partition).messageTopic;
    const matches = (name: string): boolean => matchesAny(mqttFilters, name);
    // Subscribers here receive a record from another hub's sink under this topic's name, not the device's.
    const record = cursor.headerCount > 0 ? recordOf(cursor) : undefined;
    if (record?.mqttTopic !== undefined && originsOf(record, topic).length > 0)
      return matches(record.mqttTopic) || matches(mqttTopic) ? record : undefined;
    return matches(mqttTopic) ? { ...(record ?? recordOf(cursor)), mqttTopic } : undefined;
  }

  #withKeyTopic(record: SinkRecord, cursor: RecordCursor, { topic, partition }: Partition): SinkRecord {
    if (!this.#writer.usesMqttTopic || record.mqttTopic !== undefined) return record;
    const mapping = this.#hub.mapping.topicOf(cursor, topic, partition);
    return mapping.by === 'name' ? record : { ...record, mqttTopic: mapping.messageTopic };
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

  async #decode(decoder: ValueDecoder, record: SinkRecord, partition: number): Promise<SinkRecord> {
    const encoded = { ...record, mqttTopic: sparkplugTopicOf(record) };
    const decoded: { key?: Buffer; value?: Buffer } = {};
    for (const part of this.#writer.usesKeyFields ? (['key', 'value'] as const) : (['value'] as const)) {
      const result = await decoder.toJson(encoded, partition, part);
      if (result === undefined) continue;
      if (result.refused === undefined) decoded[part] = Buffer.from(result.output);
      else if (result.refused === 'unavailable')
        throw new TargetOutage(`Records cannot be decoded now: ${result.reason}.`);
      else {
        const summary = `the ${part} cannot be decoded`;
        const fault = new RecordRejected(
          `The ${part} cannot be decoded: ${result.reason}.`,
          record.offset,
          summary,
        );
        return { ...record, fault };
      }
    }
    return { ...record, decoded };
  }
}

/** A Kafka producer names the MQTT topic in the key. */
function sparkplugTopicOf({ mqttTopic, key }: SinkRecord): string {
  return mqttTopic ?? key?.toString() ?? '';
}

export function unreadable({ topic, partition }: Partition, reason: string): Error {
  return new Error(`${topic}-${partition} cannot be read: ${reason}`);
}
