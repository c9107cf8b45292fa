// Clears the status of a removed device, whose will is never published.
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { inProcessPrincipal } from '../../access/principals.ts';
import { deviceTopics } from '../../mapping/device-topics.ts';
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
  const { hub, mappings, retained, lastValues } = context;
  const { status } = deviceTopics(name);
  const filter = `${status}/#`;
  const principal = inProcessPrincipal('');
  await retained.settled(retained.scopeOf(filter));
  const topics = new Set(hub.topics.get(mappings.map(status).kafkaTopic) === undefined ? [] : [status]);
  for await (const topic of createRetainedAdmin(context).topics(filter, principal, 'write'))
    topics.add(topic);
  const gap = await lastValues.refresh(filter);
  if (gap === 'indexing' || gap === 'unavailable') throw new Error('The last values are not up to date');
  for (const { topic, valueBytes } of await lastValues.find({
    filter,
    principal,
    limit: Number.POSITIVE_INFINITY,
  }))
    if (valueBytes > 0) topics.add(topic);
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
