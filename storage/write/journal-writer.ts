// Group commit across partitions: the small commits of all logs share one journal block and one flush. Logs queue in
// order of first append and keep collecting batches until their block starts. If the journal is full or has failed, they
// flush their own segments.
//
// One block is written at a time. Otherwise a valid block could follow a torn one, which would then look corrupt.

import { POOLED_BUFFER_BYTES_MIN } from '../base/buffer-pool.ts';
import type { Clock } from '../base/environment.ts';
import type { LruList } from '../base/lru-list.ts';
import type { TailCache } from '../cache/tail-cache.ts';
import { StorageError } from '../errors.ts';
import type { DiskProgress } from '../files/disk-progress.ts';
import type { Journal } from '../journal/journal.ts';
import { BlockWriter, ENTRY_HEADER_BYTES } from '../journal/journal-format.ts';
import { CHUNK_BYTES_MAX, JOURNAL_BLOCK_BYTES_MAX, JOURNAL_COMMIT_BYTES_MAX } from '../limits.ts';
import type { StoreCounters } from '../store-counters.ts';
import type { FlushScheduler } from './flush-scheduler.ts';
import { FlushWatchdog } from './flush-watchdog.ts';
import type { JournalBacklog } from './journal-backlog.ts';
import { type InFlightWrite, LazyOutcome, type PendingWrite } from './write-group.ts';

/** The operations that the writer needs from a log's flusher. None of them throws. */
export interface JournalClient {
  /** Starts the log's pending commit, either directly or through {@link JournalWriter.add}. */
  onJournalReady(): void;
  /** The added commit is durable. */
  onJournalFlushed(nowMs: number): void;
  /** The added commit may or may not be in the journal, and must not be acknowledged on that basis. */
  onJournalFailed(): void;
}

interface JournalWriterOptions {
  readonly journal: Journal;
  readonly scheduler: FlushScheduler;
  readonly cache: TailCache;
  readonly disk: { readonly isLow: boolean };
  readonly clock: Clock;
  readonly counters: StoreCounters;
  readonly diskProgress: DiskProgress;
  readonly flushTimeoutMs: number;
  readonly pendingWrites: LruList<PendingWrite>;
  readonly journalBytes: number;
  readonly partitionsMin: number;
}

/** A block in flight. */
interface BlockWrite extends PendingWrite {
  readonly startedAtMs: number;
  readonly ended: LazyOutcome;
}

export class JournalWriter {
  /** Logs with a durable commit pending or in flight. Maintained by their flushers. */
  committingLogs = 0;
  /** Chunk size for journaled logs. Each pins a partly filled chunk, so it shrinks as their number grows. */
  chunkBytesMax = CHUNK_BYTES_MAX;
  readonly #options: JournalWriterOptions;
  readonly #commitBytesMax: number;
  readonly #watchdog: FlushWatchdog;
  /** Holds each log at most once. */
  readonly #queue: JournalClient[] = [];
  /** The logs in the block that is being built or written. */
  #clients: JournalClient[] = [];
  #lastClient: JournalClient | undefined;
  #block: BlockWriter | undefined;
  /** The space that the journal had left when the block was started. */
  #roomBytes = 0;
  #write: BlockWrite | undefined;
  /** A slowly decaying maximum of the number of dirty logs, which itself drops at each checkpoint. */
  #recentLogs = 1;

  constructor(options: JournalWriterOptions) {
    const { clock, diskProgress, flushTimeoutMs, journalBytes } = options;
    this.#options = options;
    this.#commitBytesMax = Math.min(JOURNAL_COMMIT_BYTES_MAX, journalBytes / 8);
    this.#watchdog = new FlushWatchdog({
      clock,
      diskProgress,
      timeoutMs: flushTimeoutMs,
      startedAtMs: () => this.#write?.startedAtMs,
      onTimeout: () =>
        this.#onFailed(new StorageError('io', `journal flush timed out after ${flushTimeoutMs} ms`)),
    });
  }

  /** Whether a commit should use the journal. Writing it twice pays only if it is small and can share the flush. */
  isWorthwhile(client: JournalClient, byteLength: number, isDirty: boolean): boolean {
    const { journal, disk, partitionsMin } = this.#options;
    if (byteLength >= this.#commitBytesMax || !journal.isWritable || disk.isLow) return false;
    // A momentary lull in a spread load does not justify a write-back.
    return this.committingLogs >= partitionsMin || (isDirty && client !== this.#lastClient);
  }

  enqueue(client: JournalClient): void {
    this.#queue.push(client);
    if (this.#queue.length === 1 && this.#write === undefined) this.#options.scheduler.schedule(this);
  }

  /** Adds a commit to the block during `onJournalReady`. Returns false if it must be written directly. */
  add(client: JournalClient, backlog: JournalBacklog, { ranges, byteLength }: InFlightWrite): boolean {
    const { journal, journalBytes, cache } = this.#options;
    if (byteLength >= this.#commitBytesMax || !journal.isWritable) return false;
    const block = this.#block!; // set by `start`
    const { encodedTarget } = backlog;
    const entryBytes = ENTRY_HEADER_BYTES + encodedTarget.length + byteLength;
    if (entryBytes > block.freeBytes || block.byteLength + entryBytes > this.#roomBytes) return false;
    // Journaled chunks cannot be evicted, so this bounds memory while a checkpoint catches up.
    if (cache.bytes > cache.bytesMax + journalBytes / 4) return false;
    backlog.registerWith(journal.activeFile);
    block.startEntry(encodedTarget, ranges[0]!.chunk.filePosition + ranges[0]!.start, byteLength);
    for (const { chunk, start, end } of ranges) block.addData(chunk.bytes, start, end);
    this.#clients.push(client);
    this.#lastClient = client;
    return true;
  }

  /** Writes the next block, unless one is in flight. */
  start(): void {
    if (this.#write !== undefined || this.#queue.length === 0) return;
    const { journal, journalBytes, cache } = this.#options;
    this.#roomBytes = journalBytes - journal.byteSize;
    this.#block ??= new BlockWriter(Math.min(JOURNAL_BLOCK_BYTES_MAX, journalBytes));
    const block = this.#block;
    let count = 0;
    while (
      count < this.#queue.length &&
      (this.#clients.length === 0 || block.freeBytes > 2 * this.#commitBytesMax)
    ) {
      this.#queue[count++]!.onJournalReady();
    }
    this.#queue.splice(0, count);
    if (this.#clients.length > 0) this.#writeBlock(block);
    const { activeBytes } = journal;
    if (activeBytes >= journalBytes / 2 || (activeBytes > 0 && cache.isOverfull)) journal.startCheckpoint();
  }

  close(): void {
    this.#watchdog.cancel();
  }

  #writeBlock(block: BlockWriter): void {
    const { journal, clock, pendingWrites } = this.#options;
    const ended = new LazyOutcome();
    const write: BlockWrite = { startedAtMs: clock.monotonic(), ended, older: undefined, newer: undefined };
    this.#write = write;
    this.#watchdog.watch();
    journal.commitInFlight = ended;
    pendingWrites.add(write);
    // A write that has timed out is no longer the current one.
    journal.append(journal.activeFile, block).then(
      () => {
        pendingWrites.remove(write);
        if (this.#write === write) this.#onFlushed();
      },
      (error: unknown) => {
        pendingWrites.remove(write);
        if (this.#write === write) this.#onFailed(error);
      },
    );
  }

  #onFlushed(): void {
    const { journal, counters, cache, clock } = this.#options;
    counters.journalFlushes++;
    counters.journalCommits += this.#clients.length;
    this.#recentLogs = Math.max(journal.dirtyLogs.size, this.#clients.length, 0.999 * this.#recentLogs);
    const shareBytes = 2 ** Math.floor(Math.log2(cache.bytesMax / 4 / this.#recentLogs));
    this.chunkBytesMax = Math.max(POOLED_BUFFER_BYTES_MIN, Math.min(shareBytes, CHUNK_BYTES_MAX));
    const nowMs = clock.monotonic();
    for (const client of this.#clients) client.onJournalFlushed(nowMs);
    this.#startNext();
  }

  #onFailed(error: unknown): void {
    const { journal } = this.#options;
    // A hung write may still read the buffer.
    this.#block = undefined;
    journal.suspend(error);
    for (const client of this.#clients) client.onJournalFailed();
    journal.startCheckpoint();
    this.#startNext();
  }

  #startNext(): void {
    this.#clients = [];
    this.#write!.ended.settle(undefined);
    this.#write = undefined;
    this.start();
  }
}
