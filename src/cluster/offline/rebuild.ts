// The parts of a recovery that replace a snapshot: the cluster record comes from the data directory, and the settings,
// access rules and quotas from the newest supplement to the layout.
import type { LayoutCopy } from '../../../storage/replica/index.ts';
import {
  ClusterError,
  type ClusterRecord,
  type CopyVersion,
  type RecoveryState,
} from '../metadata/cluster-records.ts';
import { checkClusterRecord, checkPrefixIsEmpty } from '../metadata/initialize.ts';
import type { PartitionRecord } from '../metadata/records.ts';
import type { OfflineContext } from './offline-context.ts';

export const NO_COPY: CopyVersion = { generation: 0, revision: 0 };

export function isNewer(left: CopyVersion, right: CopyVersion): boolean {
  return (left.generation - right.generation || left.revision - right.revision) > 0;
}

export function partitionsIn(copy: LayoutCopy | undefined): PartitionRecord[] {
  return (copy?.entries ?? []).flatMap(({ key, value }) =>
    key.startsWith('partition/') ? [value as PartitionRecord] : [],
  );
}

/** Returns the record with which a rebuild begins. @throws ClusterError */
export function rebuiltClusterRecord(
  { config, metadata }: OfflineContext,
  id: string,
  copy: LayoutCopy | undefined,
): ClusterRecord {
  const { dataDirectory, cluster } = config;
  checkPrefixIsEmpty(metadata, cluster.name);
  if (copy === undefined)
    throw new ClusterError(
      `cluster "${cluster.name}" does not exist in etcd, and ${dataDirectory} has no layout.json; begin on another node`,
    );
  // A copy can lack the supplement. The first start then raises the level.
  const isShared = partitionsIn(copy).some(({ activeEpoch }) => activeEpoch !== undefined);
  const { name = cluster.name, mode = isShared ? 'shared-volume' : 'replicated' } = copy.supplement ?? {};
  if (name !== cluster.name)
    throw new ClusterError(
      `${dataDirectory} belongs to cluster "${name}", but cluster.name is "${cluster.name}"`,
    );
  const recovery = { imported: NO_COPY, supplement: NO_COPY, started: [], surveyed: [] };
  const record = { id, mode, featureLevel: copy.supplement?.featureLevel ?? 1, recovery };
  checkClusterRecord(record, cluster);
  return record;
}

/** Whether the imported supplement is as recent as the imported layout. It is older if the newest copy had none. */
export function hasCurrentSupplement({ imported, supplement }: RecoveryState): boolean {
  return supplement !== undefined && !isNewer(imported, supplement);
}

/** Lists what a completed rebuild could not restore. */
export function describeLosses(state: RecoveryState): string[] {
  const losses = [
    'users and tokens created at run time; only the [[user]] sections can log in',
    'any change to topics, settings, access rules or quotas in the last seconds before all nodes crashed',
  ];
  if (hasCurrentSupplement(state)) return losses;
  return [
    ...losses,
    'access rules, including deny rules, and quotas created at run time; the nodes kept no copy, so check them before clients connect',
    "the rate limit of moves, and the cluster-wide settings, which now come from this node's file",
  ];
}
