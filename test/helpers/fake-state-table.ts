// In-memory state tables for front-end tests. Records survive reopening, and tests can delay or reject writes.
import type {
  AppendRejected,
  StatePartitionState,
  StateRecord,
  StateTable,
  StateTableOptions,
} from '../../protocols/port/index.ts';
import { partitionOfKey } from '../../storage/base/murmur2.ts';

const PARTITIONS = 4;
/** Maximum records per scan call. */
const SCAN_RECORDS = 16;

/** The backing log of a state table: each partition's records, indexed by offset. */
export class FakeStateLog {
  readonly partitions: StateRecord[][] = Array.from({ length: PARTITIONS }, () => []);
  /** If set, every write is rejected with this result. */
  rejection: AppendRejected | undefined;
  /** If set, writes wait for this promise. */
  barrier: Promise<void> | undefined;
  /** Number of read calls. */
  reads = 0;
  scans = 0;

  /** The compacted view: the latest value of each key that has not been deleted. */
  get live(): Map<string, Buffer> {
    const live = new Map<string, Buffer>();
    for (const { key, value } of this.partitions.flat()) {
      if (value === null) live.delete(key.toString('latin1'));
      else live.set(key.toString('latin1'), value);
    }
    return live;
  }
}

export function openFakeStateTable(
  log: FakeStateLog,
  options: StateTableOptions,
  now: () => number,
): StateTable {
  const apply = (partition: number, { key, value, stamp }: StateRecord, offset: number) => {
    const copies = [Buffer.from(key), value && Buffer.from(value)] as const;
    options.apply(partition, ...copies, offset, now(), stamp);
    // The log's caches reuse their buffers.
    if (options.borrowsRecords) for (const copy of copies) copy?.fill(0xff);
  };
  /** Records that are in the log, but not yet visible to reads. */
  const unflushed = new Set<StateRecord>();
  for (const [partition, records] of log.partitions.entries()) {
    options.onState?.(partition, 'loading');
    for (const [offset, record] of records.entries()) apply(partition, record, offset);
    options.onState?.(partition, 'serving');
  }
  return {
    topic: options.topic,
    partitions: PARTITIONS,
    partitionOf: (id) => partitionOfKey(Buffer.from(id), PARTITIONS),
    stateOf: (): StatePartitionState => 'serving',
    epochOf: () => 0,
    confirm: async () => true,
    read: async (partition, offset) => {
      log.reads++;
      const record = log.partitions[partition]?.[offset];
      return record === undefined || unflushed.has(record) ? undefined : record;
    },
    scan: async (partition, fromOffset, _maxBytes, onRecord, keyFilter) => {
      log.scans++;
      const records = log.partitions[partition] ?? [];
      const end = Math.min(records.length, fromOffset + SCAN_RECORDS);
      for (let offset = fromOffset; offset < end; offset++) {
        if (unflushed.has(records[offset]!)) return offset;
        const { key, value } = records[offset]!;
        if (keyFilter?.(key, 0, key.length) === false) continue;
        onRecord(Buffer.from(key), value && Buffer.from(value), offset);
      }
      return end;
    },
    write: async (partition, records) => {
      if (records.length === 0) return undefined;
      // Assign offsets in call order, before any await.
      const { rejection, barrier: gate } = log;
      if (rejection !== undefined) return rejection;
      const written = log.partitions[partition] as StateRecord[];
      const baseOffset = written.length;
      const copies = records.map(({ key, value, stamp }) => ({
        stamp,
        key: Buffer.from(key),
        value: value && Buffer.from(value),
      }));
      written.push(...copies);
      for (const record of copies) unflushed.add(record);
      await gate;
      for (const record of copies) unflushed.delete(record);
      for (const [index, record] of copies.entries()) apply(partition, record, baseOffset + index);
      return undefined;
    },
  };
}
