// Copies the partitions of all topics, and checks that the hub's retention will keep the copies.
import { ImportedRedirects } from '../../protocols/mapping/redirects.ts';
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import type { ImportedLogs } from '../../storage/import/index.ts';
import { effectiveLogConfig } from '../hub/topics/configs.ts';
import { PartitionCopy } from './partition-copy.ts';
import type { PlannedTopic } from './plan.ts';
import type { SourcePartition } from './positions.ts';
import type { SchemaIds } from './schema-ids.ts';
import type { KafkaSource } from './source.ts';

export const CONCURRENT_PARTITIONS = 4;

export interface ImportProgress {
  readonly totalOffsets: number;
  readonly copiedOffsets: number;
  readonly comparedRecords: number;
}

interface CopiedPartition extends SourcePartition {
  readonly records: number;
  readonly bytes: number;
  readonly diskBytes: number;
  readonly invalidTimestamps: number;
  readonly oldestSegmentTimestampMs: number;
}

export interface CopiedTopic extends PlannedTopic {
  readonly partitions: CopiedPartition[];
  readonly redirects: ImportedRedirects;
  readonly warnings: readonly string[];
}

/** On failure, closes the source, and rejects only after the last write has ended. */
export async function copyTopics(
  source: KafkaSource,
  logs: ImportedLogs,
  planned: readonly PlannedTopic[],
  schemaIds: SchemaIds,
  onProgress: (progress: ImportProgress) => void = () => {},
): Promise<CopiedTopic[]> {
  const topics = new Map<string, CopiedTopic>();
  for (const topic of planned) {
    source.signal.throwIfAborted();
    await logs.addTopic(topic.name, topic.topicId);
    topics.set(topic.name, {
      ...topic,
      partitions: [],
      redirects: new ImportedRedirects(topic.topicId),
      warnings: [],
    });
  }
  const all = planned.flatMap(({ partitions }) => partitions);
  const totalOffsets = all.reduce((sum, { startOffset, endOffset }) => sum + endOffset - startOffset, 0);
  const progress = { totalOffsets, copiedOffsets: 0, comparedRecords: 0 };
  const counter = (name: keyof ImportProgress) => (count: number) => {
    progress[name] += count;
    onProgress(progress);
  };
  const copyPartition = async (original: SourcePartition): Promise<void> => {
    source.signal.throwIfAborted();
    const { topic, partition } = original;
    const { limits, partitions, redirects } = topics.get(topic)!;
    const log = logs.create(topic, partition, original.startOffset, limits);
    const copy = new PartitionCopy(source, original, log);
    await copy.copy(counter('copiedOffsets'));
    const records = await copy.compare((record) => {
      redirects.add(partition, record);
      schemaIds.add(record);
    }, counter('comparedRecords'));
    const { startOffset, invalidTimestamps } = copy;
    const { byteSize: bytes, diskBytes, oldestSegmentTimestampMs } = log;
    partitions[partition] = {
      ...original,
      startOffset,
      records,
      bytes,
      diskBytes,
      invalidTimestamps,
      oldestSegmentTimestampMs,
    };
  };
  let failure: unknown;
  await mapConcurrently(all, CONCURRENT_PARTITIONS, (partition) =>
    copyPartition(partition).catch((error: unknown) => {
      failure ??= error;
      source.close();
    }),
  );
  if (failure !== undefined) throw failure;
  return [...topics.values()].map((topic) => review(topic, Date.now()));
}

function review(topic: CopiedTopic, nowMs: number): CopiedTopic {
  const { name, partitions } = topic;
  const config = { ...topic.config };
  const { deletes, retentionBytes, retentionMs } = effectiveLogConfig(config, {});
  const warnings: string[] = [];
  // The copy can be larger than Kafka's files, and the same limit would then hold fewer records.
  const largestBytes = partitions.reduce((max, { diskBytes }) => Math.max(max, diskBytes), 0);
  if (deletes && largestBytes > retentionBytes) {
    config['retention.bytes'] = String(largestBytes);
    warnings.push(
      `retention.bytes of topic "${name}" was raised from ${retentionBytes} to ${largestBytes}, to fit its copy.`,
    );
  }
  if (
    deletes &&
    partitions.some(({ oldestSegmentTimestampMs: atMs }) => atMs >= 0 && nowMs - atMs > retentionMs)
  )
    warnings.push(
      `Topic "${name}" has records older than its retention.ms, which the hub will delete. To keep them, declare a longer retention in a [[topic]] before the first start.`,
    );
  const invalid = partitions.reduce((sum, { invalidTimestamps }) => sum + invalidTimestamps, 0);
  if (invalid > 0)
    warnings.push(
      `Topic "${name}" has timestamps below -1 or above 2^53. Records stored without their timestamp: ${invalid}.`,
    );
  return { ...topic, config, warnings };
}
