import { allowsFeature, type Feature, UPGRADE_ADVICE } from '../../../protocols/cluster/feature-level.ts';
import type { Hub } from '../../../protocols/port/index.ts';
import { AdminError } from './errors.ts';

/** @throws AdminError `conflict` while the cluster's feature level is too low for the action */
export function requireFeature({ cluster }: Hub, feature: Feature, action: string): void {
  if (!allowsFeature(cluster, feature))
    throw new AdminError('conflict', `${action} needs a higher feature level`, { hint: UPGRADE_ADVICE });
}
