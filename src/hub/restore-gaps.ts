// Writes the offsets that a restore skips into the logs, before any client connects. A log end below a reader's stored
// offset would look like a loss to it, and the replicas of a later cluster learn of the gap only from the log.
import type { LastRestore } from '../../protocols/port/index.ts';
import { restoreGapOf } from './restore-records.ts';
import type { HubTopic } from './topics/topic.ts';

export async function appendRestoreGaps(topics: readonly HubTopic[], restore: LastRestore): Promise<void> {
  for (const { partitions } of topics) {
    const flushes = partitions.map(({ log, topicId, partition }) => {
      const gap = restoreGapOf(restore, topicId, partition);
      // After a failure, the first append skips them.
      return gap !== undefined && log?.logEndOffset === gap.offset && log.skipUsedOffsets() && log.flush();
    });
    await Promise.all(flushes);
  }
}
