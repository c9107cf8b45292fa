// Reads records in steps of bounded size, so that a long search reports progress and can be stopped.
import { request, splitBody } from '../api/client.ts';
import type { LogRecord } from '../api/types.ts';
import type { Query } from '../state/route.ts';
import { AT_DEFAULTS, queryUrl, type RecordQuery } from './query.ts';

const PAGE_RECORDS = 200;
const LAST_RECORDS_MAX = 10_000;
const STEP_BYTES = 16 * 1024 * 1024;
/** The hub truncates values, but not keys and headers. */
const METADATA_CHARACTERS_MAX = 64 * 1024 * 1024;
const WIDENING_FACTOR = 10;

export interface Scan {
  records: LogRecord[];
  scannedOffsets: number;
  remainingOffsets: number;
  next: string | null;
}

export const EMPTY_SCAN: Scan = { records: [], scannedOffsets: 0, remainingOffsets: 0, next: null };

interface End extends Omit<Scan, 'records'> {
  error?: { message: string };
}

/** Makes one request and passes each record to `onRecord`. */
async function readStep(
  url: string,
  signal: AbortSignal,
  onRecord: (record: LogRecord) => void,
): Promise<End> {
  let end: End | undefined;
  for await (const lines of splitBody(await request(url, { signal }), '\n')) {
    for (const line of lines) {
      const parsed: LogRecord | { end: End } = JSON.parse(line);
      if ('end' in parsed) end = parsed.end;
      else onRecord(parsed);
    }
  }
  if (end === undefined || end.error) throw new Error(end?.error?.message ?? 'The response was truncated.');
  return end;
}

/** Yields the result so far after each step. */
export function scanRecords(query: RecordQuery, extra: Query, signal: AbortSignal): AsyncGenerator<Scan> {
  const at = query.at || AT_DEFAULTS[query.seek];
  if (query.seek === 'last') return scanLast(query, extra, Number(at), signal);
  const from = query.seek === 'time' ? `@${at}` : at;
  return scanRange(query, { ...extra, from }, { keep: 'first', count: PAGE_RECORDS }, signal);
}

/** The log is read forwards, so the search widens its window until it has `count` matches or covers the log. */
async function* scanLast(
  query: RecordQuery,
  extra: Query,
  count: number,
  signal: AbortSignal,
): AsyncGenerator<Scan> {
  if (!Number.isInteger(count) || count < 1 || count > LAST_RECORDS_MAX) {
    throw new Error(`Invalid count "${query.at}". Use a number from 1 to ${LAST_RECORDS_MAX}.`);
  }
  for (let window = count, previousOffsets = -1; ; window *= WIDENING_FACTOR) {
    let scan = EMPTY_SCAN;
    for await (scan of scanRange(query, { ...extra, from: -window }, { keep: 'last', count }, signal)) {
      yield { ...scan, records: scan.records.toReversed(), next: null };
    }
    const coversLog = scan.scannedOffsets < window || scan.scannedOffsets === previousOffsets;
    if (scan.records.length === count || coversLog) return;
    previousOffsets = scan.scannedOffsets;
  }
}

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
  { keep, count }: { keep: 'first' | 'last'; count: number },
  signal: AbortSignal,
): AsyncGenerator<Scan> {
  let records: LogRecord[] = [];
  let scannedOffsets = 0;
  for (let cursor = extra['cursor']; ; ) {
    const limit = keep === 'first' ? count - records.length : undefined;
    const url = queryUrl(query, 'records', { ...extra, cursor, limit, scanBytes: STEP_BYTES });
    const end = await readStep(url, signal, (record) => {
      if (records.push(record) > 2 * count) records = records.slice(-count);
    });
    scannedOffsets += end.scannedOffsets;
    records = records.slice(-count);
    if (metadataCharacters(records) > METADATA_CHARACTERS_MAX)
      throw new Error(
        'The keys and headers are too large to list. Use Last N with a lower count, or a filter.',
      );
    yield { ...end, records: [...records], scannedOffsets };
    if (end.next === null || (keep === 'first' && records.length === count)) return;
    cursor = end.next;
  }
}
