// The handshake. The connecting node sends a Hello, and the other answers with its own Hello or a ConnectFailure.
import * as z from 'zod';
import type { ConnectFailure } from './peer-network.ts';
import type { PeerSocket } from './transport.ts';

/** The peer protocol versions that this release supports. */
export const VERSIONS = { min: 1, max: 1 } as const;

const helloSchema = z.object({
  clusterId: z.string(),
  nodeId: z.int().min(0),
  brokerEpoch: z.int().min(0),
  versions: z.object({ min: z.int(), max: z.int() }),
  /** The node that the sender expects to have reached. */
  recipientId: z.int().min(0),
  service: z.string(),
});

const refusalSchema = z.object({ failed: z.enum(['rejected', 'unavailable']), message: z.string() });

export type Hello = z.output<typeof helloSchema>;

export function parseRefusal(message: unknown): ConnectFailure | undefined {
  return refusalSchema.safeParse(message).data;
}

export function checkHello(
  message: unknown,
  self: Pick<Hello, 'clusterId' | 'nodeId'>,
  socket: Pick<PeerSocket, 'mayBeNode'>,
): Hello | ConnectFailure {
  const hello = helloSchema.safeParse(message).data;
  if (hello === undefined) return rejected('the first frame is not a valid Hello');
  const { clusterId, nodeId, versions, recipientId } = hello;
  if (!socket.mayBeNode(nodeId))
    return rejected(
      `the certificate of node ${nodeId} lacks the URI polylog://<cluster name>/node/${nodeId}`,
    );
  if (clusterId !== self.clusterId)
    return rejected(
      `node ${nodeId} has cluster ID ${clusterId}, but node ${self.nodeId} has ${self.clusterId}`,
    );
  if (versions.min > VERSIONS.max || versions.max < VERSIONS.min) {
    return rejected(
      `node ${nodeId} supports peer protocol versions ${versions.min} to ${versions.max}, but node ${self.nodeId} supports ${VERSIONS.min} to ${VERSIONS.max}`,
    );
  }
  if (recipientId !== self.nodeId)
    return rejected(`the advertised address of node ${recipientId} leads to node ${self.nodeId}`);
  return hello;
}

export function rejected(message: string): ConnectFailure {
  return { failed: 'rejected', message };
}

export function unavailable(message: string): ConnectFailure {
  return { failed: 'unavailable', message };
}
