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
import { messageTopicOf } from '../subscriptions/record-topic.ts';
import {
  isShared,
  isTopicFilter,
  isTopicName,
  isValidSharedFilter,
  sharedFilterOf,
} from '../topic-filter.ts';

export function createMappingAdmin(context: Context): MqttMappingAdmin {
  const { hub, mappings, options, routes } = context;

  const indexOf = (rule: CompiledRule | undefined): number =>
    rule === undefined ? -1 : mappings.rules.indexOf(rule);

  function ofTopic(topic: string, clientId: string): TopicMapping | string {
    const bytes = Buffer.from(topic);
    try {
      const found = routes.find(bytes, 0, bytes.length);
      const route = found.usesClientId ? found.forClient(new Map(), clientId) : found;
      const { rule, kafkaTopic } = mappings.map(topic);
      return {
        rule: indexOf(rule),
        topic: kafkaTopic,
        partition: route.partition()?.partition ?? -1,
        key: route.recordKey.toString('utf8'),
        publishes: route.rejection === 0,
        delivers: rule?.rule.direction !== 'in',
      };
    } catch (error) {
      if (error instanceof MqttError) return error.message;
      throw error;
    }
  }

  function ofFilter(filter: string, onlyTopic?: string): FilterMapping | string {
    const isValid = isShared(filter) ? isValidSharedFilter(filter) : isTopicFilter(filter);
    if (!isValid) return '+ and # must each occupy a whole level, and # must be last';
    if (Buffer.byteLength(filter) > options.topicBytesMax)
      return `exceeds the limit of ${options.topicBytesMax} bytes`;
    const plain = isShared(filter) ? sharedFilterOf(filter) : filter;
    const pattern = filterPattern(plain);
    const exact = isTopicName(plain) ? mappings.map(plain) : undefined;
    const candidates = onlyTopic === undefined ? hub.topics.list() : [hub.topics.get(onlyTopic) ?? []].flat();
    const mayReach = reachPrefilter(pattern, mappings.rules);
    const topics = candidates
      .filter(({ internal, name }) => !internal && mayReach(name))
      .flatMap(({ name, partitions }) => {
        const rules = rulesReaching(pattern, name, mappings.rules);
        if (rules.length === 0) return [];
        // An MQTT topic maps to one partition unless its key includes the client ID.
        const isSinglePartition = exact?.kafkaTopic === name && exact.rule?.keyUsesClientId !== true;
        const only = isSinglePartition
          ? [hub.partitionFor(Buffer.from(exact.keyOf('')), partitions.length)]
          : undefined;
        return [{ topic: name, rules, partitions: only ?? partitions.map(({ partition }) => partition) }];
      });
    return { topics };
  }

  function ofRecord(topic: string, key: Buffer | null, topicHeader: Buffer | undefined): RecordMapping {
    const { messageTopic, by } = messageTopicOf(
      mappings,
      mappings.nameOf(topic),
      key,
      topicHeader,
      options.topicLevelsMax,
    );
    const { rule } = mappings.map(messageTopic);
    return {
      messageTopic,
      by,
      rule: indexOf(rule),
      delivers: rule?.rule.direction !== 'in',
      qos: rule?.rule.qos ?? DEFAULT_QOS,
    };
  }

  return { list: () => mappings.rules.map(({ rule }) => viewOf(rule)), ofTopic, ofFilter, ofRecord };
}

function viewOf(rule: MappingRule): MappingView {
  const { match, preset, topic, key, qos, retain, direction, isolation, replay, declaredAt } = rule;
  return { match, preset, topic, key, qos, retain, direction, isolation, replay, declaredAt };
}
