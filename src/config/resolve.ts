// Converts the validated configuration to a BrokerConfig.

import path from 'node:path';
import { resolveAccess } from './access.ts';
import { resolveBackup } from './backup.ts';
import { resolveBridge } from './bridges.ts';
import type { BrokerConfig, DeclaredOrigin, DeclaredTopic, ListenerConfig } from './broker-config.ts';
import { resolveCluster } from './cluster.ts';
import { defaultConnections, hasTlsLimit } from './connection-limit.ts';
import { resolveDelayed } from './delayed-schema.ts';
import { resolveDeviceTopics } from './device-topics.ts';
import { resolveHistory } from './history.ts';
import { resolveKafka } from './kafka-schema.ts';
import { resolveListenerSecurity } from './listener-security.ts';
import { resolveMapping } from './mappings.ts';
import { type AvailableMemory, availableMemory } from './memory.ts';
import { resolveMqtt } from './mqtt-schema.ts';
import { resolveQuota } from './quotas.ts';
import type { ValidatedConfig, ValidatedListener, ValidatedTopic } from './schema.ts';
import { resolveSchemaBindings } from './schema-bindings.ts';
import type { Path } from './schema-tree.ts';
import { resolveSilentAfter } from './silent-after.ts';
import { resolveSink } from './sinks.ts';
import { resolveStorage } from './storage-schema.ts';
import { resolveAuthentication } from './users.ts';
import { resolveVolume } from './volumes.ts';

export interface LogConfig {
  readonly level: 'debug' | 'info' | 'warn' | 'error';
  readonly format: 'text' | 'json';
}

/** The built-in default of `max.message.bytes`. */
const KAFKA_DEFAULT_MESSAGE_BYTES = 1_048_588;

/** @param locate returns the source of a key: `file:line`, a variable name or a flag */
export function resolveBroker(
  config: ValidatedConfig,
  workingDirectory: string,
  locate?: (path: Path) => string,
): BrokerConfig {
  const { server, storage, topics, kafka, mqtt, cluster } = config;
  const memory = availableMemory(server.memory_limit);
  const listeners = config.listener.map((listener) => resolveListener(listener, workingDirectory, memory));
  const peer = listeners.find(({ protocol }) => protocol === 'peer');
  const silenceLimits = resolveSilentAfter(mqtt.silent_after);
  const history = resolveHistory(config.history, config.readings);
  const deviceTemplates = resolveDeviceTopics(config.device_topics);
  const backup = resolveBackup(config.backup, workingDirectory);
  return {
    memory,
    ...(server.io_threads === undefined ? {} : { ioThreads: server.io_threads }),
    dataDirectory: path.resolve(workingDirectory, server.data_dir),
    nodeId: server.node_id,
    ...(server.rack === undefined ? {} : { rack: server.rack }),
    ...(cluster && peer && { cluster: resolveCluster(cluster, peer, workingDirectory) }),
    listeners: listeners.filter((listener) => listener !== peer),
    ...(config.access.length === 0 ? {} : { access: config.access.map(resolveAccess) }),
    authentication: resolveAuthentication(config.user, config.security, workingDirectory),
    storage: resolveStorage(storage, memory),
    ...(config.volume.length > 0 && {
      logDirs: config.volume.map((volume) =>
        resolveVolume(volume, storage.disk_reserve_size, workingDirectory),
      ),
    }),
    topics: {
      partitions: topics.partitions,
      partitionsMax: topics.partitions_max,
      ...(topics.replication_factor && { replicationFactor: topics.replication_factor }),
      autoCreate: topics.auto_create,
      ...(mqtt.receipts_topic && { receiptsTopic: mqtt.receipts_topic }),
      ...(mqtt.receipts_for && { receiptFilters: mqtt.receipts_for }),
      ...(silenceLimits && { silenceLimits }),
      ...(deviceTemplates && { deviceTemplates }),
      ...(mqtt.client_events_topic && { clientEventsTopic: mqtt.client_events_topic }),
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
      ...(config.schema_binding.length > 0 && {
        schemaBindings: resolveSchemaBindings(config.schema_binding, config.mapping.map(resolveMapping)),
      }),
    },
    declaredTopics: config.topic.map((topic, index) => ({
      ...resolveTopic(topic),
      ...(locate === undefined ? {} : { origin: locateTopicSettings(topic, index, locate) }),
    })),
    quotas: config.quota.map(resolveQuota),
    consumerQuotaScope: config.security.consumer_quota_scope,
    publicMetrics: config.metrics.public,
    detailedTopics: config.metrics.detailed_topics,
    ...(config.sink.length > 0 && {
      sinks: config.sink.map((sink) => resolveSink(sink, workingDirectory, history.rules)),
    }),
    delayed: resolveDelayed(config.delayed),
    history,
    ...(backup && { backup }),
    kafka: resolveKafka(kafka, memory),
    mqtt: {
      ...resolveMqtt(mqtt),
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

function resolveListener(
  listener: ValidatedListener,
  workingDirectory: string,
  memory: AvailableMemory,
): ListenerConfig {
  return {
    name: listener.name,
    protocol: listener.protocol,
    host: listener.bind.host,
    port: listener.bind.port,
    ...(listener.advertised === undefined ? {} : { advertised: listener.advertised }),
    connectionsMax: listener.limits.connections ?? defaultConnections(listener, memory),
    ...(listener.limits.connections === undefined && hasTlsLimit(listener) && { isLimitEstimated: true }),
    connectRateMax: listener.limits.connect_rate ?? 0,
    ...(listener.tcp_keepalive === undefined ? {} : { tcpKeepaliveMs: listener.tcp_keepalive }),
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
