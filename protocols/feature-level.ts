import type { Cluster } from './port/index.ts';

/** Whether the features of level 3 must wait for `polylog cluster upgrade`. Always false on a single node. */
export function awaitsUpgrade({ multiNode }: Cluster): boolean {
  return multiNode !== undefined && multiNode.featureLevel() < 3;
}
