// Rebuilds lost topic metadata from the data directory. Names, IDs and partitions can be recovered, but configs cannot,
// so rebuilt topics have unlimited retention until they are reconfigured.
import {
  counterKeyOf,
  type MetaCondition,
  type MetaStore,
  StorageError,
  type TransactResult,
} from '../../../storage/index.ts';
import { isReservedTopicName } from '../../config/definitions/topic-names.ts';
import { NO_RETENTION_CUTOFF } from '../retention-cutoff.ts';
import { STATE_TOPIC_CONFIG } from '../state-tables.ts';
import { type TopicRecord, topicKeyOf } from './meta-records.ts';

export interface FoundTopic {
  readonly name: string;
  readonly topicId: string;
  readonly partitions: number;
}

/** The default retention would delete live records of a formerly compacted topic. */
const UNLIMITED_RETENTION: TopicRecord['config'] = { 'retention.ms': '-1', 'retention.bytes': '-1' };

/** Prefix of the aedes store's internal topics. */
const AEDES_PREFIX = '__aedes_';

/**
 * Writes the topics to a MetaStore that has none, in one transaction, so a crash cannot leave it partly rebuilt. The
 * index must be empty: log IDs restart, and stale rows would be attributed to the wrong logs. The producer ID counter
 * advances by the Unix time in milliseconds, far beyond any ID issued before.
 */
export async function rebuildTopics(
  metaStore: MetaStore,
  topics: readonly FoundTopic[],
  nowMs: number,
): Promise<TransactResult> {
  const logIds = await readCounter(metaStore, 'log-id');
  const producerIds = await readCounter(metaStore, 'producer-id');
  let nextLogId = logIds.next;
  const entries = topics.map(({ name, topicId, partitions }) => {
    const internal = isReservedTopicName(name) || name.startsWith(AEDES_PREFIX);
    const record: TopicRecord = {
      topicId,
      state: 'live' as const,
      internal,
      config: internal ? STATE_TOPIC_CONFIG : UNLIMITED_RETENTION,
      logIds: Array.from({ length: partitions }, () => nextLogId++),
    };
    return { key: topicKeyOf(name), value: record };
  });
  return metaStore.transact({
    if: [
      ...entries.map(({ key }) => ({ key, absent: true as const })),
      logIds.condition,
      producerIds.condition,
    ],
    put: [
      ...entries,
      { key: logIds.key, value: nextLogId },
      { key: producerIds.key, value: producerIds.next + nowMs },
      NO_RETENTION_CUTOFF,
    ],
  });
}

/** Returns a counter's next value and a condition that holds while the counter is unchanged. */
async function readCounter(metaStore: MetaStore, counter: string) {
  const key = counterKeyOf(counter);
  const entry = await metaStore.get(key);
  const next = entry === undefined ? 0 : entry.value;
  if (typeof next !== 'number') throw new StorageError('format', `meta entry ${key} is not a number`);
  const condition: MetaCondition =
    entry === undefined ? { key, absent: true } : { key, revision: entry.revision };
  return { key, next, condition };
}
