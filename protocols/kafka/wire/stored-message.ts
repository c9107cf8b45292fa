// The message format of Kafka's internal topics: an int16 type or version, followed by the fields.
import { WireError } from './errors.ts';
import type { Message } from './message.ts';
import { WireReader } from './reader.ts';
import type { Fields, StructInput } from './schema.ts';
import { WireWriter } from './writer.ts';

const writer = new WireWriter();

/** @throws WireError with the code 'unrepresentable' if a value does not fit its field */
export function encodeStored<F extends Fields>(
  version: number,
  schema: Message<F>,
  value: StructInput<F>,
): Buffer {
  writer.rewind(0);
  writer.int16(version);
  schema.write(writer, version, value);
  return writer.take();
}

/** Reads the version and calls `read`. Returns undefined for malformed input. */
export function decodeStored<T>(
  source: Buffer,
  read: (reader: WireReader, version: number) => T | undefined,
): T | undefined {
  try {
    const reader = new WireReader(source);
    return read(reader, reader.int16());
  } catch (error) {
    if (error instanceof WireError) return undefined;
    throw error;
  }
}
