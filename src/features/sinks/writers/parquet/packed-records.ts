// Packs records into one buffer for the encoder's thread. A structured clone would copy the whole read for each view of it.
import type { SinkHeader, SinkRecord } from '../../writer.ts';

export interface PackedRecords {
  /** For each record, its numbers and the lengths of its parts, in the order of {@link unpack}. */
  readonly numbers: Float64Array<ArrayBuffer>;
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** The MQTT topics and the header names. Cloning one string is far cheaper than cloning each. */
  readonly text: string;
}

/** The length of a part that is null or undefined. */
const ABSENT = -1;
/** Stands for a header, or for its name, that the previous record has at the same position. */
const [SAME_HEADER, SAME_NAME] = [-2, -3];
/** The numbers of a record without headers, including those of `decoded`. */
const RECORD_NUMBERS_MAX = 11;
const NO_HEADERS: readonly SinkHeader[] = [];

export function pack(records: readonly SinkRecord[]): PackedRecords {
  let count = 0;
  for (const { headers, attributes } of records)
    count += RECORD_NUMBERS_MAX + 2 * (headers.length + attributes.length);
  const numbers = new Float64Array(count);
  const parts: Buffer[] = [];
  let [index, byteLength, text] = [0, 0, ''];
  const addBytes = (part: Buffer | null | undefined): void => {
    numbers[index++] = part ? part.length : ABSENT;
    if (!part) return;
    parts.push(part);
    byteLength += part.length;
  };
  const addText = (part: string | undefined): void => {
    numbers[index++] = part?.length ?? ABSENT;
    text += part ?? '';
  };
  const addHeaders = (headers: readonly SinkHeader[], previous = NO_HEADERS): void => {
    numbers[index++] = headers.length;
    for (let at = 0; at < headers.length; at++) {
      const header = headers[at]!;
      if (header === previous[at]) numbers[index++] = SAME_HEADER;
      else {
        if (header.name === previous[at]?.name) numbers[index++] = SAME_NAME;
        else addText(header.name);
        addBytes(header.value);
      }
    }
  };
  let previous: SinkRecord | undefined;
  for (const record of records) {
    const { timestampMs, decoded } = record;
    numbers[index++] = record.offset;
    numbers[index++] = timestampMs;
    numbers[index++] = record.arrivalMs ?? timestampMs;
    addBytes(record.key);
    addBytes(record.value);
    addHeaders(record.headers, previous?.headers);
    addHeaders(record.attributes, previous?.attributes);
    addText(record.mqttTopic);
    previous = record;
    numbers[index++] = Number(decoded !== undefined);
    if (decoded === undefined) continue;
    addBytes(decoded.key);
    addBytes(decoded.value);
  }
  const bytes = new Uint8Array(byteLength);
  let position = 0;
  for (const part of parts) {
    bytes.set(part, position);
    position += part.length;
  }
  return { numbers: numbers.subarray(0, index), bytes, text };
}

/** Yields one record at a time, so that each is garbage before a collection has to copy it. */
export function* unpack({ numbers, bytes, text }: PackedRecords): Generator<SinkRecord> {
  const { buffer } = bytes;
  let [index, position, textPosition] = [0, 0, 0];
  const next = (): number => numbers[index++]!;
  const nextBytes = (): Buffer | null => {
    const length = next() | 0;
    if (length === ABSENT) return null;
    position += length;
    return Buffer.from(buffer, position - length, length);
  };
  const textOf = (length: number): string | undefined => {
    if (length === ABSENT) return undefined;
    textPosition += length;
    return text.slice(textPosition - length, textPosition);
  };
  const nextHeaders = (previous = NO_HEADERS): readonly SinkHeader[] => {
    const count = next();
    if (count === 0) return NO_HEADERS;
    const headers = new Array<SinkHeader>(count);
    for (let at = 0; at < count; at++) {
      const length = next();
      headers[at] =
        length === SAME_HEADER
          ? previous[at]!
          : { name: length === SAME_NAME ? previous[at]!.name : textOf(length)!, value: nextBytes() };
    }
    return headers;
  };
  const nextDecoded = (): SinkRecord['decoded'] => {
    const [key, value] = [nextBytes(), nextBytes()];
    return { ...(key && { key }), ...(value && { value }) };
  };
  for (let record: SinkRecord | undefined; index < numbers.length;) {
    record = {
      offset: next(),
      timestampMs: next(),
      arrivalMs: next(),
      key: nextBytes(),
      value: nextBytes(),
      headers: nextHeaders(record?.headers),
      attributes: nextHeaders(record?.attributes),
      mqttTopic: textOf(next()),
      decoded: next() === 1 ? nextDecoded() : undefined,
    };
    yield record;
  }
}
