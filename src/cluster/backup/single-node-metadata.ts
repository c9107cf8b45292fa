// Converts a cluster's metadata into that of a single node. This is the reverse of offline/migration.ts.

import { RULES_KEY } from '../../../protocols/mapping/history.ts';
import { REDIRECTS_PREFIX } from '../../../protocols/mapping/redirects.ts';
import { counterKeyOf, type MetaEntry } from '../../../storage/index.ts';
import { LOSSES_PREFIX } from '../../hub/backlogs/losses.ts';
import { COMMANDS_PREFIX } from '../../hub/command-cutoff.ts';
import { RESTORED_RETENTION_KEY } from '../../hub/restore-records.ts';
import {
  FROM_CLUSTER_KEY,
  type Leadership,
  leadersKeyOf,
  newLeadership,
  readTopicEntry,
  TOPIC_PREFIX,
} from '../../hub/topics/meta-records.ts';
import { DECLARED_PREFIX } from '../../security/users/generations.ts';
import { CATALOG_KEY, SETTINGS_KEY } from '../metadata/cluster-records.ts';
import { type PartitionRecord, partitionKey } from '../metadata/records.ts';
import type { ClusterSettings } from '../metadata/settings.ts';

/** The keys that describe nodes, replicas and volumes, or repeat the configuration file. Any other key is kept. */
const CLUSTER_ONLY =
  /^(?:cluster|settings|controller|operation|catalog|migration|volume|move-rate|backup|backup-coordinator)$|^(?:node|live|mark|partition|deleted|pool-volume|survey)\//;

interface Entry {
  readonly key: string;
  readonly value: unknown;
}

/** @param nodeId the ID of the restored node */
export function singleNodeMetadata(entries: readonly MetaEntry[], nodeId: number): Entry[] {
  const values = new Map(entries.map(({ key, value }) => [key, value]));
  const internalTopics: string[] = [];
  const converted = entries.flatMap((entry): Entry[] => {
    const { key, value } = entry;
    if (key === SETTINGS_KEY) {
      const { mappings = [], topics } = value as Partial<ClusterSettings>;
      return [
        ...(mappings.length === 0 ? [] : [{ key: RULES_KEY, value: mappings }]),
        ...(topics === undefined
          ? []
          : [{ key: RESTORED_RETENTION_KEY, value: { defaults: topics.config } }]),
      ];
    }
    if (CLUSTER_ONLY.test(key) || [FROM_CLUSTER_KEY, RULES_KEY, RESTORED_RETENTION_KEY].includes(key))
      return [];
    // The list of another node would keep its users from ever counting as deleted.
    if (key.startsWith(DECLARED_PREFIX) && !key.startsWith(`${DECLARED_PREFIX}${nodeId}-`)) return [];
    if (!key.startsWith(TOPIC_PREFIX)) return [{ key, value }];
    const { replication: _, ...record } = readTopicEntry(entry).record;
    if (record.internal) internalTopics.push(key.slice(TOPIC_PREFIX.length));
    const leaders = record.logIds.map((_, partition): Leadership => {
      const { leaderEpoch } = values.get(partitionKey(record.topicId, partition)) as PartitionRecord;
      return newLeadership(nodeId, leaderEpoch);
    });
    return [
      { key, value: record },
      { key: leadersKeyOf(record.topicId), value: leaders },
    ];
  });
  return [...converted, { key: FROM_CLUSTER_KEY, value: internalTopics.sort() }];
}

/**
 * Equal for two states of the metadata only if topics, users, rules and quotas were constant between them. Counters,
 * redirects, losses and the facts about commands are left out: a later state only skips IDs, makes readers search another
 * topic, lists later losses, or keeps expired commands expired.
 */
export function contentVersion(entries: readonly MetaEntry[]): string {
  const omitted = [counterKeyOf(''), REDIRECTS_PREFIX, COMMANDS_PREFIX, LOSSES_PREFIX];
  const content = entries.filter(
    ({ key }) =>
      key === CATALOG_KEY || !(CLUSTER_ONLY.test(key) || omitted.some((prefix) => key.startsWith(prefix))),
  );
  return `${content.length} ${content.reduce((latest, { revision }) => Math.max(latest, revision), 0)}`;
}
