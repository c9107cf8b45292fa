// Replaces one closed segment with its compressed form. A crash between any two steps leaves one complete form.
//
// 1. `node.json` durably lists the feature.
// 2. The batches are verified and compressed into a temporary file, which recovery deletes.
// 3. That file is flushed, read back, and compared with the checksum of the original.
// 4. The segment's journal entries are durably removed, because replay would write them into the compressed file.
// 5. The file is renamed over the segment. No position changes, so the index and checkpoints stay valid.
import { join } from 'node:path';
import { StorageError } from '../errors.ts';
import { convertedFileName, segmentFileName } from '../files/file-names.ts';
import type { OpenFile } from '../files/file-system.ts';
import { removeIfExists } from '../files/metadata-file.ts';
import { batchLastOffsetAt } from '../format/frame.ts';
import { COMPRESSION_READ_BYTES, SCAN_BLOCK_CACHE_BYTES_MAX } from '../limits.ts';
import type { CompactedLog } from '../partition/compacted-log.ts';
import { BatchScan } from '../segments/batch-scan.ts';
import { reportCorruptBatch, reportMissingRecords, type Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import type { Throttle } from '../throttle.ts';
import { BlockCache } from '../zstd-files/block-cache.ts';
import { CompressedFile, readCompressedHeader } from '../zstd-files/compressed-file.ts';
import {
  type CompressedHeader,
  checksumOf,
  isValidLayout,
  type Sizes,
} from '../zstd-files/compressed-format.ts';
import { CompressedWriter } from '../zstd-files/compressed-writer.ts';
import { statSegment } from '../zstd-files/either-form.ts';

interface Job {
  readonly log: CompactedLog;
  readonly segment: Segment;
  readonly throttle: Throttle;
  stopped(): boolean;
}

/** `unsuitable`: the segment does not shrink, or has bytes past its end offset. */
type Outcome = 'compressed' | 'unsuitable' | 'no-space';

export class SegmentCompressor {
  readonly #store: StoreContext;
  readonly #job: Job;
  readonly #temporaryPath: string;
  readonly #sizes: Sizes;
  /** Checksum of the original bytes read so far. */
  #checksum = 0;
  #endOffset = 0;
  #borrowedBytes = 0;

  constructor(store: StoreContext, job: Job) {
    this.#store = store;
    this.#job = job;
    this.#temporaryPath = join(
      job.log.directory,
      convertedFileName(segmentFileName(job.segment.leaderEpoch, job.segment.baseOffset)),
    );
    this.#sizes = { blockBytes: store.compressedSizes.blockBytes, byteSize: job.segment.byteSize };
  }

  /** @throws StorageError corrupt, io, or closed if cancelled; file system errors */
  async run(): Promise<Outcome> {
    const { fileSystem, files, compressedSizes, features } = this.#store;
    const { segment, log } = this.#job;
    if (!isValidLayout(this.#sizes)) return 'unsuitable';
    const estimatedBytes = await compressedSizes.estimate(segment, (bytes) => this.#spend(bytes));
    if (estimatedBytes === undefined) return 'unsuitable';
    if (!(await log.disk.hasSpaceToRewrite(estimatedBytes))) return 'no-space';
    await features.require('compression');
    this.#ensureCurrent();
    let outcome: Outcome | undefined;
    try {
      await removeIfExists(fileSystem, this.#temporaryPath);
      await files.create(this.#temporaryPath);
      outcome = await this.#convert();
      return outcome;
    } finally {
      files.drop(this.#temporaryPath);
      // The next attempt or recovery removes the file if this fails.
      if (outcome !== 'compressed') await removeIfExists(fileSystem, this.#temporaryPath).catch(() => {});
      log.disk.repay(this.#borrowedBytes);
    }
  }

  async #convert(): Promise<Outcome> {
    const { log, segment } = this.#job;
    const writer = new CompressedWriter(this.#sizes, {
      write: (bytes, position) => this.#write(bytes, position),
      flush: () => this.#store.files.with(this.#temporaryPath, (file) => file.datasync()),
      hasSpaceFor: (bytes, totalBytes) => this.#hasSpaceFor(bytes, totalBytes),
    });
    const outcome = await writer.writeBlocks(this.#meteredBlocks());
    if (outcome !== 'written') return outcome;
    const { mtimeMs } = await this.#store.fileSystem.stat(segment.path);
    const header = await writer.finish(this.#endOffset, mtimeMs);
    await this.#store.files.with(this.#temporaryPath, (file) => this.#verify(file, header));
    await this.#store.journal.releaseBelow(log.partition, segment.baseOffset + 1);
    await log.exclusively(() => this.#swap(header));
    return 'compressed';
  }

  async #hasSpaceFor(bytes: number, totalBytes: number): Promise<boolean> {
    if (await this.#job.log.disk.hasSpaceToRewrite(bytes)) return true;
    this.#store.compressedSizes.raiseEstimate(this.#job.segment, totalBytes);
    return false;
  }

  /** Adds each block to the checksum, and charges it to the throttle. */
  async *#meteredBlocks(): AsyncGenerator<Buffer, void> {
    for await (const content of this.#verifiedBlocks()) {
      this.#checksum = checksumOf(content, this.#checksum);
      await this.#spend(content.length);
      yield content;
    }
  }

  /** Yields the segment in blocks, each valid until the next. Ends early at a batch that overlaps the next segment. */
  async *#verifiedBlocks(): AsyncGenerator<Buffer, void> {
    const { log, segment } = this.#job;
    const { blockBytes } = this.#sizes;
    const scan = new BatchScan(0, segment.byteSize, COMPRESSION_READ_BYTES);
    const block = Buffer.allocUnsafeSlow(blockBytes);
    let filledBytes = 0;
    for (let step = scan.step(); step !== 'end'; step = scan.step()) {
      if (this.#endOffset >= segment.endOffset) return;
      if (step === 'more') {
        await this.#store.segmentFiles.read(segment, (source) => scan.load(source));
        this.#ensureCurrent();
        continue;
      }
      if (step === 'newer') return;
      if (step !== 'good') throw reportCorruptBatch(log.partition, segment, scan.position);
      this.#endOffset = batchLastOffsetAt(scan.view, scan.at) + 1;
      if (this.#endOffset > segment.endOffset) return;
      for (let at = scan.at, end = at + scan.byteLength; at < end;) {
        const count = scan.bytes.copy(block, filledBytes, at, end);
        at += count;
        filledBytes = (filledBytes + count) % blockBytes;
        if (filledBytes === 0) yield block;
      }
    }
    if (this.#endOffset < segment.endOffset) throw reportMissingRecords(log.partition, segment);
    if (filledBytes > 0) yield block.subarray(0, filledBytes);
  }

  async #verify(stored: OpenFile, { fileBytes, byteSize }: CompressedHeader): Promise<void> {
    const header = await readCompressedHeader(stored, this.#temporaryPath, () => fileBytes);
    const file = header && new CompressedFile(stored, header, new BlockCache(SCAN_BLOCK_CACHE_BYTES_MAX));
    const bytes = Buffer.allocUnsafeSlow(Math.min(byteSize, COMPRESSION_READ_BYTES));
    let checksum = 0;
    for (let position = 0; file !== undefined && position < byteSize; position += bytes.length) {
      checksum = checksumOf(bytes.subarray(0, await file.read(bytes, 0, bytes.length, position)), checksum);
      await this.#spend(bytes.length);
    }
    if (file === undefined || file.hasReadDamage || checksum !== this.#checksum)
      throw new StorageError('io', `${this.#temporaryPath} does not read back as it was written`);
  }

  async #swap(header: CompressedHeader): Promise<void> {
    const { fileSystem, files } = this.#store;
    const { log, segment } = this.#job;
    this.#ensureCurrent();
    // Set first, because a reader may open the new file before the rename is reported.
    segment.compressed = header;
    try {
      await fileSystem.rename(this.#temporaryPath, segment.path);
    } catch (error) {
      // A network file system can report an error for a rename that has happened.
      segment.compressed = (await statSegment(fileSystem, segment.path).catch(() => segment)).compressed;
      throw error;
    } finally {
      // A cached descriptor would keep the original's disk space in use.
      files.drop(segment.path);
    }
    await fileSystem.syncDirectory(log.directory);
  }

  async #write(bytes: Buffer, position: number): Promise<void> {
    this.#job.log.disk.borrow(bytes.length);
    this.#borrowedBytes += bytes.length;
    await this.#store.files.with(this.#temporaryPath, (file) => file.write(bytes, 0, bytes.length, position));
  }

  async #spend(bytes: number): Promise<void> {
    const { throttle } = this.#job;
    throttle.spend(bytes);
    if (throttle.shouldPause()) await throttle.pause();
    this.#ensureCurrent();
  }

  #ensureCurrent(): void {
    const { log, segment, stopped } = this.#job;
    if (
      stopped() ||
      segment.isRemoved ||
      segment.damage !== undefined ||
      !log.state.isWritable ||
      !log.config().compresses
    )
      throw new StorageError('closed', `the compression of ${segment.path} was cancelled`);
  }
}
