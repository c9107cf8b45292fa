// Translates the screen's URL parameters into API requests.
import { path } from '../api/client.ts';
import type { Position } from '../api/types.ts';
import { link, type Query, useParams, withQuery } from '../state/route.ts';

export const QUERY_DEFAULTS = {
  topic: '',
  partition: '',
  seek: 'last',
  at: '',
  key: '',
  header: '',
  contains: '',
  mqttFilter: '',
  where: '',
};

export const FILTERS = ['key', 'header', 'contains', 'mqttFilter', 'where'] as const;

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
