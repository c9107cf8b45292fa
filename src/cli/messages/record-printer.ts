// Formats records for `polylog consume`. The API's JSON is passed through when possible, which keeps large numbers
// exact.

interface PrintOptions {
  readonly key: string;
  readonly value: string;
  readonly format?: string;
}

interface PrintedRecord {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly timestampMs: number;
  key: unknown;
  keyEncoding: string | null;
  value: unknown;
  valueEncoding: string | null;
  readonly headers: readonly {
    readonly name: string;
    readonly value: string | null;
    readonly valueEncoding: string | null;
  }[];
}

/** Returns a function that converts an API line to a newline-terminated output line. */
export function recordPrinter({ key, value, format }: PrintOptions): (line: string) => string | Buffer {
  const isHex = key === 'hex' || value === 'hex';
  if (!isHex && format === undefined) return (line) => `${line}\n`;
  return (line) => {
    const record = JSON.parse(line) as PrintedRecord;
    if (key === 'hex') {
      record.key = toHex(record.key, record.keyEncoding);
      record.keyEncoding = record.key === null ? null : 'hex';
    }
    if (value === 'hex') {
      record.value = toHex(record.value, record.valueEncoding);
      record.valueEncoding = record.value === null ? null : 'hex';
    }
    return format === undefined
      ? `${JSON.stringify(record)}\n`
      : renderTemplate(record, format, { key, value });
  };
}

function toHex(value: unknown, encoding: string | null): string | null {
  return value === null ? null : toBytes(value, encoding).toString('hex');
}

function toBytes(value: unknown, encoding: string | null): Buffer {
  return Buffer.from(toText(value), encoding === 'base64' ? 'base64' : 'utf8');
}

const PLACEHOLDERS: Readonly<
  Record<string, (record: PrintedRecord, options: PrintOptions) => string | Buffer>
> = {
  '%t': ({ topic }) => topic,
  '%p': ({ partition }) => String(partition),
  '%o': ({ offset }) => String(offset),
  '%T': ({ timestampMs }) => String(timestampMs),
  '%k': ({ key, keyEncoding }, options) =>
    options.key === 'base64' ? toText(key) : toBytes(key, keyEncoding),
  '%v': ({ value, valueEncoding }, options) =>
    options.value === 'base64' ? toText(value) : toBytes(value, valueEncoding),
  '%h': ({ headers }) =>
    concat(
      headers.flatMap(({ name, value, valueEncoding }, index) => [
        `${index === 0 ? '' : ','}${name}=`,
        toBytes(value, valueEncoding),
      ]),
    ),
  '%%': () => '%',
  '\\n': () => '\n',
  '\\t': () => '\t',
};

/** Expands a --format template. It has no encoding field, so binary data is written as raw bytes by default. */
function renderTemplate(record: PrintedRecord, format: string, options: PrintOptions): Buffer {
  // Splitting on a capture group puts the placeholders at the odd indexes.
  const parts = `${format}\n`.split(/(%.|\\[nt])/u);
  return concat(
    parts.map((part, index) => (index % 2 === 0 ? part : (PLACEHOLDERS[part]?.(record, options) ?? part))),
  );
}

function concat(parts: readonly (string | Buffer)[]): Buffer {
  return Buffer.concat(parts.map((part) => (typeof part === 'string' ? Buffer.from(part) : part)));
}

function toText(value: unknown): string {
  return typeof value === 'string' ? value : value === null ? '' : JSON.stringify(value);
}
