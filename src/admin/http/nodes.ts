// Asks every node of a cluster, and reports those that do not respond.
import * as z from 'zod';
import type { Hub, Partition } from '../../../protocols/port/index.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';

export const REFRESH_METHOD = 'admin/refresh-metadata';
const NODE_TIMEOUT_MS = 3000;
const REFRESH_TIMEOUT_MS = 500;

export const unavailableNodesSchema = z.array(z.int()).optional().meta({
  description: 'Present if these nodes of a cluster did not respond, so that the result may be incomplete.',
});

export interface Coverage {
  readonly unavailableNodes?: number[];
}

export interface NodeReply<Reply> {
  readonly nodeId: number;
  readonly reply: Reply;
}

/** Calls a peer method on all other nodes. A node that is down, or replies with undefined, is unavailable. */
export async function askOtherNodes<Reply>(
  { cluster }: Hub,
  method: string,
  request: unknown,
): Promise<{ replies: NodeReply<Reply>[]; coverage: Coverage }> {
  const { multiNode } = cluster;
  const others = multiNode?.members().filter(({ nodeId }) => nodeId !== cluster.nodeId) ?? [];
  const results = await Promise.all(
    others.map(({ nodeId, state }) =>
      state === 'down'
        ? undefined
        : multiNode?.peers.request<unknown, Reply | undefined>(nodeId, method, request, NODE_TIMEOUT_MS),
    ),
  );
  const replies: NodeReply<Reply>[] = [];
  const unavailableNodes: number[] = [];
  for (const [index, { nodeId }] of others.entries()) {
    const result = results[index];
    const reply = result?.failed === undefined ? result?.reply : undefined;
    if (reply === undefined) unavailableNodes.push(nodeId);
    else replies.push({ nodeId, reply });
  }
  return { replies, coverage: unavailableNodes.length === 0 ? {} : { unavailableNodes } };
}

/**
 * Updates this node's metadata and offsets, and returns the partitions for which that failed. It gives up early, with
 * undefined, because the API must answer during an outage.
 */
export async function refreshView(
  { cluster, clock }: Hub,
  topic?: string,
): Promise<readonly Partition[] | undefined> {
  if (cluster.multiNode === undefined) return [];
  const stale = await withDeadline(
    clock,
    REFRESH_TIMEOUT_MS,
    cluster.multiNode.dataPlane.refreshOffsets(topic),
  );
  return stale === 'deadline' ? undefined : stale;
}

/** Like {@link refreshView}, without the offsets. */
export async function refreshMetadata({ cluster, clock }: Hub): Promise<void> {
  const refreshed = cluster.multiNode?.dataPlane.refreshScope({ partitions: [] });
  if (refreshed !== undefined) await withDeadline(clock, REFRESH_TIMEOUT_MS, refreshed);
}

/** Waits until every node that responds has applied the changes of the metadata so far. */
export async function refreshAllNodes(hub: Hub): Promise<void> {
  await askOtherNodes(hub, REFRESH_METHOD, {});
}
