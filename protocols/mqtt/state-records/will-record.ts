// The will of a connection without a persistent session. The key has a random ID instead of the client ID, because
// during a takeover the wills of both connections are stored.
import type { AppendRejected } from '../../port/index.ts';
import { openRecord } from './log-positions.ts';
import { RecordWriter } from './record-bytes.ts';
import { readWill, type StoredWill, withWillGeneration, writeWill } from './session-records.ts';

/** The version of the session record whose will encoding is used. */
const WILL_VERSION = 2;

export interface WillRecords {
  /** Hands over the values loaded at startup, by record ID. */
  take(): Iterable<readonly [string, Buffer]>;
  /** Writes to the client's state partition; `null` deletes the record. Never rejects. */
  write(clientId: string, recordId: string, value: Buffer | null): Promise<undefined | AppendRejected>;
}

export function encodeWillRecord(clientId: string, will: StoredWill): Buffer {
  const writer = new RecordWriter();
  writer.byte(WILL_VERSION);
  writer.string(clientId);
  writeWill(writer, will);
  // Release 0.2.0 ignores trailing bytes.
  if (will.principal?.generation) writer.integer(will.principal.generation);
  return writer.finish();
}

export function decodeWillRecord(value: Buffer): { readonly clientId: string; readonly will: StoredWill } {
  const { version, parser } = openRecord(value, WILL_VERSION);
  const clientId = parser.string();
  const will = readWill(parser, version);
  return { clientId, will: withWillGeneration(will, parser.remaining > 0 ? parser.integer() : undefined) };
}
