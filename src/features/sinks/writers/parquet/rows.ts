// Derives the rows of a Parquet file from a record.
import { isUtf8 } from 'node:buffer';
import type { ParquetColumn, RecordPart } from '../../../../../protocols/port/index.ts';
import { countJsonValues, JSON_DEPTH_MAX } from '../../../../../storage/base/json-count.ts';
import type { LocalZone } from '../../../../../storage/base/time-text.ts';
import { timeZoneOf } from '../../../../../storage/base/time-zone.ts';
import { compileRules } from '../../../schemas/formats/json/scan-rules.ts';
import { scan } from '../../../schemas/formats/json/scanner.ts';
import { equalsAscii } from '../../ascii.ts';
import { RecordRejected, type SinkRecord, type SourcePartition } from '../../writer.ts';
import { isJsonb, isText } from '../postgres-values.ts';
import {
  fieldOf,
  haveSameHeaders,
  headerOf,
  headersOf,
  levelOf,
  readKey,
  readValue,
  rejection,
  timeOf,
  wrongForm,
} from '../record-parts.ts';
import { type Cell, cellOf, Misfit } from './cells.ts';
import type { Layout } from './columns.ts';

/** Without a match, every number has at most 15 digits, and a double gives the same digits back. */
const LONG_NUMBER = /\d[\d.]{15}|\d[eE]/;
/** JSON.stringify would write these short numbers differently: 1.10, 0.0000001 and -0. */
const RESPELLED_NUMBER = /\.\d*0(?!\d)|0\.0{6}|-0(?![.\d])/;

const ANY_JSON = compileRules({});

const { rawJSON } = JSON as unknown as { rawJSON(text: string): unknown };

/** The JSON of a key or value. */
class Document {
  readonly root: unknown;
  readonly #text: string;
  #hasLongNumber: boolean | undefined;
  #hasRespelledNumber: boolean | undefined;
  #exactRoot: unknown;

  /** @throws SyntaxError */
  constructor(text: string) {
    this.#text = text;
    this.root = JSON.parse(text);
  }

  /** Whether a number in {@link root} may have lost digits. */
  get hasLongNumber(): boolean {
    this.#hasLongNumber ??= LONG_NUMBER.test(this.#text);
    return this.#hasLongNumber;
  }

  /**
   * A string's content, or the JSON text of any other field, with every digit. Null if the field is null or missing.
   * @param keepsSpelling whether the text itself is stored
   */
  textAt(path: readonly string[], field: unknown, keepsSpelling: boolean): string | null {
    if (field === undefined || field === null) return null;
    if (typeof field === 'string') return field;
    if (keepsSpelling) this.#hasRespelledNumber ??= RESPELLED_NUMBER.test(this.#text);
    const needsSource = this.hasLongNumber || (keepsSpelling && this.#hasRespelledNumber);
    if (!needsSource || typeof field === 'boolean') return JSON.stringify(field);
    this.#exactRoot ??= JSON.parse(this.#text, (_name, value, context?: { source: string }) =>
      typeof value === 'number' ? rawJSON(context!.source) : value,
    );
    return JSON.stringify(fieldOf(this.#exactRoot, path));
  }
}

export class Rows {
  readonly #layout: Layout;
  readonly #zone: LocalZone;
  /** The parsed parts of the current record. */
  #documents: Partial<Record<RecordPart, Document | null>> = {};

  /** The buffer that the values of a batch share. */
  #batchBytes: Uint8Array = new Uint8Array();
  #lastHeaders: { readonly record: SinkRecord; readonly json: string } | undefined;

  constructor(layout: Layout) {
    this.#layout = layout;
    this.#zone = timeZoneOf(layout.timeZone);
  }

  /**
   * Calls back with each row's cells, in the order of the file's columns.
   * @throws RecordRejected
   */
  forEach(
    record: SinkRecord,
    source: SourcePartition,
    onRow: (row: Cell[]) => void,
    countMax = Infinity,
  ): void {
    const { rowsFrom } = this.#layout;
    this.#documents = {};
    if (rowsFrom === undefined) {
      onRow(this.#row(record, source, undefined));
      return;
    }
    const document = this.#document(record, 'value');
    const elements = document === null ? [] : fieldOf(document.root, rowsFrom);
    if (!Array.isArray(elements)) throw rejection(record, 'value has no array at rows_from');
    for (let index = 0; index < Math.min(elements.length, countMax); index++)
      onRow(this.#row(record, source, [...rowsFrom, String(index)]));
  }

  /** @param element the path of the row's element of `rows_from` */
  #row(record: SinkRecord, source: SourcePartition, element: readonly string[] | undefined): Cell[] {
    const { columns } = this.#layout;
    if (columns.length > 0) return columns.map((column) => this.#cell(record, source, element, column));
    const { key, offset, mqttTopic = null } = record;
    const keyText = key === null ? null : keyTextOf(key, mqttTopic);
    const value = element === undefined ? readValue(record) : this.#elementJson(record, element);
    const isJson = value !== null && (element !== undefined || this.#isJson(value));
    return [
      source.topic,
      source.partition,
      offset,
      timeOf(record),
      keyText,
      keyText === null ? key : null,
      mqttTopic,
      this.#headersOf(record),
      isJson ? value : null,
      isJson ? null : value,
      isJson || value === null || !isText(value) ? null : value,
    ];
  }

  /** Whether readers can parse the bytes. The scanner proves that for most JSON, in a tenth of the time. */
  #isJson(bytes: Buffer): boolean {
    const { buffer, byteOffset, length } = bytes;
    if (this.#batchBytes.buffer !== buffer) this.#batchBytes = new Uint8Array(buffer);
    return (
      scan(ANY_JSON, this.#batchBytes, byteOffset, byteOffset + length) ||
      (isParsable(bytes) && isJsonb(bytes))
    );
  }

  /** Neighbouring records usually differ only in their MQTT topic, which the JSON omits. */
  #headersOf(record: SinkRecord): string {
    const last = this.#lastHeaders;
    if (last !== undefined && haveSameHeaders(last.record, record)) return last.json;
    this.#lastHeaders = { record, json: headersOf(record) };
    return this.#lastHeaders.json;
  }

  #elementJson(record: SinkRecord, path: readonly string[]): Buffer {
    const document = this.#document(record, 'value')!;
    const field = fieldOf(document.root, path);
    const json = Buffer.from(
      typeof field === 'string' ? JSON.stringify(field) : `${document.textAt(path, field, true)}`,
    );
    if (isJsonb(json)) return json;
    throw rejection(record, 'value has an element with a NUL, an unpaired surrogate or an excessive number');
  }

  #cell(
    record: SinkRecord,
    source: SourcePartition,
    element: readonly string[] | undefined,
    column: ParquetColumn,
  ): Cell {
    const { name, from, type } = column;
    let text: string | null;
    switch (from.part) {
      case 'topic':
        text = source.topic;
        break;
      case 'partition':
      case 'offset':
      case 'time': {
        const number =
          from.part === 'time' ? timeOf(record) : from.part === 'offset' ? record.offset : source.partition;
        if (number === null) return null;
        if (type === 'int64' || (type === 'timestamp' && from.part === 'time')) return number;
        text = String(number);
        break;
      }
      case 'mqtt_topic':
        text = record.mqttTopic ?? null;
        break;
      case 'headers':
        text = this.#headersOf(record);
        break;
      case 'level':
        text = levelOf(record, from.level);
        break;
      case 'header':
        text = textOf(record, `header ${from.name}`, headerOf(record, from.name));
        break;
      default: {
        const path = from.part === 'value' ? this.#pathIn(element, from.path) : from.path;
        if (path.length === 0) {
          text = textOf(record, from.part, from.part === 'key' ? record.key : readValue(record));
          break;
        }
        const document = this.#document(record, from.part);
        const field = fieldOf(document?.root, path);
        if (type === 'boolean' && typeof field === 'boolean') return field;
        if (type === 'int64' && Number.isSafeInteger(field) && !document!.hasLongNumber)
          return BigInt(field as number);
        // Neither an integer that has lost digits, nor an overflow or underflow.
        if (
          type === 'double' &&
          typeof field === 'number' &&
          field !== 0 &&
          Math.abs(field) <= Number.MAX_SAFE_INTEGER
        )
          return field;
        text = document?.textAt(path, field, type === 'string') ?? null;
      }
    }
    const cellType = type === 'timestamp' && !this.#layout.hasNanoseconds ? 'timestamp(us)' : type;
    try {
      return text === null ? null : cellOf(text, cellType, this.#zone, record.timestampMs);
    } catch (error) {
      if (!(error instanceof Misfit)) throw error;
      const summary = `a value does not fit the ${type} column "${name}"`;
      throw new RecordRejected(`Column "${name}" is ${type}, but ${error.message}.`, record.offset, summary);
    }
  }

  /** A path that starts with `rows_from` continues in the element. */
  #pathIn(element: readonly string[] | undefined, path: readonly string[]): readonly string[] {
    const { rowsFrom } = this.#layout;
    return rowsFrom?.every((step, index) => step === path[index])
      ? [...element!, ...path.slice(rowsFrom.length)]
      : path;
  }

  #document(record: SinkRecord, part: RecordPart): Document | null {
    this.#documents[part] ??= documentOf(record, part, part === 'key' ? readKey(record) : readValue(record));
    return this.#documents[part];
  }
}

/** Null unless the key is text. It is usually the MQTT topic, whose string is then shared. */
function keyTextOf(key: Buffer, mqttTopic: string | null): string | null {
  if (mqttTopic !== null && equalsAscii(mqttTopic, key, 0, key.length)) return mqttTopic;
  return isText(key) ? key.toString() : null;
}

function documentOf(record: SinkRecord, part: RecordPart, bytes: Buffer | null): Document | null {
  if (bytes === null) return null;
  if (!isParsable(bytes)) throw rejection(record, `${part} has too many JSON values or levels`);
  try {
    if (isUtf8(bytes)) return new Document(bytes.toString());
  } catch {} // reported below
  throw wrongForm(record, part, bytes, 'JSON', true);
}

/** Other JSON could exhaust the heap or the stack. */
function isParsable(bytes: Buffer): boolean {
  return bytes.length <= JSON_DEPTH_MAX || typeof countJsonValues(bytes.toString('latin1')) === 'number';
}

function textOf(record: SinkRecord, part: string, bytes: Buffer | null): string | null {
  if (bytes === null || isUtf8(bytes)) return bytes?.toString() ?? null;
  throw wrongForm(record, part, bytes, 'UTF-8 text', part === 'value');
}
