// Collects the heaviest writers of all nodes, because a client of one node also fills the disks of the others.
import type { HeavyWriter, Hub } from '../../../protocols/port/index.ts';
import { WRITERS_MAX } from './write-samples.ts';

const METHOD = 'quotas.heaviest-writers';
const TIMEOUT_MS = 1000;

export interface LocatedWriter extends HeavyWriter {
  /** In a cluster, the node to which the client has written. */
  readonly nodeId?: number;
}

export function serveHeaviestWriters({ cluster, quotas }: Hub): void {
  cluster.multiNode?.peers.handle(METHOD, () => quotas.heaviestWriters());
}

/** Highest rate first. Omits the clients of a node that is unreachable. */
export async function heaviestWriters({ cluster, quotas }: Hub): Promise<readonly LocatedWriter[]> {
  const peers = cluster.multiNode?.peers;
  if (peers === undefined) return quotas.heaviestWriters();
  const lists = await Promise.all(
    cluster.nodes().map(async ({ nodeId }) => {
      const result = await peers.request<null, HeavyWriter[]>(nodeId, METHOD, null, TIMEOUT_MS);
      return result.failed === undefined ? result.reply.map((writer) => ({ ...writer, nodeId })) : [];
    }),
  );
  return lists
    .flat()
    .sort((left, right) => right.bytes / right.periodMs - left.bytes / left.periodMs)
    .slice(0, WRITERS_MAX);
}
