// The resolved broker configuration: durations and sizes are numbers, and paths are absolute. Code below src/broker.ts
// never reads the file, the environment or flags. The schema files describe each setting.

import type { AccessRule, BridgeOptions, ListenerSecurity, Quota } from '../../protocols/port/index.ts';
import type { ClusterConfig } from './cluster.ts';
import type { MappingConfig } from './mappings.ts';
import type { AvailableMemory } from './memory.ts';
import type { AuthenticationConfig } from './users.ts';

export interface BrokerConfig {
  readonly dataDirectory: string;
  readonly nodeId: number;
  readonly rack?: string;
  /** Defaults to the detected memory. */
  readonly memory?: AvailableMemory;
  /** Undefined on a single node. */
  readonly cluster?: ClusterConfig;
  /** In file order, without the peer listener. Names are unique. */
  readonly listeners: readonly ListenerConfig[];
  readonly authentication: AuthenticationConfig;
  readonly storage: StorageConfig;
  readonly topics: TopicDefaults;
  /** Created or updated at startup and on reload; never deleted. */
  readonly declaredTopics: readonly DeclaredTopic[];
  readonly quotas?: readonly Quota[];
  /** The protocols that `consumer_byte_rate` covers. Defaults to `kafka`. */
  readonly consumerQuotaScope?: 'kafka' | 'all';
  readonly kafka: KafkaConfig;
  readonly mqtt: MqttConfig;
  readonly access?: readonly AccessRule[];
  /** The topics that `/metrics/detailed` reports when the request names none. */
  readonly detailedTopics: readonly string[];
  /** Serves the metrics without credentials. */
  readonly publicMetrics?: boolean;
}

export interface ListenerConfig extends ListenerSecurity {
  readonly name: string;
  /** `kafka`, `mqtt`, `mqtt-ws`, `http`, or the protocol name of another front end. */
  readonly protocol: string;
  readonly host: string;
  /** 0 = any free port. */
  readonly port: number;
  /** Defaults to the address that the client connected to. Never a wildcard. */
  readonly advertised?: { readonly host: string; readonly port: number };
  readonly connectionsMax: number;
  /** Addresses and CIDR ranges of trusted proxies. Enables the PROXY protocol. */
  readonly proxyTrusted?: readonly string[];
  /** HTTP: addresses and CIDR ranges of the proxies whose X-Forwarded-For header is trusted. */
  readonly forwardingProxies?: readonly string[];
  /** New connections per second; 0 = unlimited. */
  readonly connectRateMax?: number;
  readonly origins?: readonly string[];
  /** Additional Host header values that the admin API accepts. */
  readonly hosts?: readonly string[];
}

export interface StorageConfig {
  readonly flushTimeoutMs: number;
  readonly journalBytes?: number;
  readonly retentionBytes?: number;
  readonly diskReserveBytes: number;
  readonly checkIntervalMs: number;
  readonly scrubIntervalMs?: number;
  readonly scrubBytesPerSecond?: number;
  readonly checkpointBytes: number;
  readonly indexIntervalBytes: number;
  readonly tailCacheBytes: number;
}

export interface TopicDefaults {
  readonly partitions: number;
  readonly partitionsMax: number;
  /** Defaults to 3, or the number of nodes if there are fewer. */
  readonly replicationFactor?: number;
  readonly autoCreate: boolean;
  /** Auto-creation stops at this many topics, excluding internal topics. */
  readonly autoCreateLimit: number;
  /** Kafka topic configs, without units: `{ 'segment.bytes': '1073741824' }`. */
  readonly config: Readonly<Record<string, string>>;
  /** The partition count of each internal state topic, fixed at creation. */
  readonly statePartitions: number;
}

export interface DeclaredTopic {
  readonly name: string;
  /** -1 creates the topic with the default count and leaves an existing topic's count unchanged. */
  readonly partitions: number;
  /** Applies only when the topic is created. */
  readonly replicationFactor?: number;
  readonly config: Readonly<Record<string, string>>;
  /** Quoted in the error when a client tries to change a declared setting. */
  readonly origin?: DeclaredOrigin;
}

/** The source of each setting of a declared topic: `file:line`, a variable name or a flag. */
export interface DeclaredOrigin {
  readonly topic: string;
  readonly partitions: string;
  readonly config: Readonly<Record<string, string>>;
}

export interface KafkaConfig {
  /** The heap size from which the memory limits of requests and tables are derived. */
  readonly heapBytes?: number;
  readonly requestBytesMax: number;
  /** Counted across all listeners; 0 = unlimited. */
  readonly connectionsPerAddressMax: number;
  readonly fetchMaxWaitMs: number;
  readonly fetchBytesMax: number;
  /** Largest size of a compressed batch after decompression. Defaults to 64 MiB. */
  readonly decompressedBytesMax?: number;
  readonly fetchSessionsMax: number;
  /** 0 disables the timeout. */
  readonly idleTimeoutMs: number;
  readonly groupsMax: number;
  readonly groupMembersMax: number;
  readonly groupMinSessionTimeoutMs: number;
  readonly groupMaxSessionTimeoutMs: number;
  readonly groupInitialRebalanceDelayMs: number;
  /** Applies to the consumer protocol (KIP-848), in which the broker sets the timeout. */
  readonly groupConsumerSessionTimeoutMs: number;
  readonly groupConsumerHeartbeatIntervalMs: number;
  readonly offsetMetadataBytesMax: number;
  readonly offsetsRetentionMs: number;
  readonly transactionTimeoutMaxMs: number;
  readonly transactionalIdsMax: number;
  readonly transactionalIdExpirationMs: number;
  readonly transactionAbortCheckMs: number;
}

export interface MqttConfig {
  readonly copiedHeaders: 'follow' | 'ignore';
  readonly deniedAction: 'disconnect' | 'drop';
  readonly packetBytesMax: number;
  readonly connectTimeoutMs: number;
  /** 0 = unlimited. */
  readonly keepaliveMaxSeconds: number;
  readonly receiveMaximum: number;
  readonly inflightMax: number;
  readonly topicAliasMaximum: number;
  /** 0xffffffff = unlimited. */
  readonly sessionExpiryMaxSeconds: number;
  /** 0 = unlimited, also for `queueCountMax` and `queueAgeMaxMs`. */
  readonly sessionsMax: number;
  readonly queueCountMax: number;
  readonly queueAgeMaxMs: number;
  readonly qos0LagMaxMs: number;
  readonly subscriptionsMax: number;
  readonly sharedGroupsMax: number;
  readonly retainedCountMax: number;
  readonly retainedSizeMax: number;
  readonly topicLevelsMax: number;
  readonly topicBytesMax: number;
  readonly wildcardsMax: number;
  readonly userPropertiesMax: number;
  readonly userPropertyBytesMax: number;
  readonly connectBytesMax: number;
  /** 0 = unlimited, also for `publishRateMax`. */
  readonly connectionsPerAddressMax: number;
  readonly publishRateMax: number;
  /** 0 disables the `$SYS/broker/` topics. */
  readonly sysIntervalMs: number;
  /** In priority order, already checked for conflicts. */
  readonly mappings: readonly MappingConfig[];
  readonly bridges?: readonly BridgeOptions[];
}
