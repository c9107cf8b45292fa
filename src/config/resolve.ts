// Converts the validated configuration to a BrokerConfig.

import path from 'node:path';
import { resolveAccess } from './access.ts';
import { resolveBridge } from './bridges.ts';
import type { BrokerConfig, DeclaredOrigin, DeclaredTopic, ListenerConfig } from './broker-config.ts';
import { resolveCluster } from './cluster.ts';
import { kafkaDefaults } from './kafka-schema.ts';
import { resolveListenerSecurity } from './listener-security.ts';
import { resolveMapping } from './mappings.ts';
import { availableMemory } from './memory.ts';
import { retainedSizeMax } from './mqtt-schema.ts';
import { resolveQuota } from './quotas.ts';
import type { ValidatedConfig, ValidatedListener, ValidatedTopic } from './schema.ts';
import type { Path } from './schema-tree.ts';
import { resolveAuthentication } from './users.ts';

export interface LogConfig {
  readonly level: 'debug' | 'info' | 'warn' | 'error';
  readonly format: 'text' | 'json';
}

/** The Session Expiry Interval of a session that never expires (MQTT 5, section 3.1.2.11.2). */
const MQTT_SESSION_NEVER_EXPIRES = 0xffff_ffff;
/** The largest Remaining Length. Paho rejects a CONNACK that announces a larger Maximum Packet Size. */
const MQTT_PACKET_BYTES_MAX = 268_435_455;
/** The built-in default of `max.message.bytes`. */
const KAFKA_DEFAULT_MESSAGE_BYTES = 1_048_588;

/** @param locate returns the source of a key: `file:line`, a variable name or a flag */
export function resolveBroker(
  config: ValidatedConfig,
  workingDirectory: string,
  locate?: (path: Path) => string,
): BrokerConfig {
  const { server, storage, topics, kafka, mqtt, cluster } = config;
  const listeners = config.listener.map((listener) => resolveListener(listener, workingDirectory));
  const peer = listeners.find(({ protocol }) => protocol === 'peer');
  const memory = availableMemory(server.memory_limit);
  return {
    memory,
    dataDirectory: path.resolve(workingDirectory, server.data_dir),
    nodeId: server.node_id,
    ...(server.rack === undefined ? {} : { rack: server.rack }),
    ...(cluster && peer && { cluster: resolveCluster(cluster, peer, workingDirectory) }),
    listeners: listeners.filter((listener) => listener !== peer),
    ...(config.access.length === 0 ? {} : { access: config.access.map(resolveAccess) }),
    authentication: resolveAuthentication(config.user, config.security, workingDirectory),
    storage: {
      flushTimeoutMs: storage.flush_timeout,
      journalBytes: storage.journal_size,
      ...(storage.retention_size && { retentionBytes: storage.retention_size }),
      diskReserveBytes: storage.disk_reserve_size,
      checkIntervalMs: storage.check_interval,
      scrubIntervalMs: storage.scrub_interval,
      scrubBytesPerSecond: storage.scrub_rate_max,
      checkpointBytes: storage.checkpoint_size,
      indexIntervalBytes: storage.index_interval_size,
      tailCacheBytes: storage.tail_cache_size,
    },
    topics: {
      partitions: topics.partitions,
      partitionsMax: topics.partitions_max,
      ...(topics.replication_factor && { replicationFactor: topics.replication_factor }),
      autoCreate: topics.auto_create,
      autoCreateLimit: topics.auto_create_limit,
      config: {
        'flush.messages': String(storage.flush_messages),
        'flush.ms': String(storage.flush_interval),
        ...(mqtt.max_packet_size > KAFKA_DEFAULT_MESSAGE_BYTES
          ? { 'max.message.bytes': String(mqtt.max_packet_size) }
          : {}),
        ...toKafkaTopicConfig(topics.config),
      },
      statePartitions: topics.state_partitions,
    },
    declaredTopics: config.topic.map((topic, index) => ({
      ...resolveTopic(topic),
      ...(locate === undefined ? {} : { origin: locateTopicSettings(topic, index, locate) }),
    })),
    quotas: config.quota.map(resolveQuota),
    consumerQuotaScope: config.security.consumer_quota_scope,
    publicMetrics: config.metrics.public,
    detailedTopics: config.metrics.detailed_topics,
    kafka: {
      heapBytes: memory.heapBytes,
      requestBytesMax: kafka.request_size_max ?? kafkaDefaults(memory).request_size_max,
      connectionsPerAddressMax: kafka.connections_per_address_max,
      fetchMaxWaitMs: kafka.fetch_max_wait,
      fetchBytesMax: kafka.fetch_size_max,
      decompressedBytesMax: kafka.decompressed_size_max ?? kafkaDefaults(memory).decompressed_size_max,
      fetchSessionsMax: kafka.fetch_sessions_max,
      idleTimeoutMs: kafka.idle_timeout,
      groupsMax: kafka.groups_max,
      groupMembersMax: kafka.group_members_max,
      groupMinSessionTimeoutMs: kafka.group_min_session_timeout,
      groupMaxSessionTimeoutMs: kafka.group_max_session_timeout,
      groupInitialRebalanceDelayMs: kafka.group_initial_rebalance_delay,
      groupConsumerSessionTimeoutMs: kafka.group_consumer_session_timeout,
      groupConsumerHeartbeatIntervalMs: kafka.group_consumer_heartbeat_interval,
      offsetMetadataBytesMax: kafka.offset_metadata_size_max,
      offsetsRetentionMs: kafka.offsets_retention,
      transactionTimeoutMaxMs: kafka.transaction_max_timeout,
      transactionalIdsMax: kafka.transactional_ids_max,
      transactionalIdExpirationMs: kafka.transactional_id_expiration,
      transactionAbortCheckMs: kafka.transaction_abort_check_interval,
    },
    mqtt: {
      packetBytesMax: Math.min(mqtt.max_packet_size, MQTT_PACKET_BYTES_MAX),
      copiedHeaders: mqtt.copied_headers,
      deniedAction: mqtt.denied_action,
      connectTimeoutMs: mqtt.connect_timeout,
      keepaliveMaxSeconds: Math.ceil(mqtt.keepalive_max / 1000),
      receiveMaximum: mqtt.receive_maximum,
      inflightMax: mqtt.inflight_max,
      topicAliasMaximum: mqtt.topic_alias_maximum,
      sessionExpiryMaxSeconds:
        mqtt.session_expiry_max === 0
          ? MQTT_SESSION_NEVER_EXPIRES
          : Math.ceil(mqtt.session_expiry_max / 1000),
      sessionsMax: mqtt.sessions_max,
      queueCountMax: mqtt.queue_count_max,
      queueAgeMaxMs: mqtt.queue_age_max,
      qos0LagMaxMs: mqtt.qos0_lag_max,
      subscriptionsMax: mqtt.subscriptions_max,
      sharedGroupsMax: mqtt.shared_groups_max,
      retainedCountMax: mqtt.retained_count_max,
      retainedSizeMax: retainedSizeMax(mqtt),
      topicLevelsMax: mqtt.topic_levels_max,
      topicBytesMax: mqtt.topic_length_max,
      wildcardsMax: mqtt.wildcards_max,
      userPropertiesMax: mqtt.user_properties_max,
      userPropertyBytesMax: mqtt.user_properties_size_max,
      connectBytesMax: mqtt.max_connect_size,
      connectionsPerAddressMax: mqtt.connections_per_address_max,
      publishRateMax: mqtt.publish_rate_max,
      sysIntervalMs: mqtt.sys_interval,
      ...(config.bridge.length > 0 && {
        bridges: config.bridge.map((bridge) => resolveBridge(bridge, workingDirectory)),
      }),
      mappings: config.mapping.map((mapping, index) => ({
        ...resolveMapping(mapping),
        ...(locate === undefined ? {} : { declaredAt: locate(['mapping', index]) }),
      })),
    },
  };
}

/** All listeners, including the peer listener, at their indexes in the file. */
export function listenersInFileOrder(config: {
  readonly validated: ValidatedConfig;
  readonly broker: BrokerConfig;
}): readonly ListenerConfig[] {
  const { listeners, cluster } = config.broker;
  if (cluster === undefined) return listeners;
  const peerIndex = config.validated.listener.findIndex(({ protocol }) => protocol === 'peer');
  return listeners.toSpliced(peerIndex, 0, { ...cluster.peer, protocol: 'peer' });
}

/** Default limit on new connections per second for an MQTT listener. */
const DEFAULT_CONNECT_RATE = 1000;

function resolveListener(listener: ValidatedListener, workingDirectory: string): ListenerConfig {
  return {
    name: listener.name,
    protocol: listener.protocol,
    host: listener.bind.host,
    port: listener.bind.port,
    ...(listener.advertised === undefined ? {} : { advertised: listener.advertised }),
    connectionsMax: listener.limits.connections,
    connectRateMax:
      listener.limits.connect_rate ?? (listener.protocol.startsWith('mqtt') ? DEFAULT_CONNECT_RATE : 0),
    ...(listener.proxy_trusted === undefined
      ? {}
      : { [listener.protocol === 'http' ? 'forwardingProxies' : 'proxyTrusted']: listener.proxy_trusted }),
    ...(listener.origins === undefined ? {} : { origins: listener.origins }),
    ...(listener.hosts === undefined ? {} : { hosts: listener.hosts }),
    ...resolveListenerSecurity(listener, workingDirectory),
  };
}

function resolveTopic(topic: ValidatedTopic): DeclaredTopic {
  return {
    name: topic.name,
    partitions: topic.partitions ?? -1,
    ...(topic.replication_factor && { replicationFactor: topic.replication_factor }),
    config: toKafkaTopicConfig(topic.config),
  };
}

function locateTopicSettings(
  topic: ValidatedTopic,
  index: number,
  locate: (path: Path) => string,
): DeclaredOrigin {
  const locateKey = (...keyPath: Path) => locate(['topic', index, ...keyPath]);
  return {
    topic: locateKey('name'),
    partitions: locateKey('partitions'),
    config: Object.fromEntries(Object.keys(topic.config).map((key) => [key, locateKey('config', key)])),
  };
}

/** Kafka topic configs are strings without units. */
function toKafkaTopicConfig(config: ValidatedTopic['config']): Record<string, string> {
  return Object.fromEntries(
    Object.entries(config).flatMap(([name, value]) => (value === undefined ? [] : [[name, String(value)]])),
  );
}
