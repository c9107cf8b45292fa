// The decompressed blocks that a worker thread holds of the file that it read last.
//
// Decompression costs nearly as much as the rest of a fetch, and a span starts where the previous one ended, so a second
// thread cannot take it. While one reader has the thread to itself, the thread pool decompresses its next span instead.
import { readSync } from 'node:fs';
import { freeBuffer } from '../base/free-buffer.ts';
import type { FileSpan } from '../base/log-types.ts';
import { DECOMPRESSION_AHEAD_BYTES_MAX } from '../limits.ts';
import { BlockTable, blockCount } from '../zstd-files/compressed-format.ts';
import { decompress, decompressSync } from '../zstd-files/zstd.ts';

type Blocks = NonNullable<FileSpan['blocks']>;

/** Steps forward in one file before decompression runs ahead. Readers that alternate take at most one step each. */
const SEQUENTIAL_STEPS_MIN = 2;

/** Consecutive blocks. `position` is that of the uncompressed segment. */
interface Run {
  readonly position: number;
  readonly content: Buffer;
}

export class DecompressedRuns {
  #key: string | undefined;
  #runs: Run[] = [];
  /** Runs of the file `#key` that the thread pool is working on. */
  #ahead: Promise<Run | undefined>[] = [];
  #spanPosition = Number.POSITIVE_INFINITY;
  #sequentialSteps = 0;

  /** Returns the number of bytes read, which is short before a damaged block. @throws file system errors */
  read(descriptor: number, blocks: Blocks, into: Buffer, position: number): number {
    this.#select(blocks);
    const end = Math.min(position + into.length, blocks.byteSize);
    let next = position;
    while (next < end) {
      this.#keep(next, blocks.byteSize);
      const run = this.#runAt(next) ?? this.#load(descriptor, blocks, next, end);
      if (run === undefined) break;
      next += run.content.copy(into, next - position, next - run.position, end - run.position);
    }
    return next - position;
  }

  /**
   * Collects the runs for the span at `position`, and starts on those of the next span. The descriptor is not used after
   * the promise resolves. Calls must not overlap each other or `read`. Never rejects.
   */
  async advance(descriptor: number, blocks: Blocks, position: number): Promise<void> {
    this.#select(blocks);
    for (const run of await Promise.all(this.#ahead.splice(0))) if (run !== undefined) this.#runs.push(run);
    const stepBytes = position - this.#spanPosition;
    this.#spanPosition = position;
    const isSequential = stepBytes > 0 && stepBytes <= DECOMPRESSION_AHEAD_BYTES_MAX;
    this.#keep(position, isSequential ? blocks.byteSize : position + 1);
    this.#sequentialSteps = isSequential ? this.#sequentialSteps + 1 : 0;
    if (this.#sequentialSteps < SEQUENTIAL_STEPS_MIN) return;
    // This span and the next are assumed to be as long as the previous one. An extra block allows for variation.
    let start = position + stepBytes;
    const end = start + stepBytes + blocks.blockBytes;
    for (let run = this.#runAt(start); run !== undefined; run = this.#runAt(start)) start = endOf(run);
    try {
      this.#startAhead(descriptor, blocks, start, end);
    } catch {
      // The read that needs these blocks meets the same error.
    }
  }

  #startAhead(descriptor: number, blocks: Blocks, start: number, end: number): void {
    for (let next = start; next < Math.min(end, blocks.byteSize);) {
      const stored = readFrames(descriptor, blocks, next, end);
      if (stored === undefined) return;
      const { position, frames, contentBytes } = stored;
      const decompressing = decompress(frames, contentBytes).then(
        (content) => {
          freeBuffer(frames);
          return content && { position, content };
        },
        () => undefined,
      );
      this.#ahead.push(decompressing);
      next = position + contentBytes;
    }
  }

  #load(descriptor: number, blocks: Blocks, start: number, end: number): Run | undefined {
    const stored = readFrames(descriptor, blocks, start, end);
    if (stored === undefined) return undefined;
    const content = decompressSync(stored.frames, stored.contentBytes);
    freeBuffer(stored.frames);
    if (content === undefined) return undefined;
    const run = { position: stored.position, content };
    this.#runs.push(run);
    return run;
  }

  #runAt(position: number): Run | undefined {
    return this.#runs.find((run) => run.position <= position && position < endOf(run));
  }

  #select({ key }: Blocks): void {
    if (key === this.#key) return;
    this.#key = key;
    this.#keep(0, 0);
    for (const abandoned of this.#ahead.splice(0))
      void abandoned.then((run) => run && freeBuffer(run.content));
    this.#spanPosition = Number.POSITIVE_INFINITY;
  }

  /** Frees the runs that do not overlap `[start, end)`. */
  #keep(start: number, end: number): void {
    this.#runs = this.#runs.filter((run) => {
      const isKept = endOf(run) > start && run.position < end;
      if (!isKept) freeBuffer(run.content);
      return isKept;
    });
  }
}

const endOf = ({ position, content }: Run): number => position + content.length;

/** Reads the intact frames of one run, from the block of `start` up to that of `end`. Undefined if the first is damaged. */
function readFrames(
  descriptor: number,
  blocks: Blocks,
  start: number,
  end: number,
): { readonly position: number; readonly frames: Buffer; readonly contentBytes: number } | undefined {
  const { buffer, byteOffset, byteLength } = blocks.table;
  const table = new BlockTable(blocks, Buffer.from(buffer, byteOffset, byteLength));
  const first = Math.floor(start / blocks.blockBytes);
  const runEnd = table.runEnd(first, Math.min(Math.ceil(end / blocks.blockBytes), blockCount(blocks)));
  const frames = Buffer.allocUnsafeSlow(table.frameBytes(first, runEnd));
  const count = readSync(descriptor, frames, 0, frames.length, table.startOf(first));
  const intactEnd = table.intactEnd(first, runEnd, frames.subarray(0, count));
  if (intactEnd === first) return undefined;
  return {
    position: first * blocks.blockBytes,
    frames: frames.subarray(0, table.frameBytes(first, intactEnd)),
    contentBytes: table.contentBytes(first, intactEnd),
  };
}
