// Applies a queue's filter to records, with the topics that subscribers would see.
import { OVERFLOW_TOPIC } from '../../overflow-topic.ts';
import type { QueueFilters, RecordTest } from '../../port/index.ts';
import type { Mappings } from '../mapping/mappings.ts';
import { filterPattern, reachPrefilter, rulesReaching } from '../mapping/reach.ts';
import type { RecordTopics } from '../subscriptions/record-topic.ts';
import { matchesFilter } from '../subscriptions/session-subscription.ts';

export function createQueueFilters<Subscriber>(
  mappings: Mappings,
  topics: RecordTopics<Subscriber>,
): QueueFilters {
  return {
    get version() {
      return mappings.version;
    },
    topicTest(filter) {
      const pattern = filterPattern(filter);
      const mayReach = reachPrefilter(pattern, mappings.rules);
      // Any message overflows if its own topic cannot be created.
      return (topic) =>
        topic === OVERFLOW_TOPIC ||
        (mayReach(topic) && rulesReaching(pattern, topic, mappings.rules).length > 0);
    },
    recordTest(filter, kafkaTopic): RecordTest {
      const name = topics.nameOf(kafkaTopic);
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
