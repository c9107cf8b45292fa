// A broker's configuration for tests: any free port, small limits.
import { DEFAULT_OPTIONS } from '../../protocols/mqtt/options.ts';
import type { BrokerConfig, ListenerConfig } from '../../src/config/broker-config.ts';
import { resolveBroker } from '../../src/config/resolve.ts';
import { configSchema } from '../../src/config/schema.ts';
import { TOPIC_DEFAULTS } from './hub/hub-fixture.ts';

export function listener(name: string, protocol: string): ListenerConfig {
  return { name, protocol, host: '127.0.0.1', port: 0, connectionsMax: 10 };
}

const DEFAULTS = resolveBroker(configSchema.parse({}), '.');
export const KAFKA_DEFAULTS = DEFAULTS.kafka;
export const MQTT_DEFAULTS = { ...DEFAULTS.mqtt, ...DEFAULT_OPTIONS };

export function configOf(dataDirectory: string, listeners: readonly ListenerConfig[]): BrokerConfig {
  return {
    dataDirectory,
    nodeId: 7,
    listeners,
    storage: {
      flushTimeoutMs: 30_000,
      diskReserveBytes: 0,
      checkIntervalMs: 300_000,
      journalBytes: 64 * 1024 * 1024,
      checksClock: true,
      scrubIntervalMs: 0,
      scrubBytesPerSecond: 8 * 1024 * 1024,
      checkpointBytes: 1024 * 1024,
      indexIntervalBytes: 4096,
      tailCacheBytes: 1024 * 1024,
    },
    topics: TOPIC_DEFAULTS,
    declaredTopics: [{ name: 'declared', partitions: 2, config: {} }],
    detailedTopics: [],
    history: { cacheBytesMax: 0, rules: [] },
    kafka: {
      ...KAFKA_DEFAULTS,
      requestBytesMax: 1024 * 1024,
      fetchMaxWaitMs: 1000,
      idleTimeoutMs: 0,
      groupMinSessionTimeoutMs: 1000,
      groupMaxSessionTimeoutMs: 60_000,
      groupInitialRebalanceDelayMs: 0,
      offsetsRetentionMs: 3_600_000,
    },
    mqtt: { ...MQTT_DEFAULTS, packetBytesMax: 64 * 1024 },
  };
}
