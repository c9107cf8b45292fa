// Where a device's own subscriptions began. The commands before that point waited only because the hub kept them.
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import { matchesFilter } from '../../../mapping/topic-filter.ts';
import type { Hub, Partition } from '../../../port/index.ts';
import { readableEndOf } from '../../delivery/backlog/log-reads.ts';
import type { StoredClaim } from '../../sessions/state-records/held-record.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import { isSamePartition } from '../../sessions/state-records/stamped-position.ts';
import type { Lifetime } from './lifetime.ts';

export interface Claim extends StoredClaim {
  /** That of the SUBSCRIBE. A stored claim has none. */
  readonly lifetime?: Lifetime | undefined;
}

export function readableEndsOf(hub: Hub, partitions: readonly Partition[]): LogPosition[] {
  const { mappings } = mappingOf(hub);
  return partitions
    .map((log) => ({ topicId: log.topicId, partition: log.partition, offset: readableEndOf(log, mappings) }))
    .filter(({ offset }) => offset > 0);
}

export function isBefore(position: LogPosition, ends: readonly LogPosition[]): boolean {
  return ends.some((end) => position.offset < end.offset && isSamePartition(end, position));
}

/**
 * The claim of the topic's first subscription, if the command is older than all of them.
 * @param claims by filter, oldest first
 * @param owner selects the filters to which the device has itself subscribed. Without it, all of them count
 */
export function claimOf(
  claims: ReadonlyMap<string, Claim>,
  filters: Iterable<string>,
  command: LogPosition,
  topic: string,
  owner?: { isOwn(filter: string): boolean },
): Claim | undefined {
  let first: Claim | undefined;
  for (const claim of claims.values())
    if (isBefore(command, claim.ends) && matchesFilter(claim.filter, topic)) {
      first = claim;
      break;
    }
  if (first === undefined) return undefined;
  for (const filter of filters)
    if (
      filter !== first.filter &&
      owner?.isOwn(filter) !== false &&
      matchesFilter(filter, topic) &&
      !isBefore(command, claims.get(filter)?.ends ?? [])
    )
      return undefined;
  return first;
}
