// Checks the MQTT topic on which a record written over Kafka or HTTP would be delivered.
import { intersects } from '../../../protocols/mqtt/mapping/pattern.ts';
import { filterPattern } from '../../../protocols/mqtt/mapping/reach.ts';
import {
  isPublishableTopic,
  resolveMessageTopic,
} from '../../../protocols/mqtt/subscriptions/record-topic.ts';
import type { Principal, RecordGuard } from '../../../protocols/port/index.ts';
import type { Policy } from './policy.ts';

interface GuardOptions {
  readonly policy: Policy;
  readonly principal: Principal;
  /** The caller has checked that the principal may write to this topic. */
  readonly kafkaTopic: string;
  readonly topicLevelsMax: number;
  mayPublish(mqttTopic: string, kafkaTopic: string | undefined): boolean;
}

/** MQTT's limit. A longer header is ignored on delivery. */
const TOPIC_BYTES_MAX = 65_535;

export function createRecordGuard(options: GuardOptions): RecordGuard {
  const { policy, principal, kafkaTopic, topicLevelsMax, mayPublish } = options;
  const { mappings } = policy;
  const name = mappings.createTopicName(kafkaTopic);
  // A key can name any MQTT topic under the topic's name, and a mapping may assign that to another Kafka topic.
  const keyTopics = filterPattern(`${kafkaTopic}/#`);
  const checksKeys =
    mappings.rules.some(({ pattern }) => intersects(pattern, keyTopics)) ||
    policy.overlappingDeny({ principal, operation: 'write' }, kafkaTopic) !== undefined;
  const isForbidden = (mqttTopic: string) =>
    !mayPublish(mqttTopic, mqttTopic === kafkaTopic ? kafkaTopic : mappings.map(mqttTopic).kafkaTopic);

  return {
    checksKeys,
    forbiddenTopic(key, topicHeaders) {
      // Delivery uses the first header, but Kafka consumers usually trust the last.
      for (const header of topicHeaders) {
        const mqttTopic = header.toString('utf8', 0, TOPIC_BYTES_MAX);
        if (mqttTopic !== '' && isForbidden(mqttTopic)) return mqttTopic;
      }
      if (!checksKeys) return undefined;
      const { messageTopic, by } = resolveMessageTopic(mappings, name, key, undefined, topicLevelsMax);
      // A header does not excuse a forbidden key, because compaction and Kafka consumers go by the key.
      const [first] = topicHeaders;
      const isRedirected = first !== undefined && isPublishableTopic(first, 0, first.length, topicLevelsMax);
      if (isRedirected && (key === null || by === 'name')) return undefined;
      return isForbidden(messageTopic) ? messageTopic : undefined;
    },
  };
}
