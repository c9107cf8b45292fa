// The Protobuf messages of Sparkplug B, with the field numbers of chapter 6 of the Sparkplug 3.0 specification.
import { BinaryReader, BinaryWriter, WireType } from '@bufbuild/protobuf/wire';

/** The `oneof value` of a metric, parameter, property or cell. Integers are unsigned until a data type is applied. */
export type WireScalar = number | bigint | boolean | string | Uint8Array;

export interface WirePayload {
  readonly timestamp?: bigint;
  readonly metrics?: readonly WireMetric[];
  readonly seq?: bigint;
  readonly uuid?: string;
  readonly body?: Uint8Array;
}

export interface WireValue {
  readonly type?: number;
  readonly isNull?: boolean;
  readonly integer?: number | bigint;
  readonly scalar?: WireScalar;
  readonly dataSet?: WireDataSet;
  readonly template?: WireTemplate;
  readonly propertySet?: WirePropertySet;
  readonly propertySetList?: { readonly sets?: readonly WirePropertySet[] };
}

export interface WireMetric extends WireValue {
  readonly name?: string;
  readonly alias?: bigint;
  readonly timestamp?: bigint;
  readonly isHistorical?: boolean;
  readonly isTransient?: boolean;
  readonly metadata?: Readonly<Record<string, WireScalar>>;
  readonly properties?: WirePropertySet;
}

export interface WirePropertySet {
  readonly keys?: readonly string[];
  readonly values?: readonly WireValue[];
}

export interface WireDataSet {
  readonly columns?: readonly string[];
  readonly types?: readonly number[];
  readonly rows?: readonly { readonly cells?: readonly WireValue[] }[];
}

export interface WireTemplate {
  readonly version?: string;
  readonly metrics?: readonly WireMetric[];
  readonly parameters?: readonly (WireValue & { readonly name?: string })[];
  readonly templateRef?: string;
  readonly isDefinition?: boolean;
}

const DEPTH_MAX = 32;
const FIELDS_MAX = 250_000;

const SCALARS = {
  uint32: { wireType: WireType.Varint, read: (reader: BinaryReader) => reader.uint32() },
  uint64: { wireType: WireType.Varint, read: (reader: BinaryReader) => BigInt(reader.uint64()) },
  bool: { wireType: WireType.Varint, read: (reader: BinaryReader) => reader.bool() },
  float: { wireType: WireType.Bit32, read: (reader: BinaryReader) => shortestFloat(reader.float()) },
  double: { wireType: WireType.Bit64, read: (reader: BinaryReader) => reader.double() },
  string: { wireType: WireType.LengthDelimited, read: (reader: BinaryReader) => reader.string() },
  bytes: { wireType: WireType.LengthDelimited, read: (reader: BinaryReader) => reader.bytes() },
};

type ScalarName = keyof typeof SCALARS;
type MessageName =
  | 'Payload'
  | 'Metric'
  | 'MetaData'
  | 'PropertySet'
  | 'PropertySetList'
  | 'PropertyValue'
  | 'DataSet'
  | 'Row'
  | 'DataSetValue'
  | 'Template'
  | 'Parameter';
type Field = readonly [name: string, type: ScalarName | MessageName, repeated?: 'repeated'];

/** Every `oneof value` starts with the same six fields. */
function valueFields(first: number): Record<number, Field> {
  return {
    [first]: ['integer', 'uint32'],
    [first + 1]: ['integer', 'uint64'],
    [first + 2]: ['scalar', 'float'],
    [first + 3]: ['scalar', 'double'],
    [first + 4]: ['scalar', 'bool'],
    [first + 5]: ['scalar', 'string'],
  };
}

/** Fields by number. Others, such as extensions, are skipped. */
const MESSAGES: Readonly<Record<MessageName, Readonly<Record<number, Field>>>> = {
  Payload: {
    1: ['timestamp', 'uint64'],
    2: ['metrics', 'Metric', 'repeated'],
    3: ['seq', 'uint64'],
    4: ['uuid', 'string'],
    5: ['body', 'bytes'],
  },
  Metric: {
    1: ['name', 'string'],
    2: ['alias', 'uint64'],
    3: ['timestamp', 'uint64'],
    4: ['type', 'uint32'],
    5: ['isHistorical', 'bool'],
    6: ['isTransient', 'bool'],
    7: ['isNull', 'bool'],
    8: ['metadata', 'MetaData'],
    9: ['properties', 'PropertySet'],
    ...valueFields(10),
    16: ['scalar', 'bytes'],
    17: ['dataSet', 'DataSet'],
    18: ['template', 'Template'],
  },
  MetaData: {
    1: ['isMultiPart', 'bool'],
    2: ['contentType', 'string'],
    3: ['size', 'uint64'],
    4: ['seq', 'uint64'],
    5: ['fileName', 'string'],
    6: ['fileType', 'string'],
    7: ['md5', 'string'],
    8: ['description', 'string'],
  },
  PropertySet: { 1: ['keys', 'string', 'repeated'], 2: ['values', 'PropertyValue', 'repeated'] },
  PropertySetList: { 1: ['sets', 'PropertySet', 'repeated'] },
  PropertyValue: {
    1: ['type', 'uint32'],
    2: ['isNull', 'bool'],
    ...valueFields(3),
    9: ['propertySet', 'PropertySet'],
    10: ['propertySetList', 'PropertySetList'],
  },
  DataSet: {
    2: ['columns', 'string', 'repeated'],
    3: ['types', 'uint32', 'repeated'],
    4: ['rows', 'Row', 'repeated'],
  },
  Row: { 1: ['cells', 'DataSetValue', 'repeated'] },
  DataSetValue: valueFields(1),
  Template: {
    1: ['version', 'string'],
    2: ['metrics', 'Metric', 'repeated'],
    3: ['parameters', 'Parameter', 'repeated'],
    4: ['templateRef', 'string'],
    5: ['isDefinition', 'bool'],
  },
  Parameter: { 1: ['name', 'string'], 2: ['type', 'uint32'], ...valueFields(3) },
};

/** @throws Error if the payload is malformed or exceeds a limit */
export function readPayload(bytes: Uint8Array): WirePayload {
  const reader = new BinaryReader(bytes);
  let fieldCount = 0;

  function readMessage(messageName: MessageName, end: number, depth: number): Record<string, unknown> {
    if (depth > DEPTH_MAX) throw new RangeError(`the payload is nested more than ${DEPTH_MAX} levels deep`);
    const message: Record<string, unknown> = {};
    const store = ([name, , repeated]: Field, value: unknown): void => {
      if (++fieldCount > FIELDS_MAX) throw new RangeError(`the payload has more than ${FIELDS_MAX} fields`);
      if (repeated === undefined) message[name] = value;
      else if (message[name] === undefined) message[name] = [value];
      else (message[name] as unknown[]).push(value);
    };
    while (reader.pos < end) {
      const [number, wireType] = reader.tag();
      const field = MESSAGES[messageName][number];
      if (field === undefined) {
        reader.skip(wireType, number);
        continue;
      }
      const [, type, repeated] = field;
      const scalar = type in SCALARS ? SCALARS[type as ScalarName] : undefined;
      if (wireType === scalar?.wireType) store(field, scalar.read(reader));
      else if (wireType !== WireType.LengthDelimited || (scalar !== undefined && repeated === undefined))
        throw new RangeError(`field ${number} of ${messageName} has the wrong wire type`);
      else {
        const fieldEnd = reader.uint32() + reader.pos;
        if (fieldEnd > end) throw new RangeError(`field ${number} of ${messageName} is truncated`);
        if (scalar === undefined) store(field, readMessage(type as MessageName, fieldEnd, depth + 1));
        // A packed list.
        else while (reader.pos < fieldEnd) store(field, scalar.read(reader));
      }
    }
    if (reader.pos > end) throw new RangeError(`the last field of ${messageName} is truncated`);
    return message;
  }

  return readMessage('Payload', bytes.length, 0);
}

/** Encodes a payload or template that has only the names, aliases and types of these metrics. */
export function writeDefinitions(metrics: readonly WireMetric[] = []): Uint8Array {
  const writer = new BinaryWriter();
  for (const { name, alias, type, template } of metrics) {
    writer.tag(2, WireType.LengthDelimited).fork();
    if (name !== undefined) writer.tag(1, WireType.LengthDelimited).string(name);
    if (alias !== undefined) writer.tag(2, WireType.Varint).uint64(alias);
    if (type !== undefined) writer.tag(4, WireType.Varint).uint32(type);
    if (template !== undefined)
      writer.tag(18, WireType.LengthDelimited).bytes(writeDefinitions(template.metrics));
    writer.join();
  }
  return writer.finish();
}

/** Returns the shortest decimal that rounds to the same 32-bit float: 21.1 instead of 21.100000381469727. */
export function shortestFloat(value: number): number {
  for (let digits = 6; digits <= 9; digits++) {
    const rounded = Number(value.toPrecision(digits));
    if (Math.fround(rounded) === value) return rounded;
  }
  return value;
}
