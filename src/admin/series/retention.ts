// Finds where retention cuts off a range.
import type { Hub, Partition } from '../../../protocols/port/index.ts';
import type { SeriesRequest } from './request.ts';
import type { SeriesResponse } from './schemas.ts';

const DAY_MS = 86_400_000;
/** A range of exactly the retention was resolved a little earlier. */
const TOLERANCE_MS = 600_000;

/** Reports the Kafka topic with the shortest history. */
export async function findRetention(
  { topics, access, clock }: Hub,
  call: SeriesRequest,
  partitions: readonly Partition[],
  fromMs: number,
): Promise<SeriesResponse['retention']> {
  const nowMs = clock.now();
  let found: SeriesResponse['retention'];
  for (const name of new Set(partitions.map(({ topic }) => topic))) {
    const topic = topics.get(name);
    if (topic === undefined) continue;
    const setting = topics.describeConfig(name)?.find((entry) => entry.name === 'retention.ms');
    const retentionMs = topic.config.cleanupPolicy.includes('delete') ? Number(setting?.value) : -1;
    const expiredMs = retentionMs >= 0 ? nowMs - retentionMs : 0;
    const trimmed = topic.partitions.filter(({ logStartOffset }) => logStartOffset > 0);
    if (trimmed.length === 0 && expiredMs <= fromMs + TOLERANCE_MS) continue;
    const startMs = await (trimmed.length > 0
      ? call.firstTimestamp(trimmed, nowMs)
      : call.firstTimestamp(topic.partitions, expiredMs));
    if (startMs <= (found?.startMs ?? fromMs)) continue;
    const days = Math.ceil((nowMs - fromMs - TOLERANCE_MS) / DAY_MS);
    // Following the suggestion must never shorten the retention.
    const suggestedDays = retentionMs >= 0 && days * DAY_MS > retentionMs ? days : undefined;
    const mayDescribe = access.allows(call.principal, 'describe', 'topic', name);
    found = { startMs, suggestedDays, kafkaTopic: mayDescribe ? name : undefined };
  }
  return found;
}
