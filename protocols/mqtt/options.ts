// Limits and timeouts of the MQTT front end. Most come from the `[mqtt]` configuration section.

import type { BridgeOptions } from '../port/index.ts';
import { type MemoryLimits, memoryLimits } from './limits/memory-limits.ts';
import type { CopiedHeaders } from './mapping/mappings.ts';
import type { MappingRule } from './mapping/rule.ts';

export interface MqttOptions extends MemoryLimits {
  /** Mapping rules in priority order, already validated by mapping/conflicts.ts. */
  readonly mappings: readonly MappingRule[];
  readonly bridges: readonly BridgeOptions[];
  readonly copiedHeaders: CopiedHeaders;
  /** Applies to forbidden wills, and to forbidden publishes in MQTT 3, which has no negative acknowledgement. */
  readonly deniedAction: 'disconnect' | 'drop';
  /** Largest accepted packet, including the fixed header. Advertised in CONNACK (section 3.2.2.3.6). */
  readonly packetBytesMax: number;
  /**
   * Keep Alive imposed on MQTT 5 clients that request a longer one or disable it (section 3.2.2.3.14); 0 = no limit.
   */
  readonly keepaliveMaxSeconds: number;
  /** Inbound QoS 1 and 2 publishes per connection awaiting storage or PUBREL (section 3.2.2.3.3). */
  readonly receiveMaximum: number;
  /** Outbound in-flight messages per client. Caps the client's Receive Maximum. */
  readonly inflightMax: number;
  /** Caps the Session Expiry Interval; 0xffffffff = never expires. */
  readonly sessionExpiryMaxSeconds: number;
  /** Maximum number of persistent sessions, connected or offline; 0 = no limit. */
  readonly sessionsMax: number;
  /** Size and age limits of a session's backlog. The oldest messages are skipped; 0 = no limit. */
  readonly queueCountMax: number;
  readonly queueAgeMaxMs: number;
  /** Lag after which a connected client loses QoS 0 messages of busy topics; 0 = no limit. */
  readonly qos0LagMaxMs: number;
  /** Inbound topic aliases per client (section 3.2.2.3.8). */
  readonly topicAliasMaximum: number;
  readonly subscriptionsMax: number;
  readonly sharedGroupsMax: number;
  readonly retainedCountMax: number;
  /** Maximum bytes of payload and properties per retained message. */
  readonly retainedSizeMax: number;
  /** Size of the LRU cache of retained messages. */
  readonly retainedCacheBytesMax: number;
  /** Maximum number of levels in a topic name or filter. */
  readonly topicLevelsMax: number;
  /** Maximum bytes in a topic name or filter. The protocol limit is 65,535. */
  readonly topicBytesMax: number;
  /** Maximum number of `+` and `#` wildcards in one filter. */
  readonly wildcardsMax: number;
  /** User properties per message: their count, and the total bytes of names and values. */
  readonly userPropertiesMax: number;
  readonly userPropertyBytesMax: number;
  /** Maximum number of connections from one IP address; 0 = no limit. */
  readonly connectionsPerAddressMax: number;
  /** Publishes per second above which a client is throttled; 0 = no limit. */
  readonly publishRateMax: number;
  /** Update interval of `$SYS/broker/…`; 0 disables these topics. */
  readonly sysIntervalMs: number;
  /** Size limit and deadline for CONNECT, which arrives before authentication. */
  readonly connectBytesMax: number;
  readonly connectTimeoutMs: number;
  readonly clientIdBytesMax: number;
  /** Packet bytes awaiting storage, per connection, above which reading pauses. */
  readonly unstoredBytesMax: number;
  /** Pending output above which message delivery to a client pauses. */
  readonly outputBytesMax: number;
  /** Pending output above which reading from a client pauses. Bounds unread responses. */
  readonly unreadBytesMax: number;
  /** Maximum bytes per log read when delivering to subscribers. */
  readonly followBytesMax: number;
  /** Time allowed for a client to read the final packet before its socket is destroyed. */
  readonly closeTimeoutMs: number;
}

export const DEFAULT_OPTIONS: MqttOptions = {
  ...memoryLimits({ totalBytes: 8 * 1024 ** 3, heapBytes: 4 * 1024 ** 3 }),
  mappings: [],
  bridges: [],
  copiedHeaders: 'follow',
  deniedAction: 'disconnect',
  packetBytesMax: 1024 * 1024,
  keepaliveMaxSeconds: 0,
  receiveMaximum: 1024,
  inflightMax: 1024,
  sessionExpiryMaxSeconds: 0xffff_ffff,
  sessionsMax: 0,
  queueCountMax: 0,
  queueAgeMaxMs: 0,
  qos0LagMaxMs: 10_000,
  sharedGroupsMax: 1000,
  topicAliasMaximum: 32,
  subscriptionsMax: 10_000,
  retainedCountMax: 1_000_000,
  retainedSizeMax: 1024 * 1024,
  retainedCacheBytesMax: 16 * 1024 * 1024,
  topicLevelsMax: 128,
  topicBytesMax: 65_535,
  wildcardsMax: 128,
  userPropertiesMax: 256,
  userPropertyBytesMax: 64 * 1024,
  connectionsPerAddressMax: 0,
  publishRateMax: 0,
  sysIntervalMs: 10_000,
  connectBytesMax: 64 * 1024,
  connectTimeoutMs: 10_000,
  clientIdBytesMax: 1024,
  unstoredBytesMax: 4 * 1024 * 1024,
  outputBytesMax: 1024 * 1024,
  unreadBytesMax: 2 * 1024 * 1024,
  followBytesMax: 256 * 1024,
  closeTimeoutMs: 1000,
};
