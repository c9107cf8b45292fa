// The state of the check for silent devices in `__mqtt_sessions`; see fleet/silence/README.md.
//
//   key: `z`; the device's name, or nothing for the state partition's uptime
//   value: version = 1; the record as JSON
import type { AppendRejected, StateRecord, StateTable } from '../../../port/index.ts';
import { openRecord } from './log-positions.ts';
import { RecordWriter } from './record-bytes.ts';
import { RECORD_KIND, recordKey } from './session-records.ts';

const VERSION = 1;
/** No device has this name. */
const UPTIME_ID = '';

export interface Silence {
  /** The time of the last reading, or else of the start of the count. */
  readonly sinceMs: number;
  readonly limitMs: number;
}

export type SilenceEnd = 'reading' | 'removed' | 'limit-changed';

export interface SilenceEvent extends Silence {
  readonly atMs: number;
  /** Absent at the start of the silence. */
  readonly end?: SilenceEnd | undefined;
}

export interface SilenceRecord {
  /** The arrival stamp from which the device's limit counts, unless it has a later reading. 0 if there is none. */
  readonly stamp: number;
  readonly silence?: Silence | undefined;
  /** The events that have yet to be published, oldest first. */
  readonly events: readonly SilenceEvent[];
}

export interface Uptime {
  /** The end of the last long outage. */
  readonly sinceMs: number;
  readonly checkedAtMs: number;
}

type Table = Pick<StateTable, 'partitionOf' | 'write' | 'writeDeferred'>;

/** The committed records of a single node, or of one state partition. */
export class SilenceRecords {
  readonly devices = new Map<string, SilenceRecord>();
  readonly loadedAtMs: number;
  /** The backup of a cluster brings one uptime for each partition, and only this one is kept current. */
  readonly #uptimes = new Map<number, Uptime>();
  readonly #table: () => Table;

  constructor(table: () => Table, nowMs: number) {
    this.#table = table;
    this.loadedAtMs = nowMs;
  }

  get uptime(): Uptime | undefined {
    return this.#uptimes.get(this.#table().partitionOf(UPTIME_ID));
  }

  apply(partition: number, id: string, value: Buffer | null): void {
    if (value === null && id === UPTIME_ID) this.#uptimes.delete(partition);
    else if (value === null) this.devices.delete(id);
    else if (id === UPTIME_ID) this.#uptimes.set(partition, decode(value));
    else this.devices.set(id, decode(value));
  }

  /** Resolves with a failure, if there was any. */
  async write(changes: ReadonlyMap<string, SilenceRecord | undefined>): Promise<AppendRejected | undefined> {
    const table = this.#table();
    const writes = [...Map.groupBy(changes, ([name]) => table.partitionOf(name))].map(
      ([partition, entries]) =>
        table.write(
          partition,
          entries.map(([name, record]) => encode(name, record)),
        ),
    );
    return (await Promise.all(writes)).find(Boolean);
  }

  /** A single node does not flush it at once. */
  writeUptime(uptime: Uptime | undefined): Promise<AppendRejected | undefined> {
    const table = this.#table();
    const batch: Parameters<Table['write']> = [table.partitionOf(UPTIME_ID), [encode(UPTIME_ID, uptime)]];
    return table.writeDeferred?.(...batch) ?? table.write(...batch);
  }
}

function encode(id: string, record: SilenceRecord | Uptime | undefined): StateRecord {
  const key = recordKey(RECORD_KIND.SILENCE, id);
  if (record === undefined) return { key, value: null };
  const writer = new RecordWriter();
  writer.byte(VERSION);
  writer.string(JSON.stringify(record));
  return { key, value: writer.finish() };
}

function decode<Stored>(value: Buffer): Stored {
  return JSON.parse(openRecord(value, VERSION).parser.string());
}
