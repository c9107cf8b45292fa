// The bytes of an active segment that are durable only in the journal. They stay pinned in the tail cache, which serves
// their readers, until the log's next direct write flushes them in the segment.
import type { Chunk, DirtyRange } from '../cache/tail-cache.ts';
import type { DirtyLog, Journal } from '../journal/journal.ts';
import type { JournalFile } from '../journal/journal-file.ts';
import {
  encodeTarget,
  type JournalTarget,
  mergeExtents,
  type SegmentPatch,
} from '../journal/journal-format.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreCounters } from '../store-counters.ts';
import { type InFlightWrite, LazyOutcome } from './write-group.ts';

interface BacklogContext {
  readonly journal: Journal;
  readonly counters: StoreCounters;
}

export class JournalBacklog implements DirtyLog {
  readonly segment: Segment;
  readonly target: JournalTarget;
  readonly encodedTarget: Buffer;
  readonly #store: BacklogContext;
  readonly #startWrite: () => void;
  /** Hold the `#byteLength` bytes of the segment that end at its `journaledBytes`. */
  #chunks: Chunk[] = [];
  #lastChunk: Chunk | undefined;
  #byteLength = 0;
  /** The leading bytes that {@link takeUnwritten} has returned. */
  #takenBytes = 0;
  #writeBack: LazyOutcome | undefined;
  /** The last journal file that was told of the target. */
  #file: JournalFile | undefined;

  /** @param startWrite called when a write-back becomes due */
  constructor(store: BacklogContext, segment: Segment, target: JournalTarget, startWrite: () => void) {
    this.#store = store;
    this.segment = segment;
    this.target = target;
    this.encodedTarget = encodeTarget(target);
    this.#startWrite = startWrite;
  }

  get byteLength(): number {
    return this.#byteLength;
  }

  /** Returns the ranges that no earlier call has returned. The caller must write them to the segment. */
  takeUnwritten(): DirtyRange[] {
    const ranges = this.#lastRanges(this.#byteLength - this.#takenBytes);
    this.#takenBytes = this.#byteLength;
    return ranges;
  }

  #lastRanges(byteLength: number): DirtyRange[] {
    const endPosition = this.segment.journaledBytes;
    return this.#chunks
      .map((chunk) => ({
        chunk,
        start: Math.max(0, endPosition - byteLength - chunk.filePosition),
        end: Math.min(chunk.filledBytes, endPosition - chunk.filePosition),
      }))
      .filter(({ start, end }) => start < end);
  }

  get isWriteBackDue(): boolean {
    return this.#writeBack !== undefined;
  }

  /** Must be called before each entry is added to `file`. */
  registerWith(file: JournalFile): void {
    if (file === this.#file) return;
    file.addTarget(this.target);
    this.#file = file;
  }

  /** Records a commit that the journal has flushed. */
  add({ ranges, byteLength }: InFlightWrite): void {
    if (this.#byteLength === 0) this.#store.journal.dirtyLogs.add(this);
    for (const { chunk, end } of ranges) {
      if (chunk !== this.#lastChunk) this.#chunks.push(chunk);
      this.#lastChunk = chunk;
      this.segment.journaledBytes = chunk.filePosition + end;
    }
    this.#byteLength += byteLength;
    this.#store.counters.journalBacklogBytes += byteLength;
  }

  writeBack(): Promise<unknown> {
    if (this.#byteLength === 0) return Promise.resolve();
    this.#writeBack ??= new LazyOutcome();
    const { promise } = this.#writeBack;
    this.#startWrite();
    return promise;
  }

  toPatch(): SegmentPatch {
    const extents = this.#lastRanges(this.#byteLength).map(({ chunk, start, end }) => ({
      position: chunk.filePosition + start,
      bytes: chunk.bytes.subarray(start, end),
    }));
    return { target: this.target, extents: mergeExtents(extents) };
  }

  /** Hands the bytes of a failed log to the journal, which restores them before the log reopens. */
  retain(): void {
    if (this.#byteLength === 0) return;
    this.#store.journal.retain(this.toPatch());
    this.clear();
  }

  /** Called once the bytes are flushed in the segment, or no longer needed. */
  clear(): void {
    this.#file = undefined;
    if (this.#byteLength === 0) return;
    this.#store.journal.dirtyLogs.delete(this);
    this.#store.counters.journalBacklogBytes -= this.#byteLength;
    this.#chunks = [];
    this.#lastChunk = undefined;
    this.#byteLength = 0;
    this.#takenBytes = 0;
    this.#writeBack?.settle(undefined);
    this.#writeBack = undefined;
  }
}
