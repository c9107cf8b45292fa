// Finds the records that a bridge's local session may still send, whether or not it is connected.
import type { BridgePosition } from '../../port/index.ts';
import type { BridgeHost } from './local-session.ts';

/** Undefined until the session exists. Rejects if it cannot be read. */
export async function readBacklog(
  { context: { hub, sessions, clients }, subscribers }: BridgeHost,
  clientId: string,
): Promise<BridgePosition[] | undefined> {
  await sessions.settled(clientId);
  const view = await subscribers.read(clientId);
  if (view === undefined) return undefined;
  // Read last, because a message that has left the queue meanwhile is in flight.
  const durable = clients.get(clientId)?.session?.durable;
  const inFlight = durable ? [...durable.sentPositions.values()] : (await sessions.peek(clientId))?.inFlight;
  return [
    // An offline session's cursor also stays before the records that its filters exclude.
    ...view.positions.map(({ partition, offset }) => {
      const mayHaveQueued = view.queuedIsEstimate || view.queuedByPartition.has(partition);
      return { partition, offset: mayHaveQueued ? offset : Math.max(offset, partition.highWatermark) };
    }),
    ...(inFlight ?? []).flatMap(({ topicId, partition, offset }) => {
      const log = hub.topics.getById(topicId)?.partitions[partition];
      return log === undefined ? [] : { partition: log, offset };
    }),
  ];
}
