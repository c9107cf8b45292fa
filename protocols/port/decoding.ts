// Decodes the keys and values of registered schemas (Avro, Protobuf, JSON Schema) and of Sparkplug B.
import type { Principal } from './security.ts';

export type ValueFormat = 'avro' | 'json-schema' | 'protobuf' | 'sparkplug-b';

export interface DecoderOptions {
  /** The Kafka topic of the records. Its birth messages define their Sparkplug metrics. */
  readonly topic: string;
  /** The user or service whose share of the event loop and of the schema worker the work takes. */
  readonly owner: string;
  /** A schema that this principal may not read counts as unknown. Without one, every schema may be read. */
  readonly principal?: Principal | undefined;
  /**
   * For callers that act on a result only once, such as sinks. Every unknown ID is then checked with the registry's
   * leader, and a failed lookup of a birth message makes the result `unavailable`. Otherwise such
   * checks are rate-limited, and a failed lookup gives a `warning`.
   */
  readonly isExact: boolean;
  /** Called with the memory that the decoder keeps between records. */
  onHeld?(bytes: number): void;
}

export interface EncodedHeader {
  readonly name: string;
  readonly value: Buffer | null;
}

/** A decoder copies what it needs before it returns, so the buffers may be views of a read. */
export interface EncodedRecord {
  readonly offset: number;
  readonly timestampMs: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  /** Both may be limited to `__key_schema_id` and `__value_schema_id`. */
  readonly headers: readonly EncodedHeader[];
  readonly attributes: readonly EncodedHeader[];
  /** Identifies Sparkplug B. */
  readonly mqttTopic: string | undefined;
}

export type RecordPart = 'key' | 'value';

export interface DecodedPart<Output> {
  readonly refused?: undefined;
  readonly format: ValueFormat;
  /** Absent for Sparkplug B. */
  readonly schemaId?: number | undefined;
  readonly output: Output;
  /** Set if Sparkplug metrics lack a name or type because no birth message was found. */
  readonly warning?: string | undefined;
}

export interface UndecodedPart {
  /**
   * `invalid`: the bytes are malformed, exceed a limit or name an unknown schema, so a retry gives the same result.
   * `unavailable`: the registry, the schema worker or a partition did not answer. The record is not at fault; retry.
   */
  readonly refused: 'invalid' | 'unavailable';
  readonly format?: ValueFormat | undefined;
  readonly schemaId?: number | undefined;
  /** A clause, such as `field "unit" is truncated`. It can quote map keys of the value. */
  readonly reason: string;
}

/** Undefined for null, and for bytes of no known format, such as plain JSON or text. */
export type DecodingResult<Output> = DecodedPart<Output> | UndecodedPart | undefined;

/** A field of a decoded value. Bytes are in base64, an object or array is `{}`, and a missing field is undefined. */
export type DecodedField = undefined | null | boolean | number | bigint | string | Record<string, never>;

/**
 * Decodes the records of one topic. Keep it for a whole request or sink, because it remembers Sparkplug births. It needs
 * no closing. A small value of a loaded schema is decoded at once; anything else returns a promise, which never rejects.
 * Await each record before the next one, because an output can have 8 MiB.
 */
export interface ValueDecoder {
  /** The time that this decoder's work has taken, here or in the worker. */
  readonly spentMs: number;
  /** JSON text. 64-bit integers keep all digits, bytes are in base64, and NaN and the infinities are strings. */
  toJson(
    record: EncodedRecord,
    partition: number,
    part: RecordPart,
  ): DecodingResult<string> | Promise<DecodingResult<string>>;
  /** The field at each path of names and array indexes. Cheaper than {@link toJson} for filters. */
  select(
    record: EncodedRecord,
    partition: number,
    part: RecordPart,
    paths: readonly (readonly string[])[],
  ): DecodingResult<DecodedField[]> | Promise<DecodingResult<DecodedField[]>>;
}
