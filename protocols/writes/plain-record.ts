// A record as an object, for the writers that do not encode straight from a client's bytes: its size, checks and encoder.

import { assertNotFreed, CHECKS_BUFFERS } from '../../storage/base/free-buffer.ts';
import type { RecordWriter, SourceAttributes, ValueHeader } from '../port/index.ts';
import type { WriteRefusal, WriteRules } from './topic-rules.ts';

export interface PlainRecord {
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: readonly ValueHeader[];
}

/** Upper bounds on the encoding overhead, in both the storage format and Kafka's. */
export const RECORD_OVERHEAD_BYTES = 48;
const HEADER_OVERHEAD_BYTES = 12;
const KAFKA_BATCH_HEADER_BYTES = 61;
/** A Kafka record's attributes, timestamp delta and offset delta, if it is the first of its batch. */
const KAFKA_RECORD_HEAD_BYTES = 3;
const EMPTY = Buffer.alloc(0);

/** The key, the value, and the names and values of the headers. */
export function contentBytes({ key, value, headers }: PlainRecord): number {
  let bytes = (key?.length ?? 0) + (value?.length ?? 0);
  for (const header of headers) bytes += header.name.length + (header.value?.length ?? 0);
  return bytes;
}

/** An upper bound on the record's size in the log, apart from its attributes. */
export function storedBytes(record: PlainRecord): number {
  return RECORD_OVERHEAD_BYTES + HEADER_OVERHEAD_BYTES * record.headers.length + contentBytes(record);
}

/** The size of an uncompressed Kafka batch with only this record. */
export function kafkaBatchBytes({ key, value, headers }: PlainRecord): number {
  let bytes = KAFKA_RECORD_HEAD_BYTES + fieldBytes(key) + fieldBytes(value) + varintBytes(headers.length);
  for (const header of headers) bytes += fieldBytes(header.name) + fieldBytes(header.value);
  return KAFKA_BATCH_HEADER_BYTES + varintBytes(bytes) + bytes;
}

function fieldBytes(field: Buffer | null): number {
  return field === null ? 1 : varintBytes(field.length) + field.length;
}

/** The length of a non-negative number as a zigzag varint, which has a sign bit and seven bits per byte. */
function varintBytes(count: number): number {
  return Math.ceil((33 - Math.clz32(count)) / 7);
}

/**
 * Checks that the topic is open, and the record's key and size.
 * @param sizeBytes {@link contentBytes}, unless the writer promises the limit of a Kafka producer
 */
export function checkRecord(
  { topic, closed, requiresKey, bytesMax }: WriteRules,
  record: PlainRecord,
  sizeBytes = contentBytes(record),
): WriteRefusal | undefined {
  if (closed !== undefined) return closed;
  if (requiresKey && record.key === null)
    return { refused: 'no-key', message: `topic "${topic.name}" is compacted, so its records need a key` };
  if (sizeBytes <= bytesMax) return undefined;
  const message = `a record of ${sizeBytes} bytes exceeds max.message.bytes (${bytesMax}) of topic "${topic.name}"`;
  return { refused: 'too-large', message };
}

export function writePlainRecord(
  writer: RecordWriter,
  timestampMs: number,
  { key, value, headers }: PlainRecord,
  attributes: SourceAttributes | null,
): void {
  writer.startRecord(timestampMs, key ?? EMPTY, ...byteRange(key), headers.length);
  for (const header of headers) {
    if (CHECKS_BUFFERS) assertNotFreed(header.value ?? EMPTY);
    const bytes = Buffer.concat([header.name, header.value ?? EMPTY]);
    writer.header(bytes, 0, header.name.length, ...byteRange(header.value, header.name.length));
  }
  writer.endRecord(value ?? EMPTY, ...byteRange(value), attributes);
}

function byteRange(bytes: Buffer | null, start = 0): [start: number, end: number] {
  return bytes === null ? [-1, -1] : [start, start + bytes.length];
}
