// Reads records in steps of bounded size, so that a long search reports progress and can be stopped.

import type { RecordsEnd } from '../../admin/records/ndjson.ts';
import type { PartitionOffsets, TopicOffsets } from '../../admin/topics/offset-routes.ts';
import { get, path, request, splitBody } from '../api/client.ts';
import type { LogRecord } from '../api/types.ts';
import { formatCount } from '../format/numbers.ts';
import { type Query, withQuery } from '../state/route.ts';
import { AT_DEFAULTS, boundsOf, QUERY_DEFAULTS, queryUrl, type RecordQuery } from './query.ts';

const PAGE_RECORDS = 200;
const LAST_RECORDS_MAX = 10_000;
const STEP_BYTES = 16 * 1024 * 1024;
/** The hub truncates values, but not keys and headers. */
const METADATA_CHARACTERS_MAX = 64 * 1024 * 1024;
const WIDENING_FACTOR = 10;
const DATE_MS_MAX = Date.UTC(9999, 0);

/** The trailer of a request with `scanBytes`, which always has both counts and the range. */
type End = RecordsEnd & { scannedOffsets: number; remainingOffsets: number; range: string };

export interface Scan
  extends Pick<
    End,
    'scannedOffsets' | 'remainingOffsets' | 'next' | 'warning' | 'heldPartitions' | 'topicId'
  > {
  records: LogRecord[];
  /** A cursor for the offsets and times that the search covers. "Last N" has none, because all of it is listed. */
  range?: string | undefined;
}

export const EMPTY_SCAN: Scan = { records: [], scannedOffsets: 0, remainingOffsets: 0, next: null };

/** Makes one request, and passes the records of each network chunk to `onRecords`. */
export async function readStep(
  query: RecordQuery,
  extra: Query,
  signal: AbortSignal,
  onRecords: (records: LogRecord[]) => void,
): Promise<End> {
  const url = queryUrl(query, 'records', { ...extra, scanBytes: STEP_BYTES });
  let end: End | undefined;
  for await (const lines of splitBody(await request(url, { signal }), '\n')) {
    const records: LogRecord[] = [];
    for (const line of lines) {
      const parsed: LogRecord | { end: End } = JSON.parse(line);
      if ('end' in parsed) end = parsed.end;
      else records.push(parsed);
    }
    onRecords(records);
  }
  if (end === undefined || end.error) throw new Error(end?.error?.message ?? 'The response was truncated.');
  return end;
}

export function parseCount(text: string): number {
  const count = Number(text);
  if (Number.isInteger(count) && count >= 1 && count <= LAST_RECORDS_MAX) return count;
  throw new Error(`Count must be a whole number from 1 to ${formatCount(LAST_RECORDS_MAX)}.`);
}

/** Yields the result so far after each step. */
export function scanRecords(query: RecordQuery, extra: Query, signal: AbortSignal): AsyncGenerator<Scan> {
  const range = { ...extra, ...boundsOf(query) };
  return query.seek === 'last'
    ? scanLast(query, range, parseCount(query.at || AT_DEFAULTS['last']!), signal)
    : scanRange(query, range, { keep: 'first', count: PAGE_RECORDS }, signal);
}

/**
 * Finds the last matches to arrive or, with an end time, the last ones dated before it. The log is read forwards, so the
 * search widens a window of offsets. A busy partition's window covers less time than a quiet one's, so `count` matches are
 * not enough: each window must hold that many, or reach back to the oldest of them.
 */
async function* scanLast(
  query: RecordQuery,
  extra: Query,
  count: number,
  signal: AbortSignal,
): AsyncGenerator<Scan> {
  const order = extra['to'] === undefined ? 'arrival' : 'timestamp';
  for (let window = count; ; window *= WIDENING_FACTOR) {
    const matches = new Map<number, number>();
    const onRecord = ({ partition }: LogRecord) => matches.set(partition, (matches.get(partition) ?? 0) + 1);
    const range = { ...extra, from: -window, countFrom: 'to', order };
    let scan = EMPTY_SCAN;
    for await (scan of scanRange(query, range, { keep: 'last', count, onRecord }, signal)) {
      yield { ...scan, records: scan.records.toReversed(), next: null, range: undefined };
    }
    const oldestMs =
      scan.records.length < count ? -1 : Math.min(DATE_MS_MAX, ...scan.records.map(orderTimeOf));
    const oldest = order === 'arrival' || oldestMs < 0 ? 'earliest' : new Date(oldestMs).toISOString();
    const { partitions } = await get<TopicOffsets>(
      withQuery(path`topics/${query.topic}/offsets`, {
        at: `${oldest},${extra['to'] ?? 'latest'}`,
        partition: query.partition || undefined,
      }),
      signal,
    );
    const offsets = partitions.reduce((sum, { logStart, lastStable }) => sum + lastStable - logStart, 0);
    const isSettled = ({ partition, lastStable, at: [oldestMatch, end] }: PartitionOffsets) =>
      (matches.get(partition) ?? 0) >= count ||
      Math.min(end!.offset, lastStable) - window <= oldestMatch!.offset;
    const unsettled = partitions.filter((each) => !isSettled(each)).map(({ partition }) => partition);
    if (scan.scannedOffsets >= offsets || unsettled.length === 0) return;
    if (order === 'arrival' && oldestMs >= 0) {
      // No index has arrival times, so the record before each window is read.
      const unfiltered = {
        ...QUERY_DEFAULTS,
        topic: query.topic,
        partition: query.partition,
        mqttFilter: query.mqttFilter,
      };
      const before = { from: -window - 1, to: -window, order, valueBytesMax: 0 };
      for await (scan of scanRange(unfiltered, before, { keep: 'last', count: partitions.length }, signal));
      if (
        !scan.records.some(
          (record) => unsettled.includes(record.partition) && orderTimeOf(record) >= oldestMs,
        )
      )
        return;
    }
  }
}

const orderTimeOf = ({ arrivedAtMs, timestampMs }: LogRecord): number => arrivedAtMs ?? timestampMs;

function metadataCharacters(records: readonly LogRecord[]): number {
  let total = 0;
  for (const { key, headers } of records) {
    total += key?.length ?? 0;
    for (const { name, value } of headers) total += name.length + (value?.length ?? 0);
  }
  return total;
}

async function* scanRange(
  query: RecordQuery,
  extra: Query,
  { keep, count, onRecord }: { keep: 'first' | 'last'; count: number; onRecord?(record: LogRecord): void },
  signal: AbortSignal,
): AsyncGenerator<Scan> {
  let records: LogRecord[] = [];
  let scannedOffsets = 0;
  let warning: string | undefined;
  let heldPartitions: number[] | undefined;
  let range: string | undefined;
  for (let cursor = extra['cursor']; ;) {
    const limit = keep === 'first' ? count - records.length : undefined;
    const end = await readStep(query, { ...extra, cursor, limit }, signal, (chunk) => {
      for (const record of chunk) {
        onRecord?.(record);
        if (records.push(record) > 2 * count) records = records.slice(-count);
      }
    });
    warning ??= end.warning;
    heldPartitions ??= end.heldPartitions;
    range ??= end.range;
    scannedOffsets += end.scannedOffsets;
    records = records.slice(-count);
    if (metadataCharacters(records) > METADATA_CHARACTERS_MAX)
      throw new Error(
        'The keys and headers are too large to list. Use Last N with a lower count, or a filter.',
      );
    yield { ...end, records: [...records], scannedOffsets, warning, heldPartitions, range };
    if (end.next === null || (keep === 'first' && records.length === count)) return;
    cursor = end.next;
  }
}
