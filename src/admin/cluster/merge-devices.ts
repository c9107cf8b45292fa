// Merges the nodes' device lists. Each node lists the client IDs that it coordinates.
import type { DeviceOrder } from '../../../protocols/port/index.ts';
import type { NodeReply } from '../http/nodes.ts';
import { nameQuery, type PageQuery } from '../http/paging.ts';
import { largest } from '../http/ranking.ts';
import type { DeviceItem, DeviceList } from '../mqtt/device-schemas.ts';
import { mergePages } from './merge-pages.ts';

/** As each node ranks its own devices. */
const VALUES: Readonly<Record<Exclude<DeviceOrder, 'name'>, (item: DeviceItem) => number>> = {
  queued: ({ queued }) => queued,
  reconnects: ({ reconnects }) => reconnects,
  dropped: ({ counters }) => counters.dropped,
  messages: ({ recentMessages = 0 }) => recentMessages,
  'last-message': ({ lastMessageMs, addedAtMs, connectedAtMs }) =>
    -(lastMessageMs ?? (addedAtMs && connectedAtMs) ?? Number.MAX_SAFE_INTEGER),
};

export function mergeDevices(
  replies: readonly NodeReply<DeviceList>[],
  query: PageQuery & { readonly sort?: DeviceOrder },
): DeviceList {
  const pages = replies.map(({ reply }) => reply);
  const { limit } = nameQuery(query);
  const { sort = 'name' } = query;
  const order = { keyOf: ({ clientId }: DeviceItem) => clientId };
  const page = mergePages(pages, sort === 'name' ? limit : Number.POSITIVE_INFINITY, order);
  if (sort !== 'name') page.items = largest(page.items, VALUES[sort], limit);
  const totals = { ...pages[0]!.totals };
  for (const name of Object.keys(totals) as (keyof typeof totals)[])
    totals[name] = pages.reduce((sum, other) => sum + (other.totals[name] ?? 0), 0);
  const transient = pages.reduce((sum, other) => sum + other.transient, 0);
  return { ...page, totals, transient, partial: pages.some(({ partial }) => partial) };
}
