import type { Hub, Partition } from '../../port/index.ts';

/**
 * Orders the next append, which must follow synchronously, after its sender's earlier publishes.
 * @param previous the partition of the last one, if that is another partition and may not have committed it
 */
export function orderNextPublish(hub: Hub, previous: Partition | undefined): void {
  hub.arrivals.advance();
  if (previous !== undefined) hub.cluster.multiNode?.dataPlane.orderNextAfter(previous);
}
