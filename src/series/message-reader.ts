// Adds the readings that a query selects from a message to a table of buckets.
import { matchesFilter } from '../../protocols/mapping/topic-filter.ts';
import { quoteName } from '../../protocols/records/field-path.ts';
import { readingNumber } from '../../protocols/records/reading-number.ts';
import type { ReadingsRule } from '../config/history.ts';
import { memberOf } from '../features/schemas/formats/decoded-output.ts';
import type { BucketTable } from './buckets.ts';
import { ALL_FIELDS, DEPTH_MAX, FIELD_LENGTH_MAX, FIELDS_MAX, parseField } from './fields.ts';
import { type Omission, omissionField } from './omissions.ts';
import { bucketStart, type Selection, type TimeRange } from './query.ts';
import {
  type Sample,
  SampleRule,
  SPARKPLUG_RULE,
  type SparkplugMetrics,
  sparkplugSamples,
} from './samples.ts';

export const VALUE_BYTES_MAX = 1024 * 1024;

const JSON_CONTAINER = /^\s*[{[]/;
/** A string, or what C's printf, Python or Arduino print for a number that JSON lacks. */
const STRING_OR_NON_FINITE = /"(?:[^"\\]|\\.)*"?|[+-]?\b(?:nan|inf|infinity|ovf)\b/gis;
const ROOT: readonly string[] = [];

export interface ReadingOptions {
  readonly selection: Selection;
  readonly rules: readonly ReadingsRule[];
  /** Leaves out the readings outside this range. */
  readonly clip: TimeRange | undefined;
}

export interface MessagePosition {
  readonly offset: number;
  readonly timestampMs: number;
}

export class MessageReader {
  readonly #options: ReadingOptions;
  readonly #rules: readonly SampleRule[];
  /** Undefined for {@link ALL_FIELDS}. */
  readonly #paths: readonly (readonly string[])[] | undefined;
  /** The state of the current message. */
  #table!: BucketTable;
  #topic = '';
  #rule: SampleRule | undefined;
  #message: MessagePosition = { offset: 0, timestampMs: 0 };
  readonly #position = { offset: 0, timestampMs: 0 };
  #omission: Omission | undefined;
  #fieldCount = 0;
  /** Only if the message has several samples, whose fields can repeat. */
  #seenFields: Set<string> | undefined;

  constructor(options: ReadingOptions) {
    const { fields } = options.selection;
    this.#options = options;
    this.#rules = options.rules.map((rule) => new SampleRule(rule));
    this.#paths = fields.includes(ALL_FIELDS) ? undefined : fields.map((field) => parseField(field)!);
  }

  /** Starts a message. Call one of the other methods next. */
  open(table: BucketTable, topic: string, message: MessagePosition): this {
    if (topic !== this.#topic) this.#rule = this.#rules.find(({ match }) => matchesFilter(match, topic));
    this.#table = table;
    this.#topic = topic;
    this.#message = message;
    this.#moveTo(undefined);
    return this;
  }

  /** The only paths that the message needs to have decoded, if it is not needed whole. */
  get sufficientPaths(): readonly (readonly string[])[] | undefined {
    return this.#rule !== undefined || matchesFilter(SPARKPLUG_RULE.match, this.#topic)
      ? undefined
      : this.#paths;
  }

  /** @param value parsed JSON, the text of another payload, or undefined if the payload is unreadable */
  read(value: unknown): void {
    const timeMs = this.#message.timestampMs;
    const samples = typeof value === 'object' ? this.#rule?.split(value, timeMs) : undefined;
    this.#readSamples(samples ?? [{ path: ROOT, value, timeMs }]);
  }

  /** @param values those at {@link sufficientPaths} */
  readSelected(values: readonly unknown[]): void {
    for (const [at, field] of this.#options.selection.fields.entries())
      this.#addReading(field, readingNumber(values[at]));
  }

  readSparkplug(payload: SparkplugMetrics): void {
    const timeMs = this.#message.timestampMs;
    const samples = sparkplugSamples(payload, timeMs, (this.#rule ?? SPARKPLUG_RULE).latenessMs);
    // The other members repeat or describe the values, so `*` leaves them out.
    if (this.#paths !== undefined)
      samples.push({ path: ROOT, value: { ...payload, values: undefined }, timeMs });
    this.#readSamples(samples);
  }

  /** Counts a message that is too large to read. */
  skip(): void {
    this.#omit('size');
    this.read(undefined);
  }

  #readSamples(samples: readonly Sample[]): void {
    const paths = this.#paths;
    if (paths === undefined) this.#readAll(samples);
    else
      for (let at = 0; at < paths.length; at++)
        this.#readField(this.#options.selection.fields[at]!, paths[at]!, samples);
  }

  #readField(field: string, path: readonly string[], samples: readonly Sample[]): void {
    let isFound = false;
    for (let at = 0; at < samples.length; at++) {
      const sample = samples[at]!;
      if (!sample.path.every((name, depth) => name === path[depth])) continue;
      let { value } = sample;
      // A sample whose name is unknown may have any name.
      for (let depth = sample.omission === 'name' ? 1 : sample.path.length; depth < path.length; depth++)
        value = memberOf(value, path[depth]!);
      const reading = readingNumber(value);
      this.#moveTo(sample, at / samples.length);
      if (sample.omission === 'birth' && mayHoldReading(sample, path)) this.#omit('birth');
      else if (reading === undefined) continue;
      else this.#addReading(field, reading);
      isFound = true;
    }
    if (!isFound) this.#addMissing(field);
  }

  #readAll(samples: readonly Sample[]): void {
    this.#fieldCount = 0;
    this.#seenFields = samples.length > 1 ? new Set() : undefined;
    for (const [at, sample] of samples.entries()) {
      this.#moveTo(sample, at / samples.length);
      this.#visitNumbers(sample.value, sample.path.map(quoteName).join('.'), sample.path.length);
    }
    if (this.#fieldCount === 0) this.#addMissing(ALL_FIELDS);
  }

  #visitNumbers(value: unknown, field: string, depth: number): void {
    if (typeof value === 'object' && value !== null) {
      if (depth >= DEPTH_MAX || field.length > FIELD_LENGTH_MAX) {
        if (hasReading(value)) this.#omit('fields');
      } else
        for (const name of Object.keys(value)) {
          if (this.#fieldCount > FIELDS_MAX) return;
          this.#visitNumbers(
            memberOf(value, name),
            depth === 0 ? quoteName(name) : `${field}.${quoteName(name)}`,
            depth + 1,
          );
        }
      return;
    }
    const reading = readingNumber(value);
    if (reading === undefined) return;
    if (field.length > FIELD_LENGTH_MAX || (!this.#seenFields?.has(field) && ++this.#fieldCount > FIELDS_MAX))
      this.#omit('fields');
    else {
      this.#seenFields?.add(field);
      this.#addReading(field, reading);
    }
  }

  /** @param fraction below 1; orders the samples of one message that have the same time */
  #moveTo(sample: Sample | undefined, fraction = 0): void {
    this.#position.timestampMs = sample?.timeMs ?? this.#message.timestampMs;
    this.#position.offset = this.#message.offset + fraction;
    this.#omission = sample?.omission;
  }

  #addMissing(field: string): void {
    this.#moveTo(undefined);
    this.#addReading(field, undefined);
  }

  #addReading(field: string, reading: number | undefined): void {
    if (this.#omission !== undefined) this.#omit(this.#omission);
    else if (reading !== undefined || !this.#options.selection.isNumbersOnly) this.#addRow(field, reading);
  }

  #omit(omission: Omission): void {
    this.#addRow(omissionField(omission), undefined);
  }

  #addRow(field: string, reading: number | undefined): void {
    const { selection, clip } = this.#options;
    const { timestampMs } = this.#position;
    if (clip !== undefined && (timestampMs < clip.fromMs || timestampMs >= clip.toMs)) return;
    this.#table.addReading(
      this.#topic,
      field,
      reading,
      bucketStart(selection.grid, timestampMs),
      this.#position,
    );
  }
}

/** For a Sparkplug metric without a birth. A field below it can be an element of an array that looks like bytes. */
function mayHoldReading({ path, value }: Sample, fieldPath: readonly string[]): boolean {
  return fieldPath.length > path.length + 1 || readingNumber(value) !== undefined;
}

/** Does not recurse, because JSON can be nested deeper than the stack allows. */
function hasReading(root: object): boolean {
  const containers = [root];
  for (const container of containers)
    for (const value of Object.values(container)) {
      if (typeof value === 'object' && value !== null) containers.push(value);
      else if (readingNumber(value) !== undefined) return true;
    }
  return false;
}

/** A payload as a JSON object or array, or else as text. Undefined if it is null or empty. */
export function plainValue(bytes: Buffer, start = 0, end = bytes.length): unknown {
  if (end <= start) return undefined;
  const text = bytes.toString('utf8', start, end);
  if (!JSON_CONTAINER.test(text)) return text;
  // Firmware written in C often sends a string's terminator too. `trim` removes a byte order mark.
  const json = (text.endsWith('\0') ? text.slice(0, -1) : text).trim();
  try {
    return JSON.parse(json);
  } catch {
    return parseWithNonFinite(json) ?? text;
  }
}

function parseWithNonFinite(json: string): unknown {
  try {
    return JSON.parse(
      json.replace(STRING_OR_NON_FINITE, (token) => (token.startsWith('"') ? token : 'null')),
    );
  } catch {
    return undefined;
  }
}
