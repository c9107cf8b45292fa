// A cluster upgrades node by node. A feature that older nodes would mishandle stays off until `polylog cluster upgrade`
// has raised the cluster's feature level, which it does only when every member supports the new level.

import type { Cluster } from '../port/index.ts';

/** The highest level of metadata and peer formats that this release supports. */
export const FEATURE_LEVEL = 10;

/** The level that each feature needs. A released row never changes. */
export const FEATURE_LEVELS = {
  'client-id-rules': 2,
  'user-generations': 2,

  /** Incomplete restore points, and the counters of the target's check in the backup status, which the nodes merge. */
  'backup-health': 5,
  /** The request with which a session's coordinator cancels its messages. */
  cancellation: 7,
  'delayed-delivery': 3,
  /** An older node would ignore a user's device mark, next password and removal, and drop them with its next write. */
  devices: 8,
  /** An older node would prepare sessions and clear statuses on the default topics. */
  'device-topics': 9,
  /** Forgetting a deleted user raises the generation of other users' connections, which an older node would refuse. */
  'forgotten-users': 4,
  /** Compressed segments and the volume pool in a node's data directory. */
  'format-features': 3,
  'login-service': 3,
  /** Mapping rules with `escape = "minimal"`, and downlink rules. */
  'mapping-layouts': 5,
  /** `{user}` in a rule's key, which an older node would leave empty. */
  'mapping-user-keys': 6,
  /** Segments that hold several leader epochs, in a node's data directory or on a shared volume. */
  'merged-epochs': 4,
  /** Version 3 of a session's record of inbound QoS 2 publishes. */
  'packet-id-bitmaps': 7,
  queues: 3,
  'queue-dismissal': 4,
  /** An older node would write no receipts, and let clients write to their topic. */
  receipts: 6,
  /** An older node would ignore `mqtt.receipts_for`. */
  'receipt-filters': 7,
  /** Every node announces new redirects to its peers. The live nodes' own levels decide, without `cluster upgrade`. */
  'redirect-announcements': 7,
  /** Every node indexes the redirects that it writes. */
  'redirect-index': 5,
  /** Schemas that an older node cannot parse, so that it would refuse the records of their topics. */
  'schema-extensions': 4,
  'schema-registry': 3,
  'schema-validation': 3,
  /** The peer requests with which one node takes a backup of the whole cluster. */
  'online-backup': 4,
  /** `[[schema_binding]]`, and the topic configs for the subject strategy and for writers that register. */
  'schema-bindings': 4,
  /** An older coordinator would store a shared checkpoint once per session, and never delete it. */
  'session-checkpoints': 5,
  sinks: 3,
  /** The fields `held` and `looped` in the list of sinks, which the nodes merge. */
  'sink-counters': 4,
  /** An older leader of `__mqtt_births` would not accept its records. */
  'sparkplug-births': 5,
  /** An older node would resume a session without the queued messages of its ended subscriptions. */
  'stored-remainders': 8,
  /** An older node cannot relay a session with the field `hasUnknownLoss`. */
  'unknown-losses': 7,
  'volume-pool': 3,

  /** Client IDs that depend on the prefix, short loop markers, and `held` and `takeovers` in the list of bridges. */
  'edge-bridges': 5,
  /** An older node would count a message's expiry and retention from the publisher's timestamp. */
  'mqtt-timestamps': 5,
} as const satisfies Record<string, 2 | 3 | 4 | 5 | 6 | 7 | 8 | 9 | typeof FEATURE_LEVEL>;

export type Feature = keyof typeof FEATURE_LEVELS;

export const levelAllows = (level: number, feature: Feature): boolean => level >= FEATURE_LEVELS[feature];

/** False while the feature must wait for `polylog cluster upgrade`. Always true on a single node. */
export function allowsFeature({ multiNode }: Pick<Cluster, 'multiNode'>, feature: Feature): boolean {
  return multiNode === undefined || levelAllows(multiNode.featureLevel(), feature);
}

/** Ends every message about a feature that needs a higher level. */
export const UPGRADE_ADVICE =
  'upgrade every node and run `polylog cluster upgrade`, which prevents a downgrade';
