// Deletes the retained messages of an erasure.
import { inProcessPrincipal } from '../../access/principals.ts';
import { mappingOf } from '../../mapping/hub-mapping.ts';
import type { ErasedMessages } from '../../port/index.ts';
import type { Context } from '../client.ts';
import { createRetainedAdmin } from './retained.ts';

const DELETE_BATCH_SIZE = 1000;

/** Resolves with whether none is left. A deletion skips a topic that is being written, so this searches again. */
export async function eraseRetained(
  context: Context,
  filters: readonly string[],
  includes: ErasedMessages['includes'],
): Promise<boolean> {
  const { hub, retained } = context;
  const isErased = (topic: string): boolean => {
    const entry = retained.find(topic)?.entry;
    return entry !== undefined && includes(topic, entry.stamp);
  };
  const search = async (): Promise<string[] | undefined> => {
    await retained.settled(mappingOf(hub).scopes.of(filters));
    if (!(await retained.confirmLoaded())) return undefined;
    const topics = new Set<string>();
    for (const filter of filters)
      for await (const topic of createRetainedAdmin(context).topics(filter, inProcessPrincipal(''), 'write'))
        if (isErased(topic)) topics.add(topic);
    return [...topics];
  };
  const topics = await search();
  if (topics === undefined) return false;
  for (let start = 0; start < topics.length; start += DELETE_BATCH_SIZE) {
    // A later message may have replaced one since the search.
    const deleted = await retained.delete(topics.slice(start, start + DELETE_BATCH_SIZE).filter(isErased));
    if (typeof deleted !== 'number') return false;
  }
  return topics.length === 0 || (await search())?.length === 0;
}
