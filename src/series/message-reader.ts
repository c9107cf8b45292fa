// Adds the readings that a query selects from a message to a table of buckets.
import {
  parseSparkplugTopic,
  type SparkplugTopic,
  siblingTopic,
} from '../../protocols/mapping/sparkplug-topic.ts';
import { matchesFilter } from '../../protocols/mapping/topic-filter.ts';
import { quoteName } from '../../protocols/records/field-path.ts';
import { readingNumber } from '../../protocols/records/reading-number.ts';
import type { ReadingsRule } from '../config/history.ts';
import { memberOf } from '../features/schemas/formats/decoded-output.ts';
import type { BucketTable, Column, ColumnKind } from './buckets.ts';
import { ALL_FIELDS, DEPTH_MAX, FIELD_LENGTH_MAX, FIELDS_MAX, parseField } from './fields.ts';
import { type Omission, omissionField } from './omissions.ts';
import { bucketStart, type Selection, type TimeRange } from './query.ts';
import {
  type Sample,
  SampleRule,
  SPARKPLUG_LATENESS_MS,
  type SparkplugMetrics,
  sparkplugSamples,
} from './samples.ts';
import { type StateSample, StateWriter } from './states.ts';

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
  readonly arrivalStamp: number;
}

export class MessageReader {
  readonly #options: ReadingOptions;
  readonly #rules: readonly SampleRule[];
  /** Undefined for {@link ALL_FIELDS}. */
  readonly #paths: readonly (readonly string[])[] | undefined;
  /** Set if the selection asks for states. */
  readonly #states: StateWriter | undefined;
  /** The state of the current message. */
  #table!: BucketTable;
  #topic = '';
  #sparkplug: SparkplugTopic | undefined;
  /** The topic of the series, and that of the message if it differs. */
  #seriesTopic = '';
  #source: string | undefined;
  #rule: SampleRule | undefined;
  #message: MessagePosition = { offset: 0, timestampMs: 0, arrivalStamp: 0 };
  readonly #position = { offset: 0, timestampMs: 0, stamp: 0 };
  #sample: Sample | undefined;
  #fieldCount = 0;
  /** Only if the message has several samples, whose fields can repeat. */
  #seenFields: Set<string> | undefined;

  constructor(options: ReadingOptions) {
    const { fields } = options.selection;
    this.#options = options;
    this.#states = options.selection.part === 'states' ? new StateWriter(options) : undefined;
    this.#rules = options.rules.map((rule) => new SampleRule(rule));
    this.#paths = fields.includes(ALL_FIELDS) ? undefined : fields.map((field) => parseField(field)!);
  }

  /** Starts a message. Call one of the other methods next. */
  open(table: BucketTable, topic: string, message: MessagePosition): this {
    if (topic !== this.#topic) {
      this.#rule = this.#rules.find(({ match }) => matchesFilter(match, topic));
      this.#sparkplug = parseSparkplugTopic(topic);
    }
    this.#table = table;
    this.#topic = this.#seriesTopic = topic;
    this.#source = undefined;
    this.#position.stamp = 0;
    this.#message = message;
    this.#moveTo(undefined);
    return this;
  }

  /** The only paths that the message needs to have decoded, if it is not needed whole. */
  get sufficientPaths(): readonly (readonly string[])[] | undefined {
    return this.#rule !== undefined || this.#sparkplug !== undefined ? undefined : this.#paths;
  }

  /** @param value parsed JSON, the text of another payload, or undefined if the payload is unreadable */
  read(value: unknown): void {
    if (this.#states !== undefined) {
      this.#states.addLifecycle(this.#table, this.#sparkplug!, this.#message, undefined);
      return;
    }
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
    const topic = this.#sparkplug!;
    this.#states?.addLifecycle(this.#table, topic, this.#message, payload);
    if (this.#states !== undefined && topic.kind === 'DEATH') return;
    this.#openSparkplug(topic);
    const samples = sparkplugSamples(payload, timeMs, this.#rule?.latenessMs ?? SPARKPLUG_LATENESS_MS);
    // States are placed at the message's time, so their order must follow their own times.
    if (this.#states !== undefined) samples.sort((left, right) => left.timeMs - right.timeMs);
    // The other members repeat or describe the values, so `*` leaves them out.
    if (this.#paths !== undefined)
      samples.push({ path: ROOT, value: { ...payload, values: undefined }, timeMs });
    this.#readSamples(samples);
  }

  /** Counts a message that is too large to read. */
  skip(): void {
    if (this.#sparkplug !== undefined) this.#openSparkplug(this.#sparkplug);
    this.#omit('size');
    this.read(undefined);
  }

  #openSparkplug(topic: SparkplugTopic): void {
    this.#position.stamp = this.#message.arrivalStamp;
    if (topic.kind !== 'BIRTH') return;
    this.#source = this.#topic;
    this.#seriesTopic = siblingTopic(topic, 'DATA');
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
      else if (reading === undefined && (this.#states === undefined || !isMetric(sample))) continue;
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
      const field = sample.path.map(quoteName).join('.');
      if (
        this.#states !== undefined &&
        sample.omission === undefined &&
        readingNumber(sample.value) === undefined
      )
        this.#states.add(
          this.#table,
          this.#column(field.slice(0, FIELD_LENGTH_MAX + 1), 'null'),
          Number.NaN,
          this.#stateSample(),
        );
      this.#visitNumbers(sample.value, field, sample.path.length);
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
    this.#sample = sample;
  }

  #addMissing(field: string): void {
    this.#moveTo(undefined);
    if (this.#states === undefined) this.#addReading(field, undefined);
  }

  #addReading(field: string, value: number | undefined): void {
    const omission = this.#sample?.omission;
    const reading = this.#sample?.isBad ? undefined : value;
    if (omission !== undefined) this.#omit(omission);
    else if (this.#states !== undefined)
      this.#states.add(
        this.#table,
        this.#column(field, 'current'),
        reading ?? Number.NaN,
        this.#stateSample(),
      );
    else if (reading !== undefined || !this.#options.selection.isNumbersOnly) this.#addRow(field, reading);
  }

  #omit(omission: Omission): void {
    const field = omissionField(omission);
    if (this.#states === undefined) this.#addRow(field, undefined);
    else this.#states.add(this.#table, this.#column(field, 'gap'), Number.NaN, this.#stateSample());
  }

  #column(field: string, kind: ColumnKind): Column {
    return { topic: this.#seriesTopic, field, kind, source: this.#source };
  }

  #stateSample(): StateSample {
    const isHistorical = this.#sample?.isHistorical === true;
    return { ...this.#position, messageMs: this.#message.timestampMs, isHistorical };
  }

  #addRow(field: string, reading: number | undefined): void {
    const { selection, clip } = this.#options;
    const { timestampMs } = this.#position;
    if (clip !== undefined && (timestampMs < clip.fromMs || timestampMs >= clip.toMs)) return;
    const table = this.#table;
    const column = table.openColumn(
      this.#seriesTopic,
      field,
      reading === undefined ? 'other' : 'number',
      this.#source,
    );
    table.addReading(column, reading ?? 0, bucketStart(selection.grid, timestampMs), this.#position);
  }
}

/** False for the sample that holds a Sparkplug payload's other members, and for a metric without a name. */
function isMetric({ path }: Sample): boolean {
  return path.length > 1;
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
