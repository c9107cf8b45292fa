// Adds up the nodes' validation counters. Each node counts the values that it received.
import type { NodeReply } from '../http/nodes.ts';
import { nameQuery, type Page, type PageQuery } from '../http/paging.ts';
import type { TopicValidation } from '../topics/validation-routes.ts';
import { mergePages } from './merge-pages.ts';

const COUNTERS = ['valid', 'invalid', 'unavailable', 'kept', 'notKept'] as const;

export function mergeValidation(
  replies: readonly NodeReply<Page<TopicValidation>>[],
  query: PageQuery,
): Page<TopicValidation> {
  const pages = replies.map(({ reply }) => reply);
  const totals = new Map<string, TopicValidation>();
  for (const item of pages.flatMap(({ items }) => items)) {
    const total = totals.get(item.topic);
    totals.set(item.topic, total === undefined ? item : add(total, item));
  }
  const { items, next } = mergePages(pages, nameQuery(query).limit, { keyOf: ({ topic }) => topic });
  return { items: items.map(({ topic }) => totals.get(topic)!), next };
}

function add(a: TopicValidation, b: TopicValidation): TopicValidation {
  const sum = {
    ...a,
    lastFailure: later(a.lastFailure, b.lastFailure),
    lastNotKept: later(a.lastNotKept, b.lastNotKept),
  };
  for (const name of COUNTERS) sum[name] += b[name];
  return sum;
}

function later<Event extends { readonly atMs: number }>(a: Event | null, b: Event | null): Event | null {
  return (b?.atMs ?? -1) > (a?.atMs ?? -1) ? b : a;
}
