// Routes that list the MQTT-to-Kafka mapping rules and resolve topics through them.
import * as z from 'zod';
import type { Mapping, MappingView, MqttMappingAdmin } from '../../../protocols/port/index.ts';
import { requireAccess } from '../http/access.ts';
import { textEncoding, textToBytes } from '../http/byte-text.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageSchema } from '../http/paging.ts';
import { count, errorResponses, topicParam } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireMessaging, requireMqttAdmin } from './mqtt-admin.ts';

const MQTT_STRING_LENGTH_MAX = 65_535;
const KEY_LENGTH_MAX = 1_000_000;
const BODY_BYTES_MAX = 2 * 1024 * 1024;

const ruleIndex = count.nullable().meta({ description: 'Rule index; null for the default mapping.' });

export const mappingSchema = z
  .strictObject({
    index: count,
    match: z.string(),
    preset: z.string().nullable(),
    escape: z.literal('minimal').optional(),
    topic: z.string().nullable(),
    key: z.string(),
    qos: z.int().min(0).max(2),
    retain: z.enum(['store', 'ignore']),
    direction: z.enum(['both', 'in', 'out']),
    isolation: z.enum(['read_committed', 'read_uncommitted']),
    replay: z.boolean(),
    from: z.string().nullable().meta({ description: 'The source of the rule, as `file:line`.' }),
  })
  .meta({ id: 'MappingRule', description: 'A rule that maps MQTT topics to Kafka topics.' });

const mappingPage = pageSchema(mappingSchema, 'MappingRulePage', 'All rules, in priority order.');

const querySchema = z
  .strictObject({
    topic: z.string().min(1).max(MQTT_STRING_LENGTH_MAX).optional().meta({ description: 'An MQTT topic.' }),
    clientId: z
      .string()
      .max(MQTT_STRING_LENGTH_MAX)
      .optional()
      .meta({ description: 'With `topic`: the publishing client.' }),
    user: z
      .string()
      .max(MQTT_STRING_LENGTH_MAX)
      .optional()
      .meta({ description: 'With `topic`: the publishing user.' }),
    filter: z
      .string()
      .min(1)
      .max(MQTT_STRING_LENGTH_MAX)
      .optional()
      .meta({ description: 'An MQTT topic filter.' }),
    kafkaTopic: topicParam.min(1).optional().meta({ description: 'The Kafka topic of a record.' }),
    key: z
      .string()
      .max(KEY_LENGTH_MAX)
      .nullable()
      .optional()
      .meta({ description: 'With `kafkaTopic`: the record key.' }),
    keyEncoding: textEncoding.optional(),
    mqttTopicHeader: z
      .string()
      .max(MQTT_STRING_LENGTH_MAX)
      .optional()
      .meta({ description: 'With `kafkaTopic`: the last `mqtt.topic` header.' }),
    copied: z.boolean().optional().meta({
      description:
        'With `mqttTopicHeader`: the headers were copied unchanged from an MQTT message, so `mqtt.copied_headers` applies.',
    }),
  })
  .meta({
    id: 'MappingQuestion',
    description: 'One of `topic`, `filter` and `kafkaTopic`.',
    examples: [
      { topic: 'plant/7/temp' },
      { filter: 'plant/+/#' },
      { kafkaTopic: 'plant', key: 'plant/7/temp' },
    ],
  });

const topicResultSchema = z
  .strictObject({
    asked: z.literal('topic'),
    mqttTopic: z.string(),
    rule: ruleIndex,
    topic: z
      .string()
      .nullable()
      .meta({ description: '`__mqtt_overflow` if the name cannot have its own topic.' }),
    partition: count.nullable().meta({ description: 'Null while the topic does not exist.' }),
    key: z.string(),
    publishes: z.boolean().meta({ description: 'Whether clients may publish to the MQTT topic.' }),
    delivers: z.boolean().meta({ description: 'Whether subscribers receive its messages.' }),
  })
  .meta({ id: 'MappingOfTopic', description: 'The Kafka destination of an MQTT topic.' });

const filterResultSchema = z
  .strictObject({
    asked: z.literal('filter'),
    filter: z.string(),
    topics: z
      .array(z.strictObject({ topic: z.string(), rules: z.array(ruleIndex), partitions: z.array(count) }))
      .meta({
        description:
          'Topics that can hold matching records. `rules` is empty if they are redirected there, or were stored under earlier rules.',
      }),
  })
  .meta({ id: 'MappingOfFilter', description: 'The Kafka topics that a filter reads.' });

const recordResultSchema = z
  .strictObject({
    asked: z.literal('record'),
    topic: z.string(),
    mqttTopic: z.string(),
    by: z.enum(['header', 'rule', 'key', 'name']).meta({ description: 'The source of the MQTT topic.' }),
    rule: ruleIndex,
    delivers: z.boolean(),
    qos: z.int().min(0).max(2).meta({ description: 'Maximum delivery QoS.' }),
  })
  .meta({ id: 'MappingOfRecord', description: 'The MQTT topic of a Kafka record.' });

const resolvedSchema = z
  .union([topicResultSchema, filterResultSchema, recordResultSchema])
  .meta({ id: 'ResolvedMapping', description: 'The resolved mapping; `asked` gives the query type.' });

export type MappingRule = z.output<typeof mappingSchema>;
export type ResolvedMapping = z.output<typeof resolvedSchema>;
export type ResolvedTopic = z.output<typeof topicResultSchema>;
export type ResolvedFilter = z.output<typeof filterResultSchema>;

type MappingQuery = z.output<typeof querySchema>;

export function mappingRoutes(server: HttpServer, target: AdminTarget): void {
  server.get('/api/v1/mappings', {
    config: { role: 'viewer', errorCodes: ['not_found'] },
    schema: {
      operationId: 'listMappings',
      summary: 'List mapping rules in priority order.',
      tags: ['mappings'],
      response: { 200: mappingPage, ...errorResponses },
    },
    handler: (request) => {
      const { mappings } = requireMqttAdmin(target, request.principal, 'describe');
      return { items: mappings.list().map(mappingItem), next: null };
    },
  });

  server.post('/api/v1/mappings::resolve', {
    config: { role: 'viewer', errorCodes: ['not_found'] },
    bodyLimit: BODY_BYTES_MAX,
    schema: {
      operationId: 'resolveMapping',
      summary: 'Map an MQTT topic or filter to Kafka topics, or a Kafka record to an MQTT topic.',
      tags: ['mappings'],
      body: querySchema,
      response: { 200: resolvedSchema, ...errorResponses },
    },
    handler: (request) => {
      const { access, cluster } = target.hub;
      requireAccess(access, request.principal, 'describe', 'cluster', cluster.clusterId);
      return resolveQuery(request.body, target);
    },
  });
}

function resolveQuery(query: MappingQuery, target: AdminTarget): ResolvedMapping {
  const { topic, filter, kafkaTopic } = query;
  if ([topic, filter, kafkaTopic].filter((value) => value !== undefined).length !== 1) {
    throw new AdminError('invalid_request', 'specify exactly one of topic, filter and kafkaTopic', {
      field: 'body',
      hint: 'topic and filter map from MQTT to Kafka; kafkaTopic maps from Kafka to MQTT',
    });
  }
  if (filter !== undefined) return resolveFilter(filter, target.hub.mapping);
  const { mappings } = requireMessaging(target);
  if (topic !== undefined) return resolveTopic(topic, query, mappings);
  return resolveRecord(kafkaTopic!, query, mappings);
}

function resolveTopic(
  mqttTopic: string,
  { clientId = '', user }: z.output<typeof querySchema>,
  mappings: MqttMappingAdmin,
): ResolvedMapping {
  const mapping = mappings.ofTopic(mqttTopic, clientId, user);
  if (typeof mapping === 'string') {
    throw new AdminError('invalid_request', `topic: ${mapping}`, { field: 'topic' });
  }
  const { rule, topic, partition, key, publishes, delivers } = mapping;
  return {
    asked: 'topic' as const,
    mqttTopic,
    rule: indexOrNull(rule),
    topic: topic ?? null,
    partition: indexOrNull(partition),
    key,
    publishes,
    delivers,
  };
}

function resolveFilter(filter: string, mapping: Mapping): ResolvedMapping {
  const problem = mapping.illegalFilter(filter);
  if (problem !== undefined)
    throw new AdminError('invalid_request', `filter: ${problem}`, { field: 'filter' });
  const topics = mapping.topicsFor(filter).map(({ topic, rules, partitions }) => {
    return { topic, rules: rules.map(indexOrNull), partitions: [...partitions] };
  });
  return { asked: 'filter', filter, topics };
}

function resolveRecord(kafkaTopic: string, query: MappingQuery, mappings: MqttMappingAdmin): ResolvedMapping {
  const { key = null, keyEncoding = 'utf8', mqttTopicHeader } = query;
  const bytes = key === null ? null : textToBytes(key, keyEncoding, 'key');
  const header = mqttTopicHeader === undefined ? undefined : Buffer.from(mqttTopicHeader);
  const { messageTopic, by, rule, delivers, qos } = mappings.ofRecord(
    kafkaTopic,
    bytes,
    header,
    query.copied,
  );
  return {
    asked: 'record' as const,
    topic: kafkaTopic,
    mqttTopic: messageTopic,
    by,
    rule: indexOrNull(rule),
    delivers,
    qos,
  };
}

function indexOrNull(index: number): number | null {
  return index < 0 ? null : index;
}

export function mappingItem(view: MappingView, index: number): MappingRule {
  const { match, preset, topic, key, qos, retain, direction, isolation, replay, declaredAt } = view;
  return {
    index,
    match,
    preset: preset ?? null,
    ...(view.escape && { escape: view.escape }),
    topic: topic ?? null,
    key,
    qos,
    retain,
    direction,
    isolation,
    replay,
    from: declaredAt ?? null,
  };
}
