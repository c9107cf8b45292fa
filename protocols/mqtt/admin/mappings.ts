// Admin API queries that resolve a topic, a filter or a Kafka record against the active mapping rules.
import type {
  FilterMapping,
  MappingView,
  MqttMappingAdmin,
  RecordMapping,
  TopicMapping,
} from '../../port/index.ts';
import type { Context } from '../client.ts';
import { MqttError } from '../errors.ts';
import { filterPattern, reachPrefilter, rulesReaching } from '../mapping/reach.ts';
import type { CompiledRule, MappingRule } from '../mapping/rule.ts';
import { DEFAULT_QOS } from '../subscriptions/deliveries.ts';
import { resolveMessageTopic } from '../subscriptions/record-topic.ts';
import {
  isShared,
  isTopicFilter,
  isTopicName,
  isValidSharedFilter,
  stripSharePrefix,
} from '../topic-filter.ts';

export function createMappingAdmin(context: Context): MqttMappingAdmin {
  const { hub, mappings, options, routes } = context;

  const ruleIndex = (rule: CompiledRule | undefined): number =>
    rule === undefined ? -1 : mappings.rules.indexOf(rule);

  function resolveTopic(topic: string, clientId: string): TopicMapping | string {
    const bytes = Buffer.from(topic);
    try {
      const topicRoute = routes.find(bytes, 0, bytes.length);
      const route = topicRoute.usesClientId ? topicRoute.forClient(new Map(), clientId) : topicRoute;
      const { rule, kafkaTopic } = mappings.map(topic);
      return {
        rule: ruleIndex(rule),
        topic: kafkaTopic,
        partition: route.partition()?.partition ?? -1,
        key: route.recordKey.toString('utf8'),
        publishes: route.rejectionCode === 0,
        delivers: rule?.rule.direction !== 'in',
      };
    } catch (error) {
      if (error instanceof MqttError) return error.message;
      throw error;
    }
  }

  function resolveFilter(filter: string, onlyTopic?: string): FilterMapping | string {
    const isValid = isShared(filter) ? isValidSharedFilter(filter) : isTopicFilter(filter);
    if (!isValid) return '+ and # must each occupy a whole level, and # must be last';
    if (Buffer.byteLength(filter) > options.topicBytesMax)
      return `exceeds the limit of ${options.topicBytesMax} bytes`;
    const plainFilter = isShared(filter) ? stripSharePrefix(filter) : filter;
    const pattern = filterPattern(plainFilter);
    const exactMapping = isTopicName(plainFilter) ? mappings.map(plainFilter) : undefined;
    const candidates = onlyTopic === undefined ? hub.topics.list() : [hub.topics.get(onlyTopic) ?? []].flat();
    const mayReach = reachPrefilter(pattern, mappings.rules);
    const topics = candidates
      .filter(({ internal, name }) => !internal && mayReach(name))
      .flatMap(({ name, partitions }) => {
        const rules = rulesReaching(pattern, name, mappings.rules);
        if (rules.length === 0) return [];
        // An MQTT topic maps to one partition unless its key includes the client ID.
        const isSinglePartition =
          exactMapping?.kafkaTopic === name && exactMapping.rule?.keyUsesClientId !== true;
        const singlePartition = isSinglePartition
          ? [hub.partitionFor(Buffer.from(exactMapping.keyOf('')), partitions.length)]
          : undefined;
        return [
          { topic: name, rules, partitions: singlePartition ?? partitions.map(({ partition }) => partition) },
        ];
      });
    return { topics };
  }

  function resolveRecord(topic: string, key: Buffer | null, topicHeader: Buffer | undefined): RecordMapping {
    const { messageTopic, by } = resolveMessageTopic(
      mappings,
      mappings.createTopicName(topic),
      key,
      topicHeader,
      options.topicLevelsMax,
    );
    const { rule } = mappings.map(messageTopic);
    return {
      messageTopic,
      by,
      rule: ruleIndex(rule),
      delivers: rule?.rule.direction !== 'in',
      qos: rule?.rule.qos ?? DEFAULT_QOS,
    };
  }

  return {
    list: () => mappings.rules.map(({ rule }) => toMappingView(rule)),
    ofTopic: resolveTopic,
    ofFilter: resolveFilter,
    ofRecord: resolveRecord,
  };
}

function toMappingView(rule: MappingRule): MappingView {
  const { match, preset, topic, key, qos, retain, direction, isolation, replay, declaredAt } = rule;
  return { match, preset, topic, key, qos, retain, direction, isolation, replay, declaredAt };
}
