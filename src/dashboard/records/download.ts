// Streams records into a file. Each chunk becomes a Blob, which the browser can move to disk.
import { CSV_CONTENT_TYPE } from '../../admin/csv.ts';
import { RECORD_CSV_HEADER, recordCsvRow } from '../../admin/record-csv.ts';
import type { LogRecord } from '../api/types.ts';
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
  /** The cursor of a search, or listed records, which are read again because a list truncates values. */
  readonly selection: string | readonly LogRecord[];
  readonly signal: AbortSignal;
  onProgress(progress: DownloadProgress): void;
}

/** A download that fails or is aborted saves nothing. */
export async function download(query: RecordQuery, options: DownloadOptions): Promise<void> {
  const { format, selection, signal, onProgress } = options;
  const { type, header, row } = FORMATS[format];
  const isSearch = typeof selection === 'string';
  const ids = isSearch ? undefined : new Set(selection.map(recordId));
  const ranges: Query[] = isSearch ? [{ cursor: selection }] : rangesOf(selection);
  const parts = [new Blob([header])];
  const progress = { records: 0, bytes: 0, share: undefined as number | undefined };
  function append(records: LogRecord[]) {
    const wanted = ids ? records.filter((record) => ids.has(recordId(record))) : records;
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
      const end = await readStep(query, { ...range, cursor }, signal, append);
      scanned += end.scannedOffsets;
      progress.share = (index + scanned / (scanned + end.remainingOffsets || 1)) / ranges.length;
      cursor = end.next ?? undefined;
    } while (cursor !== undefined);
  }
  saveFile(`${query.topic}.${format}`, type, parts);
}

function rangesOf(records: readonly LogRecord[]): Query[] {
  const ranges = new Map<number, { partition: number; from: number; to: number }>();
  for (const { partition, offset } of records) {
    const { from = offset, to = 0 } = ranges.get(partition) ?? {};
    ranges.set(partition, { partition, from: Math.min(from, offset), to: Math.max(to, offset + 1) });
  }
  return [...ranges.values()].sort((a, b) => a.partition - b.partition);
}
