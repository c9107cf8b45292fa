// Ranks consumers by lag, from memory only. Offline MQTT sessions are left out, because their positions are on disk.
import type { Hub, Principal, QueueSize } from '../../../protocols/port/index.ts';
import { groupLag } from '../groups/lag.ts';
import { largest } from '../http/ranking.ts';
import type { AdminTarget } from '../http/target.ts';

/** Partitions examined per ranking. Later groups are left out. */
const PARTITIONS_MAX = 50_000;

export interface ConsumerKey {
  readonly protocol: 'kafka' | 'mqtt';
  readonly id: string;
}

export interface ConsumerLag extends ConsumerKey, Partial<QueueSize> {
  readonly lag: number;
  readonly uncommittedRecords?: number;
}

/** A group's lag, or an MQTT subscriber's queued messages: its lag includes other subscribers' records. */
export function unread({ lag, queued }: { lag: number; queued?: number | undefined }): number {
  return queued ?? lag;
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

/** Yields the lag of this node's groups, with the time of their last commit. */
export function* groupLags({ hub, groups }: AdminTarget, isVisible: (item: { topic: string }) => boolean) {
  let examined = 0;
  const countVisible = (item: { topic: string }): boolean => {
    examined += hub.topics.get(item.topic)?.partitions.length ?? 1;
    return isVisible(item);
  };
  for (const group of groups.list()) {
    const offsets = groups.offsets(group.groupId) ?? [];
    const committedAtMs = offsets.reduce((last, offset) => Math.max(last, offset.committedAtMs), 0);
    yield { group, committedAtMs, ...groupLag(hub.topics, group, offsets, countVisible) };
    if (examined >= PARTITIONS_MAX) return;
  }
}

/** Returns the consumers that may be behind, highest first. `isVisible` selects the topics counted for a group. */
export function laggingConsumers(
  target: AdminTarget,
  limit: number,
  isVisible: (offset: { topic: string }) => boolean = () => true,
): ConsumerLag[] {
  const { messaging } = target;
  const lags: ConsumerLag[] = [];
  for (const { group, lag, uncommittedRecords } of groupLags(target, isVisible))
    if (lag + uncommittedRecords > 0)
      lags.push({
        protocol: 'kafka',
        id: group.groupId,
        lag,
        ...(uncommittedRecords > 0 && { uncommittedRecords }),
      });
  for (const { clientId, backlog, queued, queuedIsEstimate } of messaging?.clients.top('backlog', {
    limit,
  }) ?? [])
    if (backlog > 0) lags.push({ protocol: 'mqtt', id: clientId, lag: backlog, queued, queuedIsEstimate });
  return largest(lags, ({ lag }) => lag, limit);
}
