// Copies the committed records of one partition, and compares the written files with the fetched records.
import { ERROR_CODES } from '../../protocols/kafka/error-codes.ts';
import { RecordsError } from '../../protocols/kafka/records/errors.ts';
import { decompressBatch } from '../../protocols/kafka/records/record-mapping.ts';
import { type ImportedLog, RecordDigest } from '../../storage/import/index.ts';
import type { BatchCursor } from '../../storage/index.ts';
import { BATCH_BYTES_MAX } from '../hub/limits.ts';
import { checkErrorCode, ImportError } from './errors.ts';
import { type FetchedBatch, FetchedRecords, splitBatches } from './fetched-records.ts';
import { partitionName, readOffset, type SourcePartition, stillWriting } from './positions.ts';
import { FETCH, ISOLATION } from './requests.ts';
import type { KafkaSource } from './source.ts';

/** A broker returns a larger first batch whole (KIP-74). */
const FETCH_BYTES = 1024 * 1024;
const FETCH_WAIT_MS = 5000;

export class PartitionCopy {
  /** Rises if the source's retention overtakes the copy. */
  startOffset: number;
  invalidTimestamps = 0;
  readonly #source: KafkaSource;
  readonly #partition: SourcePartition;
  readonly #log: ImportedLog;
  readonly #fetched = new RecordDigest();
  #offset: number;

  constructor(source: KafkaSource, partition: SourcePartition, log: ImportedLog) {
    this.#source = source;
    this.#partition = partition;
    this.#log = log;
    this.startOffset = partition.startOffset;
    this.#offset = partition.startOffset;
  }

  async copy(onAdvance: (offsets: number) => void): Promise<void> {
    const { endOffset } = this.#partition;
    while (this.#offset < endOffset) {
      const fromOffset = this.#offset;
      try {
        for (const batch of await this.#source.retrying(() => this.#fetch())) await this.#write(batch);
      } catch (error) {
        if (!(error instanceof RecordsError)) throw error;
        throw new ImportError(
          'failed',
          `Cannot read ${this.#position}: ${error.message}. To import the other topics, name them in --topics.`,
        );
      }
      onAdvance(this.#offset - fromOffset);
    }
    await this.#log.finish(this.startOffset, endOffset);
  }

  /** Returns the number of records. */
  async compare(
    onRecord: (record: BatchCursor) => void,
    onBatch: (records: number) => void,
  ): Promise<number> {
    const stored = new RecordDigest();
    for await (const cursor of this.#log.read()) {
      this.#source.signal.throwIfAborted();
      while (cursor.nextRecord()) {
        stored.add(cursor);
        onRecord(cursor);
      }
      onBatch(cursor.batchRecordCount);
    }
    if (stored.finish() === this.#fetched.finish()) return stored.count;
    throw new ImportError(
      'failed',
      `The ${stored.count} stored records of ${partitionName(this.#partition)} differ from the ${this.#fetched.count} in Kafka. Check the disk.`,
    );
  }

  get #position(): string {
    return `${partitionName(this.#partition)} from offset ${this.#offset}`;
  }

  async #fetch(): Promise<readonly FetchedBatch[]> {
    const source = this.#source;
    const { topic, partition, endOffset } = this.#partition;
    const request = {
      maxWaitMs: FETCH_WAIT_MS,
      minBytes: 1,
      maxBytes: FETCH_BYTES,
      isolationLevel: ISOLATION.readCommitted,
      topics: [
        { topic, partitions: [{ partition, fetchOffset: this.#offset, partitionMaxBytes: FETCH_BYTES }] },
      ],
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
    if (Math.max(highWatermark, nextOffset) > endOffset)
      throw new ImportError('in-use', stillWriting(partitionName(this.#partition)));
    // A throttled response may be empty (KIP-219).
    if (response.throttleTimeMs > 0) await source.wait(response.throttleTimeMs);
    else if (nextOffset <= this.#offset)
      throw new ImportError(
        'unavailable',
        `Kafka returns nothing for ${this.#position}, but the log ends at ${endOffset}.`,
      );
    return batches;
  }

  async #followLogStart(): Promise<boolean> {
    const startOffset = await readOffset(this.#source, this.#partition, 'start');
    if (startOffset <= this.#offset || startOffset > this.#partition.endOffset) return false;
    this.startOffset = startOffset;
    this.#offset = startOffset;
    return true;
  }

  async #write({ batch, endOffset, isVisible }: FetchedBatch): Promise<void> {
    if (endOffset <= this.#offset) return;
    if (isVisible) {
      const section = await decompressBatch(batch, BATCH_BYTES_MAX);
      const records = new FetchedRecords(batch, section, this.#offset);
      while (records.nextRecord()) this.#fetched.add(records);
      this.invalidTimestamps += records.invalidTimestamps;
      await this.#log.append(new FetchedRecords(batch, section, this.#offset));
    } else if (batch.isControl && endOffset === this.#partition.endOffset) {
      // Other markers become gaps. KafkaJS would fetch a gap at the end of the log in a busy loop.
      await this.#log.appendMarker(endOffset - 1, batch.maxTimestampMs);
    }
    this.#offset = endOffset;
  }
}
