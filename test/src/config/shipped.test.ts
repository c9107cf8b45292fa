// Checks the shipped default configuration and examples.
import { readFile } from 'node:fs/promises';
import { expect, it } from 'vitest';
import { kafkaSettings } from '../../../protocols/kafka/settings.ts';
import { Mappings } from '../../../protocols/mapping/mappings.ts';
import { DEFAULT_OPTIONS } from '../../../protocols/mqtt/options.ts';
import { DEFINITIONS, HIDDEN_DEFINITIONS } from '../../../src/config/definitions/topic-configs.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { configSchema } from '../../../src/config/schema.ts';
import { schemaTree, schemaValues } from '../../../src/config/schema-tree.ts';
import { formatIssue, valueAt } from '../../../src/config/sources.ts';
import { topicConfigSchema } from '../../../src/config/topic-config-schema.ts';
import {
  checkTopicConfig,
  effectiveLogConfig,
  effectiveTopicConfig,
} from '../../../src/hub/topics/configs.ts';
import { LISTENER, validConfig } from './fixtures.ts';

async function load(file: string, environment: Record<string, string> = {}) {
  const result = await loadConfig({ file, environment, settings: [], workingDirectory: process.cwd() });
  if (result.issues) throw new Error(result.issues.map(formatIssue).join('\n'));
  return result.config;
}

it('the default file binds loopback addresses only', async () => {
  const { broker } = await load('config/polylog.toml');
  expect(broker.listeners.map(({ protocol, host, port }) => `${protocol} ${host}:${port}`)).toEqual([
    'kafka 127.0.0.1:9092',
    'mqtt 127.0.0.1:1883',
    'mqtt-ws 127.0.0.1:8083',
    'http 127.0.0.1:9640',
  ]);
});

it('the default file is equivalent to the built-in defaults', async () => {
  const { broker, log, raw } = await load('config/polylog.toml');
  const bare = validConfig(LISTENER);
  const dataDirectory = bare.broker.dataDirectory;
  const { config, ...topics } = broker.topics;
  const { config: bareConfig, ...bareTopics } = bare.broker.topics;
  expect({ ...broker, dataDirectory, topics, listeners: [] }).toEqual({
    ...bare.broker,
    topics: bareTopics,
    listeners: [],
  });
  expect(effectiveLogConfig({}, config)).toEqual(effectiveLogConfig({}, bareConfig));
  expect(log).toEqual(bare.log);
  for (const { path, node } of schemaValues(schemaTree(configSchema))) {
    const shown = valueAt(raw.values, path);
    if (shown !== undefined && node.default !== undefined && !path.includes('*'))
      expect([path, shown]).toEqual([path, node.default]);
  }
});

it('the gateway example exposes Kafka and MQTT but not the admin API', async () => {
  const { broker } = await load('config/examples/gateway-lan.toml');
  expect(broker.listeners.map(({ protocol, host }) => `${protocol} ${host}`)).toEqual([
    'kafka 0.0.0.0',
    'mqtt 0.0.0.0',
    'http 127.0.0.1',
  ]);
});

it('the gateway example is rejected without anonymous = true', async () => {
  const text = (await readFile('config/examples/gateway-lan.toml', 'utf8')).replaceAll(
    'anonymous = true\n',
    '',
  );
  expect(() => validConfig(text)).toThrow(/0\.0\.0\.0:9092 is reachable.*\n.*0\.0\.0\.0:1883 is reachable/);
});

it('the ephemeral example uses port 0 for every listener', async () => {
  const { broker } = await load('config/examples/ephemeral.toml', { POLYLOG_DATA: '/tmp/x' });
  expect(broker.listeners.map(({ port }) => port)).toEqual([0, 0, 0]);
  expect(broker.dataDirectory).toBe('/tmp/x');
});

it('the schema lists every topic config, and the default file keeps their defaults', async () => {
  const { broker } = await load('config/polylog.toml');
  expect(Object.keys(topicConfigSchema.shape).sort()).toEqual(
    [...DEFINITIONS, ...HIDDEN_DEFINITIONS.filter(({ honoured }) => honoured)].map(({ name }) => name).sort(),
  );
  expect(checkTopicConfig(broker.topics.config)).toBeUndefined();
  expect(effectiveTopicConfig({}, broker.topics.config)).toEqual(effectiveTopicConfig({}, {}));
  expect(effectiveLogConfig({}, broker.topics.config)).toEqual(effectiveLogConfig({}, {}));
});

it('the front ends and the schema have the same defaults', () => {
  const { kafka, mqtt } = validConfig(LISTENER).broker;
  const { groups, offsets, transactions, ...settings } = kafkaSettings({});
  expect(settings).toMatchObject({
    requestBytesMax: kafka.requestBytesMax,
    fetchMaxWaitMs: kafka.fetchMaxWaitMs,
    idleTimeoutMs: kafka.idleTimeoutMs,
    connectionsPerAddressMax: kafka.connectionsPerAddressMax,
    fetchBytesMax: kafka.fetchBytesMax,
    fetchSessions: { sessionsMax: kafka.fetchSessionsMax },
  });
  expect(groups).toMatchObject({
    minSessionTimeoutMs: kafka.groupMinSessionTimeoutMs,
    maxSessionTimeoutMs: kafka.groupMaxSessionTimeoutMs,
    initialRebalanceDelayMs: kafka.groupInitialRebalanceDelayMs,
    groupsMax: kafka.groupsMax,
    membersMax: kafka.groupMembersMax,
    consumer: {
      sessionTimeoutMs: kafka.groupConsumerSessionTimeoutMs,
      heartbeatIntervalMs: kafka.groupConsumerHeartbeatIntervalMs,
    },
  });
  expect(offsets).toMatchObject({
    metadataBytesMax: kafka.offsetMetadataBytesMax,
    sparesOffsetsInLog: kafka.offsetsRetentionMs === undefined,
  });
  expect(transactions).toMatchObject({
    timeoutMaxMs: kafka.transactionTimeoutMaxMs,
    idsMax: kafka.transactionalIdsMax,
    idExpirationMs: kafka.transactionalIdExpirationMs,
    abortCheckMs: kafka.transactionAbortCheckMs,
  });
  const { rules: mappings, ...routing } = new Mappings().settings;
  expect({ ...routing, mappings, ...DEFAULT_OPTIONS }).toMatchObject(mqtt);
});
