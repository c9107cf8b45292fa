// Runs the thread that encodes a sink's files, for one partition at a time. The thread exists only while the sink writes.
import { once } from 'node:events';
import type { Worker } from 'node:worker_threads';
import { startWorker } from '../../../../../storage/base/start-worker.ts';
import { RecordRejected, type SinkRecord, type SourcePartition } from '../../writer.ts';
import type { Layout } from './columns.ts';
import type { DayFile } from './journal.ts';
import { pack } from './packed-records.ts';
import type { AddReply, AddRequest } from './parquet.worker.ts';

const IDLE_MS = 5000;
const YOUNG_GENERATION_MB = 8;

export class Encoder {
  isFull = false;
  #layout: Layout | undefined;
  #thread: { readonly worker: Worker; readonly ended: AbortSignal } | undefined;
  /** Whether the thread may hold rows. It is then never replaced, so that its failure cannot lose them unnoticed. */
  #isInUse = false;
  #idleTimer: NodeJS.Timeout | undefined;

  /** Must precede the first records. Another layout drops the records that were added. */
  use(layout: Layout): void {
    if (layout !== this.#layout) this.close();
    this.#layout = layout;
  }

  /**
   * Returns the number of rows.
   * @throws RecordRejected, and then adds nothing
   */
  async add(records: readonly SinkRecord[], source: SourcePartition, isRehearsal: boolean): Promise<number> {
    const packed = pack(records);
    const reply = await this.#call<AddReply>({ records: packed, source, isRehearsal }, [
      packed.numbers.buffer,
      packed.bytes.buffer,
    ]);
    if ('message' in reply) throw new RecordRejected(reply.message, reply.offset, reply.summary);
    this.isFull = reply.isFull;
    return reply.rowCount;
  }

  /** Returns the files of the records that were added. */
  async finish(): Promise<DayFile[]> {
    if (!this.#isInUse) return [];
    const files = await this.#call<DayFile[]>('finish', []);
    this.#isInUse = this.isFull = false;
    this.#idleTimer = setTimeout(() => this.close(), IDLE_MS).unref();
    return files;
  }

  /** Drops the records that were added. */
  discard(): void {
    if (this.#isInUse) this.close();
  }

  close(): void {
    clearTimeout(this.#idleTimer);
    void this.#thread?.worker.terminate();
    this.#thread = undefined;
    this.#isInUse = this.isFull = false;
  }

  async #call<Reply>(request: AddRequest | 'finish', transfers: ArrayBuffer[]): Promise<Reply> {
    clearTimeout(this.#idleTimer);
    this.#isInUse = true;
    this.#thread ??= this.#start();
    const { worker, ended } = this.#thread;
    worker.postMessage(request, transfers);
    try {
      const [reply] = await once(worker, 'message', { signal: ended });
      return reply;
    } catch {
      throw new Error(`The Parquet encoder has stopped: ${ended.reason}`);
    }
  }

  #start(): { worker: Worker; ended: AbortSignal } {
    const worker = startWorker('src/features/sinks/writers/parquet/parquet.worker', {
      workerData: this.#layout,
      resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MB },
    });
    const ending = new AbortController();
    worker
      .on('error', (error) => ending.abort(error))
      .on('exit', (code) => ending.abort(`exit code ${code}`));
    return { worker, ended: ending.signal };
  }
}
