// The last client event of a client ID in `__mqtt_sessions`; see fleet/devices/client-events.ts.
//
//   key: `p`; client ID
//   value: version = 1; 1 if the event is in its topic, else 0; the connection as JSON
import type { AppendRejected, DeviceConnection } from '../../../port/index.ts';
import { openRecord } from './log-positions.ts';
import { RecordWriter } from './record-bytes.ts';

const VERSION = 1;

export interface Presence {
  readonly event: DeviceConnection;
  readonly isPublished: boolean;
}

export interface PresenceRecords {
  /** Returns the records that were loaded, by client ID. Later calls return none. */
  take(): Iterable<readonly [clientId: string, value: Buffer]>;
  write(clientId: string, value: Buffer | null): Promise<undefined | AppendRejected>;
}

export function encodePresence({ event, isPublished }: Presence): Buffer {
  const writer = new RecordWriter();
  writer.byte(VERSION);
  writer.byte(Number(isPublished));
  writer.string(JSON.stringify(event));
  return writer.finish();
}

export function decodePresence(value: Buffer): Presence {
  const { parser } = openRecord(value, VERSION);
  return { isPublished: parser.byte() === 1, event: JSON.parse(parser.string()) };
}
