// Cancels the messages of a session that has no connection. Their receipts precede the write that moves the cursors, so
// after a failure the messages are still queued.

import { mappingOf } from '../../mapping/hub-mapping.ts';
import type { AppendRejected, Cancellation, Hub } from '../../port/index.ts';
import type { StoredInFlight } from '../state-records/delivery-record.ts';
import { mergePositions } from '../state-records/log-positions.ts';
import { toLogPosition } from '../state-records/position-snapshot.ts';
import type { EndedSessions } from './ended-sessions.ts';
import type { SessionChanges, SessionStore } from './session-store.ts';

/** Beyond any log, so that a cancelled exchange does not show its record as acknowledged. */
const NO_OFFSET = 2 ** 48 - 1;

/** Call within the session's queue of operations. Rejects if the session cannot be read. */
export async function cancelMessages(
  { hub, ended }: { readonly hub: Hub; readonly ended: EndedSessions },
  store: SessionStore,
  clientId: string,
  write: (changes: SessionChanges) => Promise<AppendRejected | undefined>,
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
  const ends = backlog.queue.cursors.flatMap(({ source, offset, end }) =>
    end > offset ? toLogPosition(source, end) : [],
  );
  const cancelled = await ended.dropCancelled(store.index.get(clientId)!, clientId, backlog);
  if (typeof cancelled === 'string') return { refused: 'unavailable', message: cancelled };
  const cursors = subscriptions.size === 0 ? undefined : mergePositions(delivery.cursors ?? [], ends);
  const failure = await write({
    delivery: {
      ...delivery,
      cursors,
      inFlight: delivery.inFlight.flatMap(withoutMessage),
      held: delivery.held && [],
      notes: undefined,
    },
  });
  if (failure !== undefined) return { refused: 'unavailable', message: failure.message };
  const sentHeld = backlog.held?.filter(({ wasSent }) => wasSent) ?? [];
  return { cancelled, alreadySent: backlog.unacknowledged.length + sentHeld.length };
}

/**
 * The client may hold the packet ID of a QoS 2 message. PUBREL frees it without sending the message again, although some
 * clients then deliver their copy. Without PUBREL, that copy would use up their Receive Maximum, or replace a later message.
 */
function withoutMessage(entry: StoredInFlight): StoredInFlight[] {
  if (entry.awaited === 'pubrec') return [{ ...entry, awaited: 'pubcomp', offset: NO_OFFSET }];
  return entry.awaited === 'pubcomp' ? [entry] : [];
}
