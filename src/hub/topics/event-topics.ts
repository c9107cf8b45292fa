// The topics of receipts and client events exist before their first record, so that consumers can subscribe early.
import type { Logger, Topics } from '../../../protocols/port/index.ts';
import type { TopicDefaults } from '../../config/broker-config.ts';

/** Returns a creation request for each of these topics that is configured and does not exist. */
export function missingEventTopics(topics: Topics, { receiptsTopic, clientEventsTopic }: TopicDefaults) {
  return [...new Set([receiptsTopic, clientEventsTopic])].flatMap((name) =>
    name === undefined || topics.get(name) ? [] : { name, partitions: -1, replicationFactor: -1, config: {} },
  );
}

/** A failure, such as a full disk, must not stop the hub. The topic's first record tries again. */
export async function createEventTopics(topics: Topics, defaults: TopicDefaults, log: Logger): Promise<void> {
  for (const request of missingEventTopics(topics, defaults)) {
    const created = await topics.create(request);
    if ('error' in created && created.error !== 'exists')
      log.warn('declared-topic-pending', { topic: request.name, reason: created.message });
  }
}
