// Preallocates the active segment by writing zeros past the append position. A flush within that space changes neither
// the file size nor its extents, so it needs no metadata or journal write.
//
// The zeros are written in the background through a separate descriptor: the kernel reports a writeback error once per
// open file, and the flusher must see it too. Preallocation affects only speed. Unused space is truncated before a
// roll, on close and by recovery.
import type { Logger } from '../base/environment.ts';
import type { OpenFile } from '../files/file-system.ts';
import type { OpenFiles } from '../files/open-files.ts';
import {
  PREALLOCATED_BYTES_MAX,
  PREALLOCATED_LOG_BYTES_MAX,
  PREALLOCATION_SLICE_BYTES_MAX,
  PREALLOCATION_WRITE_BYTES_MAX,
  PREALLOCATIONS_MAX,
} from '../limits.ts';
import type { StoreCounters } from '../store-counters.ts';
import type { Segment } from './segment.ts';

export interface PreallocationContext {
  readonly files: OpenFiles;
  readonly counters: StoreCounters;
  readonly log: Logger;
  /** Segment size at which preallocation starts. `Infinity` disables it. */
  readonly preallocateAfterBytes: number;
  /** Number of preallocation writes in flight across all logs. */
  readonly zeroFills: { inFlight: number };
  readonly disk: { readonly canPreallocate: boolean };
}

/** Preallocation is proportional to the segment's size, so that small logs waste little space. */
const PREALLOCATION_RATIO = 1 / 4;

const ZEROS = Buffer.alloc(PREALLOCATION_SLICE_BYTES_MAX);

export class Preallocator {
  readonly #store: PreallocationContext;
  readonly #segment: Segment;
  readonly #segmentBytes: number;
  /** End of the preallocated space, including a write in flight. 0 if there is none. */
  #end = 0;
  /** This segment's contribution to `counters.preallocatedBytes`. */
  #allocatedBytes = 0;
  /** File position of the preallocation write in flight, or `Infinity` if there is none. */
  #sliceStart = Number.POSITIVE_INFINITY;
  #zeroFill: Promise<void> | undefined;
  #stopped = false;

  constructor(store: PreallocationContext, segment: Segment, segmentBytes: number) {
    this.#store = store;
    this.#segment = segment;
    this.#segmentBytes = segmentBytes;
  }

  /** Whether the file may be longer than its batches. */
  get isAllocated(): boolean {
    return this.#end > 0;
  }

  get isFilling(): boolean {
    return this.#zeroFill !== undefined;
  }

  /**
   * Returns the preallocation write, if any, that could overwrite data ending at `end`. Await it first; it never
   * rejects.
   */
  pendingZeros(end: number): Promise<void> | undefined {
    return end > this.#sliceStart ? this.#zeroFill : undefined;
  }

  /** Records that batches now extend to `end`. */
  advance(end: number): void {
    if (this.#allocatedBytes > 0) this.#setAllocated(Math.max(0, this.#end - end));
    // The batches have used up the preallocated space.
    if (end >= this.#end && this.#zeroFill === undefined) this.#end = 0;
  }

  /** Called after a durable write of `length` bytes that ends at `end`. Preallocates another slice if needed. */
  onDurableWrite(end: number, length: number): void {
    this.advance(end);
    if (this.#stopped || this.#zeroFill !== undefined) return;
    if (length > PREALLOCATION_WRITE_BYTES_MAX) return;
    const targetBytes = Math.min(Math.ceil(end * PREALLOCATION_RATIO), PREALLOCATED_LOG_BYTES_MAX);
    const sliceBytes = Math.min(targetBytes, PREALLOCATION_SLICE_BYTES_MAX);
    if (this.#end - end > targetBytes - sliceBytes) return;
    const { byteSize } = this.#segment;
    // Bytes below `byteSize` may be in flight. Start one slice further, so that writes rarely wait for zeros.
    const start = this.#end > byteSize ? this.#end : byteSize + sliceBytes;
    const { counters, disk, zeroFills } = this.#store;
    // If a limit prevents preallocation now, the next durable write tries again.
    if (zeroFills.inFlight >= PREALLOCATIONS_MAX) return;
    if (start + sliceBytes > this.#segmentBytes) return;
    if (counters.preallocatedBytes + sliceBytes > PREALLOCATED_BYTES_MAX || !disk.canPreallocate) return;
    this.#end = start + sliceBytes;
    this.#setAllocated(this.#end - end);
    this.#sliceStart = start;
    this.#zeroFill = this.#fill(start, sliceBytes);
  }

  /** Waits for the write in flight, indefinitely if the disk hangs. Never rejects. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#zeroFill;
  }

  /** Called once the file is truncated or closed. */
  release(): void {
    this.#end = 0;
    this.#setAllocated(0);
  }

  #setAllocated(bytes: number): void {
    this.#store.counters.preallocatedBytes += bytes - this.#allocatedBytes;
    this.#allocatedBytes = bytes;
  }

  /** Writes `length` zero bytes at `start`. Never rejects: an error stops this preallocator. */
  async #fill(start: number, length: number): Promise<void> {
    const { files, zeroFills, counters, log } = this.#store;
    const { path } = this.#segment;
    zeroFills.inFlight++;
    // Recheck after opening: if the log was abandoned meanwhile, the path may name a new file.
    const write = async (file: OpenFile): Promise<void> =>
      this.#stopped ? undefined : file.write(ZEROS, 0, length, start);
    try {
      await files.with(path, write, true, 'preallocation');
      if (!this.#stopped) counters.totalPreallocatedBytes += length;
    } catch (error) {
      if (!this.#stopped) log.warn('log.no-room-ahead', { path, position: start, error });
      this.#stopped = true;
    }
    zeroFills.inFlight--;
    this.#sliceStart = Number.POSITIVE_INFINITY;
    this.#zeroFill = undefined;
  }
}
