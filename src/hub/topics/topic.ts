// The hub's view of a topic: its metadata and a handle for each partition.
import type { Clock, LastRestore, Logger, TopicView } from '../../../protocols/port/index.ts';
import type { LogConfig } from '../../../storage/index.ts';
import type { SchemaBindingsConfig } from '../../config/schema-bindings.ts';
import { HubPartition } from '../partition.ts';
import { restoreGapOf } from '../restore-records.ts';
import { effectiveLogConfig, effectiveTopicConfig } from './configs.ts';
import type { TopicRecord } from './meta-records.ts';
import { bindingsOf } from './schema-bindings.ts';

export interface HubTopic extends TopicView {
  readonly partitions: readonly HubPartition[];
  /** The topic's record in the MetaStore, and its revision there. */
  readonly record: TopicRecord;
  readonly revision: number;
  readonly logConfig: LogConfig;
}

export interface HubTopicContext {
  readonly clock: Clock;
  readonly log: Logger;
  /** Defaults for the configs that a topic does not override. */
  readonly defaultConfig: Readonly<Record<string, string>>;
  readonly schemaBindings?: SchemaBindingsConfig | undefined;
  readonly restore?: LastRestore | undefined;
}

/** Internal topics ignore the configured defaults, and use smaller segments for faster replay. */
export const INTERNAL_DEFAULTS: Readonly<Record<string, string>> = { 'segment.bytes': '104857600' };

/** @param existing handles to reuse for the first partitions; the remaining handles are created without a log */
export function buildHubTopic(
  name: string,
  revision: number,
  record: TopicRecord,
  leaderEpochs: readonly number[],
  context: HubTopicContext,
  existing: readonly HubPartition[] = [],
): HubTopic {
  const { clock, log, restore } = context;
  const { topicId, internal } = record;
  const partitions = leaderEpochs.map(
    (leaderEpoch, partition) =>
      existing[partition] ??
      new HubPartition({
        topic: name,
        topicId,
        partition,
        leaderEpoch,
        internal,
        clock,
        log,
        restoreGap: restoreGapOf(restore, topicId, partition),
      }),
  );
  return { name, topicId, internal, partitions, record, revision, ...resolveConfigs(name, record, context) };
}

export function reconfiguredTopic(
  topic: HubTopic,
  revision: number,
  record: TopicRecord,
  context: HubTopicContext,
): HubTopic {
  return { ...topic, revision, record, ...resolveConfigs(topic.name, record, context) };
}

/** The values of the configs that a topic does not override. */
export function configDefaultsOf(
  { internal, replication }: Pick<TopicRecord, 'internal' | 'replication'>,
  defaultConfig: Readonly<Record<string, string>>,
  replicas = replication?.factor ?? 1,
): Readonly<Record<string, string>> {
  const defaults = internal ? INTERNAL_DEFAULTS : defaultConfig;
  return replicas >= 3 ? { 'min.insync.replicas': '2', ...defaults } : defaults;
}

function resolveConfigs(
  name: string,
  record: TopicRecord,
  { defaultConfig, schemaBindings }: HubTopicContext,
): Pick<HubTopic, 'config' | 'logConfig'> {
  const { config, replication } = record;
  const defaults = configDefaultsOf(record, defaultConfig);
  return {
    config: effectiveTopicConfig(
      config,
      defaults,
      replication?.factor,
      record.internal ? undefined : bindingsOf(name, schemaBindings),
    ),
    logConfig: effectiveLogConfig(config, defaults),
  };
}
