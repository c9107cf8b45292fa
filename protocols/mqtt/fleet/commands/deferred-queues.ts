// The queue of a device that was added while another user's session had its client ID. That user may be a shared login
// which the device still uses, so the session stays untouched. Only the queue's start is stored until the device connects.
import { deviceTopicsOf } from '../../../mapping/device-topics.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import { isShared } from '../../../mapping/topic-filter.ts';
import type { Hub, Principal } from '../../../port/index.ts';
import type { DeferredQueues } from '../../delivery/durable/device-queues.ts';
import { unavailableError } from '../../errors.ts';
import { isAddedDevice } from '../../sessions/live/added-device.ts';
import type { ConnectFields } from '../../sessions/persistence/session-rules.ts';
import {
  allCursors,
  type SessionChanges,
  type SessionStore,
  type StoredRecords,
} from '../../sessions/persistence/session-store.ts';
import { SubscriptionChunks } from '../../sessions/persistence/subscription-chunks.ts';
import { type LogPosition, mergePositions } from '../../sessions/state-records/log-positions.ts';
import { isBefore, isSamePartition } from '../../sessions/state-records/stamped-position.ts';
import { baseFilters, CommandTopics, preparedSubscription } from './command-filters.ts';
import type { CommandHost } from './context.ts';
import { findQueueStart, preparedSession } from './prepared-session.ts';

type Subscriptions = readonly { readonly filter: string }[];

/** Whether another user's session gets the device's commands itself, as that of a shared login does. */
export function receivesCommands(
  { access, settings }: Hub,
  name: string,
  owner: Principal | undefined,
  subscriptions: Subscriptions,
): boolean {
  return deviceTopicsOf(settings)
    .filters('commands', name)
    .some(
      (filter) =>
        overlaps(subscriptions, filter) && (owner === undefined || access.allowsSubscription(owner, filter)),
    );
}

function overlaps(subscriptions: Subscriptions, commandFilter: string): boolean {
  const topics = new CommandTopics([commandFilter]);
  return subscriptions.some(({ filter }) => !isShared(filter) && topics.partsOf(filter).length > 0);
}

export class StoredDeferredQueues implements DeferredQueues {
  readonly #host: Pick<CommandHost, 'hub' | 'queues' | 'ended'>;

  constructor(host: Pick<CommandHost, 'hub' | 'queues' | 'ended'>) {
    this.#host = host;
  }

  async open(
    store: SessionStore,
    { clientId: name, principal, clean }: ConnectFields,
    endSession: () => Promise<void>,
    write: (changes: SessionChanges) => Promise<void>,
  ): Promise<void> {
    const { hub } = this.#host;
    const storedStart = store.deferredStarts.get(name);
    if (storedStart === undefined || !isAddedDevice(hub, name, principal)) return;
    const applied = { change: store.applied.get(name)! };
    const stored = await store.readForUpdate(name);
    if (stored && receivesCommands(hub, name, store.index.get(name)?.owner, stored.subscriptions))
      return write({ applied });
    const start = withNewPartitions(hub, name, storedStart);
    if (stored && !clean && isOfUse(hub, principal, stored))
      return write({ ...withPreparedFilters(hub, name, stored, start), applied });
    // A device whose CONNACK reports a session might not subscribe.
    const now = await findQueueStart(hub, [name]).catch((error: Error) => {
      throw unavailableError(error.message);
    });
    await endSession();
    const delivery = { ...now.delivery, cursors: mergePositions(now.delivery.cursors ?? [], start) };
    await write({ ...preparedSession(hub, principal, { ...now, delivery }), applied });
  }

  async drop(
    store: SessionStore,
    name: string,
    reason: 'cancelled' | 'session-deleted',
  ): ReturnType<DeferredQueues['drop']> {
    const { hub, queues, ended } = this.#host;
    const cursors = store.deferredStarts.get(name);
    if (cursors === undefined) return undefined;
    const now = await findQueueStart(hub, [name]).catch((error: Error) => error.message);
    if (typeof now === 'string') return now;
    const subscriptions = baseFilters(hub, name).map((filter) => preparedSubscription(filter));
    const count = await ended.dropDeferred(name, queues.ofStored(name, { subscriptions, cursors }), reason);
    if (typeof count === 'string') return count;
    return {
      count,
      changes: { applied: { change: store.applied.get(name)!, deferredStart: now.commandEnds } },
    };
  }
}

/** A partition that was created after the addition has only later commands. */
function withNewPartitions(hub: Hub, name: string, start: readonly LogPosition[]): LogPosition[] {
  const { partitions } = mappingOf(hub).scopes.of(baseFilters(hub, name));
  return mergePositions(
    partitions.map(({ topicId, partition }) => ({ topicId, partition, offset: 0 })),
    start,
  );
}

/** Whether the session can be the device's own from a shared login, with other messages than commands. */
function isOfUse(hub: Hub, device: Principal, { subscriptions }: StoredRecords): boolean {
  return (
    !receivesCommands(hub, device.name, undefined, subscriptions) &&
    subscriptions.some(({ filter }) => hub.access.allowsSubscription(device, filter))
  );
}

/** Moves the cursors back to the start. The session's own subscriptions go on from where they were. */
function withPreparedFilters(
  hub: Hub,
  name: string,
  stored: StoredRecords,
  start: readonly LogPosition[],
): SessionChanges {
  const passed = allCursors(stored).filter((cursor) =>
    start.some((each) => isSamePartition(each, cursor) && each.offset < cursor.offset),
  );
  const own = stored.subscriptions.map((subscription) => {
    const later = passed.filter((cursor) => !isBefore(cursor, subscription.starts));
    return { ...subscription, starts: mergePositions(subscription.starts, later) };
  });
  const prepared = baseFilters(hub, name)
    .filter((filter) => !overlaps(own, filter))
    .map((filter) => preparedSubscription(filter, start));
  const rewound = start.filter((each) => isBefore(each, passed));
  return {
    session: { ...stored.session, wasPrepared: true },
    subscriptions: SubscriptionChunks.of([...own, ...prepared], stored.chunkByFilter),
    delivery: { ...stored.delivery, cursors: mergePositions(stored.delivery.cursors ?? [], rewound) },
  };
}
