// Encodes a record's headers for Fetch: its own headers, followed by its source attributes. These are name-value pairs
// stored by the protocol that received the record, such as the MQTT topic.

import type { RecordCursor } from '../../port/index.ts';
import { DECODED_HEADERS_MAX, OMITTED_HEADERS } from '../../records/decoded-headers.ts';
import { isPrivateAttribute } from '../../records/private-attributes.ts';
import { type BatchEncoder, headerByteLength } from './batch-encoder.ts';

/**
 * A record is encoded without yielding, so one with more headers is cut to `DECODED_HEADERS_MAX`. No writer may store
 * such a record, but a log can hold one.
 */
const WHOLE_HEADERS_MAX = 1_000_000;

/**
 * A record's length precedes it, so the headers take two passes: one to measure and one to write.
 * @returns false, with nothing written, if the record would take the encoder's length above `lengthMax`
 */
export function encodeRecordWithHeaders(
  encoder: BatchEncoder,
  cursor: RecordCursor,
  previous: PreviousHeaders,
  lengthMax: number,
): boolean {
  if (previous.matches(cursor)) {
    if (!encoder.record(cursor, previous.count, previous.byteLength, lengthMax)) return false;
    encoder.repeat(previous.position, previous.byteLength);
    return true;
  }
  const keptCount = cursor.headerCount > WHOLE_HEADERS_MAX ? DECODED_HEADERS_MAX : cursor.headerCount;
  const omitted = keptCount < cursor.headerCount ? String(cursor.headerCount - keptCount) : undefined;
  let headerCount = keptCount;
  let headersByteLength = 0;
  for (let left = keptCount; left > 0 && cursor.nextHeader(); left--)
    headersByteLength += currentHeaderByteLength(cursor);
  if (omitted !== undefined) {
    headerCount++;
    headersByteLength += headerByteLength(OMITTED_HEADERS.length, omitted.length);
  }
  while (cursor.nextAttribute()) {
    if (isPrivateAttribute(cursor)) continue;
    headerCount++;
    headersByteLength += currentHeaderByteLength(cursor);
  }
  if (!encoder.record(cursor, headerCount, headersByteLength, lengthMax)) return false;
  if (cursor.headerCount === 0) previous.set(cursor, encoder.length, headersByteLength, headerCount);
  cursor.rewindHeaders();
  for (let left = keptCount; left > 0 && cursor.nextHeader(); left--) encodeCurrentHeader(encoder, cursor);
  if (omitted !== undefined) encoder.textHeader(OMITTED_HEADERS, omitted);
  cursor.rewindAttributes();
  while (cursor.nextAttribute()) {
    if (!isPrivateAttribute(cursor)) encodeCurrentHeader(encoder, cursor);
  }
  return true;
}

/**
 * Locates the encoded attributes of the last record without headers of its own. Consecutive records from one publisher
 * usually have equal attributes, and copying them is much cheaper than encoding them again.
 */
export class PreviousHeaders {
  count = 0;
  byteLength = 0;
  /** Position in the encoder's output. */
  position = 0;
  /** Position in the stored range. */
  #start = 0;
  #end = -1;

  set(cursor: RecordCursor, position: number, byteLength: number, count: number): void {
    this.position = position;
    this.byteLength = byteLength;
    this.count = count;
    this.#start = cursor.attributesStart;
    this.#end = cursor.attributesEnd;
  }

  matches({ bytes, headerCount, attributesStart, attributesEnd }: RecordCursor): boolean {
    const start = this.#start;
    const length = this.#end - start;
    if (headerCount > 0 || attributesEnd - attributesStart !== length) return false;
    // Compare backwards, because differences are usually near the end.
    for (let index = length - 1; index >= 0; index--) {
      if (bytes[attributesStart + index] !== bytes[start + index]) return false;
    }
    return true;
  }
}

export function currentHeaderByteLength(cursor: RecordCursor): number {
  const valueBytes = cursor.itemStart < 0 ? -1 : cursor.itemEnd - cursor.itemStart;
  return headerByteLength(cursor.nameEnd - cursor.nameStart, valueBytes);
}

function encodeCurrentHeader(encoder: BatchEncoder, cursor: RecordCursor): void {
  encoder.header(cursor.nameStart, cursor.nameEnd, cursor.itemStart, cursor.itemEnd);
}
