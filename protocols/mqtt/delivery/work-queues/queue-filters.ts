// Applies a queue's filter to records, with the topics that subscribers would see.
import { createHash } from 'node:crypto';
import type { HubMapping } from '../../../mapping/hub-mapping.ts';
import { OVERFLOW_TOPIC } from '../../../mapping/overflow-topic.ts';
import { filterPattern, rulesAffecting } from '../../../mapping/reach.ts';
import { layoutOf } from '../../../mapping/rule.ts';
import { matchesFilter } from '../../../mapping/topic-filter.ts';
import type { QueueFilters, RecordTest } from '../../../port/index.ts';
import type { RecordTopics } from '../../sessions/subscriptions/record-topic.ts';

export function createQueueFilters<Subscriber>(
  mapping: HubMapping,
  topics: RecordTopics<Subscriber>,
): QueueFilters {
  const { mappings } = mapping;
  return {
    get version() {
      return mappings.version;
    },
    topicTest(filter, currentOnly = false) {
      const names = new Set(
        mapping
          .topicsFor(filter, { deliveredOnly: true, currentOnly, withoutRedirects: true })
          .map(({ topic }) => topic),
      );
      // Any message overflows if its own topic cannot be created.
      return (topic) => topic === OVERFLOW_TOPIC || names.has(topic);
    },
    fingerprint(filter, kafkaTopic) {
      const rules = rulesAffecting(filterPattern(filter), kafkaTopic, mappings.rules).map(layoutOf);
      const { clientEventsTopic, receiptsTopic, topicLevelsMax } = mappings.settings;
      const inputs = [filter, rules, mappings.ignoresCopiedHeaders, clientEventsTopic, topicLevelsMax];
      if (receiptsTopic !== undefined) inputs.push(receiptsTopic);
      return createHash('sha256').update(JSON.stringify(inputs)).digest('base64url').slice(0, 16);
    },
    recordTest(filter, kafkaTopic, partition): RecordTest {
      const name = mapping.nameOf(kafkaTopic, partition);
      let lastMatch: unknown;
      let isMatching = false;
      return (record) => {
        const match = topics.match(record, name);
        if (match !== lastMatch) isMatching = match.delivers && matchesFilter(filter, match.topic);
        lastMatch = match;
        return isMatching;
      };
    },
  };
}
