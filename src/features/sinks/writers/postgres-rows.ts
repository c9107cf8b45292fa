// Derives a table's rows from records. Each part of a record that is needed is one array parameter, so the SQL depends
// only on the configuration and the table. PostgreSQL itself extracts and converts JSON fields.
import pg from 'pg';
import type { ColumnSource, PostgresTarget } from '../../../../protocols/port/index.ts';
import { SCHEMA_ATTRIBUTE } from '../../../../protocols/records/schema-attribute.ts';
import { RecordRejected, type SinkRecord, type SourcePartition } from '../writer.ts';
import { checkedDate } from './postgres-dates.ts';
import {
  encodeArray,
  headersJson,
  isJsonb,
  isText,
  toJsonb,
  unescapeUnicode,
  type Value,
  type ValueType,
} from './postgres-values.ts';

/** The smallest Unix times that count as milliseconds, microseconds and nanoseconds. Each is in March 1973. */
const EPOCH_MIN = { ms: '1e11', us: '1e14', ns: '1e17' };
/** YYYYMMDDhhmmss, as meters and modems send it. As Unix milliseconds, it would be after the year 2600. */
const COMPACT_TIME =
  '^20[0-9]{2}(0[1-9]|1[0-2])(0[1-9]|[12][0-9]|3[01])([01][0-9]|2[0-3])([0-5][0-9]){2}([.][0-9]+)?$';

const INTEGER_TYPE = /^(?:smallint|integer|bigint)$/;
/** Many encoders write 21 as 21.0, which an integer type refuses as text. A cast from `numeric` would round 21.5. */
const WHOLE_NUMBER = '^ *[+-]?[0-9]+[.]0+ *$';

type Layout = Pick<PostgresTarget, 'columns' | 'upsert' | 'rowsFrom'>;
type ReadBytes = (record: SinkRecord) => Buffer | null;

/** A part of every record, sent as one array. */
interface Input {
  readonly type: ValueType;
  /** @throws RecordRejected */
  read(record: SinkRecord, source: SourcePartition): Value;
}

export interface ColumnType {
  /** As SQL, without a length: an explicit cast would truncate a value that an assignment rejects. */
  readonly name: string;
  readonly isArray: boolean;
}

const FIELDS = {
  topic: { type: 'text', read: (_record, { topic }) => topic },
  partition: { type: 'int8', read: (_record, { partition }) => partition },
  offset: { type: 'int8', read: ({ offset }) => offset },
  time: {
    type: 'timestamptz',
    read: ({ timestampMs }) => (timestampMs >= 0 && Number.isSafeInteger(timestampMs) ? timestampMs : null),
  },
  mqtt_topic: { type: 'text', read: ({ mqttTopic }) => mqttTopic ?? null },
  headers: {
    type: 'jsonb',
    read: ({ headers, attributes }) =>
      headersJson([...headers, ...attributes.filter(({ name }) => name !== 'mqtt.topic')]),
  },
} as const satisfies Record<string, Input>;

export const DEFAULT_COLUMNS = {
  topic: 'text NOT NULL',
  partition: 'integer NOT NULL',
  offset: 'bigint NOT NULL',
  time: 'timestamptz',
  key: 'text',
  key_bytes: 'bytea',
  mqtt_topic: 'text',
  headers: 'jsonb NOT NULL',
  value: 'jsonb',
  value_bytes: 'bytea',
  value_text: 'text',
} as const;

const readValue: ReadBytes = ({ value, decoded }) => decoded?.value ?? value;
const readKey: ReadBytes = ({ key, decoded }) => decoded?.key ?? key;
/** A value that is not JSON keeps its bytes. */
const readUnescapedValue: ReadBytes = (record) => {
  const value = readValue(record);
  return value?.includes('\\u') && isJsonb(value) ? unescapeUnicode(value) : value;
};

export class RowSource {
  readonly columns: string[] = [];
  /** For each column. They refer to {@link from}. */
  readonly expressions: string[] = [];
  /** An expression, if the sink has `upsert`. */
  readonly isTombstone: string | undefined;
  readonly #layout: Layout;
  readonly #inputs = new Map<string, Input>();
  /** With `rows_from`, the expression of the array. */
  readonly #array: string | undefined;

  private constructor(layout: Layout) {
    this.#layout = layout;
    const { upsert, rowsFrom } = layout;
    if (upsert.length > 0)
      this.isTombstone = this.#input('tombstone', { type: 'bool', read: ({ value }) => value === null });
    if (rowsFrom === undefined) return;
    const json = this.#input('jsonb value', {
      type: 'jsonb',
      read: (record) => readArray(record, rowsFrom).json,
    });
    // A tombstone has no elements, but needs a row to name the key that it deletes.
    this.#array = `coalesce(${json} #> ${pathSql(rowsFrom)}, '${upsert.length > 0 ? '[null]' : '[]'}')`;
  }

  /** @param hasValueText whether the table has that column */
  static ofDefaultColumns(layout: Layout, hasValueText: boolean): RowSource {
    const rows = new RowSource(layout);
    for (const [name, input] of Object.entries(FIELDS)) rows.#fill(name, rows.#input(name, input));
    rows.#fillPair('key', ({ key }) => key, 'text', isText);
    if (layout.rowsFrom !== undefined) {
      rows.#fill('value', 'element');
      return rows;
    }
    const { bytes, isReadable } = rows.#fillPair('value', readUnescapedValue, 'jsonb', isJsonb);
    if (hasValueText) {
      const isPlain = rows.#test('value is text', readValue, isText);
      rows.#fill(
        'value_text',
        `CASE WHEN ${isPlain} AND NOT ${isReadable} THEN convert_from(${bytes}, 'UTF8') END`,
      );
    }
    return rows;
  }

  static ofColumns(layout: Layout, typeOf: (column: string) => ColumnType): RowSource {
    const rows = new RowSource(layout);
    for (const { name, from } of layout.columns) rows.#fill(name, rows.#expression(from, typeOf(name)));
    return rows;
  }

  /**
   * A FROM list that yields the rows in order.
   * @param firstParameter the number of the parameter that takes the first of {@link parameters}
   */
  from(firstParameter: number): string {
    const inputs = [...this.#inputs.values()];
    const arrays = inputs.map(({ type }, index) => `$${firstParameter + index}::${type}[]`);
    const records = `unnest(${arrays.join(', ')}) AS record (${inputs.map((_input, index) => `p${index}`).join(', ')})`;
    return this.#array === undefined
      ? records
      : `${records}, jsonb_array_elements(${this.#array}) AS elements (element)`;
  }

  /** False for an empty array, and for a tombstone that deletes a row or has no elements. */
  hasRows(record: SinkRecord): boolean {
    const { upsert, rowsFrom } = this.#layout;
    if (rowsFrom !== undefined) return readArray(record, rowsFrom).length > 0;
    return upsert.length === 0 || record.value !== null;
  }

  /** With `upsert`, a row before a tombstone may have the same key, and then never reaches the table. */
  surelyStoresRow(records: readonly SinkRecord[]): boolean {
    const tombstone =
      this.isTombstone === undefined ? -1 : records.findLastIndex(({ value }) => value === null);
    return records.some((record, index) => index > tombstone && this.hasRows(record));
  }

  /** @throws RecordRejected if a record lacks the form that a column needs */
  parameters(records: readonly SinkRecord[], source: SourcePartition): Buffer[] {
    return [...this.#inputs.values()].map(({ type, read }) =>
      encodeArray(
        type,
        records.map((record) => read(record, source)),
      ),
    );
  }

  #fill(column: string, expression: string): void {
    this.columns.push(column);
    this.expressions.push(expression);
  }

  /** Fills the part's column if its type can hold the bytes, and otherwise `<part>_bytes`. */
  #fillPair(part: string, read: ReadBytes, type: string, fits: (bytes: Buffer) => boolean) {
    const bytes = this.#bytes(part, read, 'bytea');
    const isReadable = this.#test(`${part} fits`, read, fits);
    this.#fill(part, `CASE WHEN ${isReadable} THEN convert_from(${bytes}, 'UTF8')::${type} END`);
    this.#fill(`${part}_bytes`, `CASE WHEN NOT ${isReadable} THEN ${bytes} END`);
    return { bytes, isReadable };
  }

  #test(id: string, read: ReadBytes, test: (bytes: Buffer) => boolean): string {
    return this.#input(id, {
      type: 'bool',
      read(record) {
        const bytes = read(record);
        return bytes !== null && test(bytes);
      },
    });
  }

  /** Returns the input's name in the statement. Columns that use the same `id` share one parameter. */
  #input(id: string, input: Input): string {
    if (!this.#inputs.has(id)) this.#inputs.set(id, input);
    return `p${[...this.#inputs.keys()].indexOf(id)}`;
  }

  #expression(source: ColumnSource, type: ColumnType): string {
    switch (source.part) {
      case 'level': {
        const read = ({ mqttTopic }: SinkRecord): Value => mqttTopic?.split('/')[source.level - 1] ?? null;
        return fromText(this.#input(`level ${source.level}`, { type: 'text', read }), type);
      }
      case 'header': {
        const read = ({ headers, attributes }: SinkRecord): Buffer | null =>
          [...headers, ...attributes].findLast(({ name }) => name === source.name)?.value ?? null;
        return this.#fromBytes(`header ${source.name}`, read, type);
      }
      case 'key':
        return source.path.length === 0
          ? this.#fromBytes('key', ({ key }) => key, type)
          : fromJson(this.#bytes('key', readKey, 'jsonb', 'decoded key'), source.path, type);
      case 'value': {
        const { path } = source;
        const { rowsFrom } = this.#layout;
        if (rowsFrom?.every((step, index) => step === path[index]))
          return fromJson('element', path.slice(rowsFrom.length), type);
        if (path.length > 0) return fromJson(this.#bytes('value', readValue, 'jsonb'), path, type);
        return this.#fromBytes('value', type.name === 'bytea' ? ({ value }) => value : readValue, type);
      }
      default:
        return `${this.#input(source.part, FIELDS[source.part])}::${type.name}`;
    }
  }

  #fromBytes(part: string, read: ReadBytes, type: ColumnType): string {
    if (type.name === 'bytea') return this.#bytes(part, read, 'bytea');
    if (isJsonType(type) || type.isArray) return fromJson(this.#bytes(part, read, 'jsonb'), [], type);
    return fromText(this.#bytes(part, read, 'text'), type);
  }

  #bytes(part: string, read: ReadBytes, type: keyof typeof FORMS, id = `${type} ${part}`): string {
    return this.#input(id, { type, read: (record) => convert(record, part, read(record), type) });
  }
}

const FORMS = {
  bytea: { name: 'bytes', convert: (bytes: Buffer) => bytes },
  text: { name: 'UTF-8 text without NUL', convert: (bytes: Buffer) => (isText(bytes) ? bytes : undefined) },
  jsonb: { name: 'JSON that jsonb can hold', convert: toJsonb },
};

function convert(
  record: SinkRecord,
  part: string,
  bytes: Buffer | null,
  type: keyof typeof FORMS,
): Buffer | null {
  const converted = bytes && FORMS[type].convert(bytes);
  if (converted !== undefined) return converted;
  // A whole key is never decoded.
  const isDecodable = part === 'value' || (part === 'key' && type === 'jsonb');
  if (isDecodable && record.decoded === undefined && hasSchemaId(record, part, bytes!))
    throw rejection(record, `${part} has a schema ID and is not ${FORMS[type].name}; set decode = true`);
  throw rejection(record, `${part} is not ${FORMS[type].name}`);
}

/** The ID is in a header, or in a prefix of Confluent's wire format: byte 0 and a positive i32, or byte 1 and a GUID. */
function hasSchemaId({ headers, attributes }: SinkRecord, part: string, bytes: Buffer): boolean {
  const header = part === 'value' ? SCHEMA_ATTRIBUTE : '__key_schema_id';
  if ([...headers, ...attributes].some(({ name, value }) => name === header && value !== null)) return true;
  return bytes[0] === 0
    ? bytes.length >= 5 && bytes.readInt32BE(1) > 0
    : bytes[0] === 1 && bytes.length >= 17;
}

function rejection({ offset }: SinkRecord, problem: string): RecordRejected {
  return new RecordRejected(`The ${problem}.`, offset, `the ${problem}`);
}

/** A missing array rejects the record. Otherwise a misspelt path would silently store nothing. */
function readArray(record: SinkRecord, path: readonly string[]): { json: Buffer | null; length: number } {
  const json = convert(record, 'value', readValue(record), 'jsonb');
  if (json === null) return { json, length: 0 };
  let found: unknown = JSON.parse(json.toString());
  for (const step of path)
    found =
      typeof found === 'object' && found !== null && Object.hasOwn(found, step)
        ? Reflect.get(found, step)
        : null;
  if (!Array.isArray(found)) throw rejection(record, 'value has no array at rows_from');
  return { json, length: found.length };
}

function pathSql(path: readonly string[]): string {
  return `ARRAY[${path.map(pg.escapeLiteral).join(', ')}]::text[]`;
}

function isJsonType({ name }: ColumnType): boolean {
  return name === 'jsonb' || name === 'json';
}

function fromJson(json: string, path: readonly string[], type: ColumnType): string {
  const keys = pathSql(path);
  const [field, text] = [`(${json} #> ${keys})`, `(${json} #>> ${keys})`];
  if (isJsonType(type)) return `${field}::${type.name}`;
  if (!type.isArray) return fromText(text, type);
  // A cast to `timestamp[]` would ignore the zones of the items.
  const name = type.name.replace('[]', '');
  const item =
    name.startsWith('timestamp ') || INTEGER_TYPE.test(name)
      ? fromText('item', { ...type, name })
      : checkedDate('item', type.name);
  const items = `SELECT ${item} FROM jsonb_array_elements_text(${field}) AS items (item)`;
  return `CASE WHEN ${text} IS NOT NULL THEN ARRAY(${items})::${type.name} END`;
}

function fromText(text: string, type: ColumnType): string {
  if (type.name === 'bytea') return `convert_to(${text}, 'UTF8')`;
  if (isJsonType(type)) return `to_jsonb(${text})::${type.name}`;
  if (INTEGER_TYPE.test(type.name))
    return `(CASE WHEN ${text} ~ '${WHOLE_NUMBER}' THEN ${text}::numeric::${type.name} ELSE ${text}::${type.name} END)`;
  const checked = checkedDate(text, type.name);
  if (!/^timestamp with(?:out)? time zone$/.test(type.name)) return `${checked}::${type.name}`;
  const number = `${text}::numeric`;
  const unit = `CASE WHEN ${number} < ${EPOCH_MIN.ms} THEN 1 WHEN ${number} < ${EPOCH_MIN.us} THEN 1e-3
    WHEN ${number} < ${EPOCH_MIN.ns} THEN 1e-6 ELSE 1e-9 END`;
  return `(CASE WHEN ${text} ~ '${COMPACT_TIME}' THEN overlay(${text} PLACING 'T' FROM 9 FOR 0)::timestamptz
    WHEN ${text} ~ '^[0-9]+([.][0-9]+)?([eE][+]?[0-9]+)?$' THEN to_timestamp(${number} * ${unit})
    ELSE ${checked}::timestamptz END)::${type.name}`;
}
