// Implements the port's `ValueDecoder`: recognizes a format, finds its schema or birth message, and decodes small values
// on the main thread and large ones in the schema worker.

import { sparkplugMessage } from '../../../../protocols/mapping/sparkplug-topic.ts';
import type {
  DecodedField,
  DecoderOptions,
  DecodingResult,
  EncodedRecord,
  Hub,
  RecordPart,
  UndecodedPart,
  ValueDecoder,
  ValueFormat,
} from '../../../../protocols/port/index.ts';
import { mayRun, yieldIfDue } from '../../../../storage/base/scheduler.ts';
import {
  type DecodingJob,
  type DecodingOutcome,
  decodePayload,
  decodeSparkplug,
} from '../formats/decode-payload.ts';
import type { FieldPaths } from '../formats/decoded-output.ts';
import { KEY_SCHEMA_HEADER, readMessageIndexes, readSchemaId, VALUE_SCHEMA_HEADER } from '../formats/wire.ts';
import type { SchemaSource } from '../worker/jobs.ts';
import { type JobCaller, type SchemaWorker, WorkerError } from '../worker/schema-worker.ts';
import type { BirthStore } from './birth-store.ts';
import { Births, type SparkplugMessage } from './births.ts';
import { SCHEMA_HEADER_BYTES_MAX } from './encoded-record.ts';
import { type FoundSchema, SchemaLookup, type SchemaStore } from './schema-lookup.ts';

const PAYLOAD_BYTES_MAX = 1024 * 1024;
/** Counting all of a slow lookup would end a response, and the next response would repeat the lookup. */
const LOOKUP_MS_MAX = 5;
const FORMATS = { AVRO: 'avro', JSON: 'json-schema', PROTOBUF: 'protobuf' } as const;
const HEADER_NAMES = { key: KEY_SCHEMA_HEADER, value: VALUE_SCHEMA_HEADER };
const NO_BIRTH_WARNING =
  'no birth message was found for some metrics, so they lack a name or type, and their integers are unsigned';

/** Shared by all decoders of a node. */
export interface DecodingServices {
  readonly hub: Hub;
  readonly store: SchemaStore;
  readonly births: BirthStore;
  readonly worker: SchemaWorker;
}

type Result = DecodingResult<string | DecodedField[]>;
type Framing = NonNullable<ReturnType<typeof readSchemaId>>;

/** A key or value that names a schema. */
interface Framed {
  readonly bytes: Buffer;
  readonly header: Buffer | undefined;
  readonly framing: Framing;
  readonly paths: FieldPaths | undefined;
}

export class TopicDecoder implements ValueDecoder {
  spentMs = 0;
  readonly #services: DecodingServices;
  readonly #topic: string;
  readonly #caller: JobCaller;
  readonly #schemas: SchemaLookup;
  readonly #births: Births;

  constructor(services: DecodingServices, options: DecoderOptions) {
    const { hub, store, worker } = services;
    this.#services = services;
    this.#topic = options.topic;
    this.#caller = {
      owner: options.owner,
      onSpent: (elapsedMs) => {
        this.spentMs += elapsedMs;
      },
    };
    this.#schemas = new SchemaLookup(hub, store, options);
    this.#births = new Births({
      ...options,
      hub,
      store: services.births,
      define: (birth) => worker.run({ owner: options.owner }, 'defineMetrics', birth),
    });
  }

  toJson(record: EncodedRecord, partition: number, part: RecordPart) {
    type Json = DecodingResult<string>;
    return this.#decode(record, partition, part, undefined) as Json | Promise<Json>;
  }

  select(record: EncodedRecord, partition: number, part: RecordPart, paths: FieldPaths) {
    type Fields = DecodingResult<DecodedField[]>;
    return this.#decode(record, partition, part, paths) as Fields | Promise<Fields>;
  }

  /** A header takes precedence over a prefix, as in Confluent's deserializers. */
  #decode(
    record: EncodedRecord,
    partition: number,
    part: RecordPart,
    paths: FieldPaths | undefined,
  ): Result | Promise<Result> {
    const bytes = record[part];
    if (bytes === null) return undefined;
    const header = schemaHeader(record, HEADER_NAMES[part]);
    const { mqttTopic = '' } = record;
    const sparkplug =
      part === 'value' && header === undefined ? sparkplugMessage(mqttTopic, bytes) : undefined;
    const framing = sparkplug ? undefined : readSchemaId(header ?? bytes);
    // IDs start at 1, which rules out small big-endian integers, a common kind of key.
    const hasPrefix = framing !== undefined && (framing.id ?? 1) > 0;
    if (header === undefined && sparkplug === undefined && !hasPrefix) return undefined;
    if (bytes.length > PAYLOAD_BYTES_MAX) return invalid(`the ${part} exceeds 1 MiB`);
    if (sparkplug !== undefined) {
      this.#services.hub.schemas.noteSparkplug(this.#topic);
      const { offset, timestampMs, key } = record;
      const message = {
        partition,
        offset,
        timestampMs,
        mqttTopic,
        key: key ? Buffer.from(key) : undefined,
      };
      return this.#decodeSparkplug({ payload: Buffer.from(bytes), paths }, message);
    }
    if (framing === undefined) return invalid('the schema ID header is malformed');

    const found = this.#schemas.cached(framing);
    const { hub } = this.#services;
    const startMs = hub.clock.monotonic();
    if (found === undefined || !mayRun('schemas', this.#caller.owner))
      return this.#decodeLater({
        bytes: Buffer.from(bytes),
        header: header && Buffer.from(header),
        framing,
        paths,
      });
    const result = this.#decodeWith(found, { bytes, header, framing, paths });
    this.spentMs += hub.clock.monotonic() - startMs;
    return result;
  }

  async #decodeLater(framed: Framed): Promise<Result> {
    const { framing, header } = framed;
    const found = await this.#lookUp(this.#schemas.find(framing));
    if (typeof found === 'object') return this.#inTurn(() => this.#decodeWith(found, framed));
    const name = `schema ${framing.id ?? framing.guid}`;
    if (found === 'unavailable') return { refused: found, reason: 'the schema registry is unavailable' };
    if (found === 'invalid') return invalid(`${name} cannot be parsed`);
    // Any binary value that starts with byte 1 looks like a GUID.
    if (header === undefined && framing.id === undefined) return undefined;
    return invalid(`${name} is not registered, or you may not read it`);
  }

  #decodeWith(
    { schema, reader }: FoundSchema,
    { bytes, header, framing, paths }: Framed,
  ): Result | Promise<Result> {
    const format = FORMATS[schema.type];
    const path = schema.type === 'PROTOBUF' ? readMessageIndexes(header ?? bytes, framing.end) : null;
    if (path === undefined)
      return resultOf(format, schema.id, { reason: 'the message indexes are malformed' });
    const payload = header === undefined ? bytes.subarray(path?.end ?? framing.end) : bytes;
    const job = { payload, messageIndexes: path?.indexes, paths };
    const outcome = decodePayload(reader, job, true);
    if (!needsFullLimits(outcome)) return resultOf(format, schema.id, outcome);
    return this.#decodeInWorker(format, schema.id, { ...job, payload: Buffer.from(payload) }, () =>
      this.#services.store.sourceOf(schema),
    );
  }

  async #decodeInWorker(
    format: ValueFormat,
    schemaId: number,
    job: DecodingJob,
    source: () => SchemaSource,
  ): Promise<Result> {
    try {
      const outcome = await this.#services.worker.run(this.#caller, 'decode', { ...job, schema: source() });
      return resultOf(format, schemaId, outcome);
    } catch (error) {
      return { ...failureOf(error), format, schemaId };
    }
  }

  async #decodeSparkplug(job: DecodingJob, message: SparkplugMessage): Promise<Result> {
    const format = 'sparkplug-b';
    const decode = async (birth?: Awaited<ReturnType<Births['find']>>): Promise<DecodingOutcome> => {
      const outcome = await this.#inTurn(() => decodeSparkplug(job, birth?.definitions, true));
      if (!needsFullLimits(outcome)) return outcome;
      return this.#services.worker.run(this.#caller, 'decodeSparkplug', { ...job, birth: birth?.value });
    };
    try {
      let outcome = await decode();
      if (outcome.reason === undefined && outcome.lacksDefinitions) {
        const birth = await this.#lookUp(this.#births.find(message));
        if (birth !== undefined) outcome = await decode(birth);
      }
      return resultOf(format, undefined, outcome);
    } catch (error) {
      return { ...failureOf(error), format };
    }
  }

  async #lookUp<Found>(lookup: Promise<Found>): Promise<Found> {
    const { clock } = this.#services.hub;
    const startMs = clock.monotonic();
    const found = await lookup;
    this.spentMs += Math.min(clock.monotonic() - startMs, LOOKUP_MS_MAX);
    return found;
  }

  /** Runs synchronous work in the owner's share of the event loop, and counts its time. */
  async #inTurn<Value>(work: () => Value | Promise<Value>): Promise<Value> {
    const { hub } = this.#services;
    const turn = yieldIfDue('schemas', this.#caller.owner);
    if (turn !== undefined) await turn;
    const startMs = hub.clock.monotonic();
    const value = work();
    this.spentMs += hub.clock.monotonic() - startMs;
    return value;
  }
}

/** The last header with this name. Validation stores its header as a source attribute. */
function schemaHeader({ headers, attributes }: EncodedRecord, wanted: string): Buffer | undefined {
  let found: Buffer | undefined;
  for (const { name, value } of headers) if (name === wanted && value !== null) found = value;
  for (const { name, value } of attributes) if (name === wanted && value !== null) found = value;
  return found?.subarray(0, SCHEMA_HEADER_BYTES_MAX);
}

function needsFullLimits(outcome: DecodingOutcome): boolean {
  return outcome.reason !== undefined && outcome.needsFullLimits === true;
}

function resultOf(format: ValueFormat, schemaId: number | undefined, outcome: DecodingOutcome): Result {
  if (outcome.reason !== undefined) return { refused: 'invalid', format, schemaId, reason: outcome.reason };
  const warning = outcome.lacksDefinitions ? NO_BIRTH_WARNING : undefined;
  return { format, schemaId, output: outcome.output, warning };
}

function invalid(reason: string): UndecodedPart {
  return { refused: 'invalid', reason };
}

/** Anything but the memory limit may pass, and must not make a sink skip the record. */
function failureOf(error: unknown): UndecodedPart {
  const isInvalid = error instanceof WorkerError && error.code === 'memory';
  return { refused: isInvalid ? 'invalid' : 'unavailable', reason: (error as Error).message };
}
