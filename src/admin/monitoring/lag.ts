// Ranks consumers by lag, from memory only. Offline MQTT sessions are left out, because their positions are on disk.
import type { Hub, Partition, Principal } from '../../../protocols/port/index.ts';
import { largest } from '../http/ranking.ts';
import type { AdminTarget } from '../http/target.ts';

/** Committed offsets examined per ranking. Later groups are left out. */
const OFFSETS_MAX = 50_000;

export interface ConsumerKey {
  readonly protocol: 'kafka' | 'mqtt';
  readonly id: string;
}

export interface ConsumerLag extends ConsumerKey {
  readonly lag: number;
}

export function lagIn(partition: Partition | undefined, offset: number | null): number {
  return partition === undefined || offset === null || offset < 0
    ? 0
    : Math.max(0, partition.highWatermark - offset);
}

export function mayDescribe(
  { access, cluster }: Hub,
  principal: Principal,
  { protocol, id }: ConsumerKey,
): boolean {
  return protocol === 'kafka'
    ? access.allows(principal, 'describe', 'group', id)
    : access.allows(principal, 'describe', 'cluster', cluster.clusterId);
}

/** Returns the consumers with a positive lag, highest first. `isVisible` selects the topics counted for a group. */
export function laggingConsumers(
  { hub, groups, messaging }: AdminTarget,
  limit: number,
  isVisible: (offset: { topic: string }) => boolean = () => true,
): ConsumerLag[] {
  const lags: ConsumerLag[] = [];
  let examined = 0;
  for (const { groupId } of groups.list()) {
    const offsets = groups.offsets(groupId) ?? [];
    const lag = offsets
      .filter(isVisible)
      .reduce(
        (sum, { topic, partition, committed }) =>
          sum + lagIn(hub.topics.partition(topic, partition), committed),
        0,
      );
    if (lag > 0) lags.push({ protocol: 'kafka', id: groupId, lag });
    examined += offsets.length;
    if (examined >= OFFSETS_MAX) break;
  }
  for (const { clientId, backlog } of messaging?.clients.top('backlog', { limit }) ?? [])
    if (backlog > 0) lags.push({ protocol: 'mqtt', id: clientId, lag: backlog });
  return largest(lags, ({ lag }) => lag, limit);
}
