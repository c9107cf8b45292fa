// The schema registry. Every node holds all of it in memory, so lookups are synchronous once it is loaded.

import type { DecoderOptions, ValueDecoder } from './decoding.ts';
import type { MetricSink } from './metrics.ts';
import type { Principal } from './security.ts';
import type { TopicView } from './topics.ts';

export type SchemaType = 'AVRO' | 'JSON' | 'PROTOBUF';

export interface SchemaReference {
  /** The name by which the schema refers to the other: an Avro full name, a `$ref` or an import path. */
  readonly name: string;
  readonly subject: string;
  readonly version: number;
}

/** Immutable. Equal schemas share one ID across subjects, and only an import can reuse a deleted schema's ID. */
export interface RegisteredSchema {
  readonly id: number;
  /** A UUID in lower case, with hyphens. */
  readonly guid: string;
  readonly type: SchemaType;
  readonly text: string;
  readonly references: readonly SchemaReference[];
}

export interface SubjectVersion {
  readonly subject: string;
  readonly version: number;
  readonly schema: RegisteredSchema;
  /** A soft-deleted version's schema can still be read by ID. */
  readonly isDeleted: boolean;
}

/** The part of a parsed schema that reads values. `payload` excludes the wire prefix. */
export interface SchemaReader {
  /**
   * Protobuf only: the index path of the message type with this name, with or without its package, or else of the
   * first one. Undefined if there is none.
   */
  findMessage?(name: string | undefined): readonly number[] | undefined;
  /** Protobuf only: whether the payload is empty or starts with a field of the message type. */
  startsWithField?(payload: Uint8Array, messageIndexes: readonly number[]): boolean;
  /** A fast path in linear time. True means that `validate` would accept `bytes[start, end)`; false means unknown. */
  accepts?(bytes: Buffer, start: number, end: number): boolean;
  /**
   * Returns the first violation, or undefined if the payload is valid.
   * @param trial see `Trial` in `schemas/formats/parsed-schema.ts`
   */
  validate(
    payload: Buffer,
    messageIndexes?: readonly number[],
    trial?: { value: unknown; workLeft: number },
  ): { readonly field: string; readonly message: string } | undefined;
  /** Returns plain values, with 64-bit integers as bigint. Throws if the payload is malformed. */
  decode(payload: Buffer, messageIndexes?: readonly number[]): unknown;
}

/** An authenticated request of Confluent's REST API. */
export interface RegistryRequest {
  readonly principal: Principal;
  readonly method: string;
  /** The decoded segments. */
  readonly path: readonly string[];
  readonly query: URLSearchParams;
  readonly body: unknown;
  /** Whether the client has disconnected. */
  isAbandoned(): boolean;
}

export interface RegistryResponse {
  readonly status: number;
  /** A JSON value, or a Buffer to send as it is. */
  readonly body: unknown;
  readonly retryAfterSeconds?: number | undefined;
}

export interface RegistryProblem {
  /** `full` means that a change was refused at a limit that all users share. */
  readonly kind: 'failing' | 'full' | 'births-failing' | 'births-lost';
  /** Names no subject or topic. */
  readonly message: string;
}

/**
 * `Hub.schemas`. Lookups find nothing until `isReady`. Reading never creates the registry's topic: a hub without one has
 * an empty registry.
 */
export interface Schemas {
  readonly isReady: boolean;
  /** Increases with every change, and when the registry becomes ready. A cached lookup is valid for one revision. */
  readonly revision: number;
  /**
   * Loads the registry on first use, and waits for every change that any node acknowledged before the call. False if
   * that takes more than a few seconds; the call can be repeated. Use it before reporting that an ID or subject does not
   * exist. Concurrent calls share their requests.
   */
  catchUp(): Promise<boolean>;
  byId(id: number): RegisteredSchema | undefined;
  byGuid(guid: string): RegisteredSchema | undefined;
  /** In no particular order. */
  subjects(prefix: string): readonly string[];
  /** In ascending order, including soft-deleted versions. */
  versions(subject: string): readonly SubjectVersion[];
  /** The schema's reader, if it is cached. Otherwise call {@link loadReader}. Do not keep it: only the cache bounds its memory. */
  reader(id: number): SchemaReader | undefined;
  /** Parses the schema in the schema worker. Undefined if the ID is unknown, or if that fails. */
  loadReader(id: number): Promise<SchemaReader | undefined>;
  /** Loads the decoders on first use. The registry is read only when a record names a schema. */
  openDecoder(options: DecoderOptions): Promise<ValueDecoder>;
  /** Durably notes that a Kafka topic holds Sparkplug messages, so that retention spares their births. Cheap to repeat. */
  noteSparkplug(topic: string): void;
  /** Whether the topic has been noted on any node, is named after Sparkplug, or has it among its newest records. */
  holdsSparkplug(topic: TopicView): Promise<boolean>;
  /** Whether the principal may read a subject that has this schema, or that refers to it. */
  mayRead(principal: Principal, id: number): boolean;
  /** Applies the access rules, and audits changes. Rejects only for an internal error. */
  serve(request: RegistryRequest): Promise<RegistryResponse>;
  /** This node's failures in the last minute, and Sparkplug births lost in the last day. Does not open the registry. */
  problems(): readonly RegistryProblem[];
  collect(sink: MetricSink): void;
}
