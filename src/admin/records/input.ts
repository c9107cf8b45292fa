// Parses JSON and NDJSON produce bodies. A JSON key or value is stored as its original text.

import * as z from 'zod';
import type { ValueHeader } from '../../../protocols/port/index.ts';
import type { PlainRecord } from '../../../protocols/writes/plain-record.ts';
import { JSON_VALUES_MAX } from '../../../storage/base/json-count.ts';
import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import { decodeBody } from '../http/body-text.ts';
import { textToBytes } from '../http/byte-text.ts';
import { AdminError } from '../http/errors.ts';
import { JSON_VALUE_BYTES, requireJsonWithinLimits } from '../http/json-limits.ts';
import { memberTexts, withoutLineBreaks } from '../http/json-text.ts';
import { type ByteEncoding, byteEncoding } from './json.ts';
import { mqttPropertiesSchema, withPropertyHeaders } from './mqtt-properties.ts';

/** Maximum records per request. It bounds memory: a tiny record is far larger once parsed than in the body. */
const RECORDS_MAX = 20_000;
/** Lines parsed between yields to the event loop, a few milliseconds of work. Blank lines count too. */
const LINES_PER_CHECK = 64;
const BYTES_PER_CHECK = 32 * 1024;
const LINE_FEED = 0x0a;
const HEADERS_MAX = 1000;
/** Maximum headers in all records of a request, for the same reason as RECORDS_MAX. */
const REQUEST_HEADERS_MAX = 200_000;
/** The text, the encoded records and the log's write buffer. */
const BODY_COPIES = 3;

const ignoredField = z
  .unknown()
  .optional()
  .meta({ description: 'Not stored. Accepted so that a record that was read can be produced unchanged.' });

/** Output-only fields, accepted so that a record that was read can be produced unchanged. */
const OUTPUT_FIELDS = {
  topic: ignoredField,
  offset: ignoredField,
  timestampType: ignoredField,
  producerId: ignoredField,
  producerEpoch: ignoredField,
  sequence: ignoredField,
  transactional: ignoredField,
  mqttTopic: ignoredField,
  decodedKey: ignoredField,
  decodedValue: ignoredField,
};

export const recordInputSchema = z
  .strictObject({
    key: z.unknown().optional().meta({ description: 'A string or any JSON value. Default: null.' }),
    keyEncoding: byteEncoding.nullable().optional().meta({
      description: 'Default: utf8 for a string, otherwise json, which stores the original JSON text.',
    }),
    value: z.unknown().optional(),
    valueEncoding: byteEncoding.nullable().optional(),
    headers: z
      .array(
        z.strictObject({
          name: z.string(),
          value: z.string().nullable().optional(),
          valueEncoding: z.enum(['utf8', 'base64']).nullable().optional(),
        }),
      )
      .max(HEADERS_MAX)
      .optional(),
    partition: z.int().min(0).optional().meta({
      description:
        'Default: chosen by key hash as in Kafka clients, or at random without a key. For a copied record (one with `topic` and `offset`) it is taken modulo the partition count.',
    }),
    timestampMs: z.int().min(-1).optional().meta({ description: 'If absent or -1, the current time.' }),
    mqtt: mqttPropertiesSchema.nullable().optional().meta({
      description:
        'As in a record that was read. These properties are stored as `mqtt.*` headers, unless it has those. Others are ignored.',
    }),
    ...OUTPUT_FIELDS,
  })
  .meta({
    id: 'NewRecord',
    description: 'A record to append.',
    examples: [
      { key: 'plant/7/temp', value: '21.5' },
      { value: { temp: 21.5 }, headers: [{ name: 'unit', value: 'C' }], partition: 0 },
    ],
  });

export interface RecordInput extends PlainRecord {
  readonly partition: number | undefined;
  /** The record was read from a topic (it has `topic` and `offset`), so `partition` refers to that topic. */
  readonly isCopy: boolean;
  readonly timestampMs: number | undefined;
  /** Set by validation; see `ValidValue.schemaId`. */
  schemaId?: Buffer | undefined;
}

/** The memory that parsing and appending a body may take, besides the body itself. */
export function parsingBytes({ length }: Buffer): number {
  return BODY_COPIES * length + JSON_VALUE_BYTES * Math.min(JSON_VALUES_MAX, Math.ceil(length / 16));
}

/** Parses one record, or one per line. @throws AdminError naming the invalid record and field */
export async function parseRecordBody(
  body: Buffer,
  isNdjson: boolean,
  owner?: string,
): Promise<RecordInput[]> {
  if (!isNdjson) return [parseRecord(decodeBody(body), '')];
  const records: RecordInput[] = [];
  let headerCount = 0;
  let yieldedAt = 0;
  for (let start = 0, lineNumber = 1; start < body.length; lineNumber++) {
    if (lineNumber % LINES_PER_CHECK === 0 || start - yieldedAt >= BYTES_PER_CHECK) {
      yieldedAt = start;
      await yieldIfDue('produce', owner);
    }
    const lineEnd = body.indexOf(LINE_FEED, start);
    const end = lineEnd < 0 ? body.length : lineEnd;
    const line = decodeBody(body.subarray(start, end));
    start = end + 1;
    if (line.trim() === '') continue;
    if (records.length === RECORDS_MAX) throw tooMany(`${RECORDS_MAX} records`);
    const record = parseRecord(line, `records.${records.length}`);
    headerCount += record.headers.length;
    if (headerCount > REQUEST_HEADERS_MAX) throw tooMany(`${REQUEST_HEADERS_MAX} record headers`);
    records.push(record);
  }
  if (records.length === 0) throw new AdminError('invalid_request', 'the body is empty', { field: 'body' });
  return records;
}

function tooMany(limit: string): AdminError {
  return new AdminError('payload_too_large', `the body exceeds ${limit}`, {
    field: 'body',
    hint: 'split the request',
  });
}

/** @param prefix the record's path in error messages; empty for a single-record body */
function parseRecord(text: string, prefix: string): RecordInput {
  const input = validateInput(text, prefix);
  const sourceTexts =
    isJsonInput(input.key, input.keyEncoding) || isJsonInput(input.value, input.valueEncoding)
      ? memberTexts(text)
      : undefined;
  const isCopy = input.topic !== undefined && input.offset !== undefined;
  const encodeMember = (name: 'key' | 'value'): Buffer | null => {
    const encoding = input[`${name}Encoding`];
    // In a copied record, a real null has a null encoding. With `json`, the stored bytes were the text `null`.
    if (isCopy && input[name] === null && encoding === 'json') return Buffer.from('null');
    return encodeInput(input[name], encoding, sourceTexts?.get(name), fieldPath(prefix, name));
  };
  const headers = (input.headers ?? []).map((header, index) =>
    encodeHeader(header, fieldPath(prefix, `headers.${index}`)),
  );
  return {
    key: encodeMember('key'),
    value: encodeMember('value'),
    headers: input.mqtt ? withPropertyHeaders(headers, input.mqtt, fieldPath(prefix, 'mqtt')) : headers,
    partition: input.partition,
    isCopy,
    timestampMs: input.timestampMs === -1 ? undefined : input.timestampMs,
  };
}

function validateInput(text: string, prefix: string): z.output<typeof recordInputSchema> {
  const result = recordInputSchema.safeParse(parseJson(text, prefix));
  if (result.success) return result.data;
  const [issue] = result.error.issues;
  const path = issue?.code === 'unrecognized_keys' ? issue.keys[0] : issue?.path.join('.');
  const field = fieldPath(prefix, path ?? '');
  throw new AdminError('invalid_request', `${field}: ${issue?.message ?? 'is not valid'}`, { field });
}

function parseJson(text: string, prefix: string): unknown {
  requireJsonWithinLimits(text, fieldPath(prefix, ''));
  try {
    return JSON.parse(text);
  } catch (error) {
    const field = fieldPath(prefix, '');
    const reason = error instanceof Error ? error.message : String(error);
    throw new AdminError('invalid_request', `${field}: is not JSON: ${reason}`, {
      field,
      ...(prefix === ''
        ? {}
        : { hint: 'write one JSON object per line, ending in LF; jq -c ".[]" converts an array' }),
    });
  }
}

/** Whether a key or value is stored as its JSON source text. */
function isJsonInput(value: unknown, encoding: ByteEncoding | null | undefined): boolean {
  if (value === undefined || value === null) return false;
  return encoding === 'json' || ((encoding ?? undefined) === undefined && typeof value !== 'string');
}

function encodeInput(
  value: unknown,
  encoding: ByteEncoding | null | undefined,
  text: string | undefined,
  field: string,
): Buffer | null {
  if (value === undefined || value === null) return null;
  if (isJsonInput(value, encoding)) return Buffer.from(withoutLineBreaks(text ?? 'null'));
  if (typeof value !== 'string') {
    throw new AdminError('invalid_request', `${field}: encoding ${encoding} requires a string`, {
      field,
      hint: 'omit the encoding or use json to store a JSON value',
    });
  }
  return textToBytes(value, encoding === 'base64' ? 'base64' : 'utf8', field);
}

function encodeHeader(
  { name, value = null, valueEncoding }: NonNullable<z.output<typeof recordInputSchema>['headers']>[number],
  field: string,
): ValueHeader {
  return {
    name: textToBytes(name, 'utf8', `${field}.name`),
    value: value === null ? null : textToBytes(value, valueEncoding ?? 'utf8', `${field}.value`),
  };
}

function fieldPath(prefix: string, name: string): string {
  if (prefix === '') return name === '' ? 'body' : name;
  return name === '' ? prefix : `${prefix}.${name}`;
}
