// The interface that the three schema formats implement.

export const SCHEMA_TYPES = ['AVRO', 'JSON', 'PROTOBUF'] as const;
export type SchemaType = (typeof SCHEMA_TYPES)[number];

/** A schema that another one refers to, with its own references. */
export interface ResolvedReference {
  /** The Avro type name, the JSON Schema `$ref` or the Protobuf import path. */
  readonly name: string;
  readonly text: string;
  readonly references: readonly ResolvedReference[];
}

export interface SchemaFormat {
  /**
   * Protobuf accepts `.proto` text or a base64 FileDescriptorProto, in `text` and in the references.
   * @throws SchemaError with the code `INVALID_SCHEMA`.
   */
  parse(text: string, references?: readonly ResolvedReference[]): ParsedSchema;
}

export interface Violation {
  /** A path such as `readings[2].unit`; empty for the value as a whole. It may contain text from the payload. */
  readonly field: string;
  /** For example, `must be number`. It does not repeat the field. */
  readonly message: string;
}

/** An integer is a bigint if its type has 64 bits or, in JSON, if a number cannot hold it. Objects may lack a prototype. */
export type DecodedValue =
  null | boolean | number | bigint | string | Uint8Array | DecodedValue[] | { [field: string]: DecodedValue };

/** Shared by the validations of one payload against several JSON Schemas. */
export interface Trial {
  /** The parsed payload. Initially undefined. */
  value: unknown;
  /** The unused fraction of one validation's budget. Initially 1; try no further schema unless it is positive. */
  workLeft: number;
}

/** Payloads exclude the wire prefix. `messageIndexes` selects a Protobuf message and defaults to the first. */
export interface ValueReader {
  /** The data from which `createReader` builds an equal reader; see `model.ts`. */
  readonly model: object;
  /**
   * Protobuf only: the index path of the message type with this name, with or without its package, or else of the
   * first one. Undefined if there is none.
   */
  findMessage?(name: string | undefined): readonly number[] | undefined;
  /** Protobuf only: whether the payload is empty or starts with a field of the message type. */
  startsWithField?(payload: Uint8Array, messageIndexes: readonly number[]): boolean;
  /** A fast path in linear time. True means that `validate` would accept `bytes[start, end)`; false means unknown. */
  accepts?(bytes: Uint8Array, start: number, end: number): boolean;
  /** Returns the first violation, if any. Never throws. */
  validate(payload: Uint8Array, messageIndexes?: readonly number[], trial?: Trial): Violation | undefined;
  /**
   * JSON is only parsed, not validated.
   * @param valuesMax bounds the work that the payload's length does not: some values take no bytes
   * @throws SchemaError with the code `INVALID_PAYLOAD`, or BudgetExceeded above `valuesMax`
   */
  decode(payload: Uint8Array, messageIndexes?: readonly number[], valuesMax?: number): DecodedValue;
}

export interface ParsedSchema extends ValueReader {
  readonly type: SchemaType;
  /** The text to store and serve. Equal schemas have the same text, whatever their whitespace or Protobuf form. */
  readonly canonical: string;
  /** The text for `normalize=true`, which also ignores order and spelling that have no meaning. It can be parsed. */
  readonly normalized: string;
  /** Protobuf only: the base64 FileDescriptorProto, for `format=serialized`. */
  readonly serialized: string | undefined;
  /** Sentences about faults that other registries accept, and that do not prevent decoding. */
  readonly defects: readonly string[];
  /** All that the schema retains apart from its texts and compiled forms, as a model. It includes `model`. */
  readonly graph: object;
  /** An upper bound on the memory that a reader builds from `model`, at once or as values arrive. */
  readonly compiledBytes: number;
  /** The reasons why this schema cannot read data written with `writer`. Empty if it can. */
  incompatibilities(writer: ParsedSchema): string[];
}

export class SchemaError extends Error {
  override readonly name = 'SchemaError';
  readonly code: 'INVALID_SCHEMA' | 'INVALID_PAYLOAD';

  constructor(code: SchemaError['code'], message: string) {
    super(message);
    this.code = code;
  }
}

/** A violation as one phrase, such as `field "unit" must be string`. */
export function describeViolation({ field, message }: Violation): string {
  return field === '' ? `the value ${message}` : `field ${JSON.stringify(field)} ${message}`;
}
