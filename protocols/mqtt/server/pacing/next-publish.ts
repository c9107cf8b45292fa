import type { Partition } from '../../../port/index.ts';
import type { ConnectedClient } from '../../client.ts';

/** Orders the client's next append, which must follow synchronously, after its earlier publishes. */
export function orderNextPublish(client: ConnectedClient, partition: Partition): void {
  const { lastPublishedTo } = client.session;
  const { arrivals, cluster } = client.context.hub;
  if (partition !== lastPublishedTo) arrivals.advance();
  cluster.multiNode?.dataPlane.orderNext(
    client,
    partition,
    client.publishes.isEmpty ? undefined : lastPublishedTo,
  );
}
