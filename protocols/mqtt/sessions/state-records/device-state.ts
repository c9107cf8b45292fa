// The last state of a device in `__mqtt_sessions`; see fleet/devices/device-store.ts.
//
//   key: `d`; client ID
//   value: version = 1; the state as JSON
import type {
  AppendRejected,
  ClientDenials,
  DeviceConnection,
  DeviceCounters,
  DeviceRefusal,
  LastPublished,
} from '../../../port/index.ts';
import { openRecord } from './log-positions.ts';
import { RecordWriter } from './record-bytes.ts';

const VERSION = 1;

export interface DeviceState extends Omit<DeviceCounters, 'refusals'> {
  /** A placeholder if `connects` is 0. */
  readonly connection: DeviceConnection;
  /** The connections before it, newest first. */
  readonly earlier?: readonly DeviceConnection[] | undefined;
  readonly refusals?: { readonly count: number; readonly last: readonly DeviceRefusal[] } | undefined;
  /** The number of the newest period, and then the counts of the periods, newest first. */
  readonly reconnects?: readonly number[] | undefined;
  readonly countedSinceMs?: number | undefined;
  readonly lastSeenMs: number | undefined;
  readonly lastPublished: LastPublished | undefined;
  readonly lastMessageMs?: number | undefined;
  readonly denials?: ClientDenials | undefined;
}

export interface DeviceStateRecords {
  /** Returns the records that were loaded, by client ID. Later calls return none. */
  take(): Iterable<readonly [clientId: string, value: Buffer]>;
  /** Resolves with a failure, if there was any. On a single node, the records are not flushed at once. */
  write(values: ReadonlyMap<string, Buffer | null>): Promise<undefined | AppendRejected>;
}

export function encodeDeviceState(state: DeviceState): Buffer {
  const writer = new RecordWriter();
  writer.byte(VERSION);
  writer.string(JSON.stringify(state));
  return writer.finish();
}

export function decodeDeviceState(value: Buffer): DeviceState {
  return JSON.parse(openRecord(value, VERSION).parser.string());
}
