// The layout is the part of the metadata that describes the logs: topics, partitions, nodes and counters.
import type { MetaChange } from '../../../storage/index.ts';
import { CATALOG_KEY, CLUSTER_KEY } from '../metadata/cluster-records.ts';

export const isLayoutKey = (key: string): boolean => /^(?:topic|partition|deleted|node|counter)\//.test(key);

/**
 * The revision of the latest write to the layout. Other users of etcd cannot advance it. It never decreases, because
 * every transaction that deletes a layout key also writes the catalog.
 */
export function layoutRevisionOf(entries: readonly MetaChange[]): number {
  let latest = 0;
  for (const { key, value, revision } of entries) {
    if (value !== undefined && (isLayoutKey(key) || key === CATALOG_KEY || key === CLUSTER_KEY))
      latest = Math.max(latest, revision);
  }
  return latest;
}
