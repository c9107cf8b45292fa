import { onTestFinished } from 'vitest';
import type { Clock, Endpoint } from '../../../../protocols/port/index.ts';
import { openPeerNetwork } from '../../../../src/cluster/peers/network.ts';
import type { PeerTransport } from '../../../../src/cluster/peers/transport.ts';
import { recordingLogger } from '../../../helpers/hub.ts';

/** Nodes that know each other's addresses. Each has broker epoch 10 × its ID, and an `echo` method and service. */
export function peerGroup(clock: Clock) {
  const addresses = new Map<number, Endpoint>();
  const logged: string[] = [];
  const start = async (nodeId: number, transport: PeerTransport, clusterId = 'ours') => {
    const directory = { clusterId, nodeId, addressOf: (id: number) => addresses.get(id) };
    const network = await openPeerNetwork({ transport, directory, clock, log: recordingLogger(logged) });
    onTestFinished(() => network.close());
    addresses.set(nodeId, network.address);
    network.setBrokerEpoch(10 * nodeId);
    network.handle('echo', (request, from) => ({ request, from }));
    network.accept('echo', (channel) =>
      channel.listen(
        (message, payload) => channel.send(message, [payload]),
        () => {},
      ),
    );
    return network;
  };
  return { addresses, logged, start };
}
