// Builds the INSERT of a PostgreSQL sink. Each part of a record that it needs is one array parameter, so the statement's
// text depends only on the configuration and the table. PostgreSQL itself extracts and converts JSON fields.
import pg from 'pg';
import type { ColumnSource, PostgresColumn } from '../../port/index.ts';
import { RecordRejected, type SinkRecord, type SourcePartition } from '../writer.ts';
import { encodeArray, headersJson, isJsonb, isText, type Value, type ValueType } from './postgres-values.ts';

/** A number of at least this size is a Unix time in milliseconds (from 1973), and a smaller one in seconds. */
const EPOCH_MILLISECONDS_MIN = 1e11;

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
} as const;

export class Insert {
  /** The columns that the statement fills. */
  readonly columns: string[] = [];
  readonly #expressions: string[] = [];
  readonly #inputs = new Map<string, Input>();

  static ofDefaultColumns(): Insert {
    const insert = new Insert();
    for (const [name, input] of Object.entries(FIELDS)) insert.#fill(name, insert.#input(name, input));
    for (const [part, type, fits] of [
      ['key', 'text', isText],
      ['value', 'jsonb', isJsonb],
    ] as const) {
      const bytes = insert.#bytes(part, (record) => record[part], 'bytea');
      const read = ({ [part]: found }: SinkRecord): Value => found !== null && fits(found);
      const isReadable = insert.#input(`${part} fits`, { type: 'bool', read });
      insert.#fill(part, `CASE WHEN ${isReadable} THEN convert_from(${bytes}, 'UTF8')::${type} END`);
      insert.#fill(`${part}_bytes`, `CASE WHEN NOT ${isReadable} THEN ${bytes} END`);
    }
    return insert;
  }

  static ofColumns(columns: readonly PostgresColumn[], typeOf: (column: string) => ColumnType): Insert {
    const insert = new Insert();
    for (const { name, from } of columns) insert.#fill(name, insert.#expression(from, typeOf(name)));
    return insert;
  }

  /** @param firstParameter the number of the parameter that takes the first of {@link parameters} */
  sql(table: string, firstParameter: number): string {
    const inputs = [...this.#inputs.values()];
    const arrays = inputs.map(({ type }, index) => `$${firstParameter + index}::${type}[]`);
    return `INSERT INTO ${table} (${this.columns.map(pg.escapeIdentifier).join(', ')})
      SELECT ${this.#expressions.join(', ')}
      FROM unnest(${arrays.join(', ')}) AS record (${inputs.map((_input, index) => `p${index}`).join(', ')})`;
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
    this.#expressions.push(expression);
  }

  /** Returns the input's name in the statement. Columns that use the same `id` share one parameter. */
  #input(id: string, input: Input): string {
    this.#inputs.set(id, input);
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
      case 'value':
        if (source.path.length === 0)
          return this.#fromBytes(source.part, (record) => record[source.part], type);
        return fromJson(
          this.#bytes(source.part, (record) => record[source.part], 'jsonb'),
          source.path,
          type,
        );
      default:
        return `${this.#input(source.part, FIELDS[source.part])}::${type.name}`;
    }
  }

  #fromBytes(part: string, read: (record: SinkRecord) => Buffer | null, type: ColumnType): string {
    if (type.name === 'bytea') return this.#bytes(part, read, 'bytea');
    if (isJsonType(type) || type.isArray) return fromJson(this.#bytes(part, read, 'jsonb'), [], type);
    return fromText(this.#bytes(part, read, 'text'), type);
  }

  #bytes(
    part: string,
    read: (record: SinkRecord) => Buffer | null,
    type: 'bytea' | 'text' | 'jsonb',
  ): string {
    const fits = { bytea: () => true, text: isText, jsonb: isJsonb }[type];
    const form = type === 'text' ? 'UTF-8 text without NUL' : 'JSON that jsonb can hold';
    return this.#input(`${type} ${part}`, {
      type,
      read(record) {
        const bytes = read(record);
        if (bytes === null || fits(bytes)) return bytes;
        throw new RecordRejected(`The ${part} is not ${form}.`, record.offset);
      },
    });
  }
}

function isJsonType({ name }: ColumnType): boolean {
  return name === 'jsonb' || name === 'json';
}

function fromJson(json: string, path: readonly string[], type: ColumnType): string {
  const keys = `ARRAY[${path.map(pg.escapeLiteral).join(', ')}]::text[]`;
  const [field, text] = [`(${json} #> ${keys})`, `(${json} #>> ${keys})`];
  if (isJsonType(type)) return `${field}::${type.name}`;
  if (!type.isArray) return fromText(text, type);
  return `CASE WHEN ${text} IS NOT NULL THEN ARRAY(SELECT jsonb_array_elements_text(${field}))::${type.name} END`;
}

function fromText(text: string, type: ColumnType): string {
  if (type.name === 'bytea') return `convert_to(${text}, 'UTF8')`;
  if (isJsonType(type)) return `to_jsonb(${text})::${type.name}`;
  if (!/^timestamp with(?:out)? time zone$/.test(type.name)) return `${text}::${type.name}`;
  const number = `${text}::float8`;
  return `CASE WHEN ${text} ~ '^[0-9]+([.][0-9]+)?$'
    THEN to_timestamp(${number} / CASE WHEN ${number} < ${EPOCH_MILLISECONDS_MIN} THEN 1 ELSE 1000 END)
    ELSE ${text}::timestamptz END`;
}
