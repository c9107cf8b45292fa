// Finds the offsets that the configured bridges and sinks have yet to forward, whichever node runs them.

import type { ForwarderName, Hub, MessagingDirectory, SinkAdmin } from '../../../protocols/port/index.ts';
import type { LogIdentity } from '../../../storage/base/log-types.ts';
import type { BrokerConfig } from '../../config/broker-config.ts';
import { matchesAny } from '../../features/sinks/sources.ts';

/** A bridge or sink as one node knows it. It is sent to peers. */
export interface Forwarder extends ForwarderName {
  /** The names and prefixes of the topics that it may read. */
  readonly topics: readonly string[];
  /** The first offset that it needs, by {@link logKey}. Absent unless the node runs it. */
  readonly offsets?: Readonly<Record<string, number>>;
}

export interface ForwarderAdmins {
  messaging(): MessagingDirectory | undefined;
  sinks(): SinkAdmin | undefined;
}

export const logKey = ({ topicId, partition }: LogIdentity): string => `${topicId}/${partition}`;

export function configuredForwarders({ mqtt: { bridges = [] }, sinks = [] }: BrokerConfig): Forwarder[] {
  return [
    ...bridges
      .filter(({ filters }) => filters.out.length > 0)
      .map(({ name }): Forwarder => ({ kind: 'bridge', name, topics: ['*'] })),
    ...sinks.map(({ name, topics }): Forwarder => ({ kind: 'sink', name, topics })),
  ];
}

/** Adds the offsets if this node runs the forwarder. */
export async function withOffsets(forwarder: Forwarder, admins: ForwarderAdmins): Promise<Forwarder> {
  const { kind, name } = forwarder;
  const positions =
    kind === 'sink' ? admins.sinks()?.positions(name) : await admins.messaging()?.bridges.backlog(name);
  if (positions === undefined) return forwarder;
  const offsets: Record<string, number> = {};
  for (const { partition, offset } of positions)
    offsets[logKey(partition)] = Math.min(offset, offsets[logKey(partition)] ?? offset);
  return { ...forwarder, offsets };
}

/**
 * The first offset that one forwarder needs in a log, or infinity. While no node runs it, that is the whole log.
 * @param reports the forwarder as each node knows it. Two nodes can run it during a failover.
 */
export function neededOffset(hub: Hub, reports: readonly Forwarder[], log: LogIdentity): number {
  const running = reports.flatMap(({ offsets }) => (offsets ? [offsets] : []));
  if (running.length > 0)
    return Math.min(...running.map((offsets) => offsets[logKey(log)] ?? Number.POSITIVE_INFINITY));
  const topic = hub.topics.getById(log.topicId)?.name ?? '';
  return reports.some(({ topics }) => matchesAny(topics, topic)) ? 0 : Number.POSITIVE_INFINITY;
}
