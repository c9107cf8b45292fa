// Finds and deletes the messages that a removed device has left on its topics.
import { inProcessPrincipal } from '../../access/principals.ts';
import { deviceTopicsOf } from '../../mapping/device-topics.ts';
import { storedAtMs } from '../../mapping/own-history.ts';
import type { AppendRejected, LeftoverMessages } from '../../port/index.ts';
import type { Context } from '../client.ts';
import { createRetainedAdmin } from './retained.ts';

export async function countLeftovers(
  context: Context,
  name: string,
  removedAtMs: number,
): Promise<LeftoverMessages> {
  const { hub, lastValues } = context;
  const principal = inProcessPrincipal('');
  const topics = new Set<string>();
  for (const filter of deviceTopicsOf(hub.settings).ownFilters(name)) {
    // The first use of a large log can outlast one wait, and a count of zero would free the name.
    while ((await lastValues.refresh(filter)) === 'indexing');
    for (const value of await lastValues.find({ filter, principal, limit: Number.POSITIVE_INFINITY }))
      if (value.valueBytes > 0 && storedAtMs(hub, value) <= removedAtMs) topics.add(value.topic);
  }
  return { retained: (await retainedUntil(context, name, removedAtMs)).length, lastValues: topics.size };
}

export async function deleteLeftovers(
  context: Context,
  name: string,
  removedAtMs: number,
): Promise<AppendRejected | undefined> {
  const deleted = await context.retained.delete(await retainedUntil(context, name, removedAtMs));
  return typeof deleted === 'number' ? undefined : deleted;
}

export async function retainedTopics(context: Context, filters: readonly string[]): Promise<string[]> {
  const { retained } = context;
  const topics = new Set<string>();
  for (const filter of filters) {
    await retained.settled(retained.scopeOf(filter));
    for await (const topic of createRetainedAdmin(context).topics(filter, inProcessPrincipal(''), 'write'))
      topics.add(topic);
  }
  return [...topics];
}

async function retainedUntil(context: Context, name: string, timeMs: number): Promise<string[]> {
  const topics = await retainedTopics(context, deviceTopicsOf(context.hub.settings).ownFilters(name));
  return topics.filter((topic) => {
    const entry = context.retained.find(topic)?.entry;
    return entry !== undefined && storedAtMs(context.hub, entry) <= timeMs;
  });
}
