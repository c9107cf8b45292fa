// Broker addresses for a client, on the listener that it uses.

import type { Endpoint } from '../../port/index.ts';
import type { Call } from '../api.ts';

/** Undefined if another node lacks the listener. This node falls back to the address that the client connected to. */
function endpointOf(call: Call, nodeId: number): Endpoint | undefined {
  const { cluster } = call.kafka.hub;
  const advertised = cluster.endpoint(nodeId, call.principal.listener);
  return advertised ?? (nodeId === cluster.nodeId ? call.localEndpoint : undefined);
}

export interface Broker {
  readonly nodeId: number;
  readonly host: string;
  readonly port: number;
  readonly rack: string | null;
}

/** The live nodes that the client can reach. */
export function brokers(call: Call): Broker[] {
  return call.kafka.hub.cluster.nodes().flatMap(({ nodeId, rack }) => {
    const endpoint = endpointOf(call, nodeId);
    return endpoint === undefined ? [] : [{ nodeId, ...endpoint, rack: rack ?? null }];
  });
}

export function brokerIds(call: Call): ReadonlySet<number> {
  return new Set(brokers(call).map(({ nodeId }) => nodeId));
}

/**
 * Whether `nodeId` is this node, and may have been replaced without learning by whom. The handler must then close the
 * connection instead of naming it: clients repeat a lookup on an open connection, and would never find the successor.
 * A connection's first request gets a retriable error instead, because franz-go takes a close there for a missing login
 * and fails its buffered records.
 */
export function isIsolatedSelf(call: Call, nodeId: number | undefined): boolean {
  const { cluster } = call.kafka.hub;
  return nodeId === cluster.nodeId && cluster.multiNode?.isIsolated() === true;
}

/** The node for admin requests. Any node serves them, so this one stands in for an unreachable controller. */
export function controllerId(call: Call): number {
  const { cluster } = call.kafka.hub;
  const controller = cluster.controller();
  return brokerIds(call).has(controller) ? controller : cluster.nodeId;
}
