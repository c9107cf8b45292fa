import { get } from '../api/client.ts';
import type { LogRecord } from '../api/types.ts';
import { formatBytes } from '../format/numbers.ts';
import { recordId, recordUrl } from './query.ts';

const DOWNLOAD_BYTES_MAX = 256 * 1024 * 1024;
const REVOKE_AFTER_MS = 60_000;

/** Saves records as NDJSON in log order, in the format that the API accepts back. Truncated values are fetched whole. */
export async function downloadRecords(records: readonly LogRecord[]): Promise<void> {
  if (records.reduce((sum, { valueBytes = 0 }) => sum + valueBytes, 0) > DOWNLOAD_BYTES_MAX) {
    throw new Error(
      `The records exceed ${formatBytes(DOWNLOAD_BYTES_MAX)}. Select fewer, or use polylog consume.`,
    );
  }
  const lines: string[] = [];
  for (const { valueBytes, decodedKey, decodedValue, ...record } of records.toSorted(
    (a, b) => a.partition - b.partition || a.offset - b.offset,
  )) {
    const url = `${recordUrl(record.topic, recordId(record))}?valueEncoding=utf8`;
    const isTruncated = valueBytes !== undefined;
    const { value, valueEncoding } = isTruncated ? await get<LogRecord>(url) : record;
    lines.push(`${JSON.stringify({ ...record, value, valueEncoding })}\n`);
  }
  const href = URL.createObjectURL(new Blob(lines, { type: 'application/x-ndjson' }));
  Object.assign(document.createElement('a'), { href, download: `${records[0]?.topic}.ndjson` }).click();
  setTimeout(() => URL.revokeObjectURL(href), REVOKE_AFTER_MS);
}
