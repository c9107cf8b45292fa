// Keyed state backed by partition logs. Only `apply` changes memory. It runs in offset order for each record below the
// high watermark, both on replay and live, so memory never reflects an unflushed or failed write.
//
// Partitions load and unload independently: `gone` → `loading` → `serving` → `gone`.

import { assert } from '../base/assert.ts';
import type { Clock, Logger } from '../base/environment.ts';
import type { BatchOptions, RecordRange, StateKeyFilter, StatePartitionState } from '../base/log-types.ts';
import { StorageError, toStorageError } from '../errors.ts';
import { BatchCursor } from '../format/batch-cursor.ts';
import type { BatchWriter } from '../write/batch-writer.ts';
import type { Append } from '../write/write-group.ts';

export interface StateRecord {
  readonly key: Uint8Array;
  /** null = tombstone. */
  readonly value: Uint8Array | null;
  /** Stored as a header, which a tombstone has too. */
  readonly stamp?: number | undefined;
}

/** The buffers are copies that the caller owns. */
interface StoredStateRecord {
  readonly key: Buffer;
  readonly value: Buffer | null;
}

type OnStateRecord = (
  key: Buffer,
  value: Buffer | null,
  offset: number,
  timestampMs: number,
  stamp: number,
) => void;

export interface StateLog {
  readonly logStartOffset: number;
  readonly highWatermark: number;
  append(options: BatchOptions, fill: (writer: BatchWriter) => void): Append;
  read(offset: number, maxBytes: number, upTo: number): Promise<RecordRange>;
  readonly replicated?: {
    /** An earlier leader may have acknowledged any record below this offset, so all must be applied before serving. */
    readonly loadEndOffset: number;
    /** Called after a read error has unloaded the partition. */
    onFailed(error: StorageError): void;
  };
}

export interface StateTableOptions {
  /** Used in errors and log events. */
  readonly name: string;
  readonly partitions: number;
  readonly clock: Clock;
  readonly log: Logger;
  /** Whether the buffers of `apply` are valid only during the call. Otherwise, they are copies. */
  readonly borrowsRecords?: boolean;
  /** Applies one record to the owner's in-memory state. */
  apply(
    partition: number,
    key: Buffer,
    value: Buffer | null,
    offset: number,
    timestampMs: number,
    stamp: number,
  ): void;
  onState?(partition: number, state: StatePartitionState): void;
}

const READ_BYTES = 1024 * 1024;
/** A read always returns at least one complete batch, so this limit reads exactly one. */
const SINGLE_BATCH_READ_BYTES = 1;
const EMPTY = new Uint8Array(0);
const STAMP_NAME = 'stamp';
const STAMP_BYTES = 8;
/** The header's name, followed by room for its value, a big-endian double. */
const stampHeader = Buffer.alloc(STAMP_NAME.length + STAMP_BYTES, STAMP_NAME);

export class StateTable {
  readonly #partitions: StatePartition[];

  constructor(options: StateTableOptions) {
    this.#partitions = Array.from(
      { length: options.partitions },
      (_, partition) => new StatePartition(options, partition),
    );
  }

  /**
   * Replays the log and resolves when the partition is serving. A partition that is already serving switches to the
   * reopened log and continues from its current offset.
   * @throws StorageError, after which the partition is `gone`
   */
  load(partition: number, log: StateLog): Promise<void> {
    return this.#getPartition(partition).load(log);
  }

  /** Starts to load a partition that is `gone`. It serves once the high watermark allows; see {@link StateLog.replicated}. */
  loadReplicated(partition: number, log: StateLog): void {
    this.#getPartition(partition).loadReplicated(log);
  }

  /** Stops serving a partition and fails its pending writes. The owner must discard the state built by `apply`. */
  unload(partition: number): void {
    this.#getPartition(partition).unload();
  }

  stateOf(partition: number): StatePartitionState {
    return this.#getPartition(partition).state;
  }

  /**
   * Appends the records as one batch and resolves once they are flushed and applied. Never rejects: a failure resolves
   * with the error, which is `closed` if the partition is not serving.
   * @param defersFlush see {@link BatchOptions.defersFlush}
   */
  write(
    partition: number,
    records: readonly StateRecord[],
    defersFlush = false,
  ): Promise<StorageError | undefined> {
    return this.#getPartition(partition).write(records, defersFlush);
  }

  /** Returns the record at `offset`, or undefined if it was removed. @throws StorageError (closed unless serving) */
  read(partition: number, offset: number): Promise<StoredStateRecord | undefined> {
    return this.#getPartition(partition).read(offset);
  }

  /**
   * Reads records in offset order, including superseded ones. Rejects like {@link read}, or if `onRecord` throws.
   * @param onRecord must be synchronous; its buffers are reused after it returns
   * @returns the next offset to scan, which is the high watermark at the end of the log
   */
  scan(
    partition: number,
    fromOffset: number,
    maxBytes: number,
    onRecord: OnStateRecord,
    keyFilter?: StateKeyFilter,
  ): Promise<number> {
    return this.#getPartition(partition).scan(fromOffset, maxBytes, onRecord, keyFilter);
  }

  /** Call when the partition's high watermark advances. */
  advance(partition: number): void {
    this.#getPartition(partition).advance();
  }

  #getPartition(partition: number): StatePartition {
    const statePartition = this.#partitions[partition];
    assert(
      statePartition !== undefined,
      `partition ${partition} is out of range (count ${this.#partitions.length})`,
    );
    return statePartition;
  }
}

/** A write that completes when all records before `endOffset` are applied. */
interface Waiter {
  readonly endOffset: number;
  readonly resolve: (error: StorageError | undefined) => void;
}

class StatePartition {
  state: StatePartitionState = 'gone';
  readonly #options: StateTableOptions;
  readonly #partition: number;
  readonly #cursor = new BatchCursor();
  #log: StateLog | undefined;
  /** The next offset to apply. */
  #nextOffset = 0;
  #isApplying = false;
  /** In offset order. */
  #waiters: Waiter[] = [];

  constructor(options: StateTableOptions, partition: number) {
    this.#options = options;
    this.#partition = partition;
  }

  async load(log: StateLog): Promise<void> {
    if (this.state === 'loading') this.unload(); // the previous log was closed during replay
    if (this.#nextOffset > log.highWatermark) {
      // A failed flush lost deferred records. An owner that cannot discard its state must not see old records again.
      if (this.#options.onState === undefined) this.#nextOffset = log.highWatermark;
      else this.unload();
    }
    this.#log = log;
    if (this.state === 'serving') {
      this.advance();
      return;
    }
    this.#nextOffset = log.logStartOffset;
    this.#setState('loading');
    const error = await this.#catchUp(log);
    if (this.#log !== log) throw new StorageError('closed', `${this.#name} was unloaded while loading`);
    if (error !== undefined) {
      this.unload();
      throw error;
    }
    this.#setState('serving');
  }

  loadReplicated(log: StateLog): void {
    this.#log = log;
    this.#nextOffset = log.logStartOffset;
    this.#setState('loading');
    this.advance();
  }

  unload(): void {
    if (this.state === 'gone') return;
    this.#log = undefined;
    this.#setState('gone');
    this.#failWaiters(Number.POSITIVE_INFINITY, new StorageError('closed', `${this.#name} was unloaded`));
  }

  write(records: readonly StateRecord[], defersFlush: boolean): Promise<StorageError | undefined> {
    const log = this.#log;
    if (log === undefined || this.state !== 'serving') {
      return Promise.resolve(new StorageError('closed', `${this.#name} is ${this.state}`));
    }
    if (records.length === 0) return Promise.resolve(undefined);
    const timestampMs = this.#options.clock.now();
    let append: Append;
    try {
      append = log.append({ defersFlush }, (writer) => writeStateRecords(writer, records, timestampMs));
    } catch (error) {
      return Promise.resolve(toStorageError(error, `append to ${this.#name}`));
    }
    return this.#waitUntilApplied(append, records.length);
  }

  async read(offset: number): Promise<StoredStateRecord | undefined> {
    const log = this.#servingLog;
    if (offset < log.logStartOffset || offset >= log.highWatermark) return undefined;
    const range = await log.read(offset, SINGLE_BATCH_READ_BYTES, log.highWatermark);
    const record = stateRecordAt(range, offset);
    range.release?.();
    return record;
  }

  async scan(
    fromOffset: number,
    maxBytes: number,
    onRecord: OnStateRecord,
    keyFilter?: StateKeyFilter,
  ): Promise<number> {
    const log = this.#servingLog;
    const offset = Math.max(fromOffset, log.logStartOffset);
    if (offset >= log.highWatermark) return log.highWatermark;
    const range = await log.read(offset, maxBytes, log.highWatermark);
    try {
      assert(range.nextOffset > offset, `read of ${this.#name} made no progress at ${offset}`);
      forEachStateRecord(range, offset, onRecord, keyFilter);
    } finally {
      range.release?.();
    }
    return range.nextOffset;
  }

  /** @throws StorageError closed */
  get #servingLog(): StateLog {
    if (this.#log === undefined || this.state !== 'serving') {
      throw new StorageError('closed', `${this.#name} is ${this.state}`);
    }
    return this.#log;
  }

  advance(): void {
    const log = this.#log;
    if (log === undefined || this.#isApplying) return;
    if (this.state !== 'serving' && log.replicated === undefined) return;
    this.#catchUp(log).then((error) => {
      if (this.#log !== log) this.advance();
      else if (log.replicated !== undefined) this.#onReplicaCaughtUp(log.replicated, error);
      if (error === undefined || log.replicated !== undefined) return;
      // The records are durable but not applied. The next advance retries them.
      this.#options.log.error('state-not-applied', { table: this.#name, error });
      this.#failWaiters(log.highWatermark, error);
    });
  }

  #onReplicaCaughtUp(replicated: NonNullable<StateLog['replicated']>, error: StorageError | undefined): void {
    if (error !== undefined) {
      this.unload();
      replicated.onFailed(error);
    } else if (this.state === 'loading' && this.#nextOffset >= replicated.loadEndOffset) {
      this.#setState('serving');
    }
  }

  #waitUntilApplied(append: Append, recordCount: number): Promise<StorageError | undefined> {
    const endOffset = append.baseOffset + recordCount;
    return new Promise((resolve) => {
      const waiter: Waiter = { endOffset, resolve };
      this.#waiters.push(waiter);
      append.committed.then((error) => {
        if (error === undefined) return;
        this.#waiters = this.#waiters.filter((other) => other !== waiter);
        resolve(error);
      });
    });
  }

  /** Applies records until it catches up with the high watermark. Calls must not overlap. */
  async #catchUp(log: StateLog): Promise<StorageError | undefined> {
    this.#isApplying = true;
    try {
      while (this.#log === log && this.#nextOffset < log.highWatermark) {
        const range = await log.read(this.#nextOffset, READ_BYTES, log.highWatermark);
        if (this.#log !== log) break;
        assert(range.nextOffset > this.#nextOffset, `read of ${this.#name} stalled at ${this.#nextOffset}`);
        this.#applyRange(range);
        range.release?.();
        this.#nextOffset = range.nextOffset;
        this.#resolveWaiters();
      }
      return undefined;
    } catch (error) {
      return toStorageError(error, `read ${this.#name}`);
    } finally {
      this.#isApplying = false;
    }
  }

  #applyRange(range: RecordRange): void {
    const cursor = this.#cursor;
    cursor.reset(range);
    while (cursor.nextBatch()) {
      if (cursor.batchIsControl) continue;
      while (cursor.nextRecord()) this.#applyRecord(cursor);
    }
  }

  #applyRecord(cursor: BatchCursor): void {
    const { offset, timestampMs } = cursor;
    if (cursor.keyStart < 0) {
      this.#options.log.warn('state-record-without-key', { table: this.#name, offset });
      return;
    }
    const { key, value } = this.#options.borrowsRecords ? viewRecord(cursor) : copyRecord(cursor);
    try {
      this.#options.apply(this.#partition, key, value, offset, timestampMs, stampOf(cursor));
    } catch (error) {
      // One undecodable record must not make the whole partition unavailable.
      this.#options.log.error('state-record-refused', { table: this.#name, offset, error });
    }
  }

  #resolveWaiters(): void {
    while (this.#waiters.length > 0 && this.#waiters[0]!.endOffset <= this.#nextOffset) {
      this.#waiters.shift()!.resolve(undefined);
    }
  }

  /** Fails the writes that end at or before `offset`. Later ones are still waiting for a flush. */
  #failWaiters(offset: number, error: StorageError): void {
    const failed = this.#waiters.filter((waiter) => waiter.endOffset <= offset);
    this.#waiters = this.#waiters.filter((waiter) => waiter.endOffset > offset);
    for (const waiter of failed) waiter.resolve(error);
  }

  #setState(state: StatePartitionState): void {
    this.state = state;
    this.#options.onState?.(this.#partition, state);
  }

  get #name(): string {
    return `${this.#options.name}-${this.#partition}`;
  }
}

/** Uses its own cursor, because a read can happen while records are being applied. */
export function stateRecordAt(range: RecordRange, offset: number): StoredStateRecord | undefined {
  const cursor = new BatchCursor();
  cursor.reset(range);
  while (cursor.nextBatch()) {
    if (cursor.batchIsControl || cursor.batchLastOffset < offset) continue;
    while (cursor.nextRecord()) {
      if (cursor.offset === offset && cursor.keyStart >= 0) return copyRecord(cursor);
    }
  }
  return undefined;
}

export function forEachStateRecord(
  range: RecordRange,
  fromOffset: number,
  onRecord: OnStateRecord,
  keyFilter?: StateKeyFilter,
): void {
  const cursor = new BatchCursor();
  cursor.reset(range);
  while (cursor.nextBatch()) {
    if (cursor.batchIsControl) continue;
    while (cursor.nextRecord()) {
      const { bytes, keyStart, keyEnd, valueStart, valueEnd, offset } = cursor;
      if (offset < fromOffset || keyStart < 0 || keyFilter?.(bytes, keyStart, keyEnd) === false) continue;
      const value = valueStart < 0 ? null : bytes.subarray(valueStart, valueEnd);
      onRecord(bytes.subarray(keyStart, keyEnd), value, offset, cursor.timestampMs, stampOf(cursor));
    }
  }
}

/** Returns 0 if the record has no stamp. State records have no other header. */
export function stampOf(cursor: BatchCursor): number {
  const hasStamp = cursor.nextHeader() && cursor.itemEnd - cursor.itemStart === STAMP_BYTES;
  return hasStamp ? cursor.bytes.readDoubleBE(cursor.itemStart) : 0;
}

/** The log's caches reuse the range's buffer, so records that outlive it must be copied. */
function copyRecord(cursor: BatchCursor): StoredStateRecord {
  const { key, value } = viewRecord(cursor);
  return { key: Buffer.from(key), value: value && Buffer.from(value) };
}

function viewRecord({ bytes, keyStart, keyEnd, valueStart, valueEnd }: BatchCursor): StoredStateRecord {
  return {
    key: bytes.subarray(keyStart, keyEnd),
    value: valueStart < 0 ? null : bytes.subarray(valueStart, valueEnd),
  };
}

export function writeStateRecords(
  writer: BatchWriter,
  records: readonly StateRecord[],
  timestampMs: number,
): void {
  for (const { key, value, stamp } of records) {
    writer.startRecord(timestampMs, key, 0, key.length, stamp ? 1 : 0);
    if (stamp) {
      const end = stampHeader.writeDoubleBE(stamp, STAMP_NAME.length);
      writer.header(stampHeader, 0, STAMP_NAME.length, STAMP_NAME.length, end);
    }
    if (value === null) writer.endRecord(EMPTY, -1, -1, null);
    else writer.endRecord(value, 0, value.length, null);
  }
}
