// Builds the session in which commands wait for a device's first connection.
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import type { Hub, Principal } from '../../../port/index.ts';
import { readableEndsOf } from '../../delivery/backlog/log-reads.ts';
import type { SessionChanges } from '../../sessions/persistence/session-store.ts';
import { OVERRIDES_MIN } from '../../sessions/state-records/cursor-changes.ts';
import { encodeCursors, type StoredDelivery } from '../../sessions/state-records/delivery-record.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import { NEVER_EXPIRES, SESSION_NUMBER_LIMIT } from '../../sessions/state-records/session-records.ts';
import { baseFilters, preparedSubscription } from './command-filters.ts';

export interface QueueStart extends Pick<SessionChanges, 'sharedSnapshot'> {
  readonly delivery: StoredDelivery;
  /** The ends of the partitions that store commands. */
  readonly commandEnds: readonly LogPosition[];
}

type Past = Pick<NonNullable<SessionChanges['session']>, 'hasConnected' | 'hasOnlyStandIns'>;

/** The current log ends, which the devices of one round share. Rejects if that of a partition with commands is unknown. */
export async function findQueueStart(hub: Hub, names: readonly string[]): Promise<QueueStart> {
  const scope = mappingOf(hub).scopes.of(names.flatMap((name) => baseFilters(hub, name)));
  const stale = (await hub.cluster.multiNode?.dataPlane.refreshScope(scope)) ?? [];
  if (stale.length > 0 || scope.partitions.some(({ hasKnownEnd }) => !hasKnownEnd))
    throw new Error('A partition that stores commands is unavailable');
  const partitions = hub.topics.list().flatMap((topic) => (topic.internal ? [] : topic.partitions));
  const positions = readableEndsOf(hub, partitions);
  const delivery = { cursors: positions, lastPacketId: 0, inFlight: [] };
  const commandEnds = readableEndsOf(hub, scope.partitions);
  if (positions.length <= OVERRIDES_MIN) return { delivery, commandEnds };
  const id = hub.random.uuid();
  return {
    // These cursors keep earlier commands out of the queue if the checkpoint is damaged.
    delivery: { ...delivery, cursors: commandEnds, checkpoint: { id, exceptions: [] } },
    sharedSnapshot: { id, encoded: encodeCursors({ id, positions }) },
    commandEnds,
  };
}

export function preparedSession(hub: Hub, owner: Principal, start: QueueStart, past?: Past): SessionChanges {
  const { clock, random } = hub;
  const subscriptions = baseFilters(hub, owner.name).map((filter) => preparedSubscription(filter));
  return {
    session: {
      sessionNumber: random.below(SESSION_NUMBER_LIMIT),
      expirySeconds: NEVER_EXPIRES,
      disconnectedAtMs: clock.now(),
      will: undefined,
      owner,
      isPrepared: true,
      ...past,
    },
    subscriptions: new Map([[0, subscriptions]]),
    delivery: start.delivery,
    sharedSnapshot: start.sharedSnapshot,
  };
}
