// A cluster upgrades node by node. A feature that older nodes would mishandle stays off until `polylog cluster upgrade`
// has raised the cluster's feature level, which it does only when every member supports the new level.

import type { Cluster } from '../port/index.ts';

/** The highest level of metadata and peer formats that this release supports. */
export const FEATURE_LEVEL = 12;

/** The lowest level at which a node runs. Its features need no gate. */
export const FEATURE_LEVEL_MIN = 11;

/** The level that each later feature needs, with a comment on what an older node would do. */
export const FEATURE_LEVELS = {
  /** An older node refuses a backup's status with `oldestPointTimeMs`. */
  'oldest-point': 12,
  /** An older node refuses a device list with the warning `silent` or a last message, and cannot order by that. */
  'device-activity': 12,
  /** An older node refuses a sink's view with `files`. */
  'sink-file-times': 12,
  /** An older node gives every user with a slash a customer, so a client would get another session and group on each node. */
  'optional-customers': 12,
} as const satisfies Record<string, typeof FEATURE_LEVEL>;

export type Feature = keyof typeof FEATURE_LEVELS;

/** False while the feature must wait for `polylog cluster upgrade`. Always true on a single node. */
export function allowsFeature({ multiNode }: Pick<Cluster, 'multiNode'>, feature: Feature): boolean {
  return multiNode === undefined || multiNode.featureLevel() >= FEATURE_LEVELS[feature];
}

/** Ends every message about a feature that needs a higher level. */
export const UPGRADE_ADVICE =
  'upgrade every node and run `polylog cluster upgrade`, which prevents a downgrade';
