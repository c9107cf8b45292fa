// Finds live nodes that advertise the same Kafka address, which usually comes from a copied configuration file.
import { formatAddress, isSameAddress } from '../../config/address.ts';
import type { AdminTarget } from '../http/target.ts';

export function* sharedAddressProblems(target: AdminTarget): Generator<string> {
  const { cluster } = target.hub;
  for (const { name, protocol } of target.listeners()) {
    if (protocol !== 'kafka') continue;
    const endpoints = cluster.nodes().flatMap(({ nodeId }) => {
      const endpoint = cluster.endpoint(nodeId, name);
      return endpoint === undefined ? [] : { nodeId, ...endpoint };
    });
    for (const endpoint of endpoints) {
      const first = endpoints.find((other) => isSameAddress(other, endpoint))!;
      if (first === endpoint) continue;
      yield `nodes ${first.nodeId} and ${endpoint.nodeId} both advertise ${formatAddress(first)}, so Kafka clients cannot reach some partitions; give each node its own listener.${name}.advertised`;
    }
  }
}
