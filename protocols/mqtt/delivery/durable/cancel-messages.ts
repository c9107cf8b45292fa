// Cancels the messages of a session that has no connection. Their receipts precede the write that moves the cursors, so
// after a failure the messages are still queued.

import { deviceTopicsOf } from '../../../mapping/device-topics.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import type { AppendRejected, Cancellation, Hub } from '../../../port/index.ts';
import type { SessionChanges, SessionStore } from '../../sessions/persistence/session-store.ts';
import type { StoredInFlight } from '../../sessions/state-records/delivery-record.ts';
import { HELD_MAX } from '../../sessions/state-records/held-record.ts';
import { type LogPosition, mergePositions } from '../../sessions/state-records/log-positions.ts';
import { toLogPosition } from '../../sessions/state-records/position-snapshot.ts';
import type { DeviceQueues } from './device-queues.ts';
import type { EndedSessions } from './ended-sessions.ts';

/** Beyond any log, so that a cancelled exchange does not show its record as acknowledged. */
const NO_OFFSET = 2 ** 48 - 1;

interface CancelOptions {
  readonly hub: Hub;
  readonly ended: EndedSessions;
  readonly commands: DeviceQueues;
}

type Write = (changes: SessionChanges) => Promise<AppendRejected | undefined>;

export function hasQueue(store: SessionStore, clientId: string): boolean {
  return store.index.has(clientId) || store.deferredStarts.has(clientId);
}

/** Call within the session's queue of operations. Rejects if the session cannot be read. */
export async function cancelMessages(
  options: CancelOptions,
  store: SessionStore,
  clientId: string,
  write: Write,
): Promise<Cancellation> {
  const deferred = await options.commands.deferred.drop(store, clientId, 'cancelled');
  if (deferred === undefined) return cancelSession(options, store, clientId, write);
  if (typeof deferred === 'string') return { refused: 'unavailable', message: deferred };
  const failure = await write(deferred.changes);
  if (failure !== undefined) return { refused: 'unavailable', message: failure.message };
  const result = await cancelSession(options, store, clientId, write);
  if (result.refused === 'no-session') return { cancelled: deferred.count, alreadySent: 0 };
  return result.refused === undefined ? { ...result, cancelled: result.cancelled + deferred.count } : result;
}

async function cancelSession(
  { hub, ended }: CancelOptions,
  store: SessionStore,
  clientId: string,
  write: Write,
): Promise<Cancellation> {
  const { delivery, ended: unsubscribed = [] } = (await store.readForUpdate(clientId)) ?? {};
  const backlog = await ended.readBacklog(store, clientId);
  if (delivery === undefined || backlog === undefined) return { refused: 'no-session' };
  const { subscriptions } = backlog.queue.subscriber;
  const { partitions } = mappingOf(hub).scopes.of([
    ...subscriptions.keys(),
    ...unsubscribed.map(({ filter }) => filter),
  ]);
  if (!backlog.isCurrent || partitions.some(({ hasKnownEnd }) => !hasKnownEnd))
    return { refused: 'unavailable', message: 'A partition that the session subscribes to is unavailable' };
  if ((await ended.countRetained(backlog)) > HELD_MAX) {
    const message = `more than ${HELD_MAX} retained commands wait for the device`;
    return { refused: 'unavailable', message, isAtLimit: true };
  }
  const ends = backlog.queue.cursors.flatMap(({ source, offset, end }) =>
    end > offset ? toLogPosition(source, end) : [],
  );
  const dropped = await ended.dropCancelled(store.index.get(clientId)!, clientId, backlog);
  if (typeof dropped === 'string') return { refused: 'unavailable', message: dropped };
  const { cancelled, retained: held } = dropped;
  const cursors = subscriptions.size === 0 ? undefined : mergePositions(delivery.cursors ?? [], ends);
  // MQTT no longer queues the retained commands, so that clearing or replacing one still withdraws it.
  const claims = [...subscriptions.keys()]
    .filter((filter) => deviceTopicsOf(hub.settings).mayMatchCommands(filter))
    .map((filter) => ({ filter, ends: endsOf(held) }));
  const failure = await write({
    delivery: {
      ...delivery,
      cursors,
      inFlight: delivery.inFlight.flatMap(withoutMessage),
      held: held.length > 0 ? held : delivery.held && [],
      notes: held.length > 0 ? { claims } : undefined,
    },
  });
  if (failure !== undefined) return { refused: 'unavailable', message: failure.message };
  const sentHeld = backlog.held?.filter(({ wasSent }) => wasSent) ?? [];
  const alreadySent = backlog.unacknowledged.length + sentHeld.length;
  return { cancelled, alreadySent, ...(held.length > 0 && { retained: held.length }) };
}

function endsOf(positions: readonly LogPosition[]): LogPosition[] {
  const ends = positions.map(({ topicId, partition, offset }) => ({
    topicId,
    partition,
    offset: offset + 1,
  }));
  return mergePositions(
    [],
    ends.sort((left, right) => left.offset - right.offset),
  );
}

/**
 * The client may hold the packet ID of a QoS 2 message. PUBREL frees it without sending the message again, although some
 * clients then deliver their copy. Without PUBREL, that copy would use up their Receive Maximum, or replace a later message.
 */
function withoutMessage(entry: StoredInFlight): StoredInFlight[] {
  if (entry.awaited === 'pubrec') return [{ ...entry, awaited: 'pubcomp', offset: NO_OFFSET }];
  return entry.awaited === 'pubcomp' ? [entry] : [];
}
