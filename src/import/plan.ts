// Decides what an import takes from the source, and what it omits.
import { randomUUID } from 'node:crypto';
import type { AccessRuleView } from '../../protocols/port/index.ts';
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import { illegalTopicName, isReservedTopicName } from '../config/definitions/topic-names.ts';
import type { ConfigValues } from '../hub/topics/configs.ts';
import { readAccess } from './access.ts';
import { ImportError } from './errors.ts';
import { findActivity, readPositions, type SourceGroup, type SourcePartition } from './positions.ts';
import type { KafkaSource } from './source.ts';
import { readConfigs, toOverrides } from './topic-configs.ts';

const CONCURRENT_REQUESTS = 16;
const KAFKA_STATE_TOPICS = ['__consumer_offsets', '__transaction_state', '__share_group_state'];
const REGISTRY_TOPIC = '_schemas';

export interface PlannedTopic {
  readonly name: string;
  readonly topicId: string;
  readonly config: ConfigValues;
  readonly partitions: readonly SourcePartition[];
}

export interface ImportPlan {
  readonly topics: readonly PlannedTopic[];
  readonly groups: readonly SourceGroup[];
  readonly rules: readonly AccessRuleView[];
  readonly omitted: readonly string[];
  /** Reads the source's offsets again, and describes the clients that still use it. */
  findActivity(): Promise<string[]>;
}

/** @param patterns topic names in which `*` matches any text; undefined selects all topics */
export async function planImport(
  source: KafkaSource,
  patterns: readonly string[] | undefined,
): Promise<ImportPlan> {
  // Not retried, so that a wrong address or login fails at once.
  await source.refresh();
  const access = await source.retrying(() => readAccess(source));
  const names = source.topics.map(({ name }) => name ?? '').sort();
  const isSelected = selectorOf(names, patterns);
  const positions = await readPositions(source, isSelected);
  const byTopic = new Map<string, SourcePartition[]>();
  for (const partition of positions.partitions) {
    if (!byTopic.has(partition.topic)) byTopic.set(partition.topic, []);
    byTopic.get(partition.topic)!.push(partition);
  }
  const topics = await mapConcurrently([...byTopic], CONCURRENT_REQUESTS, async ([name, partitions]) => ({
    name,
    topicId: randomUUID(),
    partitions,
    ...toOverrides(name, await readConfigs(source, name)),
  }));
  const omitted = new Set([
    ...access.omitted,
    ...topics.flatMap((topic) => topic.omitted),
    ...positions.shareGroups.map(
      (name) => `Share group ${JSON.stringify(name)}: let it finish its records in Kafka.`,
    ),
  ]);
  const skipped = names.filter((name) => !isSelected(name) && !KAFKA_STATE_TOPICS.includes(name));
  if (skipped.length > 0) omitted.add(`Topics that are internal or not selected: ${skipped.join(', ')}.`);
  if (names.includes(REGISTRY_TOPIC))
    omitted.add(`Schemas: the hub's registry does not read ${REGISTRY_TOPIC}. Use polylog schemas import.`);
  const partitions = source.topics.flatMap((topic) => (isSelected(topic.name ?? '') ? topic.partitions : []));
  if (partitions.some(({ replicaNodes }) => replicaNodes.length > 1))
    omitted.add(
      'Replicas: each partition has one, until you create a cluster and run polylog partitions rebalance.',
    );
  return {
    topics,
    groups: positions.groups,
    rules: access.rules,
    omitted: [...omitted],
    findActivity: async () => findActivity(positions, await readPositions(source, isSelected)),
  };
}

function selectorOf(
  names: readonly string[],
  patterns: readonly string[] | undefined,
): (name: string) => boolean {
  // A name becomes a directory, so an illegal one must never be selected.
  const isImportable = (name: string): boolean =>
    illegalTopicName(name) === undefined && !isReservedTopicName(name);
  if (patterns === undefined) return isImportable;
  const expressions = patterns.map((pattern) => {
    const expression = new RegExp(`^${pattern.replace(/[^\w*]/g, '\\$&').replace(/\*+/g, '.*')}$`);
    if (names.some((name) => expression.test(name) && isImportable(name))) return expression;
    throw new ImportError(
      'failed',
      `"${pattern}" matches no topic that can be imported. To list the topics, use --dry-run without --topics.`,
    );
  });
  return (name) => isImportable(name) && expressions.some((expression) => expression.test(name));
}
