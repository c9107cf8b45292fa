// The field types of a message schema. Each builder returns a Field whose TypeScript types follow from its
// options, and which makes a codec for one version of the message: closures, built once.
//
// Options: `versions` that carry the field (default: all), versions in which it is `nullable`, its `default`
// (else false, 0, '', [], as in Kafka), the `tag` of a tagged field (KIP-482), and `ignorable`: a value other
// than the default is dropped, not rejected, in a version that lacks the field.

import { malformed, unrepresentable } from './errors.ts';
import { lazyArray } from './lazy-array.ts';
import { type WireReader, ZERO_UUID } from './reader.ts';
import { RecordChunks } from './record-chunks.ts';
import {
  type Codec,
  type Field,
  type FieldOptions,
  type Fields,
  inVersions,
  type StructInput,
  type StructValue,
  type Versions,
} from './schema.ts';
import { structCodec } from './struct.ts';
import type { WireWriter } from './writer.ts';

type Nullable<Options, Value> = Options extends { readonly nullable: Versions } ? Value | null : Value;
/** A field is optional if it has an explicit default or is absent from some versions. */
type IsOptional<Options> = Options extends { readonly default: unknown }
  ? true
  : Options extends { readonly versions: Versions }
    ? true
    : false;
type Scalar<Options, Value> = Field<Nullable<Options, Value>, Nullable<Options, Value>, IsOptional<Options>>;

interface ScalarCodec<Value> {
  read(reader: WireReader): Value;
  write(writer: WireWriter, value: Value): void;
  readonly byteLengthMin: number;
  readonly memoryBytes: number;
}

const BOOLEAN: ScalarCodec<boolean> = {
  read: (reader) => reader.boolean(),
  write: (writer, value) => writer.boolean(value),
  byteLengthMin: 1,
  memoryBytes: 0,
};

const INT8: ScalarCodec<number> = {
  read: (reader) => reader.int8(),
  write: (writer, value) => writer.int8(value),
  byteLengthMin: 1,
  memoryBytes: 0,
};

const INT16: ScalarCodec<number> = {
  read: (reader) => reader.int16(),
  write: (writer, value) => writer.int16(value),
  byteLengthMin: 2,
  memoryBytes: 0,
};

const INT32: ScalarCodec<number> = {
  read: (reader) => reader.int32(),
  write: (writer, value) => writer.int32(value),
  byteLengthMin: 4,
  memoryBytes: 0,
};

const INT64: ScalarCodec<number> = {
  read: (reader) => reader.int64(),
  write: (writer, value) => writer.int64(value),
  byteLengthMin: 8,
  memoryBytes: 16,
};

const FLOAT64: ScalarCodec<number> = {
  read: (reader) => reader.float64(),
  write: (writer, value) => writer.float64(value),
  byteLengthMin: 8,
  memoryBytes: 16,
};
const UUID: ScalarCodec<string> = {
  read: (reader) => reader.uuid(),
  write: (writer, value) => writer.uuid(value),
  byteLengthMin: 16,
  memoryBytes: 64,
};

export function boolean<const O extends FieldOptions<boolean>>(options?: O): Scalar<O, boolean> {
  return scalar(options, false, BOOLEAN);
}

export function int8<const O extends FieldOptions<number>>(options?: O): Scalar<O, number> {
  return scalar(options, 0, INT8);
}

export function int16<const O extends FieldOptions<number>>(options?: O): Scalar<O, number> {
  return scalar(options, 0, INT16);
}

export function int32<const O extends FieldOptions<number>>(options?: O): Scalar<O, number> {
  return scalar(options, 0, INT32);
}

/** Decodes to a number, which is exact only up to 2^53. See reader.ts for larger values. */
export function int64<const O extends FieldOptions<number>>(options?: O): Scalar<O, number> {
  return scalar(options, 0, INT64);
}

export function float64<const O extends FieldOptions<number>>(options?: O): Scalar<O, number> {
  return scalar(options, 0, FLOAT64);
}

/** A UUID, as a string in canonical form. {@link ZERO_UUID} stands for "none". */
export function uuid<const O extends FieldOptions<string>>(options?: O): Scalar<O, string> {
  return scalar(options, ZERO_UUID, UUID);
}

/** Kafka applies the int16 limit to compact strings too. */
const STRING_BYTES_MAX = 0x7fff;

export function string<const O extends FieldOptions<string>>(options?: O): Scalar<O, string> {
  return field(options, '', (version, flexible) => {
    const nullable = isNullable(options, version);
    return {
      read(reader) {
        const length = flexible ? reader.unsignedVarint() - 1 : reader.int16();
        if (length > STRING_BYTES_MAX) throw malformed(`string of ${length} bytes is too long`);
        if (length >= 0) return reader.text(length);
        return readNull(nullable, length);
      },
      write(writer, value) {
        if (value === null) writeNull(writer, nullable, flexible, 2);
        else if (typeof value !== 'string') throw unrepresentable(`${value} is not a string`);
        else if (flexible) writer.compactString(value);
        else writer.string(value);
      },
      byteLengthMin: flexible ? 1 : 2,
      memoryBytes: 24,
    };
  });
}

const NO_BYTES: Buffer = Buffer.alloc(0);

/** A byte string. The decoded value is a view of the frame, valid for as long as the frame is. */
export function bytes<const O extends FieldOptions<Buffer>>(
  options?: O,
): Field<Nullable<O, Buffer>, Nullable<O, Uint8Array>, IsOptional<O>> {
  return bytesField(options, NO_BYTES);
}

/** Record batches, encoded like {@link bytes}. The default is null. */
export function records<const O extends FieldOptions<Buffer>>(
  options?: O,
): Field<Nullable<O, Buffer>, Nullable<O, Uint8Array | RecordChunks>, IsOptional<O>> {
  return bytesField(options, null);
}

function bytesField<V, I, O extends boolean>(
  options: FieldOptions<Buffer> | undefined,
  implicitDefault: Buffer | null,
): Field<V, I, O> {
  return field(options, implicitDefault, (version, flexible) => {
    const nullable = isNullable(options, version);
    return {
      read(reader) {
        const length = flexible ? reader.unsignedVarint() - 1 : reader.int32();
        if (length >= 0) return reader.slice(length);
        return readNull(nullable, length);
      },
      write(writer, value) {
        if (value === null) return writeNull(writer, nullable, flexible, 4);
        const isChunked = value instanceof RecordChunks;
        if (!(isChunked || value instanceof Uint8Array)) throw unrepresentable(`${value} is not bytes`);
        if (flexible) writer.unsignedVarint(value.length + 1);
        else writer.int32(value.length);
        if (isChunked) writeChunks(writer, value);
        else writer.raw(value);
      },
      byteLengthMin: flexible ? 1 : 4,
      memoryBytes: 128,
    };
  });
}

function writeChunks(writer: WireWriter, { shared, tail }: RecordChunks): void {
  for (const chunk of shared) writer.writeShared(chunk);
  writer.raw(tail);
}

type Element = Field<unknown, unknown> | Fields;
type ElementValue<E> =
  E extends Field<infer Value, infer _Input> ? Value : E extends Fields ? StructValue<E> : never;
type ElementInput<E> =
  E extends Field<infer _Value, infer Input> ? Input : E extends Fields ? StructInput<E> : never;

const NO_ELEMENTS: readonly never[] = Object.freeze([]);

/** An array of structs (given by their fields) or of one scalar type. */
export function array<const E extends Element, const O extends FieldOptions<readonly never[]>>(
  elementType: E,
  options?: O,
): Field<Nullable<O, readonly ElementValue<E>[]>, Nullable<O, readonly ElementInput<E>[]>, IsOptional<O>> {
  return field(options, NO_ELEMENTS, (version, flexible) => {
    const nullable = isNullable(options, version);
    const element = isField(elementType)
      ? elementType.codec(version, flexible)
      : structCodec(elementType, version, flexible);
    const byteLengthMin = Math.max(1, element.byteLengthMin);
    const memoryBytes = 8 + element.memoryBytes;
    return {
      read(reader) {
        const count = flexible ? reader.unsignedVarint() - 1 : reader.int32();
        if (count < 0) return readNull(nullable, count);
        if (count * byteLengthMin > reader.remaining) {
          throw malformed(`array of ${count} elements exceeds the remaining ${reader.remaining} bytes`);
        }
        reader.charge(count * memoryBytes);
        return reader.elements(count, memoryBytes, element.read) ?? lazyArray(reader, count, element.read);
      },
      write(writer, value) {
        if (value === null) return writeNull(writer, nullable, flexible, 4);
        if (!Array.isArray(value)) throw unrepresentable(`${value} is not an array`);
        if (flexible) writer.unsignedVarint(value.length + 1);
        else writer.int32(value.length);
        for (let index = 0; index < value.length; index++) element.write(writer, value[index]);
      },
      byteLengthMin: flexible ? 1 : 4,
      memoryBytes: 48,
    };
  });
}

/** A single struct. A nullable one is preceded by a byte: −1 = null, 1 = present (KIP-893). */
export function struct<const F extends Fields, const O extends FieldOptions<never>>(
  fields: F,
  options?: O,
): Field<Nullable<O, StructValue<F>>, Nullable<O, StructInput<F>>, IsOptional<O>> {
  const names = Object.keys(fields);
  const defaultValue =
    options?.default === null
      ? null
      : Object.freeze(Object.fromEntries(names.map((name) => [name, fields[name]!.defaultValue])));
  const base: Field<Nullable<O, StructValue<F>>, Nullable<O, StructInput<F>>, IsOptional<O>> = field(
    options,
    defaultValue,
    (version, flexible) => {
      const innerCodec = structCodec(fields, version, flexible);
      if (options?.nullable === undefined) return innerCodec;
      const nullable = isNullable(options, version);
      return {
        read(reader) {
          const presenceByte = reader.int8();
          return presenceByte >= 0 ? innerCodec.read(reader) : readNull(nullable, presenceByte);
        },
        write(writer, value) {
          if (value === null && !nullable) throw unrepresentable('field is not nullable in this version');
          writer.int8(value === null ? -1 : 1);
          if (value !== null) innerCodec.write(writer, value);
        },
        byteLengthMin: 1,
        memoryBytes: innerCodec.memoryBytes,
      };
    },
  );
  return {
    ...base,
    isDefault(value) {
      if (defaultValue === null || value === null) return defaultValue === value;
      if (typeof value !== 'object') return false;
      // Absent fields count as default.
      const values = value as Readonly<Record<string, unknown>>;
      return names.every((name) => values[name] === undefined || fields[name]!.isDefault(values[name]));
    },
  };
}

function isField(element: Element): element is Field<unknown, unknown> {
  return typeof element['codec'] === 'function';
}

function isNullable(options: FieldOptions<unknown> | undefined, version: number): boolean {
  return options?.nullable !== undefined && inVersions(options.nullable, version);
}

function readNull(nullable: boolean, length: number): null {
  if (length !== -1) throw malformed(`invalid length ${length}`);
  if (!nullable) throw malformed('non-nullable field is null');
  return null;
}

function writeNull(writer: WireWriter, nullable: boolean, flexible: boolean, lengthBytes: 2 | 4): void {
  if (!nullable) throw unrepresentable('field is not nullable in this version');
  if (flexible) writer.unsignedVarint(0);
  else if (lengthBytes === 2) writer.int16(-1);
  else writer.int32(-1);
}

function scalar<V, O extends boolean, Value>(
  options: FieldOptions<unknown> | undefined,
  implicitDefault: Value,
  codec: ScalarCodec<Value>,
): Field<V, V, O> {
  // The writer validates values at runtime.
  return field(options, implicitDefault, () => codec as Codec);
}

function field<V, I, O extends boolean>(
  options: FieldOptions<unknown> | undefined,
  implicitDefault: unknown,
  codec: (version: number, flexible: boolean) => Codec,
): Field<V, I, O> {
  const defaultValue = options?.default === undefined ? implicitDefault : options.default;
  return {
    versions: options?.versions,
    tag: options?.tag,
    ignorable: options?.ignorable ?? false,
    defaultValue,
    isDefault(value) {
      if (value === defaultValue) return true;
      // An empty array or empty bytes are the default by content, not by identity.
      return isEmpty(defaultValue) && isEmpty(value);
    },
    codec,
  };
}

function isEmpty(value: unknown): boolean {
  return (Array.isArray(value) || value instanceof Uint8Array) && value.length === 0;
}
