// The JSON representations and ETags of topics.

import { createHash } from 'node:crypto';
import * as z from 'zod';
import type { Hub, Topics, TopicView } from '../../../protocols/port/index.ts';
import { lagFrom } from '../../../protocols/records/lag.ts';
import { DEFINITION_BY_NAME } from '../../config/definitions/topic-configs.ts';
import { upperBound } from '../bounds.ts';
import { unavailableNodesSchema } from '../http/nodes.ts';
import { count } from '../http/schemas.ts';
import { collectLeaderReports, type LeaderReports } from './leader-reports.ts';
import { mayOvercount, recordsBoundSchema } from './record-counts.ts';

export const topicItemSchema = z
  .strictObject({
    topic: z.string(),
    topicId: z.string(),
    partitions: count,
    internal: z.boolean().meta({ description: 'Internal topics hold hub state and are read-only.' }),
    declared: z.boolean().meta({ description: 'Whether the configuration file manages the topic.' }),
    cleanupPolicy: z.enum(['delete', 'compact', 'compact,delete', 'none']),
    bytes: count.meta({ description: 'Size on disk.' }),
    uncompressedBytes: count.meta({ description: 'Size before compression.' }),
    segments: count,
    records: count.meta({
      description:
        'The number of readable offsets. Exceeds the record count after compaction or transactions.',
    }),
    recordsBound: recordsBoundSchema,
  })
  .meta({ id: 'TopicSummary', description: 'A topic and its size.' });

export const topicSchema = z
  .strictObject({
    ...topicItemSchema.shape,
    unavailableNodes: unavailableNodesSchema,
    config: z.array(
      z.strictObject({
        name: z.string(),
        value: z.string().meta({ description: 'The effective value.' }),
        source: z.enum(['topic', 'hub', 'default']).meta({ description: 'The source of the value.' }),
        default: z.string().meta({ description: 'The value without a topic override.' }),
        hasEffect: z.boolean().meta({ description: 'False if the hub only stores this config.' }),
      }),
    ),
  })
  .meta({
    id: 'Topic',
    description: 'A topic with its configuration.',
    examples: [
      {
        topic: 'telemetry',
        topicId: '0b8f4d1e-7c1f-4c55-9f0e-2f5d6c3f1a77',
        partitions: 12,
        internal: false,
        declared: false,
        cleanupPolicy: 'delete',
        bytes: 81920,
        uncompressedBytes: 81920,
        segments: 12,
        records: 950,
        recordsBound: 'exact',
        config: [
          { name: 'retention.ms', value: '86400000', source: 'topic', default: '604800000', hasEffect: true },
        ],
      },
    ],
  });

export type TopicItem = z.output<typeof topicItemSchema>;
export type TopicDetail = z.output<typeof topicSchema>;
export type ConfigEntry = TopicDetail['config'][number];

export function topicSize(topic: TopicView, reports?: LeaderReports) {
  let bytes = 0;
  let uncompressedBytes = 0;
  let segments = 0;
  let records = 0;
  for (const partition of topic.partitions) {
    const size = reports?.sizeOf(partition) ?? partition;
    bytes += size.diskBytes;
    uncompressedBytes += size.byteSize;
    segments += size.segmentCount;
    records += lagFrom(partition, 0);
  }
  return { bytes, uncompressedBytes, segments, records };
}

export async function topicItem(topic: TopicView, hub: Hub, reports: LeaderReports): Promise<TopicItem> {
  const size = topicSize(topic, reports);
  return {
    topic: topic.name,
    topicId: topic.topicId,
    partitions: topic.partitions.length,
    internal: topic.internal,
    declared: hub.topics.declaredAt(topic.name) !== undefined,
    cleanupPolicy: topic.config.cleanupPolicy,
    ...size,
    recordsBound: upperBound(size.records, await mayOvercount(hub, topic.partitions, reports)),
  };
}

export async function topicDetail(topic: TopicView, hub: Hub): Promise<TopicDetail> {
  const { topics } = hub;
  const config = (topics.describeConfig(topic.name) ?? []).map(
    ({ name, value, source, hubValue, defaultValue }) => ({
      name,
      value,
      source,
      default: hubValue ?? defaultValue,
      hasEffect: DEFINITION_BY_NAME.get(name)?.honoured ?? true,
    }),
  );
  const reports = await collectLeaderReports(hub, [topic]);
  return { ...(await topicItem(topic, hub, reports)), config, ...reports.coverage };
}

/** Hashes the topic ID, partition count and config overrides. */
export function entityTag(topic: TopicView, topics: Topics): string {
  const overrides = (topics.describeConfig(topic.name) ?? [])
    .filter(({ source }) => source === 'topic')
    .map(({ name, value }) => [name, value]);
  const state = JSON.stringify([topic.topicId, topic.partitions.length, overrides]);
  return `"${createHash('sha256').update(state).digest('base64url').slice(0, 22)}"`;
}

/** Evaluates If-Match (RFC 9110 §13.1.1). A missing header matches. */
export function matchesEntityTag(header: string | undefined, tag: string): boolean {
  if (header === undefined || header.trim() === '*') return true;
  return header.split(',').some((candidate) => candidate.trim() === tag);
}
