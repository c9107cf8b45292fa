// Fetches the committed batches of one source partition.
import { ERROR_CODES } from '../../protocols/kafka/error-codes.ts';
import { RecordsError } from '../../protocols/kafka/records/errors.ts';
import { decompressBatch } from '../../protocols/kafka/records/record-mapping.ts';
import { BATCH_BYTES_MAX } from '../hub/limits.ts';
import { checkErrorCode, ImportError } from './errors.ts';
import { type FetchedBatch, FetchedRecords, splitBatches } from './fetched-records.ts';
import { partitionName, readOffset, type SourcePartition } from './positions.ts';
import { FETCH, ISOLATION } from './requests.ts';
import type { KafkaSource } from './source.ts';

/** A broker returns a larger first batch whole (KIP-74). */
const FETCH_BYTES = 1024 * 1024;
const FETCH_WAIT_MS = 5000;

export class PartitionReader {
  /** The next offset to read. */
  offset: number;
  /** Rises if the source's retention overtakes the reader. */
  startOffset: number;
  /** Rises if producers are still writing. */
  endOffset: number;
  readonly #source: KafkaSource;
  readonly #partition: SourcePartition;
  readonly #fetchBytes: number;

  constructor(source: KafkaSource, partition: SourcePartition, fetchBytes = FETCH_BYTES) {
    this.#source = source;
    this.#partition = partition;
    this.#fetchBytes = fetchBytes;
    this.offset = partition.startOffset;
    this.startOffset = partition.startOffset;
    this.endOffset = partition.endOffset;
  }

  /** Visits the batches of one fetch, and advances past each. @throws ImportError */
  async read(visit: (batch: FetchedBatch) => Promise<void>): Promise<void> {
    try {
      for (const batch of await this.#source.retrying(() => this.#fetch())) {
        if (batch.endOffset <= this.offset) continue;
        await visit(batch);
        this.offset = batch.endOffset;
      }
    } catch (error) {
      if (!(error instanceof RecordsError)) throw error;
      const fix =
        error.code === 'legacy-format'
          ? ' Delete the records of that format in Kafka, or copy this topic later with MirrorMaker.'
          : '';
      throw new ImportError(
        'failed',
        `Cannot read ${this.#position}: ${error.message}.${fix} To import the other topics, name them in --topics.`,
      );
    }
  }

  /** Decompresses the batch that is being visited. Each call of the result gives a new cursor on its unread records. */
  async open({ batch }: FetchedBatch): Promise<() => FetchedRecords> {
    const section = await decompressBatch(batch, BATCH_BYTES_MAX);
    return () => new FetchedRecords(batch, section, this.offset);
  }

  get #position(): string {
    return `${partitionName(this.#partition)} from offset ${this.offset}`;
  }

  async #fetch(): Promise<readonly FetchedBatch[]> {
    const source = this.#source;
    const { topic, partition } = this.#partition;
    const maxBytes = this.#fetchBytes;
    const request = {
      maxWaitMs: FETCH_WAIT_MS,
      minBytes: 1,
      maxBytes,
      isolationLevel: ISOLATION.readCommitted,
      topics: [{ topic, partitions: [{ partition, fetchOffset: this.offset, partitionMaxBytes: maxBytes }] }],
    };
    const response = await source.request(FETCH, request, source.leaderOf(topic, partition));
    checkErrorCode(response.errorCode, this.#position);
    const {
      errorCode = ERROR_CODES.NONE,
      highWatermark = 0,
      records,
      abortedTransactions,
    } = response.responses[0]?.partitions[0] ?? {};
    if (errorCode === ERROR_CODES.OFFSET_OUT_OF_RANGE && (await this.#followLogStart())) return [];
    checkErrorCode(errorCode, this.#position);
    const batches = records ? splitBatches(records, abortedTransactions ?? []) : [];
    const nextOffset = batches.at(-1)?.endOffset ?? 0;
    this.endOffset = Math.max(this.endOffset, highWatermark, nextOffset);
    // A throttled response may be empty (KIP-219).
    if (response.throttleTimeMs > 0) await source.wait(response.throttleTimeMs);
    else if (nextOffset <= this.offset)
      throw new ImportError(
        'unavailable',
        `Kafka returns nothing for ${this.#position}, but the log ends at ${this.endOffset}.`,
      );
    return batches;
  }

  async #followLogStart(): Promise<boolean> {
    const startOffset = await readOffset(this.#source, this.#partition, 'start');
    if (startOffset <= this.offset) return false;
    this.startOffset = startOffset;
    this.offset = startOffset;
    this.endOffset = Math.max(this.endOffset, startOffset);
    return true;
  }
}
