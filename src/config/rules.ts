// Cross-field validation. Sections that fail the schema are skipped and the rest are still checked, so that one error
// does not hide others.

import { isIP } from 'node:net';
import { checkOwnRejects, REJECTS_TOPIC_CONFIG } from '../../protocols/writes/rejects-setting.ts';
import { accessSchema, accessViolations } from './access.ts';
import { type Address, formatAddress, isNetwork, isWildcard } from './address.ts';
import { backupRules } from './backup.ts';
import { bridgeRules, bridgeSchema } from './bridges.ts';
import { clusterRules } from './cluster-rules.ts';
import { collisionKeyOf, isReservedTopicName } from './definitions/topic-names.ts';
import { deviceTopicRules } from './device-topics.ts';
import { listenerSecurityRules } from './listener-security.ts';
import { mappingRules, mappingSchema, resolveMapping, type ValidatedMapping } from './mappings.ts';
import { quotaRules, quotaSchema } from './quotas.ts';
import type { Indexed, RuleViolation } from './rule-violation.ts';
import {
  configSchema,
  listenerSchema,
  topicSchema,
  type ValidatedConfig,
  type ValidatedListener,
  type ValidatedTopic,
} from './schema.ts';
import { schemaBindingRules, schemaBindingSchema } from './schema-bindings.ts';
import type { Path } from './schema-tree.ts';
import { sinkRules, sinkSchema } from './sinks.ts';
import type { RawTable } from './sources.ts';
import { authenticationRules } from './users.ts';
import { NO_JIT } from './value-kinds.ts';
import { volumeSchema } from './volumes.ts';

interface ValidSections {
  readonly listeners: readonly Indexed<ValidatedListener>[];
  readonly declaredTopics: readonly Indexed<ValidatedTopic>[];
  readonly mappings: readonly Indexed<ValidatedMapping>[];
  readonly kafka: ValidatedConfig['kafka'] | undefined;
  readonly topics: ValidatedConfig['topics'] | undefined;
}

export function findRuleViolations(
  values: RawTable,
  { isEmbedded = false }: { readonly isEmbedded?: boolean } = {},
): RuleViolation[] {
  const sections = validSections(values);
  const bridges = validElements(values['bridge'], (value) => bridgeSchema.safeParse(value, NO_JIT).data);
  const sinks = validElements(values['sink'], (value) => sinkSchema.safeParse(value, NO_JIT).data);
  return [
    ...(isEmbedded ? [] : missingListener(values)),
    ...listenerRules(sections.listeners),
    ...clusterRules(values, sections.listeners),
    ...authenticationRules(values),
    ...duplicateNames('topic', sections.declaredTopics),
    ...duplicateNames(
      'volume',
      validElements(values['volume'], (value) => volumeSchema.safeParse(value, NO_JIT).data),
    ),
    ...topicNameRules(sections.declaredTopics),
    ...topicRules(sections),
    ...kafkaRules(sections.kafka),
    ...accessViolations(
      validElements(values['access'], (value) => accessSchema.safeParse(value, NO_JIT).data),
      values['listener'],
    ),
    ...quotaRules(
      validElements(values['quota'], (value) => quotaSchema.safeParse(value, NO_JIT).data),
      sections.listeners.some(({ value }) => value.auth !== undefined),
    ),
    ...mappingRules(sections.mappings),
    ...deviceTopicRules(values),
    ...schemaBindingRules(
      validElements(values['schema_binding'], (value) => schemaBindingSchema.safeParse(value, NO_JIT).data),
      sections.mappings.map(({ value }) => resolveMapping(value)),
    ),
    ...duplicateNames('bridge', bridges),
    ...bridgeRules(bridges),
    ...duplicateNames('sink', sinks),
    ...sinkRules(sinks),
    ...backupRules(values['backup']),
  ];
}

function validSections(values: RawTable): ValidSections {
  const sections = configSchema.shape;
  return {
    listeners: validElements(values['listener'], (value) => listenerSchema.safeParse(value, NO_JIT).data),
    declaredTopics: validElements(values['topic'], (value) => topicSchema.safeParse(value, NO_JIT).data),
    mappings: validElements(values['mapping'], (value) => mappingSchema.safeParse(value, NO_JIT).data),
    kafka: sections.kafka.safeParse(values['kafka'], NO_JIT).data,
    topics: sections.topics.safeParse(values['topics'], NO_JIT).data,
  };
}

function validElements<T>(elements: unknown, check: (value: unknown) => T | undefined): Indexed<T>[] {
  if (!Array.isArray(elements)) return [];
  return elements.flatMap((element: unknown, index) => {
    const value = check(element);
    return value === undefined ? [] : [{ index, value }];
  });
}

function* missingListener(values: RawTable): Generator<RuleViolation> {
  const listeners = values['listener'];
  if (listeners === undefined || (Array.isArray(listeners) && listeners.length === 0)) {
    yield {
      path: ['listener'],
      message: 'is missing',
      hint: 'add a [[listener]] with name, protocol and bind',
    };
  }
}

function* listenerRules(listeners: readonly Indexed<ValidatedListener>[]): Generator<RuleViolation> {
  yield* duplicateNames('listener', listeners);
  yield* portConflicts(listeners);
  yield* listenerSecurityRules(listeners.filter(({ value }) => value.protocol !== 'peer'));
  for (const { index, value } of listeners) {
    yield* advertisedRules(['listener', index], value);
    yield* proxyRules(['listener', index], value);
    yield* hostRules(['listener', index], value);
    yield* originRules(['listener', index], value);
  }
}

function* advertisedRules(path: Path, listener: ValidatedListener): Generator<RuleViolation> {
  const { advertised, protocol } = listener;
  if (advertised === undefined) return;
  const keyPath = [...path, 'advertised'];
  if (protocol !== 'kafka' && protocol !== 'peer') {
    yield { path: keyPath, message: `does not apply to ${protocol}`, hint: 'Kafka and peer listeners only' };
  } else if (isWildcard(advertised.host)) {
    const hint =
      'set the address that clients use, or remove this key to advertise the address they connected to';
    yield {
      path: keyPath,
      message: `cannot advertise the wildcard address ${formatAddress(advertised)}`,
      hint,
    };
  } else if (advertised.port === 0) {
    yield {
      path: keyPath,
      message: 'must have a port other than 0',
      hint: 'remove this key to advertise the address that each client connected to',
    };
  }
}

function* proxyRules(
  path: Path,
  { protocol, proxy_trusted, limits, tcp_keepalive }: ValidatedListener,
): Generator<RuleViolation> {
  if (proxy_trusted !== undefined) {
    const keyPath = [...path, 'proxy_trusted'];
    if (protocol !== 'mqtt' && protocol !== 'mqtt-ws' && protocol !== 'http') {
      yield { path: keyPath, message: `does not apply to ${protocol}`, hint: 'MQTT and HTTP listeners only' };
    }
    for (const text of proxy_trusted) {
      if (!isNetwork(text))
        yield {
          path: keyPath,
          message: `"${text}" is not an IP address or CIDR range`,
          hint: 'such as "10.0.0.0/8" or "::1"',
        };
    }
    if (proxy_trusted.length === 0)
      yield { path: keyPath, message: 'must not be empty', hint: 'remove this key' };
  }
  if (
    limits.connect_rate !== undefined &&
    limits.connect_rate > 0 &&
    protocol !== 'mqtt' &&
    protocol !== 'mqtt-ws'
  ) {
    const message = `does not apply to ${protocol}`;
    yield { path: [...path, 'limits', 'connect_rate'], message, hint: 'MQTT listeners only' };
  }
  if (tcp_keepalive !== undefined && protocol !== 'mqtt' && protocol !== 'mqtt-ws') {
    const message = `does not apply to ${protocol}`;
    yield { path: [...path, 'tcp_keepalive'], message, hint: 'MQTT listeners only' };
  }
}

function* originRules(path: Path, { protocol, origins, auth }: ValidatedListener): Generator<RuleViolation> {
  if (origins === undefined || protocol === 'mqtt-ws') return;
  const keyPath = [...path, 'origins'];
  if (protocol !== 'http') {
    yield {
      path: keyPath,
      message: `does not apply to ${protocol}`,
      hint: 'mqtt-ws and HTTP listeners only',
    };
    return;
  }
  if (origins.length > 0 && !auth?.some((mechanism) => mechanism === 'jwt' || mechanism === 'plain'))
    yield {
      path: keyPath,
      message: 'requires a listener that accepts bearer tokens',
      hint: 'add "jwt" to `auth`, or "plain" for API tokens',
    };
  for (const origin of origins) {
    const url = URL.parse(origin);
    if (
      origin === '*' ||
      (url !== null && origin === `${url.protocol}//${url.host}` && !origin.includes('*'))
    )
      continue;
    yield {
      path: keyPath,
      message: `"${origin}" is not an origin as browsers send it`,
      hint: 'such as "https://app.example": in lower case, without a path, wildcard or default port',
    };
  }
}

function* hostRules(path: Path, { protocol, hosts }: ValidatedListener): Generator<RuleViolation> {
  if (hosts === undefined) return;
  const keyPath = [...path, 'hosts'];
  if (protocol !== 'http') {
    const message = `does not apply to ${protocol}`;
    yield { path: keyPath, message, hint: 'HTTP listeners only' };
  }
  for (const name of hosts) {
    if (isIP(name) !== 0 || /^[A-Za-z0-9_-]+(?:\.[A-Za-z0-9_-]+)*$/.test(name)) continue;
    yield {
      path: keyPath,
      message: `"${name}" is not a valid host name`,
      hint: 'such as "hub.example", without a port',
    };
  }
}

function* duplicateNames(
  section: string,
  elements: readonly Indexed<{ readonly name: string }>[],
): Generator<RuleViolation> {
  const seen = new Set<string>();
  for (const { index, value } of elements) {
    if (seen.has(value.name)) {
      yield {
        path: [section, index, 'name'],
        message: `duplicate [[${section}]] name "${value.name}"`,
      };
    }
    seen.add(value.name);
  }
}

function* portConflicts(listeners: readonly Indexed<ValidatedListener>[]): Generator<RuleViolation> {
  for (const [position, { index, value }] of listeners.entries()) {
    const conflict = listeners
      .slice(0, position)
      .find((earlier) => portsCollide(earlier.value.bind, value.bind));
    if (conflict) {
      const message = `${formatAddress(value.bind)} conflicts with listener ${conflict.value.name} (${formatAddress(conflict.value.bind)})`;
      yield { path: ['listener', index, 'bind'], message, hint: 'use a different port' };
    }
  }
}

export function portsCollide(left: Address, right: Address): boolean {
  if (left.port !== right.port || left.port === 0) return false;
  return left.host === right.host || isWildcard(left.host) || isWildcard(right.host);
}

function* topicNameRules(declaredTopics: readonly Indexed<ValidatedTopic>[]): Generator<RuleViolation> {
  const names = new Map<string, string>();
  for (const { index, value } of declaredTopics) {
    const path = ['topic', index, 'name'];
    const ownRejects = checkOwnRejects(value.name, value.config ?? {});
    if (ownRejects !== undefined)
      yield { path: ['topic', index, 'config', REJECTS_TOPIC_CONFIG], message: ownRejects };
    const conflict = names.get(collisionKeyOf(value.name));
    if (isReservedTopicName(value.name)) {
      yield { path, message: `"${value.name}" is reserved for internal use`, hint: 'choose another name' };
    } else if (conflict !== undefined && conflict !== value.name) {
      yield {
        path,
        message: `"${value.name}" collides with "${conflict}"`,
        hint: 'Kafka treats "." and "_" in topic names as equivalent',
      };
    }
    names.set(collisionKeyOf(value.name), value.name);
  }
}

function* topicRules({ topics, declaredTopics }: ValidSections): Generator<RuleViolation> {
  if (topics === undefined) return;
  if (topics.partitions > topics.partitions_max) {
    const message = `must be at most partitions_max, which is ${topics.partitions_max}`;
    yield { path: ['topics', 'partitions'], message };
  }
  for (const { index, value } of declaredTopics) {
    if (value.partitions !== undefined && value.partitions > topics.partitions_max) {
      const message = `must be at most topics.partitions_max, which is ${topics.partitions_max}`;
      yield { path: ['topic', index, 'partitions'], message };
    }
  }
}

function* kafkaRules(kafka: ValidatedConfig['kafka'] | undefined): Generator<RuleViolation> {
  if (kafka && kafka.group_consumer_heartbeat_interval >= kafka.group_consumer_session_timeout) {
    yield {
      path: ['kafka', 'group_consumer_heartbeat_interval'],
      message: 'must be shorter than group_consumer_session_timeout',
    };
  }
  if (kafka && kafka.group_min_session_timeout > kafka.group_max_session_timeout) {
    yield {
      path: ['kafka', 'group_min_session_timeout'],
      message: 'must not be longer than group_max_session_timeout',
    };
  }
}
