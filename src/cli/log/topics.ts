// Reads topic metadata for the offline tools. The caller holds the data directory lock.
import path from 'node:path';
import { levelDatabaseExists, nodeFileSystem, openMetaStore } from '../../../storage/index.ts';
import type { InspectedLog } from '../../../storage/inspect/index.ts';
import { readTopicEntry, TOPIC_PREFIX } from '../../hub/topics/meta-records.ts';

export interface StoredTopicInfo {
  readonly topicId: string;
  readonly logIds: readonly number[];
  readonly compacts: boolean;
}

export type StoredTopicsByName = ReadonlyMap<string, StoredTopicInfo>;

/** Returns topics by name, or undefined if the MetaStore is missing or has no topics. @throws StorageError */
export async function readStoredTopics(dataDirectory: string): Promise<StoredTopicsByName | undefined> {
  const directory = path.join(dataDirectory, 'meta');
  // Opening would create the database.
  if (!(await levelDatabaseExists(nodeFileSystem, directory))) return undefined;
  const metaStore = await openMetaStore(directory);
  try {
    const entries = await metaStore.list(TOPIC_PREFIX);
    if (entries.length === 0) return undefined;
    const topics = new Map<string, StoredTopicInfo>();
    for (const entry of entries) {
      const { name, record } = readTopicEntry(entry);
      const { topicId, logIds, internal, config, state } = record;
      if (state === 'deleting') continue;
      const compacts = internal || (config['cleanup.policy'] ?? '').includes('compact');
      topics.set(name, { topicId, logIds, compacts });
    }
    return topics;
  } finally {
    await metaStore.close();
  }
}

/** Returns the partition's log ID, the number that keys its rows in the index database. */
export function findLogId(topics: StoredTopicsByName | undefined, log: InspectedLog): number | undefined {
  if (log.topic === undefined || log.partition === undefined) return undefined;
  return topics?.get(log.topic)?.logIds[log.partition];
}
