// Copies the committed records of one partition, and compares the written files with the fetched records.
import { type ImportedLog, RecordDigest } from '../../storage/import/index.ts';
import type { BatchCursor } from '../../storage/index.ts';
import { ImportError } from './errors.ts';
import type { FetchedBatch } from './fetched-records.ts';
import { PartitionReader } from './partition-reader.ts';
import { partitionName, type SourcePartition, stillWriting } from './positions.ts';
import type { KafkaSource } from './source.ts';

export class PartitionCopy {
  invalidTimestamps = 0;
  readonly #source: KafkaSource;
  readonly #partition: SourcePartition;
  readonly #log: ImportedLog;
  readonly #reader: PartitionReader;
  readonly #fetched = new RecordDigest();

  constructor(source: KafkaSource, partition: SourcePartition, log: ImportedLog) {
    this.#source = source;
    this.#partition = partition;
    this.#log = log;
    this.#reader = new PartitionReader(source, partition);
  }

  /** Rises if the source's retention overtakes the copy. */
  get startOffset(): number {
    return this.#reader.startOffset;
  }

  async copy(onAdvance: (offsets: number) => void): Promise<void> {
    const reader = this.#reader;
    const { endOffset } = this.#partition;
    while (reader.offset < endOffset) {
      const fromOffset = reader.offset;
      await reader.read((batch) => this.#write(batch));
      if (reader.endOffset > endOffset)
        throw new ImportError('in-use', stillWriting(partitionName(this.#partition)));
      onAdvance(reader.offset - fromOffset);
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

  async #write(fetched: FetchedBatch): Promise<void> {
    const { batch, endOffset, isVisible } = fetched;
    if (isVisible) {
      const newCursor = await this.#reader.open(fetched);
      const records = newCursor();
      while (records.nextRecord()) this.#fetched.add(records);
      this.invalidTimestamps += records.invalidTimestamps;
      await this.#log.append(newCursor());
    } else if (batch.isControl && endOffset === this.#partition.endOffset) {
      // Other markers become gaps. KafkaJS would fetch a gap at the end of the log in a busy loop.
      await this.#log.appendMarker(endOffset - 1, batch.maxTimestampMs);
    }
  }
}
