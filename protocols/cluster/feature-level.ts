// A cluster upgrades node by node. A feature that older nodes would mishandle stays off until `polylog cluster upgrade`
// has raised the cluster's feature level, which it does only when every member supports the new level.

import type { Cluster } from '../port/index.ts';

/** The highest level of metadata and peer formats that this release supports. */
export const FEATURE_LEVEL = 11;

/** The lowest level at which a node runs. Its features need no gate. */
export const FEATURE_LEVEL_MIN = 10;

/** The level that each later feature needs. A released row never changes. */
export const FEATURE_LEVELS = {
  /** The fields `lost` of a queue and `givenUp` of a sink. An older node refuses a view that has them. */
  'lasting-losses': 10,
  /** An older node would run a paused sink. */
  'sink-pause': 10,
  /** An older node refuses these fields of queues and sinks, and would dismiss all records instead of the named ones. */
  'failure-details': 10,
  /** An older node cannot complete a QoS 2 exchange in a bridge's local session. */
  'bridge-qos-2': 10,
  /** An older node would deliver a command that `mqtt.keep_commands` has expired. */
  'kept-lifetime': 10,
  /** An older node refuses a device view with `removedAtMs`, and replays a former device's messages to its successor. */
  'former-devices': 10,
  /** An older coordinator would let a connection with an empty client ID displace its device. */
  'stand-ins': 10,
  /** An older node ignores a rule with `{device}`, keeps a removed device's customer, and refuses a view that has one. */
  customers: 10,
  /** An older node would keep its copies of an erased device's records. */
  erasure: 10,
} as const satisfies Record<string, 10 | typeof FEATURE_LEVEL>;

export type Feature = keyof typeof FEATURE_LEVELS;

export const levelAllows = (level: number, feature: Feature): boolean => level >= FEATURE_LEVELS[feature];

/** False while the feature must wait for `polylog cluster upgrade`. Always true on a single node. */
export function allowsFeature({ multiNode }: Pick<Cluster, 'multiNode'>, feature: Feature): boolean {
  return multiNode === undefined || levelAllows(multiNode.featureLevel(), feature);
}

/** Ends every message about a feature that needs a higher level. */
export const UPGRADE_ADVICE =
  'upgrade every node and run `polylog cluster upgrade`, which prevents a downgrade';
