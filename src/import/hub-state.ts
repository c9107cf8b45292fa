// Writes the imported groups to `__consumer_offsets`, the reserved schema IDs to the registry, and
// the topics and rules to the MetaStore.
import { randomUUID } from 'node:crypto';
import { OFFSETS_TOPIC } from '../../protocols/kafka/coordinator-state.ts';
import { encodeGroup, encodeOffset } from '../../protocols/kafka/groups/state-records.ts';
import type { AccessRuleView } from '../../protocols/port/index.ts';
import { partitionOfKey } from '../../storage/base/murmur2.ts';
import type { ImportedLogs } from '../../storage/import/index.ts';
import { counterKeyOf, openMetaStore } from '../../storage/index.ts';
import { isReservedTopicName } from '../config/definitions/topic-names.ts';
import { encodeChange, SCHEMA_TOPIC } from '../features/schemas/registry/records.ts';
import { STATE_TOPIC_CONFIG } from '../hub/state-tables.ts';
import { effectiveLogConfig } from '../hub/topics/configs.ts';
import { type TopicRecord, topicKeyOf } from '../hub/topics/meta-records.ts';
import { RULES_PREFIX } from '../security/service.ts';
import type { ImportPlan, PlannedTopic } from './plan.ts';

/** The default of `topics.state_partitions`. The hub uses the partitions that an existing state topic has. */
const OFFSETS_PARTITIONS = 16;
const STATE_LIMITS = { ...effectiveLogConfig(STATE_TOPIC_CONFIG, {}), compresses: false };
const EMPTY_GROUP = { generation: 0, protocolName: null, leaderId: null, members: [] };

type WrittenTopic = Omit<PlannedTopic, 'partitions' | 'limits'> & { readonly partitions: readonly unknown[] };

export async function writeGroups(
  logs: ImportedLogs,
  { topics, groups }: ImportPlan,
  nowMs: number,
): Promise<WrittenTopic> {
  const topicIds = new Map(topics.map(({ name, topicId }) => [name, topicId]));
  const topicId = randomUUID();
  await logs.addTopic(OFFSETS_TOPIC, topicId);
  const partitions = Array.from({ length: OFFSETS_PARTITIONS }, (_, partition) =>
    logs.create(OFFSETS_TOPIC, partition, 0, STATE_LIMITS),
  );
  for (const { groupId, protocolType, offsets } of groups) {
    // The source's leader epochs mean nothing here, and a consumer would take one for a truncated log.
    const records = offsets.map(({ topic, partition, offset, metadata }) =>
      encodeOffset(
        { groupId, topic, partition },
        { offset, metadata, leaderEpoch: -1, committedAtMs: nowMs, topicId: topicIds.get(topic)! },
      ),
    );
    if (protocolType === 'consumer')
      records.push(encodeGroup(groupId, { ...EMPTY_GROUP, protocolType, stateSinceMs: nowMs }));
    await partitions[partitionOfKey(Buffer.from(groupId), OFFSETS_PARTITIONS)]!.appendState(records, nowMs);
  }
  for (const log of partitions) await log.finish(0);
  return { name: OFFSETS_TOPIC, topicId, config: STATE_TOPIC_CONFIG, partitions };
}

export async function reserveSchemaIds(
  logs: ImportedLogs,
  lastId: number,
  nowMs: number,
): Promise<WrittenTopic> {
  const topicId = randomUUID();
  await logs.addTopic(SCHEMA_TOPIC, topicId);
  const log = logs.create(SCHEMA_TOPIC, 0, 0, STATE_LIMITS);
  const value = { sequence: 1, lastId, token: randomUUID() };
  await log.appendState([encodeChange({ key: ['head'], value })], nowMs);
  await log.finish(0);
  return { name: SCHEMA_TOPIC, topicId, config: STATE_TOPIC_CONFIG, partitions: [log] };
}

export async function writeMetadata(
  directory: string,
  topics: readonly WrittenTopic[],
  rules: readonly AccessRuleView[],
  redirectKeys: readonly string[],
  nowMs: number,
): Promise<void> {
  let nextLogId = 0;
  const topicEntries = topics.map(({ name, topicId, config, partitions }) => {
    const logIds = partitions.map(() => nextLogId++);
    const value: TopicRecord = {
      topicId,
      state: 'live',
      internal: isReservedTopicName(name),
      config,
      logIds,
    };
    return { key: topicKeyOf(name), value };
  });
  const put = [
    ...topicEntries,
    ...rules.map((rule) => ({ key: RULES_PREFIX + rule.id, value: rule })),
    ...redirectKeys.map((key) => ({ key, value: true })),
    { key: counterKeyOf('log-id'), value: nextLogId },
    // Far above Kafka's producer IDs, which a client that was not restarted may still hold.
    { key: counterKeyOf('producer-id'), value: nowMs },
  ];
  const metaStore = await openMetaStore(directory);
  const result = await metaStore.transact({ put }).finally(() => metaStore.close());
  if (result.outcome === 'unknown') throw result.cause;
}
