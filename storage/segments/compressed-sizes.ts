// Predicts the compressed size of a segment from a few evenly spaced blocks, so that data that does not shrink costs
// little, and size limits need not wait for compression.

import type { OpenFile } from '../files/file-system.ts';
import { COMPRESSION_SAMPLES } from '../limits.ts';
import { blockCount, directoryBytes } from '../zstd-files/compressed-format.ts';
import { compressedBytesMax } from '../zstd-files/compressed-writer.ts';
import { compress } from '../zstd-files/zstd.ts';
import type { Segment } from './segment.ts';
import type { SegmentFiles } from './segment-files.ts';

export interface CompressionSizes {
  readonly blockBytes: number;
  readonly segmentBytesMin: number;
}

/** A sample of a growing segment is renewed once the segment is this many times as large. */
const RESAMPLE_GROWTH = 1.125;

export class CompressedSizes {
  readonly blockBytes: number;
  readonly #segmentBytesMin: number;
  readonly #files: SegmentFiles;
  readonly #samples = new WeakMap<Segment, { readonly byteSize: number; readonly ratio: number }>();
  readonly #unsuitable = new WeakSet<Segment>();

  constructor(files: SegmentFiles, { blockBytes, segmentBytesMin }: CompressionSizes) {
    this.#files = files;
    this.blockBytes = blockBytes;
    this.#segmentBytesMin = segmentBytesMin;
  }

  /** Whether the segment is uncompressed, and nothing known so far keeps it that way. Damage only delays it. */
  mayShrink(segment: Segment): boolean {
    return (
      segment.compressed === undefined &&
      segment.byteSize >= this.#segmentBytesMin &&
      !this.#unsuitable.has(segment)
    );
  }

  markUnsuitable(segment: Segment): void {
    this.#unsuitable.add(segment);
  }

  /** Records that the segment's blocks need at least `bytes`, so that a copy that did not fit is not tried every second. */
  raiseEstimate(segment: Segment, bytes: number): void {
    const { byteSize } = segment;
    const ratio = Math.max(bytes / byteSize, this.#samples.get(segment)?.ratio ?? 0);
    this.#samples.set(segment, { byteSize, ratio });
  }

  /**
   * Returns the expected size of the compressed file, or undefined if the segment would stay uncompressed.
   * @param onRead receives the size of each block that is sampled
   * @throws file system errors
   */
  async estimate(segment: Segment, onRead?: (bytes: number) => Promise<void>): Promise<number | undefined> {
    const { flushedBytes: byteSize } = segment;
    let sample = this.#samples.get(segment);
    if (sample === undefined || byteSize > sample.byteSize * RESAMPLE_GROWTH) {
      const ratio = await this.#files.read(segment, (file) => this.#sampleRatio(file, byteSize, onRead));
      sample = { byteSize, ratio };
      this.#samples.set(segment, sample);
    }
    const sizes = { blockBytes: this.blockBytes, byteSize: segment.byteSize };
    const bytes = sample.ratio * segment.byteSize + 2 * directoryBytes(sizes);
    return bytes > compressedBytesMax(segment) ? undefined : bytes;
  }

  async #sampleRatio(
    source: OpenFile,
    byteSize: number,
    onRead: ((bytes: number) => Promise<void>) | undefined,
  ): Promise<number> {
    const { blockBytes } = this;
    const block = Buffer.allocUnsafeSlow(blockBytes);
    const count = blockCount({ blockBytes, byteSize });
    const samples = Math.min(count, COMPRESSION_SAMPLES);
    let contentBytes = 0;
    let frameBytes = 0;
    for (let sample = 0; sample < samples; sample++) {
      const position = Math.floor(((sample + 0.5) * count) / samples) * blockBytes;
      const length = await source.read(block, 0, Math.min(blockBytes, byteSize - position), position);
      contentBytes += length;
      frameBytes += (await compress(block.subarray(0, length))).length;
      await onRead?.(length);
    }
    return frameBytes / Math.max(contentBytes, 1);
  }
}
