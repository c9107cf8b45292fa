// Merges the nodes' device lists. Each node lists the client IDs that it coordinates.
import type { NodeReply } from '../http/nodes.ts';
import { nameQuery, type PageQuery } from '../http/paging.ts';
import { largest } from '../http/ranking.ts';
import type { DeviceItem, DeviceList } from '../mqtt/device-schemas.ts';
import { mergePages } from './merge-pages.ts';

export function mergeDevices(
  replies: readonly NodeReply<DeviceList>[],
  query: PageQuery & { readonly sort?: 'name' | 'queued' | 'reconnects' | 'dropped' },
): DeviceList {
  const pages = replies.map(({ reply }) => reply);
  const { limit } = nameQuery(query);
  const { sort = 'name' } = query;
  const order = { keyOf: ({ clientId }: DeviceItem) => clientId };
  const page = mergePages(pages, sort === 'name' ? limit : Number.POSITIVE_INFINITY, order);
  if (sort !== 'name')
    page.items = largest(
      page.items,
      (item) => (sort === 'dropped' ? item.counters.dropped : item[sort]),
      limit,
    );
  const totals = { ...pages[0]!.totals };
  for (const name of Object.keys(totals) as (keyof typeof totals)[])
    totals[name] = pages.reduce((sum, other) => sum + (other.totals[name] ?? 0), 0);
  const transient = pages.reduce((sum, other) => sum + other.transient, 0);
  return { ...page, totals, transient, partial: pages.some(({ partial }) => partial) };
}
