// Admin API queries that resolve a topic, a filter or a Kafka record against the active mapping rules.

import { OVERFLOW_TOPIC } from '../../mapping/overflow-topic.ts';
import { RecordTopic } from '../../mapping/record-topic.ts';
import type { CompiledRule, MappingRule } from '../../mapping/rule.ts';
import type { MappingView, MqttMappingAdmin, TopicMapping } from '../../port/index.ts';
import type { Context } from '../client.ts';
import { MqttError } from '../errors.ts';

export function createMappingAdmin(context: Context): MqttMappingAdmin {
  const { hub, mappings, routes } = context;

  const ruleIndex = (rule: CompiledRule | undefined): number =>
    rule === undefined ? -1 : mappings.rules.indexOf(rule);

  function resolveTopic(topic: string, clientId: string, user = ''): TopicMapping | string {
    try {
      const topicRoute = routes.resolve(topic).target;
      const route = topicRoute.forClient({ clientId, principal: { name: user } });
      const { rule } = mappings.map(route.mqttTopic);
      const storageTopic = route.storageTopic();
      return {
        rule: ruleIndex(rule),
        topic: storageTopic,
        partition: route.partition()?.partition ?? -1,
        key: storageTopic === OVERFLOW_TOPIC ? route.mqttTopic : route.recordKey.toString('utf8'),
        publishes: route.rejectionCode === 0,
        delivers: rule?.rule.direction !== 'in',
      };
    } catch (error) {
      if (error instanceof MqttError) return error.message;
      throw error;
    }
  }

  return {
    list: () => mappings.rules.map(({ rule }) => toMappingView(rule)),
    routing: () => hub.mapping.routing,
    ofTopic: resolveTopic,
    ofFilter: (filter, onlyTopic) =>
      hub.mapping.illegalFilter(filter) ?? {
        topics: hub.mapping.topicsFor(filter, { deliveredOnly: true, onlyTopic }),
      },
    ofRecord: (topic, key, topicHeader, looksCopied) =>
      new RecordTopic(mappings)
        .readUnstored(mappings.createTopicName(topic), key, topicHeader, looksCopied)
        .describe(topic),
  };
}

function toMappingView(rule: MappingRule): MappingView {
  return { preset: undefined, topic: undefined, declaredAt: undefined, ...rule };
}
