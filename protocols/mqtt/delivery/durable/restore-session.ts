// Restores stored state into a live session, and starts to persist its changes.

import { assert } from '../../../../storage/base/assert.ts';
import { delay } from '../../../../storage/base/timeout.ts';
import type { Hub } from '../../../port/index.ts';
import type { Session } from '../../sessions/live/session.ts';
import { allCursors, ownCursors, type StoredRecords } from '../../sessions/persistence/session-store.ts';
import { CursorChanges } from '../../sessions/state-records/cursor-changes.ts';
import {
  byTopicPartition,
  mergePositions,
  topicPartitionKey,
} from '../../sessions/state-records/log-positions.ts';
import type { Dispatchers } from '../dispatch/dispatchers.ts';
import type { DeviceQueues } from './device-queues.ts';
import { DurableSession, type SessionStorage } from './durable-session.ts';
import { type ResumptionOptions, resendInFlight } from './resumption.ts';

/** A quarter of the packet IDs. The actual number is random, because two crashes can restore the same state. */
const SKIPPED_IDS_MIN = 16_384;
const POSTPONED_RETRY_MS = 1000;

export interface RestoreOptions {
  readonly hub: Hub;
  readonly dispatchers: Dispatchers;
  readonly commands: DeviceQueues;
  readonly resumption: Omit<ResumptionOptions, 'sourceOf' | 'queues'>;
}

export function restoreSession(
  session: Session,
  records: StoredRecords,
  storage: SessionStorage,
  options: RestoreOptions,
): DurableSession {
  assert(session.subscriptions.size === 0, 'a session is restored before it handles a packet');
  const { dispatchers } = options;
  const stored = records.session.isPrepared ? withoutReplays(records) : records;
  const { delivery, received } = stored;
  // A crash forgets the newest QoS 1 packet IDs, and a client may still acknowledge them after it reconnects. If one
  // were reused at once, that acknowledgement would cause a receipt for another message.
  const skippedIds = session.writesReceipts
    ? SKIPPED_IDS_MIN + options.hub.random.below(2 * SKIPPED_IDS_MIN)
    : 0;
  // A stand-in has only its own messages in flight, and keeps their packet IDs.
  if (session.inFlight.size === 0)
    session.inFlight.restore(delivery.inFlight, (delivery.lastPacketId + skippedIds) & 0xffff);
  session.lostToRetention = delivery.lostToRetention ?? 0;
  session.hasUnknownLoss = delivery.hasUnknownLoss === true;
  session.perClient.hasUnknownSkips = delivery.hasUnreportedSkips === true;
  session.passedStamp = delivery.checkpoint?.passedStamp;
  if (session.forwarder) session.forwarder.interruptedStamp = stored.session.interruptedStamp;
  // Also without subscriptions, because the client may subscribe before the resends are complete.
  if (delivery.inFlight.length > 0) session.lag?.pause();
  // Restoring the cursors already searches the backlog, which includes commands for a subscription at QoS 0.
  session.commands = options.commands.attach(session, stored);
  const truncated = dispatchers.restore(
    session,
    stored.subscriptions,
    ownCursors(delivery),
    stored.snapshot,
    stored.ended,
  );
  const cursors = new CursorChanges(
    dispatchers.cursorSources,
    session,
    stored.baseId,
    delivery.cursors ?? [],
    stored.snapshot && delivery.checkpoint,
  );
  for (const source of truncated) cursors.markMoved(source);
  const durable = new DurableSession(session, stored, cursors, storage, options);
  session.durable = durable;
  storage.connectedSessions.add(durable);
  for (const { packetId } of received.publishes) session.received.set(packetId, 'stored');
  void catchUp(session, stored, options); // never rejects
  return durable;
}

/** A replay ends with the session that asked for it. */
function withoutReplays(records: StoredRecords): StoredRecords {
  const { replayEnds, ...delivery } = records.delivery;
  if (replayEnds === undefined) return records;
  const cursors = byTopicPartition(allCursors(records));
  const ahead = replayEnds.filter((end) => end.offset > (cursors.get(topicPartitionKey(end))?.offset ?? 0));
  return {
    ...records,
    delivery: { ...delivery, cursors: mergePositions(delivery.cursors ?? [], ahead) },
  };
}

async function catchUp(session: Session, stored: StoredRecords, options: RestoreOptions): Promise<void> {
  const { resumption, dispatchers } = options;
  try {
    const sourceOf = dispatchers.sourceOf.bind(dispatchers);
    const resendOptions = { sourceOf, queues: dispatchers.queues, ...resumption };
    const preparing = session.commands?.prepare();
    if (preparing !== undefined) await preparing;
    let postponed = await resendInFlight(session, stored.delivery.inFlight, resendOptions);
    while (postponed.entries.length > 0 && !session.closed) {
      session.commands?.start();
      session.lag?.start(postponed.partitions);
      session.onUnblocked();
      await delay(options.hub.clock, POSTPONED_RETRY_MS);
      if (session.closed) return;
      postponed = await resendInFlight(session, postponed.entries, resendOptions);
    }
  } catch (error) {
    options.hub.log.error('mqtt-resumption-failed', { clientId: session.clientId, error });
  }
  if (session.closed) return;
  session.commands?.start();
  session.lag?.start();
}
