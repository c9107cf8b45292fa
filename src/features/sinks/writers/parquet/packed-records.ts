// Packs records into one buffer for the encoder's thread. A structured clone would copy the whole read for each view of it.
import type { SinkHeader, SinkRecord } from '../../writer.ts';

export interface PackedRecords {
  /** For each record, its numbers and the lengths of its parts, in the order of {@link unpack}. -1 stands for null. */
  readonly numbers: Float64Array<ArrayBuffer>;
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** Each distinct header name once. */
  readonly names: readonly string[];
  readonly mqttTopics: readonly (string | undefined)[];
}

export function pack(records: readonly SinkRecord[]): PackedRecords {
  const numbers: number[] = [];
  const parts: Buffer[] = [];
  const names = new Map<string, number>();
  let byteLength = 0;
  const addBytes = (part: Buffer | null | undefined): void => {
    numbers.push(part ? part.length : -1);
    if (!part) return;
    parts.push(part);
    byteLength += part.length;
  };
  const addHeaders = (headers: readonly SinkHeader[]): void => {
    numbers.push(headers.length);
    for (const { name, value } of headers) {
      numbers.push(names.getOrInsert(name, names.size));
      addBytes(value);
    }
  };
  for (const {
    offset,
    timestampMs,
    arrivalMs = timestampMs,
    key,
    value,
    decoded,
    headers,
    attributes,
  } of records) {
    numbers.push(offset, timestampMs, arrivalMs);
    addBytes(key);
    addBytes(value);
    addHeaders(headers);
    addHeaders(attributes);
    numbers.push(Number(decoded !== undefined));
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
  const mqttTopics = records.map(({ mqttTopic }) => mqttTopic);
  return { numbers: new Float64Array(numbers), bytes, names: [...names.keys()], mqttTopics };
}

/** Yields one record at a time, so that each is garbage before a collection has to copy it. */
export function* unpack({ numbers, bytes, names, mqttTopics }: PackedRecords): Generator<SinkRecord> {
  const { buffer } = bytes;
  let [index, position] = [0, 0];
  const next = (): number => numbers[index++]!;
  const nextBytes = (): Buffer | null => {
    const length = next();
    if (length < 0) return null;
    position += length;
    return Buffer.from(buffer, position - length, length);
  };
  const nextHeaders = (): SinkHeader[] => {
    const headers: SinkHeader[] = [];
    for (let count = next(); count > 0; count--) headers.push({ name: names[next()]!, value: nextBytes() });
    return headers;
  };
  const nextDecoded = (): SinkRecord['decoded'] => {
    const [key, value] = [nextBytes(), nextBytes()];
    return { ...(key && { key }), ...(value && { value }) };
  };
  for (const mqttTopic of mqttTopics)
    yield {
      offset: next(),
      timestampMs: next(),
      arrivalMs: next(),
      key: nextBytes(),
      value: nextBytes(),
      headers: nextHeaders(),
      attributes: nextHeaders(),
      decoded: next() === 1 ? nextDecoded() : undefined,
      mqttTopic,
    };
}
