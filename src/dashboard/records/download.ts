import { CSV_CONTENT_TYPE } from '../../admin/csv.ts';
import { RECORD_CSV_HEADER, recordCsvRow } from '../../admin/record-csv.ts';
import { get } from '../api/client.ts';
import type { LogRecord } from '../api/types.ts';
import { formatBytes } from '../format/numbers.ts';
import { saveFile } from '../ui/save-file.ts';
import { recordId, recordUrl } from './query.ts';

const DOWNLOAD_BYTES_MAX = 256 * 1024 * 1024;

/** Saves records in log order, in the format that the API accepts back. */
export async function downloadNdjson(records: readonly LogRecord[]): Promise<void> {
  const lines = (await wholeRecords(records, false)).map(
    ({ decodedKey, decodedValue, ...record }) => `${JSON.stringify(record)}\n`,
  );
  saveFile(`${records[0]?.topic}.ndjson`, 'application/x-ndjson', lines);
}

/** Saves records in log order, as `polylog consume --format csv --decode` prints them. */
export async function downloadCsv(records: readonly LogRecord[]): Promise<void> {
  const rows = (await wholeRecords(records, true)).map(recordCsvRow);
  saveFile(`${records[0]?.topic}.csv`, CSV_CONTENT_TYPE, [RECORD_CSV_HEADER, ...rows]);
}

/** Fetches the truncated records again. */
async function wholeRecords(records: readonly LogRecord[], isDecoded: boolean): Promise<LogRecord[]> {
  if (records.reduce((sum, { valueBytes = 0 }) => sum + valueBytes, 0) > DOWNLOAD_BYTES_MAX) {
    throw new Error(
      `The records exceed ${formatBytes(DOWNLOAD_BYTES_MAX)}. Select fewer, or use polylog consume.`,
    );
  }
  const whole: LogRecord[] = [];
  for (const record of records.toSorted((a, b) => a.partition - b.partition || a.offset - b.offset)) {
    const decodedBytes = isDecoded
      ? (record.decodedValue?.textBytes ?? record.decodedKey?.textBytes)
      : undefined;
    const url = `${recordUrl(record.topic, recordId(record))}?valueEncoding=utf8${isDecoded ? '&decode=text' : ''}`;
    whole.push((record.valueBytes ?? decodedBytes) === undefined ? record : await get<LogRecord>(url));
  }
  return whole;
}
