// Storage test helpers: a recording logger, an in-memory index, and append and read functions.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Logger } from '../../storage/base/environment.ts';
import type { BatchOptions, RecordRange } from '../../storage/base/log-types.ts';
import { BatchCursor } from '../../storage/format/batch-cursor.ts';
import type { IndexDatabase, IndexRow } from '../../storage/indexes/database.ts';
import { DEFAULT_LOG_CONFIG, type LogConfig } from '../../storage/log-config.ts';
import type { LogStore } from '../../storage/log-store.ts';
import { openLogStore } from '../../storage/open-store.ts';
import type { PartitionLog } from '../../storage/partition/partition-log.ts';
import type { LogStoreOptions } from '../../storage/store-options.ts';
import type { BatchWriter } from '../../storage/write/batch-writer.ts';
import type { Append } from '../../storage/write/write-group.ts';
import { TestClock } from './clocks.ts';

export interface TestRecord {
  readonly timestampMs: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers?: readonly (readonly [name: string, value: Buffer | null])[];
}

export interface ReadRecord extends TestRecord {
  readonly offset: number;
  readonly headers: readonly (readonly [name: string, value: Buffer | null])[];
}

export interface LogEvent {
  readonly level: 'debug' | 'info' | 'warn' | 'error';
  readonly event: string;
  readonly fields: object | undefined;
}

/** A logger that records its events. */
export class TestLogger implements Logger {
  readonly events: LogEvent[] = [];

  debug(event: string, fields?: object): void {
    this.events.push({ level: 'debug', event, fields });
  }
  info(event: string, fields?: object): void {
    this.events.push({ level: 'info', event, fields });
  }
  warn(event: string, fields?: object): void {
    this.events.push({ level: 'warn', event, fields });
  }
  error(event: string, fields?: object): void {
    this.events.push({ level: 'error', event, fields });
  }

  named(event: string): LogEvent[] {
    return this.events.filter((entry) => entry.event === event);
  }
}

/** An in-memory index. Like the real one, it survives close() and is synced only on request. */
export class MemoryIndex implements IndexDatabase {
  /** Values in insertion order. Keys are latin1 strings, which sort in byte order. */
  #values = new Map<string, Buffer>();
  #sorted: string[] | undefined;
  /** The state at the last simulated boot. `#changes` holds the writes since then. */
  #durable = new Map<string, Buffer>();
  #changes: ((values: Map<string, Buffer>) => void)[] = [];

  async put(rows: readonly IndexRow[]): Promise<void> {
    this.#change((values) => {
      for (const { key, value } of rows) values.set(key.toString('latin1'), value);
    });
  }

  async get(key: Buffer): Promise<Buffer | undefined> {
    return this.#values.get(key.toString('latin1'));
  }

  async getMany(keys: readonly Buffer[]): Promise<readonly (Buffer | undefined)[]> {
    return keys.map((key) => this.#values.get(key.toString('latin1')));
  }

  async floor(low: Buffer, high: Buffer): Promise<IndexRow | undefined> {
    const [lowest, highest] = [low.toString('latin1'), high.toString('latin1')];
    this.#sorted ??= [...this.#values.keys()].sort();
    const name = this.#sorted.findLast((key) => key <= highest);
    if (name === undefined || name < lowest) return undefined;
    return { key: Buffer.from(name, 'latin1'), value: this.#values.get(name)! };
  }

  async clear(low: Buffer, high: Buffer): Promise<void> {
    const [lowest, highest] = [low.toString('latin1'), high.toString('latin1')];
    this.#change((values) => {
      for (const name of values.keys()) {
        if (name >= lowest && name <= highest) values.delete(name);
      }
    });
  }

  async sync(): Promise<void> {
    this.#restart(this.#values);
  }

  async close(): Promise<void> {}

  /** Keeps only the first `count` rows, simulating the loss of unsynced writes. */
  truncateTo(count: number): void {
    this.#restart(new Map([...this.#values].slice(0, count)));
  }

  /** Simulates a power failure by keeping a random prefix of the writes and deletions since the last boot. */
  crash(random: () => number): void {
    const values = new Map(this.#durable);
    const kept = Math.floor(random() * (this.#changes.length + 1));
    for (const change of this.#changes.slice(0, kept)) change(values);
    this.#restart(values);
  }

  get size(): number {
    return this.#values.size;
  }

  /** Copies of all rows, in key order. */
  rows(): IndexRow[] {
    return [...this.#values]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, value]) => ({ key: Buffer.from(name, 'latin1'), value: Buffer.from(value) }));
  }

  /** Replaces all rows. */
  restore(rows: readonly IndexRow[]): void {
    this.#restart(new Map(rows.map(({ key, value }) => [key.toString('latin1'), Buffer.from(value)])));
  }

  #change(change: (values: Map<string, Buffer>) => void): void {
    change(this.#values);
    this.#sorted = undefined;
    this.#changes.push(change);
  }

  #restart(values: Map<string, Buffer>): void {
    this.#values = values;
    this.#durable = new Map(values);
    this.#changes = [];
    this.#sorted = undefined;
  }
}

/** The default log config with 1 MiB segments and the given overrides. */
export function logConfig(config: Partial<LogConfig>): LogConfig {
  return { ...DEFAULT_LOG_CONFIG, segmentBytes: 1 << 20, ...config };
}

export const PARTITION = {
  topic: 'events',
  topicId: 'incarnation-1',
  partition: 0,
  logId: 1,
  leaderEpoch: 1,
  config: logConfig({}),
};

export interface StoreFixture {
  readonly store: LogStore;
  readonly log: TestLogger;
  readonly clock: TestClock;
}

export async function openStore(
  options: Partial<LogStoreOptions> & { readonly directory: string },
): Promise<StoreFixture> {
  const log = new TestLogger();
  const clock = new TestClock();
  let uuids = 0;
  const random = { uuid: () => `uuid-${++uuids}` };
  const store = await openLogStore({ nodeId: 1, clock, random, log, ...options });
  return { store, log, clock };
}

/** Runs `use` with a temporary directory and removes it afterwards. */
export async function withDirectory<Result>(use: (directory: string) => Promise<Result>): Promise<Result> {
  const directory = await mkdtemp(join(tmpdir(), 'polylog-store-'));
  try {
    return await use(directory);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

export const record = (value: string, timestampMs = 1000): TestRecord => ({
  timestampMs,
  key: null,
  value: Buffer.from(value),
});

export function write(writer: BatchWriter, { timestampMs, key, value, headers = [] }: TestRecord): void {
  const empty = Buffer.alloc(0);
  writer.startRecord(timestampMs, key ?? empty, key ? 0 : -1, key ? key.length : -1, headers.length);
  for (const [name, item] of headers) {
    const source = Buffer.concat([Buffer.from(name), item ?? empty]);
    const nameEnd = Buffer.byteLength(name);
    writer.header(source, 0, nameEnd, item ? nameEnd : -1, item ? source.length : -1);
  }
  writer.endRecord(value ?? empty, value ? 0 : -1, value ? value.length : -1, null);
}

export function append(
  log: PartitionLog,
  records: readonly TestRecord[],
  options: BatchOptions = {},
): Append {
  return log.append(options, (writer) => {
    for (const entry of records) write(writer, entry);
  });
}

/** Decodes the records of a range, starting at `fromOffset`. */
export function recordsOf(range: RecordRange, fromOffset = 0): ReadRecord[] {
  const cursor = new BatchCursor();
  cursor.reset(range);
  const records: ReadRecord[] = [];
  const slice = (start: number, end: number): Buffer | null =>
    end < 0 ? null : Buffer.from(cursor.bytes.subarray(start, end));
  while (cursor.nextBatch()) {
    while (cursor.nextRecord()) {
      const headers: [string, Buffer | null][] = [];
      while (cursor.nextHeader()) {
        const name = cursor.bytes.toString('utf8', cursor.nameStart, cursor.nameEnd);
        headers.push([name, slice(cursor.itemStart, cursor.itemEnd)]);
      }
      if (cursor.offset < fromOffset) continue;
      records.push({
        offset: cursor.offset,
        timestampMs: cursor.timestampMs,
        key: slice(cursor.keyStart, cursor.keyEnd),
        value: slice(cursor.valueStart, cursor.valueEnd),
        headers,
      });
    }
  }
  return records;
}

/** Reads all records from `fromOffset`, in chunks of at most `maxBytes`. */
export async function readAll(
  log: PartitionLog,
  fromOffset = log.logStartOffset,
  maxBytes = 1 << 16,
  upTo = log.flushedOffset,
): Promise<ReadRecord[]> {
  const records: ReadRecord[] = [];
  for (let offset = fromOffset; offset < upTo;) {
    const range = await log.read(offset, maxBytes, upTo);
    if (range.end === range.start) throw new Error(`empty read at offset ${offset}, below ${upTo}`);
    records.push(...recordsOf(range, offset));
    offset = range.nextOffset;
  }
  return records;
}

export const valuesOf = (records: readonly TestRecord[]): (string | null)[] =>
  records.map(({ value }) => value?.toString() ?? null);

/** Returns the code of the error that `work` throws, or undefined if it succeeds. */
export async function codeOf(work: Promise<unknown> | (() => unknown)): Promise<string | undefined> {
  try {
    await (typeof work === 'function' ? work() : work);
    return undefined;
  } catch (error) {
    return (error as { code?: string }).code ?? String(error);
  }
}
