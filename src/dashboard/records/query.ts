// Translates the screen's URL parameters into API requests.
import { path } from '../api/client.ts';
import type { Position } from '../api/types.ts';
import { toApiTime } from '../format/times.ts';
import { link, type Query, useParams, withQuery } from '../state/route.ts';

export const QUERY_DEFAULTS = {
  topic: '',
  partition: '',
  seek: 'last',
  at: '',
  /** The exclusive end time. */
  to: '',
  key: '',
  header: '',
  contains: '',
  mqttFilter: '',
  where: '',
};

export const FILTERS = ['key', 'header', 'contains', 'mqttFilter', 'where'] as const;

/** Plots cannot apply these, but keeps them in its address for the way back. */
export const UNPLOTTED_FILTERS = ['partition', 'key', 'header', 'contains', 'where'] as const;

export type RecordQuery = typeof QUERY_DEFAULTS;

/** The default `at` of each way to seek. */
export const AT_DEFAULTS: Readonly<Record<string, string>> = { last: '100', offset: '0', time: '-1h' };

export function useRecordQuery(): RecordQuery {
  const params = useParams();
  const entries = Object.entries(QUERY_DEFAULTS).map(([name, fallback]) => [name, params[name] ?? fallback]);
  return Object.fromEntries(entries);
}

export function hasFilter(query: RecordQuery): boolean {
  return FILTERS.some((name) => query[name]);
}

/** The API's `from` and `to`. The range of "Last N" starts with the log. */
export function boundsOf({ seek, at, to }: RecordQuery): {
  from: string | undefined;
  to: string | undefined;
} {
  const start = at || AT_DEFAULTS[seek];
  const from = seek === 'time' ? toApiTime(start!) : start;
  return { from: seek === 'last' ? undefined : from, to: toApiTime(to) || undefined };
}

export function plotLink(query: RecordQuery): string {
  const { topic, mqttFilter, seek, at, to } = query;
  return link('plots', {
    filter: mqttFilter || '#',
    kafkaTopic: topic,
    from: seek === 'time' ? at || AT_DEFAULTS[seek] : undefined,
    to: to || undefined,
    ...Object.fromEntries(UNPLOTTED_FILTERS.map((name) => [name, query[name] || undefined])),
  });
}

export function queryUrl(query: RecordQuery, route: 'records' | 'tail', extra: Query): string {
  const names = ['partition', ...FILTERS] as const;
  const filters = Object.fromEntries(names.map((name) => [name, query[name] || undefined]));
  return withQuery(path`topics/${query.topic}/${route}`, { ...filters, decode: 'text', ...extra });
}

/** Identifies a record within its topic, in the `record` parameter. */
export function recordId({ partition, offset }: Position): string {
  return `${partition}:${offset}`;
}

export function recordUrl(topic: string, id: string): string {
  const [partition, offset] = id.split(':');
  return path`topics/${topic}/records/${Number(partition)}/${Number(offset)}`;
}

export function recordLink(position: Position): string {
  return link('records', { topic: position.topic, record: recordId(position) });
}
