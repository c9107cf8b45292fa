import type { BridgeOptions } from '../port/index.ts';
import { memoryLimits } from './wire/limits/memory-limits.ts';

export type MqttOptions = Readonly<typeof DEFAULT_OPTIONS>;

export const DEFAULT_OPTIONS = {
  ...memoryLimits({ totalBytes: 8 * 1024 ** 3, heapBytes: 4 * 1024 ** 3 }),
  bridges: [] as readonly BridgeOptions[],
  /** Whether `$queue/` filters join work queues. */
  queues: true,
  /** Whether the newest record of each topic is indexed, and the states of devices are stored. */
  lastValues: true,
  /** A stored device leaves the history when it has been offline for this long. */
  deviceRetentionMs: 90 * 86_400_000,
  /** Whether `$delayed/<seconds>/<topic>` delays a publish. */
  delayedPublish: true,
  /** Applies to forbidden wills, and to forbidden publishes in MQTT 3, which has no negative acknowledgement. */
  deniedAction: 'drop' as 'disconnect' | 'drop',
  /** Whether an added device's commands outlast its session, and wait for a subscription at QoS 0. */
  keepCommands: false,
  /** How long a command that MQTT queues waits for its added device; 0 = no limit. */
  commandLifetimeMs: 0,
  /** The same for the device's other commands. Undefined selects `KEPT_LIFETIME_MS`, which spares older data. */
  keptLifetimeMs: 0 as number | undefined,
  /** Largest accepted packet, including the fixed header. Advertised in CONNACK (section 3.2.2.3.6). */
  packetBytesMax: 1024 * 1024,
  /**
   * Keep Alive imposed on MQTT 5 clients that request a longer one or disable it (section 3.2.2.3.14); 0 = no limit.
   */
  keepaliveMaxSeconds: 0,
  /** Inbound QoS 1 and 2 publishes per connection awaiting storage or PUBREL (section 3.2.2.3.3). */
  receiveMaximum: 1024,
  /** Outbound in-flight messages per client. Caps the client's Receive Maximum. */
  inflightMax: 1024,
  /** Caps the Session Expiry Interval; 0xffffffff = never expires. */
  sessionExpiryMaxSeconds: 0xffff_ffff,
  /** Maximum number of persistent sessions, connected or offline; 0 = no limit. */
  sessionsMax: 0,
  /** Size and age limits of a session's backlog. The oldest messages are skipped; 0 = no limit. */
  queueCountMax: 0,
  queueAgeMaxMs: 0,
  /** Lag after which a connected client loses QoS 0 messages of busy topics; 0 = no limit. */
  qos0LagMaxMs: 10_000,
  /** Inbound topic aliases per client (section 3.2.2.3.8). */
  topicAliasMaximum: 32,
  subscriptionsMax: 10_000,
  sharedGroupsMax: 1000,
  retainedCountMax: 1_000_000,
  /** Maximum bytes of payload and properties per retained message. */
  retainedSizeMax: 1024 * 1024,
  /** Size of the LRU cache of retained messages. */
  retainedCacheBytesMax: 16 * 1024 * 1024,
  /** Maximum number of levels in a topic name or filter. */
  topicLevelsMax: 128,
  /** Maximum bytes in a topic name or filter. The protocol limit is 65,535. */
  topicBytesMax: 65_535,
  /** Maximum number of `+` and `#` wildcards in one filter. */
  wildcardsMax: 128,
  /** User properties per message: their count, and the total bytes of names and values. */
  userPropertiesMax: 256,
  userPropertyBytesMax: 64 * 1024,
  /** Maximum number of connections from one IP address; 0 = no limit. */
  connectionsPerAddressMax: 0,
  /** Publishes per second above which a client is throttled; 0 = no limit. */
  publishRateMax: 0,
  /** Update interval of `$SYS/broker/…`; 0 disables these topics. */
  sysIntervalMs: 10_000,
  /** Size limit and deadline for CONNECT, which arrives before authentication. */
  connectBytesMax: 64 * 1024,
  connectTimeoutMs: 10_000,
  clientIdBytesMax: 1024,
  /** Packet bytes awaiting storage, per connection, above which reading pauses. */
  unstoredBytesMax: 4 * 1024 * 1024,
  /** Pending output above which message delivery to a client pauses. */
  outputBytesMax: 1024 * 1024,
  /** Pending output above which reading from a client pauses. Bounds unread responses. */
  unreadBytesMax: 2 * 1024 * 1024,
  /** Maximum bytes per log read when delivering to subscribers. */
  followBytesMax: 256 * 1024,
  /** Time allowed for a client to read the final packet before its socket is destroyed. */
  closeTimeoutMs: 1000,
};
