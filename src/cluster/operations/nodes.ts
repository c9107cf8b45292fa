// Decides whether a node can be drained or removed, and whether the cluster can be upgraded.
import type { OperationRefusal } from '../../../protocols/port/index.ts';
import type { MetaTransaction } from '../../../storage/index.ts';
import {
  CATALOG_KEY,
  CATALOG_WRITE,
  CLUSTER_KEY,
  type ClusterRecord,
  nodeKey,
  unchanged,
} from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import { liveKey } from '../metadata/records.ts';
import { isAvailable, type MetadataView } from '../metadata/view.ts';
import { refuse, someNames } from './changes.ts';
import { targetOf } from './moves.ts';

const unknownNode = (nodeId: number) => refuse('not-found', `node ${nodeId} is not in the cluster`);

const nodeGuards = ({ nodes }: MetadataView) =>
  [...nodes].map(([nodeId, { revision }]) => unchanged(nodeKey(nodeId), revision));

export function checkDrain(view: MetadataView, nodeId: number): OperationRefusal | undefined {
  const countOthers = (nodeIds: readonly number[]) =>
    nodeIds.filter((id) => id !== nodeId && isAvailable(view, id)).length;
  if (countOthers([...view.live.keys()]) === 0)
    return refuse(
      'unsafe',
      `node ${nodeId} is the last available node; start or undrain another, or use --force`,
    );
  if (view.isSharedVolume) return undefined;
  const endangered = [...view.allPartitions()].filter(({ record }) => {
    const target = targetOf(record);
    const isNeededNow = record.replicas.includes(nodeId) && countOthers(record.isr) < record.minIsr;
    const isNeededAfterMove = target.includes(nodeId) && countOthers(target) < record.minIsr;
    return isNeededNow || isNeededAfterMove;
  });
  if (endangered.length === 0) return undefined;
  return refuse(
    'unsafe',
    `without node ${nodeId}, ${someNames(endangered)} would be below min.insync.replicas; wait for the other replicas, move the partitions, or use --force`,
  );
}

/** Guards every node's record, so that the drain cannot rely on a node that has begun to stop. */
export function setDraining(
  view: MetadataView,
  nodeId: number,
  draining: boolean,
): MetaTransaction | OperationRefusal {
  const node = view.nodes.get(nodeId)?.value;
  if (node === undefined) return unknownNode(nodeId);
  return { if: nodeGuards(view), put: [{ key: nodeKey(nodeId), value: { ...node, draining } }] };
}

export function decideRemoval(view: MetadataView, nodeId: number): MetaTransaction | OperationRefusal {
  if (!view.nodes.has(nodeId)) return unknownNode(nodeId);
  const held = [...view.allPartitions()].filter(({ record }) => record.replicas.includes(nodeId));
  if (held.length > 0 && !view.isSharedVolume)
    return refuse(
      'unsafe',
      `node ${nodeId} has replicas of ${someNames(held)}; move them with \`polylog partitions rebalance --exclude ${nodeId}\``,
    );
  if (view.live.has(nodeId))
    return refuse('unsafe', `node ${nodeId} is running and would join again; stop it first`);
  return {
    if: [
      ...nodeGuards(view),
      unchanged(liveKey(nodeId), undefined),
      unchanged(CATALOG_KEY, view.catalogRevision),
    ],
    put: [CATALOG_WRITE],
    delete: [nodeKey(nodeId)],
  };
}

export function featureLevels({ view, metadata }: NodeContext): { from: number; to: number } {
  const from = (metadata.cached(CLUSTER_KEY)!.value as ClusterRecord).featureLevel;
  return { from, to: Math.max(from, ...[...view.nodes.values()].map(({ value }) => value.featureLevel)) };
}

export function decideUpgrade(
  { view, metadata }: NodeContext,
  featureLevel: number,
): MetaTransaction | OperationRefusal {
  const older = [...view.nodes]
    .filter(([, { value }]) => value.featureLevel < featureLevel)
    .map(([nodeId]) => nodeId);
  if (older.length > 0)
    return refuse(
      'unsafe',
      `these nodes do not support feature level ${featureLevel}: ${older.join(', ')}; upgrade or remove them first`,
    );
  const { value, revision } = metadata.cached(CLUSTER_KEY)!;
  return {
    if: [...nodeGuards(view), unchanged(CLUSTER_KEY, revision)],
    put: [{ key: CLUSTER_KEY, value: { ...(value as ClusterRecord), featureLevel } }],
  };
}
