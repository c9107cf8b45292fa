// Broker addresses for a client: the listener's advertised address, or else the one that the client connected to.

import type { Endpoint } from '../../port/index.ts';
import type { Call } from '../api.ts';

export function endpointOf(call: Call, nodeId: number): Endpoint {
  return call.kafka.hub.cluster.endpoint(nodeId, call.principal.listener) ?? call.localEndpoint;
}

export interface Broker {
  readonly nodeId: number;
  readonly host: string;
  readonly port: number;
  readonly rack: string | null;
}

export function brokers(call: Call): Broker[] {
  return call.kafka.hub.cluster.nodes().map(({ nodeId, rack }) => ({
    nodeId,
    ...endpointOf(call, nodeId),
    rack: rack ?? null,
  }));
}
