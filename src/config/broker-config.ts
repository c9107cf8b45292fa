// The resolved broker configuration: durations and sizes are numbers, and paths are absolute. Code below src/broker.ts
// never reads the file, the environment or flags. The schema files describe each setting.

import type {
  AccessRule,
  BridgeOptions,
  DelayLimits,
  DeviceTemplates,
  ListenerSecurity,
  Quota,
  SilenceLimit,
  SinkOptions,
} from '../../protocols/port/index.ts';
import type { BackupConfig } from './backup.ts';
import type { ClusterConfig } from './cluster.ts';
import type { HistoryConfig } from './history.ts';
import type { IoThreadsSetting } from './io-threads.ts';
import type { resolveKafka } from './kafka-schema.ts';
import type { MappingConfig } from './mappings.ts';
import type { AvailableMemory } from './memory.ts';
import type { resolveMqtt } from './mqtt-schema.ts';
import type { SchemaBindingsConfig } from './schema-bindings.ts';
import type { resolveStorage } from './storage-schema.ts';
import type { AuthenticationConfig } from './users.ts';
import type { resolveVolume } from './volumes.ts';

export interface BrokerConfig {
  readonly dataDirectory: string;
  readonly nodeId: number;
  readonly rack?: string;
  /** Defaults to the detected memory. */
  readonly memory?: AvailableMemory;
  readonly ioThreads?: IoThreadsSetting;
  /** Undefined on a single node. */
  readonly cluster?: ClusterConfig;
  /** In file order, without the peer listener. Names are unique. */
  readonly listeners: readonly ListenerConfig[];
  readonly authentication: AuthenticationConfig;
  readonly storage: Readonly<ReturnType<typeof resolveStorage>>;
  /** The volume pool. */
  readonly logDirs?: readonly ReturnType<typeof resolveVolume>[];
  readonly topics: TopicDefaults;
  /** Created or updated at startup and on reload; never deleted. */
  readonly declaredTopics: readonly DeclaredTopic[];
  readonly quotas?: readonly Quota[];
  /** The protocols that `consumer_byte_rate` covers. Defaults to `kafka`. */
  readonly consumerQuotaScope?: 'kafka' | 'all';
  readonly kafka: Readonly<ReturnType<typeof resolveKafka>>;
  readonly mqtt: MqttConfig;
  readonly sinks?: readonly SinkOptions[];
  readonly delayed: DelayLimits;
  readonly history: HistoryConfig;
  readonly backup?: BackupConfig;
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
  /** `connectionsMax` is an estimate for TLS, which the measured memory of the connections can lower. */
  readonly isLimitEstimated?: boolean;
  /** Addresses and CIDR ranges of trusted proxies. Enables the PROXY protocol. */
  readonly proxyTrusted?: readonly string[];
  /** HTTP: addresses and CIDR ranges of the proxies whose X-Forwarded-For header is trusted. */
  readonly forwardingProxies?: readonly string[];
  /** New connections per second; 0 = unlimited. */
  readonly connectRateMax?: number;
  /** MQTT: the idle time before TCP keepalive probes, for every client. */
  readonly tcpKeepaliveMs?: number;
  readonly origins?: readonly string[];
  /** Additional Host header values that the admin API accepts. */
  readonly hosts?: readonly string[];
}

export interface TopicDefaults {
  readonly partitions: number;
  readonly partitionsMax: number;
  /** Defaults to 3, or the number of nodes if there are fewer. */
  readonly replicationFactor?: number;
  readonly autoCreate: boolean;
  /** `mqtt.client_events_topic`. It is here because it is cluster-wide and concerns the writers of every protocol. */
  readonly clientEventsTopic?: string;
  /** `mqtt.receipts_topic`, for the same reason. */
  readonly receiptsTopic?: string;
  /** `mqtt.receipts_for`. */
  readonly receiptFilters?: readonly string[];
  /** `mqtt.silent_after`, unless it sets no limit. */
  readonly silenceLimits?: readonly SilenceLimit[];
  /** `[device_topics]`, unless it has the defaults. */
  readonly deviceTemplates?: DeviceTemplates;
  /** Auto-creation stops at this many topics, excluding internal topics. */
  readonly autoCreateLimit: number;
  /** Kafka topic configs, without units: `{ 'segment.bytes': '1073741824' }`. */
  readonly config: Readonly<Record<string, string>>;
  /** The partition count of each internal state topic, fixed at creation. */
  readonly statePartitions: number;
  /** `[[schema_binding]]`, which is cluster-wide and takes part in each topic's effective config. */
  readonly schemaBindings?: SchemaBindingsConfig;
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

export interface MqttConfig extends Readonly<ReturnType<typeof resolveMqtt>> {
  /** In priority order, already checked for conflicts. */
  readonly mappings: readonly MappingConfig[];
  readonly bridges?: readonly BridgeOptions[];
}

/** The directories in which the hub keeps its own data. */
export function localDirectoriesOf({ dataDirectory, logDirs = [], cluster }: BrokerConfig): string[] {
  return [dataDirectory, ...logDirs.map(({ path }) => path), ...[cluster?.sharedDirectory ?? []].flat()];
}
