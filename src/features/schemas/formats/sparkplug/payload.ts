// Converts a Sparkplug B payload to plain values. Data messages may omit a metric's name and data type, which then come
// from the birth message.
import { readInflated } from './compression.ts';
import { hasBadQuality } from './quality.ts';
import {
  shortestFloat,
  type WireMetric,
  type WirePayload,
  type WirePropertySet,
  type WireValue,
  writeDefinitions,
} from './wire.ts';

/** The data types, indexed by their number. */
const TYPE_NAMES = (
  'Unknown Int8 Int16 Int32 Int64 UInt8 UInt16 UInt32 UInt64 Float Double Boolean String DateTime Text UUID ' +
  'DataSet Bytes File Template PropertySet PropertySetList Int8Array Int16Array Int32Array Int64Array UInt8Array ' +
  'UInt16Array UInt32Array UInt64Array FloatArray DoubleArray BooleanArray StringArray DateTimeArray'
).split(' ');

/** Signed integers are sent as two's complement in an unsigned field. */
const SIGNED_BITS: Readonly<Record<string, number>> = {
  Int8: 8,
  Int16: 16,
  Int32: 32,
  Int64: 64,
  DateTime: 64,
};

/** Arrays of numbers are packed little-endian values in the bytes field. */
const ARRAYS: Readonly<Record<string, [width: number, read: (bytes: Buffer, at: number) => unknown]>> = {
  Int8Array: [1, (bytes, at) => bytes.readInt8(at)],
  Int16Array: [2, (bytes, at) => bytes.readInt16LE(at)],
  Int32Array: [4, (bytes, at) => bytes.readInt32LE(at)],
  Int64Array: [8, (bytes, at) => bytes.readBigInt64LE(at)],
  UInt8Array: [1, (bytes, at) => bytes.readUInt8(at)],
  UInt16Array: [2, (bytes, at) => bytes.readUInt16LE(at)],
  UInt32Array: [4, (bytes, at) => bytes.readUInt32LE(at)],
  UInt64Array: [8, (bytes, at) => bytes.readBigUInt64LE(at)],
  FloatArray: [4, (bytes, at) => shortestFloat(bytes.readFloatLE(at))],
  DoubleArray: [8, (bytes, at) => bytes.readDoubleLE(at)],
  DateTimeArray: [8, (bytes, at) => bytes.readBigInt64LE(at)],
};

/** A larger birth message defines nothing. The limit applies before and after decompression. */
export const BIRTH_BYTES_MAX = 2 * 1024 * 1024;
const BOOLEAN_COUNT_BYTES = 4;
const ARRAY_ITEMS_MAX = 250_000;

interface Definition {
  readonly name: string | undefined;
  readonly type: number | undefined;
  /** The metrics of a template. */
  readonly members: Definitions | undefined;
}

/** The metrics of a birth message, by alias and by name. It is a model; see `../model.ts`. */
export type Definitions = ReadonlyMap<string | bigint, Definition>;

/** A malformed birth message defines nothing. */
export function definitionsIn(birth: Uint8Array): Definitions {
  try {
    return define(readInflated(birth, BIRTH_BYTES_MAX).metrics);
  } catch {
    return new Map();
  }
}

/** Removes all but the definitions from a birth message, so that a stored copy holds no readings. */
export function reduceBirth(birth: Uint8Array): Uint8Array {
  try {
    return writeDefinitions(readInflated(birth, BIRTH_BYTES_MAX).metrics);
  } catch {
    return new Uint8Array();
  }
}

function define(metrics: readonly WireMetric[] = []): Definitions {
  const definitions = new Map<string | bigint, Definition>();
  for (const { name, alias, type, template } of metrics) {
    const definition = { name, type, members: template && define(template.metrics) };
    if (name !== undefined) definitions.set(name, definition);
    if (alias !== undefined) definitions.set(alias, definition);
  }
  return definitions;
}

function definitionOf(
  { name, alias }: WireMetric,
  definitions: Definitions | undefined,
): Definition | undefined {
  const key = name || alias;
  return key === undefined ? undefined : definitions?.get(key);
}

/** Whether a metric lacks a name or data type that `definitions` does not supply. */
export function hasUndefinedMetric(metrics: readonly WireMetric[] = [], definitions?: Definitions): boolean {
  return metrics.some((metric) => {
    const definition = definitionOf(metric, definitions);
    if (definition === undefined && (!metric.name || !metric.type)) return true;
    return hasUndefinedMetric(metric.template?.metrics, definition?.members);
  });
}

/**
 * `values` maps each metric's name to its newest value, for filters, or to null if that has a bad quality. `metrics` is
 * the full list, in which a name can repeat.
 * @throws RangeError if an array is malformed or too long
 */
export function convertPayload(payload: WirePayload, definitions: Definitions | undefined): object {
  const { timestamp, seq, uuid, body } = payload;
  const { values, metrics } = new Converter().metrics(payload.metrics, definitions);
  return { values, timestamp, seq, uuid, body, metrics };
}

class Converter {
  #arrayItems = 0;

  metrics(wireMetrics: readonly WireMetric[] = [], definitions: Definitions | undefined) {
    const values: Record<string, unknown> = Object.create(null);
    const newest = new Map<string, WireMetric>();
    const metrics: object[] = wireMetrics.map((metric) => {
      const definition = definitionOf(metric, definitions);
      const name = metric.name || definition?.name;
      const type = metric.type || definition?.type;
      const { alias, timestamp, isHistorical, isTransient, metadata, template } = metric;
      const properties = metric.properties && this.#properties(metric.properties);
      const members =
        template && !metric.isNull ? this.metrics(template.metrics, definition?.members) : undefined;
      const value = members
        ? {
            ...template,
            parameters: template?.parameters?.map((parameter) => ({
              name: parameter.name,
              type: typeName(parameter.type),
              value: this.#value(parameter, parameter.type),
            })),
            metrics: members.metrics,
          }
        : this.#value(metric, type);
      const key = name ?? `#${alias ?? ''}`;
      if (supersedes(metric, newest.get(key))) {
        newest.set(key, metric);
        values[key] = hasBadQuality(properties) ? null : (members?.values ?? value);
      }
      return {
        name,
        alias,
        timestamp,
        type: typeName(type),
        value,
        isHistorical: isHistorical || undefined,
        isTransient: isTransient || undefined,
        metadata,
        properties,
      };
    });
    return { values, metrics };
  }

  #value(wire: WireValue, type: number | undefined): unknown {
    const { isNull, integer, scalar, dataSet, propertySet, propertySetList } = wire;
    if (isNull) return null;
    const name = TYPE_NAMES[type ?? 0] ?? '';
    if (integer !== undefined) {
      const bits = SIGNED_BITS[name];
      return bits === undefined ? integer : BigInt.asIntN(bits, BigInt(integer));
    }
    if (scalar instanceof Uint8Array && name.endsWith('Array'))
      return this.#array(name, Buffer.from(scalar.buffer, scalar.byteOffset, scalar.length));
    if (propertySet !== undefined) return this.#properties(propertySet);
    if (propertySetList !== undefined)
      return (propertySetList.sets ?? []).map((set) => this.#properties(set));
    if (dataSet === undefined) return scalar ?? null;
    const { columns = [], types = [], rows = [] } = dataSet;
    return {
      columns,
      types: types.map(typeName),
      rows: rows.map(({ cells = [] }) => cells.map((cell, column) => this.#value(cell, types[column]))),
    };
  }

  #properties({ keys = [], values = [] }: WirePropertySet): Record<string, unknown> {
    return Object.fromEntries(
      keys.map((key, index) => {
        const value = values[index];
        return [key, value === undefined ? null : this.#value(value, value.type)];
      }),
    );
  }

  #array(name: string, bytes: Buffer): unknown[] {
    if (name === 'StringArray') {
      // Each string ends with a zero byte.
      const strings = bytes.toString().split('\0', ARRAY_ITEMS_MAX + 2);
      return this.#items(strings.length - Number(strings.at(-1) === ''), (index) => strings[index]);
    }
    if (name === 'BooleanArray') {
      // A count, then one bit per value, starting at the most significant bit.
      const count = bytes.length < BOOLEAN_COUNT_BYTES ? Number.POSITIVE_INFINITY : bytes.readUInt32LE();
      if (count > 8 * (bytes.length - BOOLEAN_COUNT_BYTES))
        throw new RangeError('a BooleanArray is truncated');
      return this.#items(
        count,
        (index) => (bytes[BOOLEAN_COUNT_BYTES + (index >> 3)]! & (0x80 >> (index & 7))) > 0,
      );
    }
    const [width, read] = ARRAYS[name]!;
    if (bytes.length % width !== 0)
      throw new RangeError(`the ${name} has ${bytes.length} bytes, which is not a multiple of ${width}`);
    return this.#items(bytes.length / width, (index) => read(bytes, index * width));
  }

  #items(length: number, read: (index: number) => unknown): unknown[] {
    this.#arrayItems += length;
    if (this.#arrayItems > ARRAY_ITEMS_MAX)
      throw new RangeError(`the payload has more than ${ARRAY_ITEMS_MAX} array items`);
    return Array.from({ length }, (_, index) => read(index));
  }
}

/** A current sample supersedes a historical one. Otherwise the time decides, and then the order in the message. */
function supersedes(metric: WireMetric, earlier: WireMetric | undefined): boolean {
  if (earlier === undefined) return true;
  if (!metric.isHistorical !== !earlier.isHistorical) return !metric.isHistorical;
  return metric.timestamp === undefined || metric.timestamp >= (earlier.timestamp ?? 0n);
}

function typeName(type: number | undefined): string | undefined {
  return type === undefined ? undefined : (TYPE_NAMES[type] ?? String(type));
}
