// Streams records into a file. Each chunk becomes a Blob, which the browser can move to disk.

import { CSV_CONTENT_TYPE } from '../../admin/csv.ts';
import { RECORD_CSV_HEADER, recordCsvRow } from '../../admin/record-csv.ts';
import type { LogRecord } from '../api/types.ts';
import { plural } from '../format/numbers.ts';
import type { Query } from '../state/route.ts';
import { saveFile } from '../ui/save-file.ts';
import { type RecordQuery, recordId } from './query.ts';
import { readStep } from './scan.ts';

/** CSV is as `polylog consume --format csv --decode` prints it, and NDJSON as the API accepts it back. */
const FORMATS = {
  csv: { type: CSV_CONTENT_TYPE, header: RECORD_CSV_HEADER, row: recordCsvRow },
  ndjson: {
    type: 'application/x-ndjson',
    header: '',
    row: ({ decodedKey, decodedValue, ...record }: LogRecord) => `${JSON.stringify(record)}\n`,
  },
};

export type DownloadFormat = keyof typeof FORMATS;

export interface DownloadProgress {
  readonly records: number;
  readonly bytes: number;
  /** From 0 to 1. Undefined until the first step has ended. */
  readonly share?: number | undefined;
}

interface DownloadOptions {
  readonly format: DownloadFormat;
  /** The topic of the list. A new one with the same name has other records at these offsets. */
  readonly topicId: string | undefined;
  /** They are read again, because a list truncates values. */
  readonly listed: readonly LogRecord[];
  /** The cursor of a search, to download all its matches. */
  readonly range: string | undefined;
  readonly signal: AbortSignal;
  onProgress(progress: DownloadProgress): void;
}

/** Returns a warning if the file lacks records. A download that fails or is aborted saves nothing. */
export async function download(query: RecordQuery, options: DownloadOptions): Promise<string | undefined> {
  const { format, topicId, listed, range: search, signal, onProgress } = options;
  const { type, header, row } = FORMATS[format];
  const missing = new Set(listed.map(recordId));
  const ranges: Query[] = search === undefined ? rangesOf(listed) : [{ cursor: search }];
  let isTrimmed = false;
  const parts = [new Blob([header])];
  const progress = { records: 0, bytes: 0, share: undefined as number | undefined };
  function append(records: LogRecord[]) {
    const wanted = records.filter((record) => missing.delete(recordId(record)) || search !== undefined);
    const part = new Blob([wanted.map(row).join('')]);
    parts.push(part);
    progress.records += wanted.length;
    progress.bytes += part.size;
    onProgress({ ...progress });
  }
  for (const [index, range] of ranges.entries()) {
    let scanned = 0;
    let cursor = range['cursor'];
    do {
      const end = await readStep(query, { ...range, cursor, topicId }, signal, append);
      isTrimmed ||= search !== undefined && end.warning !== undefined;
      scanned += end.scannedOffsets;
      progress.share = (index + scanned / (scanned + end.remainingOffsets || 1)) / ranges.length;
      cursor = end.next ?? undefined;
    } while (cursor !== undefined);
  }
  if (progress.records === 0) throw new Error('The records have been deleted since they were listed.');
  const isPartial = missing.size > 0 || isTrimmed;
  saveFile(`${query.topic}${isPartial ? '-partial' : ''}.${format}`, type, parts);
  if (!isPartial) return undefined;
  const lacking =
    missing.size === 0
      ? 'may lack records'
      : `lacks ${plural(missing.size, 'record', search === undefined ? 'exact' : 'at-least')}`;
  return `The file ${lacking} that the hub has deleted since the search.`;
}

function rangesOf(records: readonly LogRecord[]): Query[] {
  const ranges = new Map<number, { partition: number; from: number; to: number }>();
  for (const { partition, offset } of records) {
    const { from = offset, to = 0 } = ranges.get(partition) ?? {};
    ranges.set(partition, { partition, from: Math.min(from, offset), to: Math.max(to, offset + 1) });
  }
  return [...ranges.values()].sort((a, b) => a.partition - b.partition);
}
