// The dry run's samples of each partition, which predict the size of the copy and find records that cannot be read.
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import { SizeSample, segmentBytesMax } from '../../storage/import/index.ts';
import { CONCURRENT_PARTITIONS } from './copy-topics.ts';
import { isFinal } from './errors.ts';
import { PartitionReader } from './partition-reader.ts';
import type { PlannedTopic } from './plan.ts';
import type { SourcePartition } from './positions.ts';
import type { KafkaSource } from './source.ts';

const SAMPLES = 8;
const FETCH_BYTES = 128 * 1024;
/** A sample ends with the batch that reaches this size after decompression. */
const SAMPLE_BYTES = 1024 * 1024;

interface SampledTopic extends PlannedTopic {
  readonly partitions: (SourcePartition & { readonly estimatedBytes?: number })[];
}

interface Samples {
  readonly topics: readonly SampledTopic[];
  readonly estimatedBytes: number;
  /** Includes the segments that await compression. */
  readonly estimatedPeakBytes: number;
  /** At most one for each topic. */
  readonly refusals: readonly string[];
}

export async function sampleTopics(source: KafkaSource, planned: readonly PlannedTopic[]): Promise<Samples> {
  const topics = planned.map((topic): SampledTopic => ({ ...topic, partitions: [...topic.partitions] }));
  const refusals = new Map<string, string>();
  const temporarySizes: number[] = [];
  let estimatedBytes = 0;
  const all = topics.flatMap((topic) => topic.partitions.map((original) => ({ ...topic, original })));
  await mapConcurrently(all, CONCURRENT_PARTITIONS, async ({ name, limits, partitions, original }) => {
    try {
      const { bytes, diskBytes } = await samplePartition(source, original, limits.compresses);
      partitions[original.partition] = { ...original, estimatedBytes: diskBytes };
      estimatedBytes += diskBytes;
      if (limits.compresses) temporarySizes.push(Math.min(bytes, segmentBytesMax(limits)));
    } catch (error) {
      if (!isFinal(error)) throw error;
      if (!refusals.has(name)) refusals.set(name, error.message);
    }
  });
  const largest = temporarySizes.sort((a, b) => b - a).slice(0, CONCURRENT_PARTITIONS);
  const estimatedPeakBytes = largest.reduce((sum, bytes) => sum + bytes, estimatedBytes);
  return { topics, estimatedBytes, estimatedPeakBytes, refusals: [...refusals.values()].sort() };
}

/** Each sample stands for the offsets up to the next. Both ends are read, because a topic's format may have changed. */
async function samplePartition(source: KafkaSource, partition: SourcePartition, compresses: boolean) {
  const { startOffset, stableOffset } = partition;
  const stride = Math.ceil((stableOffset - startOffset) / SAMPLES);
  const reader = new PartitionReader(source, partition, FETCH_BYTES);
  let [bytes, diskBytes] = [0, 0];
  while (reader.offset < stableOffset) {
    const fromOffset = reader.offset;
    const sample = new SizeSample();
    let sampledOffsets = 0;
    await reader.read(async (batch) => {
      if (sample.byteSize >= SAMPLE_BYTES) return;
      if (batch.isVisible) sample.append((await reader.open(batch))());
      sampledOffsets = batch.endOffset - fromOffset;
    });
    if (sampledOffsets === 0) continue;
    reader.offset = Math.max(fromOffset + sampledOffsets, Math.min(fromOffset + stride, stableOffset - 1));
    const scale = (reader.offset - fromOffset) / sampledOffsets;
    bytes += Math.round(scale * sample.byteSize);
    diskBytes += Math.round(scale * (compresses ? await sample.diskBytes() : sample.byteSize));
  }
  return { bytes, diskBytes };
}
