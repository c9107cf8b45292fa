// Recognizes and decodes the keys and values of registered schemas and Sparkplug B.
import type { TurnScheduler } from '../../../protocols/net/turn-scheduler.ts';
import { resourceOwner } from '../../../protocols/owners.ts';
import type { Principal, RecordCursor } from '../../../protocols/port/index.ts';
import {
  KEY_SCHEMA_HEADER,
  readMessageIndexes,
  readSchemaId,
  VALUE_SCHEMA_HEADER,
} from '../../../protocols/schemas/formats/wire.ts';
import type { AdminTarget } from '../http/target.ts';
import { Births, type SparkplugMessage } from './births.ts';
import { decodedJson } from './decoded-json.ts';
import type { Decoded, DecodedForm, DecodedRecord, Decoder } from './decoding.ts';
import { SchemaLookup } from './schema-lookup.ts';
import { convertPayload, hasUndefinedMetric } from './sparkplug-payload.ts';
import { readPayload } from './sparkplug-wire.ts';

const PAYLOAD_BYTES_MAX = 1024 * 1024;
const DECODING_MS_MAX = 5000;
/** Counting all of a slow lookup would end the response, and the next response would repeat the lookup. */
const LOOKUP_MS_MAX = 5;
/** Enough for a GUID and the longest path of message indexes. */
const SCHEMA_HEADER_BYTES_MAX = 512;
const ERROR_CHARACTERS_MAX = 500;
const FORMATS = { AVRO: 'avro', JSON: 'json-schema', PROTOBUF: 'protobuf' } as const;
const HEADER_NAMES = { key: Buffer.from(KEY_SCHEMA_HEADER), value: Buffer.from(VALUE_SCHEMA_HEADER) };
/** STATE messages are JSON, and do not match. */
const SPARKPLUG_TOPIC = /^spBv1\.0\/[^/]+\/[ND](?:BIRTH|DEATH|DATA|CMD)\/[^/]+(?:\/[^/]+)?$/;

export interface RecordDecoderOptions {
  readonly target: Pick<AdminTarget, 'hub' | 'messaging'>;
  readonly topic: string;
  readonly principal: Principal;
  readonly form: DecodedForm;
  readonly valueBytesMax: number | undefined;
  readonly turns: TurnScheduler;
  /** Called with the memory that the decoder keeps between records. */
  onHeld(bytes: number): void;
}

/** Decodes a copy of a key or value. */
type Job = () => Promise<Decoded | undefined>;

export class RecordDecoder implements Decoder {
  readonly #options: RecordDecoderOptions;
  readonly #owner: string;
  readonly #schemas: SchemaLookup;
  readonly #births: Births;
  #spentMs = 0;

  constructor(options: RecordDecoderOptions) {
    const { target, topic, principal, onHeld } = options;
    this.#options = options;
    this.#owner = resourceOwner(target.hub.access, principal);
    this.#schemas = new SchemaLookup(target.hub, principal);
    this.#births = new Births({
      hub: target.hub,
      topic,
      topicOf: (cursor) => this.#mqttTopicOf(cursor),
      run: (work) => this.#run(work),
      onHeld,
    });
  }

  get isExhausted(): boolean {
    return this.#spentMs >= DECODING_MS_MAX;
  }

  decode(cursor: RecordCursor, partition: number): Promise<DecodedRecord> | undefined {
    const decodeKey = this.#jobFor(cursor, partition, 'key');
    const decodeValue = this.#jobFor(cursor, partition, 'value');
    if (decodeKey === undefined && decodeValue === undefined) return undefined;
    return (async () => ({ key: await decodeKey?.(), value: await decodeValue?.() }))();
  }

  members(cursor: RecordCursor, partition: number): Promise<string> | undefined {
    const { form, valueBytesMax } = this.#options;
    const member = (name: string, decoded: Decoded | undefined): string =>
      decoded === undefined ? '' : `,"${name}":${decodedJson(decoded, form, valueBytesMax)}`;
    return this.decode(cursor, partition)?.then(({ key, value }) =>
      this.#run(() => member('decodedKey', key) + member('decodedValue', value)),
    );
  }

  /** A header takes precedence over a prefix, as in Confluent's deserializers. */
  #jobFor(cursor: RecordCursor, partition: number, part: 'key' | 'value'): Job | undefined {
    const stored = partOf(cursor, part);
    if (stored === undefined) return undefined;
    const header = schemaHeader(cursor, HEADER_NAMES[part]);
    const mqttTopic = part === 'value' && header === undefined ? this.#mqttTopicOf(cursor) : '';
    const isSparkplug = stored.length > 0 && SPARKPLUG_TOPIC.test(mqttTopic);
    if (header === undefined && !isSparkplug && !hasPrefix(stored)) return undefined;
    if (stored.length > PAYLOAD_BYTES_MAX) return async () => ({ error: `the ${part} exceeds 1 MiB` });
    const bytes = Buffer.from(stored);
    if (!isSparkplug) return () => this.#decodeRegistered(bytes, header);
    const { offset, timestampMs } = cursor;
    const key = partOf(cursor, 'key');
    const message = { partition, offset, timestampMs, mqttTopic, key: key && Buffer.from(key) };
    return () => this.#decodeSparkplug(bytes, message);
  }

  #mqttTopicOf(cursor: RecordCursor): string {
    const { target, topic } = this.#options;
    return target.messaging?.records.topicOf(cursor, topic) ?? partOf(cursor, 'key')?.toString() ?? '';
  }

  async #decodeRegistered(bytes: Buffer, header: Buffer | undefined): Promise<Decoded | undefined> {
    const framing = header ?? bytes;
    const schemaId = readSchemaId(framing);
    if (schemaId === undefined) return { error: 'the schema ID header is malformed' };
    const name = `schema ${schemaId.id ?? schemaId.guid}`;
    const found = await this.#lookUp(this.#schemas.find(schemaId));
    if (found === 'unavailable') return { error: 'the schema registry is unavailable' };
    if (found === 'invalid') return { error: `${name} cannot be parsed` };
    if (found === 'unknown') {
      // Any binary value that starts with byte 1 looks like a GUID.
      if (header === undefined && schemaId.id === undefined) return undefined;
      return { error: `${name} is not registered, or you may not read it` };
    }
    const { schema, reader } = found;
    const description = { format: FORMATS[schema.type], schemaId: schema.id };
    const path =
      schema.type === 'PROTOBUF'
        ? readMessageIndexes(framing, schemaId.end)
        : { indexes: undefined, end: schemaId.end };
    if (path === undefined) return { ...description, error: 'the message indexes are malformed' };
    const payload = header === undefined ? bytes.subarray(path.end) : bytes;
    try {
      return { ...description, data: await this.#run(() => reader.decode(payload, path.indexes)) };
    } catch (error) {
      return { ...description, error: reasonOf(error) };
    }
  }

  async #decodeSparkplug(bytes: Buffer, message: SparkplugMessage): Promise<Decoded> {
    const format = 'sparkplug-b';
    try {
      const payload = await this.#run(() => readPayload(bytes));
      const needsBirth = hasUndefinedMetric(payload.metrics);
      const definitions = needsBirth ? await this.#lookUp(this.#births.definitionsFor(message)) : undefined;
      const data = await this.#run(() => convertPayload(payload, definitions));
      if (!needsBirth || !hasUndefinedMetric(payload.metrics, definitions)) return { format, data };
      const warning =
        'no birth message was found for some metrics, so they lack a name or type, and their integers are unsigned';
      return { format, data, warning };
    } catch (error) {
      return { format, error: reasonOf(error) };
    }
  }

  async #lookUp<Result>(lookup: Promise<Result>): Promise<Result> {
    const { clock } = this.#options.target.hub;
    const startMs = clock.monotonic();
    const result = await lookup;
    this.#spentMs += Math.min(clock.monotonic() - startMs, LOOKUP_MS_MAX);
    return result;
  }

  /** Runs synchronous work in the caller's share of the event loop, and counts its time. */
  async #run<Result>(work: () => Result): Promise<Result> {
    const { turns, target } = this.#options;
    const turn = turns.wait(this.#owner);
    if (turn !== undefined) await turn;
    const startMs = target.hub.clock.monotonic();
    try {
      return work();
    } finally {
      this.#spentMs += target.hub.clock.monotonic() - startMs;
    }
  }
}

function partOf(cursor: RecordCursor, part: 'key' | 'value'): Buffer | undefined {
  const [start, end] =
    part === 'key' ? [cursor.keyStart, cursor.keyEnd] : [cursor.valueStart, cursor.valueEnd];
  return start < 0 ? undefined : cursor.bytes.subarray(start, end);
}

/** IDs start at 1, which rules out small big-endian integers, a common kind of key. */
function hasPrefix(bytes: Buffer): boolean {
  const schemaId = readSchemaId(bytes);
  return schemaId !== undefined && (schemaId.id ?? 1) > 0;
}

/** Returns a copy of the last header with this name. Validation stores its header as a source attribute. */
function schemaHeader(cursor: RecordCursor, name: Buffer): Buffer | undefined {
  let value: Buffer | undefined;
  const visit = ({ bytes, nameStart, nameEnd, itemStart, itemEnd }: RecordCursor): void => {
    if (
      itemStart >= 0 &&
      nameEnd - nameStart === name.length &&
      name.compare(bytes, nameStart, nameEnd) === 0
    )
      value = bytes.subarray(itemStart, itemEnd);
  };
  cursor.rewindHeaders();
  while (cursor.nextHeader()) visit(cursor);
  cursor.rewindAttributes();
  while (cursor.nextAttribute()) visit(cursor);
  return value && Buffer.from(value.subarray(0, SCHEMA_HEADER_BYTES_MAX));
}

/** Returns a clause, which the CLI and the dashboard put into a sentence of their own. */
function reasonOf(error: unknown): string {
  const message = error instanceof Error ? error.message : String(error);
  return message.replace(/^Cannot decode: |\.$/g, '').slice(0, ERROR_CHARACTERS_MAX);
}
