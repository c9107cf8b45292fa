// Reads and moves the position of a bridge's local session while it is connected.
import type { BridgePosition } from '../../port/index.ts';
import type { Dispatchers } from '../delivery/dispatch/dispatchers.ts';
import { AWAIT } from '../sessions/live/in-flight.ts';
import type { Session } from '../sessions/live/session.ts';
import { topicPartitionKey } from '../sessions/state-records/log-positions.ts';

/** The messages in flight, except those at QoS 2 that only await PUBCOMP. */
function unreceived({ durable, inFlight }: Session) {
  return [...durable!.sentPositions].filter(([packetId]) => inFlight.get(packetId) !== AWAIT.PUBCOMP);
}

/** Lowers each cursor to the partition's first message in flight, which the remote broker has yet to acknowledge. */
export function includeInFlight(session: Session, cursors: readonly BridgePosition[]): BridgePosition[] {
  const firstOffsets = new Map<string, number>();
  for (const [, sent] of unreceived(session)) {
    const key = topicPartitionKey(sent);
    firstOffsets.set(key, Math.min(sent.offset, firstOffsets.get(key) ?? sent.offset));
  }
  return cursors.map(({ partition, offset }) => ({
    partition,
    offset: Math.min(offset, firstOffsets.get(topicPartitionKey(partition)) ?? offset),
  }));
}

/** Moves the cursors past the records that the log no longer has, so that those do not count as lost. */
export function skipDeleted(session: Session): void {
  for (const { source, offset } of session.lag!.queueCursors()) {
    if (offset >= source.partition.logStartOffset) continue;
    session.lag!.moveCursor(source, source.partition.logStartOffset);
    session.noteSkipped(source);
  }
}

/** The session's next write stores the new cursors. Delivery stays paused until it connects again. */
export function moveCursors(
  dispatchers: Dispatchers,
  session: Session,
  positions: readonly BridgePosition[],
): void {
  const durable = session.durable!;
  for (const { partition, offset } of positions) {
    const source = dispatchers.sourceOf(partition);
    if (source === undefined) continue;
    session.lag!.moveCursor(source, offset);
    session.noteSkipped(source);
    // A reset also reaches the records that are older than a filter.
    for (const { starts } of session.subscriptions.values()) starts.delete(source);
  }
  const moved = new Set(positions.map(({ partition }) => topicPartitionKey(partition)));
  for (const [packetId, sent] of unreceived(session))
    if (moved.has(topicPartitionKey(sent))) session.abandon(packetId);
  durable.recordSubscribed([...session.subscriptions.keys()]);
}
