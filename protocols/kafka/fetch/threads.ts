// The fetch threads, which read, verify and encode backlog ranges (span-encoding.ts). A thread starts when a job finds
// the others busy, and stops when it has been idle. The number of jobs is bounded by the limit on prefetched bytes,
// plus one continuation per thread.

import type { Worker } from 'node:worker_threads';
import type { BufferPool } from '../../../storage/base/buffer-pool.ts';
import type { MemoryPressure } from '../../../storage/base/memory-budget.ts';
import type { Clock, FileSpan, Hub, Logger, Timer } from '../../port/index.ts';
import { RefCountedBytes } from '../wire/ref-counted-bytes.ts';
import type { EncodedSpan, EncodeJob, EncodeReply } from './span-encoding.ts';

/** A thread stops when it has had no job for one whole interval. */
export const IDLE_CHECK_MS = 15_000;
/** After a failure, no thread starts for this long. */
export const RESTART_DELAY_MS = 60_000;

export interface FetchThreadOptions {
  readonly countMax: number;
  /** Starts a worker that answers each EncodeJob with an EncodeReply, in order. */
  start(): Worker;
}

export interface FetchThreadStatistics {
  readonly running: number;
  readonly encodedBytes: number;
  readonly failures: number;
}

/** Undefined if the main thread has to read the records. The caller must release `ref`. */
type ThreadResult = (EncodedSpan & { readonly ref: RefCountedBytes }) | undefined;

interface Job {
  /** Identifies the file, because the descriptor stays open until the job is answered. */
  readonly descriptor: number;
  /** Where the job starts reading. Unknown for a continuation until the previous job is answered. */
  position: number | undefined;
  resolve(reply: EncodeReply | undefined): void;
}

interface Thread {
  readonly worker: Worker;
  /** Unanswered jobs, oldest first. */
  readonly jobs: Job[];
  wasUsed: boolean;
  idleTimer: Timer | undefined;
}

export class FetchThreads {
  readonly #options: FetchThreadOptions;
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #pressure: MemoryPressure;
  readonly #threads = new Set<Thread>();
  #noStartBeforeMs = Number.NEGATIVE_INFINITY;
  #failures = 0;
  #encodedBytes = 0;

  constructor(options: FetchThreadOptions, { clock, log, memory }: Pick<Hub, 'clock' | 'log' | 'memory'>) {
    this.#options = options;
    this.#clock = clock;
    this.#log = log;
    this.#pressure = memory.pressure;
    memory.pressure.caches.add(() => {
      for (const thread of this.#threads) if (thread.jobs.length === 0) this.#stop(thread);
    });
  }

  /**
   * Encodes up to `bytesMax` bytes into a buffer from `pool`. Resolves only when no thread can use the span's descriptor
   * any more.
   */
  async encode(span: FileSpan, bytesMax: number, pool: BufferPool): Promise<ThreadResult> {
    const thread = this.#selectThread();
    return thread && this.#run(thread, { span, isContinuation: false, bytesMax }, pool);
  }

  /**
   * Like {@link encode}, but for the range after the one that a thread is encoding from the start of `span`. That thread
   * then need not wait for the main thread between the two. Does nothing if the thread has other work.
   */
  async encodeNext(span: FileSpan, bytesMax: number, pool: BufferPool): Promise<ThreadResult> {
    if (this.#pressure.isTight) return undefined;
    for (const thread of this.#threads) {
      const job = thread.jobs.length === 1 ? thread.jobs[0] : undefined;
      if (job?.descriptor === span.descriptor && job.position === span.position)
        return this.#run(thread, { span, isContinuation: true, bytesMax }, pool);
    }
    return undefined;
  }

  async #run(thread: Thread, job: Omit<EncodeJob, 'memory'>, pool: BufferPool): Promise<ThreadResult> {
    const { span, isContinuation, bytesMax } = job;
    const memory = pool.take(bytesMax).buffer as ArrayBuffer;
    thread.worker.postMessage({ span, isContinuation, memory, bytesMax } satisfies EncodeJob, [memory]);
    thread.wasUsed = true;
    const position = isContinuation ? undefined : span.position;
    const reply = await new Promise<EncodeReply | undefined>((resolve) =>
      thread.jobs.push({ descriptor: span.descriptor, position, resolve }),
    );
    if (reply === undefined) return undefined;
    const { encoded } = reply;
    if (encoded === undefined) {
      pool.release(Buffer.from(reply.memory));
      return undefined;
    }
    this.#encodedBytes += encoded.byteLength;
    return { ...encoded, ref: new RefCountedBytes(pool, Buffer.from(reply.memory), encoded.byteLength) };
  }

  get statistics(): FetchThreadStatistics {
    return { running: this.#threads.size, encodedBytes: this.#encodedBytes, failures: this.#failures };
  }

  close(): void {
    this.#noStartBeforeMs = Number.POSITIVE_INFINITY;
    for (const thread of this.#threads) this.#stop(thread);
  }

  #selectThread(): Thread | undefined {
    if (this.#pressure.isTight) return undefined;
    let leastBusy: Thread | undefined;
    for (const thread of this.#threads) {
      if (leastBusy === undefined || thread.jobs.length < leastBusy.jobs.length) leastBusy = thread;
    }
    const mayStart =
      this.#threads.size < this.#options.countMax && this.#clock.monotonic() >= this.#noStartBeforeMs;
    if (leastBusy?.jobs.length === 0 || !mayStart) return leastBusy;
    try {
      return this.#start();
    } catch (error) {
      this.#onFailure(error);
      return leastBusy;
    }
  }

  #start(): Thread {
    const worker = this.#options.start();
    const thread: Thread = { worker, jobs: [], wasUsed: false, idleTimer: undefined };
    let failure: unknown;
    worker.on('message', (reply: EncodeReply) => {
      thread.jobs.shift()?.resolve(reply);
      const [next] = thread.jobs;
      if (next !== undefined) next.position ??= reply.encoded?.position;
    });
    worker.on('error', (error) => {
      failure = error;
    });
    worker.on('exit', (code) => {
      thread.idleTimer?.cancel();
      if (this.#threads.delete(thread)) this.#onFailure(failure ?? new Error(`exited with code ${code}`));
      for (const job of thread.jobs.splice(0)) job.resolve(undefined);
    });
    // Adding a message listener references the worker, so this comes last.
    worker.unref();
    this.#threads.add(thread);
    this.#scheduleIdleCheck(thread);
    return thread;
  }

  #scheduleIdleCheck(thread: Thread): void {
    thread.idleTimer = this.#clock.setTimer(IDLE_CHECK_MS, () => {
      if (!thread.wasUsed && thread.jobs.length === 0) return this.#stop(thread);
      thread.wasUsed = false;
      this.#scheduleIdleCheck(thread);
    });
  }

  #stop(thread: Thread): void {
    this.#threads.delete(thread);
    thread.idleTimer?.cancel();
    void thread.worker.terminate();
  }

  #onFailure(error: unknown): void {
    this.#failures++;
    this.#noStartBeforeMs = Math.max(this.#noStartBeforeMs, this.#clock.monotonic() + RESTART_DELAY_MS);
    this.#log.error('kafka-fetch-thread-failed', { error });
  }
}
