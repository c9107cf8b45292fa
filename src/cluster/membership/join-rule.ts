// The releases beside which a node may run. A running cluster upgrades from one release only, but a stopped cluster or
// an etcd snapshot of any release opens, because the first node raises its feature level.
import { FEATURE_LEVEL_MIN } from '../../../protocols/cluster/feature-level.ts';
import type { ClusterStore } from '../etcd/cluster-store.ts';
import {
  CATALOG_KEY,
  CLUSTER_KEY,
  ClusterError,
  type ClusterRecord,
  cachedFeatureLevel,
  type NodeRecord,
  nodeKey,
  unchanged,
} from '../metadata/cluster-records.ts';
import { type NodeContext, waitForMetadata } from '../metadata/context.ts';
import { liveKey } from '../metadata/records.ts';
import { LEASE_EXPIRY_MARGIN_MS } from './admission.ts';

/** The oldest release from which a running cluster upgrades. */
const OLDEST_PEER_RELEASE = '0.12.0';
const STOP_ADVICE = 'or stop all nodes and then start them with this release';

/**
 * Changes nothing. Waits for the leases of nodes that have crashed, or that were live when a snapshot was taken.
 * @throws ClusterError if the live nodes prevent this one from joining
 */
export async function checkJoinRule(
  context: Pick<NodeContext, 'nodeId' | 'metadata' | 'clock'>,
  leaseTtlMs: number,
): Promise<void> {
  const find = () => findObstacle(context.metadata, context.nodeId);
  await waitForMetadata(context, () => find() === undefined, leaseTtlMs + 2 * LEASE_EXPIRY_MARGIN_MS);
  const obstacle = find();
  if (obstacle !== undefined) throw new ClusterError(obstacle);
}

/**
 * Raises a lower feature level to the minimum. Call after every other check that can refuse the node.
 * @throws ClusterError if a node that prevents this has become live since {@link checkJoinRule}
 */
export async function raiseToMinimumLevel({ nodeId, metadata, view, log }: NodeContext): Promise<void> {
  for (;;) {
    const obstacle = findObstacle(metadata, nodeId);
    if (obstacle !== undefined) throw new ClusterError(obstacle);
    const { value, revision } = metadata.cached(CLUSTER_KEY)!;
    const cluster = value as ClusterRecord;
    if (cluster.featureLevel >= FEATURE_LEVEL_MIN) return;
    const result = await metadata.settle({
      if: [
        unchanged(CLUSTER_KEY, revision),
        // A new member changes the catalog before it becomes live.
        unchanged(CATALOG_KEY, view.catalogRevision),
        ...[...view.nodes.keys()].map((id) => unchanged(liveKey(id), view.live.get(id))),
      ],
      put: [{ key: CLUSTER_KEY, value: { ...cluster, featureLevel: FEATURE_LEVEL_MIN } }],
    });
    if (result.outcome === 'unknown') throw result.cause;
    // A refusal can mean that an earlier attempt applied.
    if (cachedFeatureLevel(metadata) >= FEATURE_LEVEL_MIN)
      log.warn('feature-level-raised', {
        from: cluster.featureLevel,
        to: FEATURE_LEVEL_MIN,
        effect: 'this prevents a downgrade to a release with a lower level',
      });
  }
}

function findObstacle(metadata: ClusterStore, nodeId: number): string | undefined {
  const others = metadata
    .cachedList('live/')
    .map(({ key }) => Number(key.split('/')[1]))
    .filter((id) => id !== nodeId)
    .sort((left, right) => left - right);
  const older = others.filter((id) =>
    isTooOld(metadata.cached(nodeKey(id))?.value as NodeRecord | undefined),
  );
  if (older.length > 0)
    return `these nodes run a release before ${OLDEST_PEER_RELEASE}: ${older.join(', ')}; upgrade every node to ${OLDEST_PEER_RELEASE} and run \`polylog cluster upgrade\` first, ${STOP_ADVICE}`;
  const level = cachedFeatureLevel(metadata);
  if (level >= FEATURE_LEVEL_MIN || others.length === 0) return undefined;
  return `the running cluster has feature level ${level}, but this release needs ${FEATURE_LEVEL_MIN}; run \`polylog cluster upgrade\` while every node runs ${OLDEST_PEER_RELEASE}, ${STOP_ADVICE}`;
}

const isTooOld = (node: NodeRecord | undefined): boolean =>
  node !== undefined && node.featureLevel < FEATURE_LEVEL_MIN;
