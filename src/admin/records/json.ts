// Serializes a record as one line of JSON. Keys and values use the requested encoding where possible: `utf8`, `base64`,
// or `json`, which embeds the stored text.

import { isUtf8 } from 'node:buffer';
import * as z from 'zod';
import type { RecordCursor } from '../../../protocols/port/index.ts';
import { DECODED_HEADERS_MAX } from '../../../protocols/records/decoded-headers.ts';
import { decodedSchema, decodeQuery } from '../decoding/decoding.ts';
import { truncatedEnd } from '../http/byte-text.ts';
import { jsonLine } from '../http/json-text.ts';
import { count, integerQuery, milliseconds } from '../http/schemas.ts';

export const byteEncoding = z.enum(['utf8', 'base64', 'json']);
export type ByteEncoding = z.output<typeof byteEncoding>;

export const encodingQueries = {
  keyEncoding: byteEncoding.optional().meta({
    description: 'Preferred key encoding. Default: utf8, with base64 for invalid UTF-8.',
  }),
  valueEncoding: byteEncoding.optional().meta({ description: 'Preferred value encoding; see keyEncoding.' }),
  valueBytesMax: integerQuery(0, 2 ** 31, 'Truncates longer values, and reports their size in `valueBytes`.'),
  decode: decodeQuery,
};

const outputEncoding = byteEncoding
  .nullable()
  .meta({ description: 'Encoding of the key or value; null if that key or value is null.' });
const headerEncoding = z.enum(['utf8', 'base64']).nullable();

export const recordSchema = z
  .strictObject({
    topic: z.string(),
    partition: count,
    offset: count,
    timestampMs: milliseconds.meta({
      description: 'Milliseconds since the epoch; -1 if the record has no timestamp.',
    }),
    timestampType: z.enum(['CreateTime', 'LogAppendTime']),
    key: z.unknown().meta({ description: 'Text, or any JSON when keyEncoding is json.' }),
    keyEncoding: outputEncoding,
    value: z.unknown().meta({ description: 'Text, or any JSON when valueEncoding is json.' }),
    valueEncoding: outputEncoding,
    headerCount: z
      .int()
      .optional()
      .meta({ description: 'The number of headers, if only the first 100,000 are shown.' }),
    valueBytes: count
      .optional()
      .meta({ description: 'The full size; present only if the value is truncated.' }),
    headers: z.array(
      z.strictObject({ name: z.string(), value: z.string().nullable(), valueEncoding: headerEncoding }),
    ),
    producerId: count.optional(),
    producerEpoch: count.optional(),
    sequence: count.optional(),
    transactional: z.literal(true).optional(),
    mqtt: z
      .strictObject({
        topic: z.string().optional(),
        clientId: z.string().optional(),
        qos: z.int().optional(),
        retain: z.boolean().optional(),
        contentType: z.string().optional(),
        responseTopic: z.string().optional(),
        correlationData: z.string().optional().meta({ description: 'In base64.' }),
        payloadFormat: z.int().optional(),
        expirySeconds: z.int().optional(),
      })
      .optional()
      .meta({ description: 'Present if the record was published over MQTT.' }),
    mqttTopic: z.string().optional().meta({
      description:
        'The MQTT topic of any other record, if its header, its key or a mapping rule selects one.',
    }),
    arrivedAtMs: milliseconds.optional().meta({
      description: 'With `order=arrival`: when the hub received the record, if it has stored that.',
    }),
    decodedKey: decodedSchema.optional(),
    decodedValue: decodedSchema.optional(),
  })
  .meta({
    id: 'Record',
    description: 'A record. `keyEncoding` and `valueEncoding` give the encodings used.',
    examples: [
      {
        topic: 'plant',
        partition: 0,
        offset: 700,
        timestampMs: 1764000000123,
        timestampType: 'CreateTime',
        key: 'plant/7/temp',
        keyEncoding: 'utf8',
        value: '21.5',
        valueEncoding: 'utf8',
        headers: [],
        mqtt: { topic: 'plant/7/temp', clientId: 'boiler-7', qos: 1, retain: false },
      },
    ],
  });
export type RecordItem = z.output<typeof recordSchema>;

/** Serializers for the MQTT attributes. */
const MQTT_ATTRIBUTES: Readonly<Record<string, (bytes: Buffer) => string>> = {
  'mqtt.topic': (bytes) => `"topic":${JSON.stringify(bytes.toString())}`,
  'mqtt.client-id': (bytes) => `"clientId":${JSON.stringify(bytes.toString())}`,
  'mqtt.qos': (bytes) => `"qos":${parseInteger(bytes)}`,
  'mqtt.retain': (bytes) => `"retain":${bytes.toString() === '1'}`,
  'mqtt.content-type': (bytes) => `"contentType":${JSON.stringify(bytes.toString())}`,
  'mqtt.response-topic': (bytes) => `"responseTopic":${JSON.stringify(bytes.toString())}`,
  'mqtt.correlation-data': (bytes) => `"correlationData":"${bytes.toString('base64')}"`,
  'mqtt.payload-format': (bytes) => `"payloadFormat":${parseInteger(bytes)}`,
  'mqtt.expiry': (bytes) => `"expirySeconds":${parseInteger(bytes)}`,
};

/** Larger values always use base64: JSON escapes can grow text sixfold, past the maximum string length. */
const TEXT_BYTES_MAX = 16 * 1024 * 1024;

const FAST_PATH_BYTES_MAX = 512;
/** A control character takes six bytes in JSON, so data with more of them is sent as base64. */
const ESCAPES_MAX = 1024 * 1024;
const [TAB, LINE_FEED, CARRIAGE_RETURN] = [0x09, 0x0a, 0x0d];
const QUOTE = 0x22;
const BACKSLASH = 0x5c;

export interface RecordEncodings {
  readonly keyEncoding?: ByteEncoding | undefined;
  readonly valueEncoding?: ByteEncoding | undefined;
  readonly valueBytesMax?: number | undefined;
  /** JSON text that is embedded in place of the stored value. */
  readonly valueJson?: Buffer | undefined;
}

/**
 * Serializes the cursor's current record. `topicJson` is the topic name as a JSON string.
 * @param members further members, each preceded by a comma
 */
export function recordJson(
  cursor: RecordCursor,
  topicJson: string,
  partition: number,
  { keyEncoding, valueEncoding, valueBytesMax = Number.POSITIVE_INFINITY, valueJson }: RecordEncodings,
  members = '',
): string {
  const { bytes, valueStart, valueEnd } = cursor;
  const outputEnd = truncatedEnd(bytes, valueStart, valueEnd, valueBytesMax);
  const valueBytes = outputEnd === valueEnd ? '' : `"valueBytes":${valueEnd - valueStart},`;
  const headerCount = cursor.headerCount > DECODED_HEADERS_MAX ? `"headerCount":${cursor.headerCount},` : '';
  const value =
    valueJson === undefined
      ? bytesJson('value', bytes, valueStart, outputEnd, valueEncoding)
      : bytesJson('value', valueJson, 0, valueJson.length, 'json');
  const timestampType = cursor.batchIsLogAppendTime ? 'LogAppendTime' : 'CreateTime';
  return (
    `{"topic":${topicJson},"partition":${partition},"offset":${cursor.offset},` +
    `"timestampMs":${cursor.timestampMs},"timestampType":"${timestampType}",` +
    `${bytesJson('key', bytes, cursor.keyStart, cursor.keyEnd, keyEncoding)},` +
    `${value},${valueBytes}${headerCount}` +
    `"headers":[${headersJson(cursor)}]${producerJson(cursor)}${attributesJson(cursor)}${members}}`
  );
}

function bytesJson(
  name: 'key' | 'value',
  bytes: Buffer,
  start: number,
  end: number,
  preferredEncoding: ByteEncoding | undefined,
): string {
  if (start < 0) return `"${name}":null,"${name}Encoding":null`;
  if ((preferredEncoding === undefined || preferredEncoding === 'utf8') && isPlainText(bytes, start, end))
    return `"${name}":"${bytes.toString('latin1', start, end)}","${name}Encoding":"utf8"`;
  const slice = bytes.subarray(start, end);
  if (preferredEncoding !== 'base64' && isWorthText(slice)) {
    const text = slice.toString('utf8');
    const json = preferredEncoding === 'json' ? jsonLine(text) : undefined;
    if (json !== undefined) return `"${name}":${json},"${name}Encoding":"json"`;
    return `"${name}":${JSON.stringify(text)},"${name}Encoding":"utf8"`;
  }
  return `"${name}":"${slice.toString('base64')}","${name}Encoding":"base64"`;
}

function isWorthText(bytes: Buffer): boolean {
  if (bytes.length > TEXT_BYTES_MAX || !isUtf8(bytes)) return false;
  if (bytes.length <= ESCAPES_MAX) return true;
  let escapes = 0;
  for (let index = 0; index < bytes.length && escapes <= ESCAPES_MAX; index++) {
    const byte = bytes[index]!;
    if (byte < 0x20 && byte !== TAB && byte !== LINE_FEED && byte !== CARRIAGE_RETURN) escapes++;
  }
  return escapes <= ESCAPES_MAX;
}

/** Detects short ASCII text that needs no JSON escaping, which can be serialized at half the cost. */
function isPlainText(bytes: Buffer, start: number, end: number): boolean {
  if (end - start > FAST_PATH_BYTES_MAX) return false;
  for (let index = start; index < end; index++) {
    const byte = bytes[index]!;
    if (byte < 0x20 || byte > 0x7e || byte === QUOTE || byte === BACKSLASH) return false;
  }
  return true;
}

function headersJson(cursor: RecordCursor): string {
  if (cursor.headerCount === 0) return '';
  const headers: string[] = [];
  cursor.rewindHeaders();
  while (headers.length < DECODED_HEADERS_MAX && cursor.nextHeader()) {
    const name = JSON.stringify(cursor.bytes.toString('utf8', cursor.nameStart, cursor.nameEnd));
    headers.push(
      `{"name":${name},${bytesJson('value', cursor.bytes, cursor.itemStart, cursor.itemEnd, undefined)}}`,
    );
  }
  return headers.join(',');
}

function producerJson(cursor: RecordCursor): string {
  const { batchProducerId, batchProducerEpoch, batchBaseSequence } = cursor;
  if (batchProducerId < 0) return '';
  const identity = `,"producerId":${batchProducerId},"producerEpoch":${batchProducerEpoch}`;
  const transactional = cursor.batchIsTransactional ? ',"transactional":true' : '';
  if (batchBaseSequence < 0) return identity + transactional;
  // Sequence numbers wrap after the int32 maximum.
  const sequence = (batchBaseSequence + cursor.offset - cursor.batchBaseOffset) % 2 ** 31;
  return `${identity},"sequence":${sequence}${transactional}`;
}

function attributesJson(cursor: RecordCursor): string {
  if (cursor.attributeCount === 0) return '';
  const members: string[] = [];
  cursor.rewindAttributes();
  while (cursor.nextAttribute()) {
    const name = cursor.bytes.toString('latin1', cursor.nameStart, cursor.nameEnd);
    const write = Object.hasOwn(MQTT_ATTRIBUTES, name) ? MQTT_ATTRIBUTES[name] : undefined;
    if (write === undefined || cursor.itemStart < 0) continue;
    members.push(write(cursor.bytes.subarray(cursor.itemStart, cursor.itemEnd)));
  }
  return members.length === 0 ? '' : `,"mqtt":{${members.join(',')}}`;
}

function parseInteger(bytes: Buffer): number {
  const number = Number(bytes.toString('latin1'));
  return Number.isSafeInteger(number) ? number : 0;
}
