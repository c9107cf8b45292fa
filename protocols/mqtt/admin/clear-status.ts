// Clears the status of a removed device, whose will is never published.
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { inProcessPrincipal } from '../../access/principals.ts';
import { baseTopicOf, deviceTopicsOf } from '../../mapping/device-topics.ts';
import type { Principal } from '../../port/index.ts';
import { messagePublisher } from '../admin/publisher.ts';
import { createRetainedAdmin } from '../admin/retained.ts';
import type { Context } from '../client.ts';

const EMPTY = { payload: Buffer.alloc(0), qos: 1, retain: true, userProperties: [] } as const;
/** The publishes share their flushes, because other devices' changes wait for a gateway's subtopics. */
const PUBLISHES_PENDING_MAX = 64;

/**
 * Publishes empty retained messages, which also reach Kafka consumers, subscribers and last values.
 * Rejects if a retry may succeed.
 */
export async function clearStatus(context: Context, name: string): Promise<void> {
  const { hub, retained } = context;
  const principal = inProcessPrincipal('');
  const deviceTopics = deviceTopicsOf(hub.settings);
  const topics = new Set<string>();
  for (const filter of deviceTopics.filters('status', name))
    for await (const topic of topicsInUse(context, filter, principal))
      if (!deviceTopics.isCommand(topic)) topics.add(topic);
  const publisher = messagePublisher(context);
  await mapConcurrently([...topics], PUBLISHES_PENDING_MAX, async (topic) => {
    const result = await publisher.publish(principal, { topic, ...EMPTY });
    if (result.refused === undefined) return;
    if (result.refused === 'unavailable' || result.refused === 'storage') throw new Error(result.message);
    // The topic's settings forbid the message, but the retained one can still go.
    const deleted = await retained.delete([topic]);
    if (typeof deleted !== 'number') throw new Error(deleted.message);
  });
}

async function* topicsInUse(context: Context, filter: string, principal: Principal): AsyncGenerator<string> {
  const { hub, mappings, retained, lastValues } = context;
  await retained.settled(retained.scopeOf(filter));
  const base = baseTopicOf(filter);
  if (base !== undefined && hub.topics.get(mappings.map(base).kafkaTopic) !== undefined) yield base;
  yield* createRetainedAdmin(context).topics(filter, principal, 'write');
  const gap = await lastValues.refresh(filter);
  if (gap === 'indexing' || gap === 'unavailable') throw new Error('The last values are not up to date');
  const values = await lastValues.find({ filter, principal, limit: Number.POSITIVE_INFINITY });
  for (const { topic, valueBytes } of values) if (valueBytes > 0) yield topic;
}
