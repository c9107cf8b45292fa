// Predicts the size of an import on disk.

import { emptyBatches } from '../format/empty-batch.ts';
import { STORE_DEFAULTS } from '../store-options.ts';
import { blockCount } from '../zstd-files/compressed-format.ts';
import { CompressedWriter } from '../zstd-files/compressed-writer.ts';
import { IMPORT_LEADER_EPOCH, ImportEncoder, type ImportedRecords } from './batches.ts';

const { compressionBlockBytes: blockBytes, compressionSegmentBytesMin } = STORE_DEFAULTS;

/** Consecutive batches in memory, encoded as an import would store them. */
export class SizeSample {
  byteSize = 0;
  readonly #encoder = new ImportEncoder();
  readonly #batches: Buffer[] = [];
  #endOffset: number | undefined;

  append(records: ImportedRecords): void {
    for (const { bytes, baseOffset, endOffset } of this.#encoder.records(records)) {
      const gap = { offset: this.#endOffset ?? baseOffset, endOffset: baseOffset };
      for (const batch of [...emptyBatches(gap, IMPORT_LEADER_EPOCH), bytes]) {
        this.#batches.push(batch);
        this.byteSize += batch.length;
      }
      this.#endOffset = endOffset;
    }
  }

  /** The size on disk in a log that is compressed. */
  async diskBytes(): Promise<number> {
    const { byteSize } = this;
    if (byteSize < compressionSegmentBytesMin) return byteSize;
    const content = Buffer.concat(this.#batches);
    const sizes = { blockBytes, byteSize };
    const blocks = Array.from({ length: blockCount(sizes) }, (_, block) =>
      content.subarray(block * blockBytes, (block + 1) * blockBytes),
    );
    const writer = new CompressedWriter(sizes, { write: async () => {}, flush: async () => {} });
    return (await writer.writeBlocks(blocks)) === 'written' ? writer.fileBytes : byteSize;
  }
}
