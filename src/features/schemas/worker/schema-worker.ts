// Runs jobs in the schema worker, one at a time and within limits on time and memory. Owners take turns. The worker
// starts with the first job, and stops when it has been idle or has exceeded a limit.
//
// It is a process, because the heap limit of a thread is no protection: `--max-old-space-size` overrides it, and V8 can
// abort the whole process on reaching it.
//
// The queue needs no bound of its own: each job belongs to a request or a sink that waits for it.

import type { Clock, Logger, MetricSink, Timer } from '../../../../protocols/port/index.ts';
import { FairQueue } from '../../../../storage/base/fair-queue.ts';
import type { WorkerProcess } from '../../../../storage/base/relayed-process.ts';
import { startWorkerProcess } from '../../../../storage/base/start-worker.ts';
import { SchemaError } from '../formats/parsed-schema.ts';
import type { JobInput, JobName, JobReply, JobRequest, JobResult } from './jobs.ts';

const STDERR_LENGTH_MAX = 8192;
const IDLE_MS = 30_000;

export interface WorkerLimits {
  readonly jobMs: number;
  readonly heapMib: number;
}

/** The formats' own budgets keep a job below about 2 s, so the time limit is met only on a starved host or by a bug. */
const LIMITS: WorkerLimits = { jobMs: 20_000, heapMib: 192 };

export class WorkerError extends Error {
  override readonly name = 'WorkerError';
  /** Only `memory` is certain to be the input's fault. */
  readonly code: 'memory' | 'timeout' | 'failed' | 'abandoned';

  /** @param message a clause */
  constructor(code: WorkerError['code'], message: string) {
    super(message);
    this.code = code;
  }
}

export interface JobCaller {
  readonly owner: string;
  /** A job is dropped if this holds when its turn comes. */
  isAbandoned?(): boolean;
  /** Receives the time that the job took, without its wait. */
  onSpent?(elapsedMs: number): void;
}

interface Job {
  readonly request: JobRequest;
  readonly caller: JobCaller;
  resolve(result: unknown): void;
  reject(error: Error): void;
}

export class SchemaWorker {
  readonly #clock: Pick<Clock, 'monotonic' | 'setTimer'>;
  readonly #log: Logger;
  readonly #limits: WorkerLimits;
  readonly #queue = new FairQueue<Job>();
  readonly #counts = { done: 0, memory: 0, timeout: 0, failed: 0, abandoned: 0 };
  #worker: WorkerProcess | undefined;
  #running: { readonly job: Job; readonly startMs: number } | undefined;
  /** The deadline of the running job, or else the end of the idle time. */
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(clock: Pick<Clock, 'monotonic' | 'setTimer'>, log: Logger, limits = LIMITS) {
    this.#clock = clock;
    this.#log = log;
    this.#limits = limits;
  }

  /**
   * Buffers in `input` must not change until the job has ended.
   * @throws WorkerError, or SchemaError with the code `INVALID_SCHEMA`
   */
  run<Name extends JobName>(caller: JobCaller, name: Name, input: JobInput<Name>): Promise<JobResult<Name>> {
    return new Promise((resolve, reject) => {
      const job = { request: { name, input }, caller, resolve: resolve as Job['resolve'], reject };
      this.#queue.add(caller.owner, job);
      this.#startNext();
    });
  }

  collect(sink: MetricSink): void {
    sink.add('schema_worker_running', this.#worker === undefined ? 0 : 1);
    for (const [result, count] of Object.entries(this.#counts))
      sink.add('schema_worker_jobs_total', count, { result });
  }

  close(): void {
    this.#isClosed = true;
    this.#stop();
    this.#finish(stopping());
  }

  #startNext(): void {
    while (this.#running === undefined) {
      this.#timer?.cancel();
      const job = this.#queue.shift();
      if (job === undefined) {
        this.#keepAlive('unref');
        this.#timer = this.#worker && this.#clock.setTimer(IDLE_MS, () => this.#stop());
        return;
      }
      if (this.#isClosed) this.#reject(job, stopping());
      else if (job.caller.isAbandoned?.())
        this.#reject(job, new WorkerError('abandoned', 'the client has disconnected'));
      else this.#start(job);
    }
  }

  #start(job: Job): void {
    try {
      this.#worker ??= this.#startWorker();
      this.#keepAlive('ref');
      this.#worker.send(job.request);
    } catch (error) {
      this.#stop();
      this.#reject(job, this.#failure(error));
      return;
    }
    this.#running = { job, startMs: this.#clock.monotonic() };
    const { jobMs } = this.#limits;
    this.#timer = this.#clock.setTimer(jobMs, () => {
      this.#stop();
      this.#finish(new WorkerError('timeout', `the schema worker did not finish within ${jobMs / 1000} s`));
    });
  }

  #startWorker(): WorkerProcess {
    const flags = [`--max-old-space-size=${this.#limits.heapMib}`, '--max-semi-space-size=8'];
    const worker = startWorkerProcess('src/features/schemas/worker/schema.worker', flags);
    let stderr = '';
    const onEnd = (error: Error): void => {
      if (this.#worker !== worker) return;
      this.#stop();
      this.#finish(this.#failure(error, stderr));
    };
    worker.on('error', onEnd);
    worker.on('close', (code, signal) =>
      onEnd(new Error(`ended with ${signal ?? `code ${code}`}: ${stderr}`)),
    );
    worker.on('message', (reply: JobReply) => {
      if (this.#worker === worker) this.#finish(reply);
    });
    worker.stderr?.on('data', (chunk: Buffer) => {
      stderr = `${stderr}${chunk}`.slice(-STDERR_LENGTH_MAX);
    });
    return worker;
  }

  /** An idle worker must not keep an embedding program running. */
  #keepAlive(action: 'ref' | 'unref'): void {
    const worker = this.#worker;
    for (const handle of [worker, worker?.channel, worker?.stderr]) handle?.[action]?.();
  }

  #failure(error: unknown, stderr = ''): WorkerError {
    if (stderr.includes('heap out of memory'))
      return new WorkerError('memory', `it needs more than ${this.#limits.heapMib} MiB of memory`);
    this.#log.error('schema-worker-failed', { error });
    return new WorkerError('failed', 'the schema worker failed; see the log');
  }

  #finish(outcome: JobReply | WorkerError): void {
    const running = this.#running;
    this.#running = undefined;
    if (running !== undefined) {
      const { job, startMs } = running;
      job.caller.onSpent?.(this.#clock.monotonic() - startMs);
      if (outcome instanceof WorkerError) this.#reject(job, outcome);
      else {
        this.#counts.done++;
        if (outcome.invalidSchema === undefined) job.resolve(outcome.result);
        else job.reject(new SchemaError('INVALID_SCHEMA', outcome.invalidSchema));
      }
    }
    this.#startNext();
  }

  #reject(job: Job, error: WorkerError): void {
    this.#counts[error.code]++;
    if (error.code === 'memory' || error.code === 'timeout')
      this.#log.warn('schema-job-stopped', {
        job: job.request.name,
        owner: job.caller.owner,
        limit: error.code,
      });
    job.reject(error);
  }

  #stop(): void {
    // Right after a failed spawn, Node would pass on an unset process ID, and 0 means the hub's own process group.
    if (this.#worker?.pid !== undefined) this.#worker.kill('SIGKILL');
    this.#worker = undefined;
  }
}

function stopping(): WorkerError {
  return new WorkerError('failed', 'the hub is stopping');
}
