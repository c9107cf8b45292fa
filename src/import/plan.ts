// Decides what an import takes from the source, and what it omits.
import { randomUUID } from 'node:crypto';
import type { AccessRuleView } from '../../protocols/port/index.ts';
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import type { SegmentLimits } from '../../storage/import/index.ts';
import { UNSET_FUTURE_LIMIT } from '../config/definitions/topic-configs.ts';
import { type ConfigValues, effectiveLogConfig, hasChosenFutureLimit } from '../hub/topics/configs.ts';
import { readAccess, readAcls, ruleWarnings } from './access.ts';
import { readBrokerConfigs, toSettings } from './broker-settings.ts';
import { type IfPermitted, ImportError } from './errors.ts';
import { findActivity, readPositions, type SourceGroup, type SourcePartition } from './positions.ts';
import { REGISTRY_TOPIC } from './schema-ids.ts';
import { mayHideTopics, selectorOf } from './selection.ts';
import type { KafkaSource } from './source.ts';
import { KEEP_ALL, readConfigs, TIMESTAMP_AFTER, toDefaults, toOverrides } from './topic-configs.ts';

const CONCURRENT_REQUESTS = 16;
const KAFKA_STATE_TOPICS = ['__consumer_offsets', '__transaction_state', '__share_group_state'];
const UNREAD = {
  acls: 'The ACLs: they need Describe on the cluster. Add rules with polylog access allow.',
  groups: 'Groups may be hidden: Kafka lists only those that the login may describe.',
  topics:
    'Topics may be hidden: Kafka lists only those that the login may describe. Use a super user, or name each topic in --topics.',
  settings: "The brokers' settings, such as num.partitions: they need DescribeConfigs on the cluster.",
  configs: (topic: string) =>
    `The configs of topic "${topic}": they need DescribeConfigs on the topic. The copy keeps all records until you set its retention and cleanup.policy.`,
};

export interface PlanOptions {
  /** Topic names in which `*` matches any text. Undefined selects all topics. */
  readonly topics?: readonly string[] | undefined;
  /** False leaves all segments uncompressed. */
  readonly compresses?: boolean;
}

export interface PlannedTopic {
  readonly name: string;
  readonly topicId: string;
  readonly config: ConfigValues;
  readonly limits: SegmentLimits;
  readonly partitions: readonly SourcePartition[];
}

export interface ImportPlan {
  readonly topics: readonly PlannedTopic[];
  readonly groups: readonly SourceGroup[];
  readonly rules: readonly AccessRuleView[];
  readonly omitted: readonly string[];
  readonly unread: readonly string[];
  readonly warnings: readonly string[];
  readonly toml: string;
  /** Whether the source has a registry's topic that is not copied. */
  readonly skipsRegistry: boolean;
  /** Reads the source's offsets again, and describes the clients that still use it. */
  findActivity(): Promise<string[]>;
}

export async function planImport(
  source: KafkaSource,
  { topics: patterns, compresses = true }: PlanOptions,
): Promise<ImportPlan> {
  const unread = new Set<string>();
  // An import of a whole cluster must be complete. A selection may be all that a tenant is allowed.
  const ifPermitted: IfPermitted = (reading, note) =>
    reading.catch((error: unknown) => {
      if (patterns === undefined || !(error instanceof ImportError) || error.code !== 'denied') throw error;
      return void unread.add(note);
    });
  // Not retried, so that a wrong address or login fails at once.
  await source.refresh();
  const acls = await ifPermitted(
    source.retrying(() => readAcls(source)),
    UNREAD.acls,
  );
  if (acls === undefined) unread.add(UNREAD.groups);
  const access = await source.retrying(() => readAccess(source, acls ?? []));
  const names = source.topics.map(({ name }) => name ?? '').sort();
  const isSelected = selectorOf(names, patterns);
  if (await mayHideTopics(source, acls, patterns)) unread.add(UNREAD.topics);
  const positions = await readPositions(source, isSelected, ifPermitted);
  const byTopic = Map.groupBy(positions.partitions, ({ topic }) => topic);
  const inherited = {};
  const topics = await mapConcurrently([...byTopic], CONCURRENT_REQUESTS, async ([name, partitions]) => {
    const entries = await ifPermitted(readConfigs(source, name), UNREAD.configs(name));
    const { config, omitted } = entries ? toOverrides(name, entries) : { config: KEEP_ALL, omitted: [] };
    Object.assign(inherited, toDefaults(entries ?? []));
    const limits = { ...effectiveLogConfig(config, {}), ...(!compresses && { compresses }) };
    return { name, topicId: randomUUID(), partitions, config, limits, omitted };
  });
  const brokerConfigs = await readBrokerConfigs(source);
  const settings = toSettings(brokerConfigs ?? [], inherited);
  const omitted = new Set([
    ...access.omitted,
    ...(brokerConfigs === undefined ? [UNREAD.settings] : []),
    ...settings.omitted,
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
  const warnings = [...ruleWarnings(access.rules), ...settings.warnings];
  const suggestsLimit =
    settings.toml.includes(TIMESTAMP_AFTER) && !settings.toml.includes(UNSET_FUTURE_LIMIT);
  if (suggestsLimit || topics.some(({ config }) => hasChosenFutureLimit(config)))
    warnings.push(
      `Where ${TIMESTAMP_AFTER} is set, the hub does not correct an MQTT device's future polylog.timestamp. If Kafka producers are less than an hour ahead, leave it out of polylog.toml, and run this for each imported topic: polylog topics alter TOPIC --unset ${TIMESTAMP_AFTER}`,
    );
  return {
    topics,
    groups: positions.groups,
    rules: access.rules,
    omitted: [...omitted],
    unread: [...unread].sort(),
    warnings,
    toml: settings.toml,
    skipsRegistry: skipped.includes(REGISTRY_TOPIC),
    findActivity: async () => findActivity(positions, await readPositions(source, isSelected, ifPermitted)),
  };
}
