// Describes a cursor's record to a decoder.

import { sparkplugMessage } from '../../../../protocols/mapping/sparkplug-topic.ts';
import type { EncodedHeader, EncodedRecord, RecordCursor } from '../../../../protocols/port/index.ts';
import { DECODED_HEADERS_MAX } from '../../../../protocols/records/decoded-headers.ts';
import { isSchemaHeader } from '../../../../protocols/records/schema-attribute.ts';
import { KEY_SCHEMA_HEADER, readSchemaId, VALUE_SCHEMA_HEADER } from '../formats/wire.ts';

const MAGIC_BYTE_MAX = 1;
/** Enough for a GUID and the longest path of message indexes. */
export const SCHEMA_HEADER_BYTES_MAX = 512;
const SCHEMA_HEADERS = [KEY_SCHEMA_HEADER, VALUE_SCHEMA_HEADER].map((name) => ({
  name,
  bytes: Buffer.from(name),
}));

/** The buffers are views of the cursor's bytes. */
export function encodedRecordAt(cursor: RecordCursor, mqttTopic: string): EncodedRecord {
  const { bytes, offset, timestampMs, keyStart, keyEnd, valueStart, valueEnd } = cursor;
  return {
    offset,
    timestampMs,
    key: keyStart < 0 ? null : bytes.subarray(keyStart, keyEnd),
    value: valueStart < 0 ? null : bytes.subarray(valueStart, valueEnd),
    headers: schemaHeaders(cursor),
    attributes: [],
    mqttTopic,
  };
}

/** Copies the parts of the record that decoding its value needs. */
export function copyEncodedRecord(cursor: RecordCursor, mqttTopic: string): EncodedRecord {
  const { bytes, offset, timestampMs, valueStart, valueEnd } = cursor;
  const header = valueSchemaHeader(cursor);
  return encodedValue({
    offset,
    timestampMs,
    topic: mqttTopic,
    value: bytes.subarray(valueStart, valueEnd),
    header,
  });
}

/** The parts of a record that decoding its value needs. */
export interface TopicValue {
  /** The MQTT topic. */
  readonly topic: string;
  readonly offset: number;
  readonly timestampMs: number;
  readonly value: Uint8Array;
  /** See {@link valueSchemaHeader}. */
  readonly header: Uint8Array | undefined;
}

/** Copies the bytes. The key is the default one, which only selects the partition in which to await a new birth. */
export function encodedValue({ topic, offset, timestampMs, value, header }: TopicValue): EncodedRecord {
  const headers = header ? [{ name: VALUE_SCHEMA_HEADER, value: Buffer.from(header) }] : [];
  return {
    offset,
    timestampMs,
    key: Buffer.from(topic),
    value: Buffer.from(value),
    headers,
    attributes: [],
    mqttTopic: topic,
  };
}

/** A view of the header or source attribute that names the value's schema. */
export function valueSchemaHeader(cursor: RecordCursor): Buffer | undefined {
  let found: Buffer | undefined;
  cursor.rewindHeaders();
  for (let count = 0; count < DECODED_HEADERS_MAX && cursor.nextHeader(); count++)
    found = ifValueSchema(cursor) ?? found;
  for (cursor.rewindAttributes(); cursor.nextAttribute();) found = ifValueSchema(cursor) ?? found;
  return found?.subarray(0, SCHEMA_HEADER_BYTES_MAX);
}

function ifValueSchema({ bytes, nameStart, nameEnd, itemStart, itemEnd }: RecordCursor): Buffer | undefined {
  return itemStart >= 0 && isSchemaHeader(bytes, nameStart, nameEnd)
    ? bytes.subarray(itemStart, itemEnd)
    : undefined;
}

/** Whether a value may need a decoder even without a schema header. */
export function looksEncoded(
  { bytes, valueStart, valueEnd }: Pick<RecordCursor, 'bytes' | 'valueStart' | 'valueEnd'>,
  mqttTopic: string,
): boolean {
  if (sparkplugMessage(mqttTopic, bytes, valueStart, valueEnd) !== undefined) return true;
  return (
    bytes[valueStart]! <= MAGIC_BYTE_MAX && readSchemaId(bytes.subarray(valueStart, valueEnd)) !== undefined
  );
}

export function mayBeEncoded(cursor: RecordCursor, mqttTopic: string): boolean {
  return looksEncoded(cursor, mqttTopic) || valueSchemaHeader(cursor) !== undefined;
}

/** The last header or source attribute with each of the two names. */
function schemaHeaders(cursor: RecordCursor): EncodedHeader[] {
  const found = new Map<string, EncodedHeader>();
  const visit = ({ bytes, nameStart, nameEnd, itemStart, itemEnd }: RecordCursor): void => {
    for (const { name, bytes: wanted } of SCHEMA_HEADERS)
      if (
        itemStart >= 0 &&
        nameEnd - nameStart === wanted.length &&
        wanted.compare(bytes, nameStart, nameEnd) === 0
      )
        found.set(name, { name, value: bytes.subarray(itemStart, itemEnd) });
  };
  cursor.rewindHeaders();
  for (let count = 0; count < DECODED_HEADERS_MAX && cursor.nextHeader(); count++) visit(cursor);
  cursor.rewindAttributes();
  while (cursor.nextAttribute()) visit(cursor);
  return [...found.values()];
}
