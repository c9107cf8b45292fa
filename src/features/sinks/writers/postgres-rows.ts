// Derives a table's rows from records. Each part of a record that is needed is one array parameter, so the SQL depends
// only on the configuration and the table. PostgreSQL itself extracts and converts JSON fields, except for times.
import pg from 'pg';
import type { ColumnSource, PostgresTarget } from '../../../../protocols/port/index.ts';
import { timeZoneOf } from '../../../../storage/base/time-zone.ts';
import { RecordRejected, type SinkRecord, type SourcePartition } from '../writer.ts';
import { prepareTime, type TimeKind, timeKindOf, timeSql, timeText } from './postgres-dates.ts';
import { hasHistory, isHistoricalRow } from './postgres-history.ts';
import {
  encodeArray,
  isJsonb,
  isText,
  type Jsonb,
  parseJsonb,
  toJsonb,
  type Value,
  type ValueType,
} from './postgres-values.ts';
import {
  fieldOf,
  headerOf,
  headersOf,
  levelOf,
  type ReadBytes,
  readKey,
  readValue,
  rejection,
  timeOf,
  wrongForm,
} from './record-parts.ts';

const BACKSLASH = 0x5c;
const INTEGER_TYPE = /^(?:smallint|integer|bigint)$/;
/** Many encoders write 21 as 21.0, which an integer type refuses as text. A cast from `numeric` would round 21.5. */
const WHOLE_NUMBER = '^ *[+-]?[0-9]+[.]0+ *$';

type Layout = Pick<PostgresTarget, 'columns' | 'upsert' | 'rowsFrom' | 'timeZone'>;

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
  time: { type: 'timestamptz', read: timeOf },
  mqtt_topic: { type: 'text', read: ({ mqttTopic }) => mqttTopic ?? null },
  headers: { type: 'jsonb', read: headersOf },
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

/** A value that is not JSON keeps its bytes. */
const readUnescapedValue: ReadBytes = (record) => {
  const value = readValue(record);
  return value?.includes(BACKSLASH) && value.includes('\\u') ? (parseJsonb(value)?.bytes ?? value) : value;
};

export class RowSource {
  readonly columns: string[] = [];
  /** For each column. They refer to {@link from}. */
  readonly expressions: string[] = [];
  /** Expressions, if the sink has `upsert`. */
  readonly isTombstone: string | undefined;
  readonly isHistorical: string | undefined;
  readonly #layout: Layout;
  readonly #inputs = new Map<string, Input>();
  /** With `rows_from`, the expression of the array. */
  readonly #array: string | undefined;
  /** The last JSON that was read. The inputs of a record are read in turn, so they share it. */
  #lastJson: { readonly source: Buffer; readonly json: Jsonb } | undefined;

  private constructor(layout: Layout) {
    this.#layout = layout;
    const { upsert, rowsFrom } = layout;
    if (upsert.length > 0) {
      this.isTombstone = this.#input('tombstone', { type: 'bool', read: ({ value }) => value === null });
      this.isHistorical =
        rowsFrom?.join() === 'metrics'
          ? `(${this.#input('history', { type: 'bool', read: hasHistory })} AND element @> '{"isHistorical":true}')`
          : this.#input('history', {
              type: 'bool',
              read: (record) => isHistoricalRow(record, layout.columns),
            });
    }
    if (rowsFrom === undefined) return;
    const json = this.#input('jsonb value', {
      type: 'jsonb',
      read: (record) => {
        this.#elements(record, rowsFrom);
        return this.#json(record, 'value', readValue(record))?.bytes ?? null;
      },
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
      : `${records}, jsonb_array_elements(${this.#array}) WITH ORDINALITY AS elements (element, element_number)`;
  }

  /** False for an empty array, and for a tombstone that deletes a row or has no elements. */
  hasRows(record: SinkRecord): boolean {
    const { upsert, rowsFrom } = this.#layout;
    if (rowsFrom !== undefined) return this.#elements(record, rowsFrom).length > 0;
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
    const inputs = [...this.#inputs.values()];
    const columns = inputs.map(() => new Array<Value>(records.length).fill(null));
    for (let row = 0; row < records.length; row++)
      for (let index = 0; index < inputs.length; index++)
        columns[index]![row] = inputs[index]!.read(records[row]!, source);
    this.#lastJson = undefined;
    return inputs.map(({ type }, index) => encodeArray(type, columns[index]!));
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
        const read = (record: SinkRecord) => levelOf(record, source.level);
        return (
          (type.isArray ? undefined : this.#times(type, read)) ??
          fromText(this.#input(`level ${source.level}`, { type: 'text', read }), type)
        );
      }
      case 'header': {
        const read = (record: SinkRecord) => headerOf(record, source.name);
        return this.#fromBytes(`header ${source.name}`, read, type);
      }
      case 'key':
        return source.path.length === 0
          ? this.#fromBytes('key', ({ key }) => key, type)
          : this.#fromField('key', readKey, source.path, type, 'decoded key');
      case 'value': {
        const { path } = source;
        const { rowsFrom } = this.#layout;
        if (rowsFrom?.every((step, index) => step === path[index])) {
          const field = path.slice(rowsFrom.length);
          const read = (record: SinkRecord) =>
            this.#elements(record, rowsFrom).map((element) => fieldOf(element, field));
          return this.#times(type, read, true) ?? fromJson('element', field, type);
        }
        if (path.length > 0) return this.#fromField('value', readValue, path, type);
        return this.#fromBytes('value', type.name === 'bytea' ? ({ value }) => value : readValue, type);
      }
      default:
        return `${this.#input(source.part, FIELDS[source.part])}::${type.name}`;
    }
  }

  #fromBytes(part: string, read: ReadBytes, type: ColumnType): string {
    if (type.name === 'bytea') return this.#bytes(part, read, 'bytea');
    if (isJsonType(type) || type.isArray) return this.#fromField(part, read, [], type);
    const readText = (record: SinkRecord) => checkedText(record, part, read(record))?.toString();
    return this.#times(type, readText) ?? fromText(this.#bytes(part, read, 'text'), type);
  }

  #fromField(part: string, read: ReadBytes, path: readonly string[], type: ColumnType, id?: string): string {
    const readField = (record: SinkRecord) => fieldOf(this.#json(record, part, read(record))?.parsed, path);
    return this.#times(type, readField) ?? fromJson(this.#bytes(part, read, 'jsonb', id), path, type);
  }

  /**
   * Undefined unless the column holds dates or times. They get inputs of their own, which are JSON if a record has several.
   * @param isPerElement whether `read` returns a value for each element of `rows_from`
   */
  #times(type: ColumnType, read: (record: SinkRecord) => unknown, isPerElement = false): string | undefined {
    const name = type.name.replace('[]', '');
    const kind = timeKindOf(name);
    if (kind === undefined) return undefined;
    const id = `times ${this.columns.length}`;
    const prepare = timePreparer(kind, this.#layout.timeZone);
    if (!type.isArray && !isPerElement) {
      // A parsed time is sent in binary, which is cheaper for both sides. The second input is read right after the first.
      let prepared: number | string | null = null;
      const readParsed = (record: SinkRecord): Value => {
        prepared = prepare(record, read(record));
        return typeof prepared === 'number' ? prepared : null;
      };
      const parsed = this.#input(`parsed ${id}`, { type: 'timestamptz', read: readParsed });
      const text = this.#input(id, {
        type: 'text',
        read: () => (typeof prepared === 'number' ? null : prepared),
      });
      const converted = timeSql(text, kind, name);
      return kind === 'timestamp' || kind === 'date'
        ? `coalesce(${parsed}::${name}, ${converted})`
        : converted;
    }
    const prepareAll = (record: SinkRecord, value: unknown, depth: number): unknown =>
      depth > 0 && Array.isArray(value)
        ? value.map((item) => prepareAll(record, item, depth - 1))
        : timeText(prepare(record, value));
    const depth = Number(type.isArray) + Number(isPerElement);
    const json = this.#input(id, {
      type: 'jsonb',
      read: (record) => JSON.stringify(prepareAll(record, read(record), depth)),
    });
    const field = isPerElement ? `(${json} -> (element_number::integer - 1))` : json;
    return type.isArray
      ? arraySql(field, timeSql('item', kind, name), type)
      : timeSql(`(${field} #>> '{}')`, kind, name);
  }

  #bytes(part: string, read: ReadBytes, type: 'bytea' | 'text' | 'jsonb', id = `${type} ${part}`): string {
    const forms: Record<typeof type, ReadBytes> = {
      bytea: read,
      text: (record) => checkedText(record, part, read(record)),
      jsonb: (record) => this.#json(record, part, read(record))?.bytes ?? null,
    };
    return this.#input(id, { type, read: forms[type] });
  }

  #json(record: SinkRecord, part: string, source: Buffer | null): Jsonb | undefined {
    if (source === null) return undefined;
    if (this.#lastJson?.source === source) return this.#lastJson.json;
    const json = toJsonb(source);
    if (json === undefined)
      throw wrongForm(record, part, source, 'JSON that jsonb can hold', part === 'value' || part === 'key');
    this.#lastJson = { source, json };
    return json;
  }

  /** A missing array rejects the record. Otherwise a misspelt path would silently store nothing. */
  #elements(record: SinkRecord, path: readonly string[]): unknown[] {
    const json = this.#json(record, 'value', readValue(record));
    const found = json === undefined ? [] : fieldOf(json.parsed, path);
    if (!Array.isArray(found)) throw rejection(record, 'value has no array at rows_from');
    return found;
  }
}

/** The result throws RecordRejected for a time that PostgreSQL would misread. */
function timePreparer(
  kind: TimeKind,
  timeZone: string,
): (record: SinkRecord, value: unknown) => number | string | null {
  const zone = timeZoneOf(timeZone);
  return ({ offset, timestampMs }, value) => {
    if (value === undefined || value === null) return null;
    const time = typeof value === 'number' || typeof value === 'string' ? value : JSON.stringify(value);
    const prepared = prepareTime(time, kind, zone, timestampMs);
    if (typeof prepared !== 'object') return prepared;
    const [problem, fix] =
      prepared.cause === 'abbreviation'
        ? [
            'a time has an ambiguous zone abbreviation; set time_zone',
            'Set time_zone to a zone that uses it, or send an offset.',
          ]
        : [
            'a number is neither a Unix time since 2001 nor a clear date',
            'Send ISO 8601 text, or give the column a numeric type.',
          ];
    throw new RecordRejected(`The time ${prepared.message}. ${fix}`, offset, problem);
  };
}

function checkedText(record: SinkRecord, part: string, bytes: Buffer | null): Buffer | null {
  if (bytes === null || isText(bytes)) return bytes;
  // A whole key is never decoded.
  throw wrongForm(record, part, bytes, 'UTF-8 text without NUL', part === 'value');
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
  const name = type.name.replace('[]', '');
  return arraySql(field, INTEGER_TYPE.test(name) ? fromText('item', { ...type, name }) : 'item', type);
}

/** @param item converts the text `item`, which is an element of the JSON array */
function arraySql(json: string, item: string, type: ColumnType): string {
  const items = `SELECT ${item} FROM jsonb_array_elements_text(${json}) AS items (item)`;
  return `CASE WHEN jsonb_typeof(${json}) <> 'null' THEN ARRAY(${items})::${type.name} END`;
}

function fromText(text: string, type: ColumnType): string {
  if (type.name === 'bytea') return `convert_to(${text}, 'UTF8')`;
  if (isJsonType(type)) return `to_jsonb(${text})::${type.name}`;
  if (INTEGER_TYPE.test(type.name))
    return `(CASE WHEN ${text} ~ '${WHOLE_NUMBER}' THEN ${text}::numeric::${type.name} ELSE ${text}::${type.name} END)`;
  return `${text}::${type.name}`;
}
