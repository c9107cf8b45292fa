// The scan threads. Their owners take turns job by job, so a long query delays another user's by one job at most. A
// thread starts when a job finds the others busy, and stops when it has been idle.
import type { Worker } from 'node:worker_threads';
import type { Clock, Timer } from '../../protocols/port/index.ts';
import { FairQueue } from '../../storage/base/fair-queue.ts';
import type { ScanJob, ScanReply } from './scan-job.ts';

/** Longer than the usual refresh intervals of dashboards. */
const IDLE_MS = 90_000;
/** While memory is tight, a thread only outlasts the pauses within a query. */
const TIGHT_IDLE_MS = 2000;

interface Task<Job, Reply> {
  readonly job: Job;
  isWanted(): boolean;
  resolve(reply: Reply | undefined): void;
  reject(error: unknown): void;
}

interface Thread<Job, Reply> {
  readonly worker: Worker;
  task: Task<Job, Reply> | undefined;
  idleTimer: Timer | undefined;
}

export class ScanThreads<Job extends Pick<ScanJob, 'source'> = ScanJob, Reply = ScanReply> {
  readonly countMax: number;
  readonly #start: () => Worker;
  readonly #clock: Pick<Clock, 'setTimer'>;
  readonly #isMemoryTight: () => boolean;
  readonly #threads = new Set<Thread<Job, Reply>>();
  readonly #queue = new FairQueue<Task<Job, Reply>>();
  #isClosed = false;

  constructor(
    countMax: number,
    start: () => Worker,
    clock: Pick<Clock, 'setTimer'>,
    isMemoryTight = () => false,
  ) {
    this.#isMemoryTight = isMemoryTight;
    this.countMax = countMax;
    this.#start = start;
    this.#clock = clock;
  }

  /**
   * Settles only when no thread can use the job's descriptor any more. Resolves with undefined if the job is no longer
   * wanted when its turn comes, or the threads are closed. Rejects if its thread fails.
   */
  run(owner: string, job: Job, isWanted: () => boolean): Promise<Reply | undefined> {
    return new Promise((resolve, reject) => {
      this.#queue.add(owner, { job, isWanted, resolve, reject });
      this.#dispatch();
    });
  }

  stopIdle(): void {
    for (const thread of this.#threads) if (thread.task === undefined) this.#stop(thread);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#threads].map(({ worker }) => worker.terminate()));
  }

  #stop(thread: Thread<Job, Reply>): void {
    this.#threads.delete(thread);
    thread.idleTimer?.cancel();
    void thread.worker.terminate();
  }

  #dispatch(): void {
    const countMax = this.#isMemoryTight() ? 1 : this.countMax;
    for (;;) {
      const idle = [...this.#threads].find(({ task }) => task === undefined);
      const task = idle !== undefined || this.#threads.size < countMax ? this.#queue.shift() : undefined;
      if (task === undefined) return;
      try {
        if (this.#isClosed || !task.isWanted()) task.resolve(undefined);
        else this.#assign(idle ?? this.#startThread(), task);
      } catch (error) {
        task.reject(error);
      }
    }
  }

  #assign(thread: Thread<Job, Reply>, task: Task<Job, Reply>): void {
    const { source } = task.job;
    thread.worker.postMessage(task.job, 'batches' in source ? [source.batches.bytes.buffer] : []);
    thread.task = task;
    thread.idleTimer?.cancel();
  }

  #startThread(): Thread<Job, Reply> {
    const worker = this.#start();
    const thread: Thread<Job, Reply> = { worker, task: undefined, idleTimer: undefined };
    let failure: unknown;
    worker.on('message', (reply: Reply) => {
      thread.task?.resolve(reply);
      thread.task = undefined;
      thread.idleTimer = this.#clock.setTimer(this.#isMemoryTight() ? TIGHT_IDLE_MS : IDLE_MS, () =>
        this.#stop(thread),
      );
      this.#dispatch();
    });
    worker.on('error', (error) => {
      failure = error;
    });
    worker.on('exit', (code) => {
      this.#threads.delete(thread);
      thread.idleTimer?.cancel();
      if (this.#isClosed) thread.task?.resolve(undefined);
      else thread.task?.reject(failure ?? new Error(`a scan thread exited with code ${code}`));
      this.#dispatch();
    });
    // Adding a message listener references the worker, so this comes last.
    worker.unref();
    this.#threads.add(thread);
    return thread;
  }
}
