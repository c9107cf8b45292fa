// Formats records for `polylog consume`. The API's JSON is passed through when possible, which keeps large numbers
// exact.
import { recordCsvRow } from '../../admin/record-csv.ts';
import type { RecordItem } from '../../admin/records/json.ts';

/** The value of --format that is not a template. */
export const CSV_FORMAT = 'csv';

interface PrintOptions {
  readonly key: string;
  readonly value: string;
  readonly format?: string;
}

/** The printer adds the encoding `hex`. */
type PrintedRecord = Omit<RecordItem, Encodings> & Record<Encodings, string | null>;
type Encodings = 'keyEncoding' | 'valueEncoding';

function isPassedThrough({ key, value, format }: PrintOptions): boolean {
  return key !== 'hex' && value !== 'hex' && format === undefined;
}

/** The API's `decode` parameter. Lines that are parsed here need text, because parsing would round large integers. */
export function decodedForm(options: PrintOptions): 'json' | 'text' {
  return isPassedThrough(options) ? 'json' : 'text';
}

/**
 * Returns a function that converts API lines to newline-terminated output lines.
 * @param warn receives the decoding errors that a template cannot show, and the first occurrence of each warning
 */
export function recordPrinter(
  options: PrintOptions,
  warn: (text: string) => void,
): (lines: readonly string[]) => string | Buffer {
  if (isPassedThrough(options)) return (lines) => `${lines.join('\n')}\n`;
  const { key, value, format } = options;
  const warnings = new Set<string>();
  // Splitting on a capture group puts the placeholders at the odd indexes.
  const template = `${format}\n`.split(/(%.|\\[nt])/u);
  const printLine = (line: string): string | Buffer => {
    const record = JSON.parse(line) as PrintedRecord;
    if (key === 'hex') {
      record.key = toHex(record.key, record.keyEncoding);
      record.keyEncoding = record.key === null ? null : 'hex';
    }
    if (value === 'hex') {
      record.value = toHex(record.value, record.valueEncoding);
      record.valueEncoding = record.value === null ? null : 'hex';
    }
    if (format === undefined) return `${recordJson(record)}\n`;
    const { topic, partition, offset, decodedKey, decodedValue } = record;
    for (const [part, decoded] of Object.entries({ key: decodedKey, value: decodedValue }))
      if (decoded?.error !== undefined)
        warn(`Cannot decode the ${part} at offset ${offset} of ${topic}:${partition}: ${decoded.error}\n`);
    const warning = decodedValue?.warning;
    if (warning !== undefined && !warnings.has(warning)) {
      warnings.add(warning);
      warn(`Warning, first at offset ${offset} of ${topic}:${partition}: ${warning}\n`);
    }
    return format === CSV_FORMAT ? recordCsvRow(record) : renderTemplate(record, template, options);
  };
  return (lines) => concat(lines.map(printLine));
}

/** Embeds each decoded text as `data`, as in a line that is passed through. */
function recordJson({ decodedKey, decodedValue, ...record }: PrintedRecord): string {
  let json = JSON.stringify(record).slice(0, -1);
  for (const [name, decoded] of Object.entries({ decodedKey, decodedValue })) {
    if (decoded === undefined) continue;
    const { text, ...description } = decoded;
    json += `,"${name}":${JSON.stringify(description).slice(0, -1)}${text === undefined ? '' : `,"data":${text}`}}`;
  }
  return `${json}}`;
}

function toHex(value: unknown, encoding: string | null): string | null {
  return value === null ? null : Buffer.from(toOutput(value, encoding)).toString('hex');
}

/** Returns the stored bytes, as a string if they are text. */
function toOutput(value: unknown, encoding: string | null): string | Buffer {
  return encoding === 'base64' ? Buffer.from(toText(value), 'base64') : toText(value);
}

const PLACEHOLDERS: Readonly<
  Record<string, (record: PrintedRecord, options: PrintOptions) => string | Buffer>
> = {
  '%t': ({ topic }) => topic,
  '%p': ({ partition }) => String(partition),
  '%o': ({ offset }) => String(offset),
  '%T': ({ timestampMs }) => String(timestampMs),
  '%k': ({ key, keyEncoding, decodedKey }, options) =>
    decodedKey?.text ?? (options.key === 'base64' ? toText(key) : toOutput(key, keyEncoding)),
  '%v': ({ value, valueEncoding, decodedValue }, options) =>
    decodedValue?.text ?? (options.value === 'base64' ? toText(value) : toOutput(value, valueEncoding)),
  '%h': ({ headers }) =>
    concat(
      headers.flatMap(({ name, value, valueEncoding }, index) => [
        `${index === 0 ? '' : ','}${name}=`,
        toOutput(value, valueEncoding),
      ]),
    ),
  '%%': () => '%',
  '\\n': () => '\n',
  '\\t': () => '\t',
};

/** Expands a --format template. It has no encoding field, so binary data is written as raw bytes by default. */
function renderTemplate(
  record: PrintedRecord,
  parts: readonly string[],
  options: PrintOptions,
): string | Buffer {
  return concat(
    parts.map((part, index) => (index % 2 === 0 ? part : (PLACEHOLDERS[part]?.(record, options) ?? part))),
  );
}

function concat(parts: readonly (string | Buffer)[]): string | Buffer {
  if (parts.every((part) => typeof part === 'string')) return parts.join('');
  return Buffer.concat(parts.map((part) => (typeof part === 'string' ? Buffer.from(part) : part)));
}

function toText(value: unknown): string {
  return typeof value === 'string' ? value : value === null ? '' : JSON.stringify(value);
}
