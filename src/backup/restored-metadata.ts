// Clients may hold leader epochs, schema IDs and producer IDs that the hub issued after its backup. A restore skips them,
// so that none gets a second meaning.

import type { OffsetRange } from '../../storage/base/log-types.ts';
import { asFields, openMetaStore } from '../../storage/index.ts';
import {
  isRestoreKey,
  LAST_CONFIG_KEY,
  RESTORED_RETENTION_KEY,
  readLastRestore,
  restoreEntries,
} from '../hub/restore-records.ts';
import {
  LEADERS_PREFIX,
  readLeadersEntry,
  readTopicEntry,
  TOPIC_PREFIX,
} from '../hub/topics/meta-records.ts';
import type { BackupDescription } from './format.ts';
import { OUTPUTS_KEY } from './outputs.ts';

const MARGIN_MIN = 100_000;
/** Takes the place of the previous restore's time in a hub's first restore. */
const ORIGIN_MS = Date.UTC(2025, 0);
/** About 16 years. It bounds the margin under a wrong clock. */
const ELAPSED_SECONDS_MAX = 500_000_000;
const PRODUCER_IDS_PER_MARGIN = 10_000;
const LEADER_EPOCH_MAX = 2 ** 31 - 1;

/** The IDs of the topics that are not internal, by name. */
export function userTopicIds({ metadata }: BackupDescription): Map<string, string> {
  const topics = metadata.flatMap((entry) =>
    entry.key.startsWith(TOPIC_PREFIX) ? readTopicEntry({ ...entry, revision: 0 }) : [],
  );
  return new Map(topics.flatMap(({ name, record }) => (record.internal ? [] : [[name, record.topicId]])));
}

/** @param gaps the offsets from each log's end to its next record, by topic name and partition */
export async function writeRestoredMetadata(
  directory: string,
  description: BackupDescription,
  gaps: ReadonlyMap<string, readonly (OffsetRange | undefined)[]>,
  openTransactions: Readonly<Record<string, number>>,
  acceptsShorterRetention = false,
): Promise<void> {
  const { metadata } = description;
  const previous = readLastRestore(metadata);
  const { skipped: previousSkipped = 0, timeMs: previousMs = ORIGIN_MS } = previous ?? {};
  const timeMs = Date.now();
  // All backups since the previous restore count from one instant. A second attempt therefore skips the numbers of the
  // first, whichever of them it restores.
  const margin = MARGIN_MIN + (Math.ceil(Math.abs(timeMs - previousMs) / 1000) % ELAPSED_SECONDS_MAX);
  const offsetsAt = (bound: keyof OffsetRange) =>
    new Map(
      Array.from(userTopicIds(description), ([name, topicId]) => [
        topicId,
        Array.from(gaps.get(name) ?? [], (gap) => gap?.[bound] ?? 0),
      ]),
    );
  const entries = metadata.flatMap((entry) => {
    if (isRestoreKey(entry.key) || [OUTPUTS_KEY, RESTORED_RETENTION_KEY].includes(entry.key)) return [];
    if (!entry.key.startsWith(LEADERS_PREFIX)) return entry;
    const value = readLeadersEntry({ ...entry, revision: 0 }).map(({ leaderEpoch, ...leader }) => ({
      ...leader,
      leaderEpoch: leaderEpoch + Math.min(margin, Math.floor((LEADER_EPOCH_MAX - leaderEpoch) / 2)),
    }));
    return { ...entry, value };
  });
  const metaStore = await openMetaStore(directory);
  try {
    const restore = restoreEntries({
      skipped: previousSkipped + margin,
      previousSkipped,
      timeMs,
      ...(previous && { previousTimeMs: previous.timeMs }),
      ...(Object.keys(openTransactions).length > 0 && { openTransactions }),
      endOffsets: offsetsAt('offset'),
      nextOffsets: offsetsAt('endOffset'),
    });
    const retention = acceptsShorterRetention ? undefined : retentionOf(description);
    if (retention !== undefined) restore.push({ key: RESTORED_RETENTION_KEY, value: retention });
    const result = await metaStore.transact({ put: [...entries, ...restore] });
    if (result.outcome === 'unknown') throw result.cause;
    await metaStore.allocate('producer-id', margin * PRODUCER_IDS_PER_MARGIN);
  } finally {
    await metaStore.close();
  }
}

/** The backup of a cluster or a trial has the settings that count. A single node's are those of its last run. */
function retentionOf({ metadata }: BackupDescription): unknown {
  const stored = (name: string) => metadata.find(({ key }) => key === name)?.value;
  return stored(RESTORED_RETENTION_KEY) ?? asFields(stored(LAST_CONFIG_KEY))?.['retention'];
}
