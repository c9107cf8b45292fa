// The will of a connection without a persistent session. The key has a random ID instead of the client ID, because
// during a takeover the wills of both connections are stored.
import type { AppendRejected } from '../../../port/index.ts';
import { openRecord } from './log-positions.ts';
import { RecordWriter } from './record-bytes.ts';
import { readWill, type StoredWill, withWillIdentity, writeWill } from './session-records.ts';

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
  const { generation = 0, subject = '', loginRules } = will.principal ?? {};
  if (generation > 0 || subject || loginRules) writer.integer(generation);
  if (subject || loginRules) writer.string(subject);
  if (loginRules) writer.string(loginRules);
  return writer.finish();
}

export function decodeWillRecord(value: Buffer): { readonly clientId: string; readonly will: StoredWill } {
  const { version, parser } = openRecord(value, WILL_VERSION);
  const clientId = parser.string();
  const will = readWill(parser, version);
  const generation = parser.remaining > 0 ? parser.integer() : 0;
  const subject = parser.remaining > 0 ? parser.string() : '';
  const loginRules = parser.remaining > 0 ? parser.string() : '';
  return { clientId, will: withWillIdentity(will, { generation, subject, loginRules }) };
}
