// Converts a batch that is produced to the delay topic. Each record is replaced by one record of the queue, so the log
// detects an idempotent producer's retries as in any other topic.

import { parseTimeHeader } from '../../../storage/base/time-text.ts';
import type {
  DelayAdmission,
  DelayedRecord,
  DelayRefusal,
  Hub,
  Principal,
  RecordWriter,
} from '../../port/index.ts';
import { DELAY_HEADER, writeDelayRecord } from '../../records/delay-topic.ts';
import { checkHeaders } from '../../writes/header-checks.ts';
import type { Payer } from '../../writes/quota.ts';
import { invalidRecord, RecordsError, type RecordsErrorCode } from './errors.ts';
import type { RecordBatch } from './record-batch.ts';
import { resetRecordReader } from './record-mapping.ts';

/** The records of a batch are decoded together, without yielding. */
const BATCH_RECORDS_MAX = 50_000;
const BATCH_HEADERS_MAX = 500_000;
const CONTROL_HEADERS: ReadonlySet<string> = new Set(Object.values(DELAY_HEADER));
const ERROR_CODES: Readonly<Record<DelayRefusal['refused'], RecordsErrorCode>> = {
  invalid: 'invalid-record',
  forbidden: 'forbidden',
  'too-large': 'too-large',
  limit: 'limit',
  unavailable: 'unavailable',
};

/** Call inside `Partition.append`. A RecordsError cancels the whole append. */
export function writeDelayedRecords(
  writer: RecordWriter,
  { hub, ...payer }: { readonly hub: Hub } & Payer,
  batch: RecordBatch,
  section: Buffer,
): DelayAdmission {
  if (batch.isTransactional) throw invalidRecord('Delayed records cannot be part of a transaction.');
  const queue = hub.delays?.queue;
  if (queue === undefined) throw new RecordsError('unavailable', 'The delay queue is loading.');
  const records = readRecords(batch, section, payer.principal);
  const admission = queue.admit(records);
  if (admission.refused !== undefined)
    throw new RecordsError(ERROR_CODES[admission.refused], admission.message);
  for (const record of records) checkHeaders(hub, payer, record.topic, record);
  const nowMs = hub.clock.now();
  for (const record of admission.records) writeDelayRecord(writer, nowMs, record, null);
  return admission;
}

function readRecords(batch: RecordBatch, section: Buffer, principal: Principal): DelayedRecord[] {
  const slice = (start: number, end: number) => (start < 0 ? null : section.subarray(start, end));
  const reader = resetRecordReader(batch, section);
  const records: DelayedRecord[] = [];
  let headerCount = 0;
  while (reader.next()) {
    const recordIndex = records.length;
    if (reader.offsetDelta !== recordIndex)
      throw invalidRecord(`Record ${recordIndex} has invalid offset delta ${reader.offsetDelta}`);
    headerCount += reader.headerCount;
    if (recordIndex === BATCH_RECORDS_MAX || headerCount > BATCH_HEADERS_MAX) {
      const limits = `${BATCH_RECORDS_MAX} records or ${BATCH_HEADERS_MAX} headers`;
      throw new RecordsError('too-large', `The delayed batch exceeds ${limits}; send smaller batches.`);
    }
    const key = slice(reader.keyStart, reader.keyEnd);
    const value = slice(reader.valueStart, reader.valueEnd);
    const headers: DelayedRecord['headers'][number][] = [];
    const controls = new Map<string, string | undefined>();
    while (reader.nextHeader()) {
      const name = section.subarray(reader.nameStart, reader.nameEnd);
      const header = { name, value: slice(reader.headerValueStart, reader.headerValueEnd) };
      const text = name.toString('latin1', 0, 64);
      if (CONTROL_HEADERS.has(text)) controls.set(text, header.value?.toString('utf8', 0, 1024));
      else headers.push(header);
    }
    const target = readTarget(controls);
    if (typeof target === 'string')
      throw new RecordsError('invalid-record', target, { recordErrors: [{ recordIndex, message: target }] });
    records.push({ protocol: 'kafka', ...target, principal, key, value, headers });
  }
  return records;
}

function readTarget(
  controls: ReadonlyMap<string, string | undefined>,
): Pick<DelayedRecord, 'topic' | 'dueMs' | 'partition'> | string {
  const topic = controls.get(DELAY_HEADER.TOPIC);
  if (topic === undefined) return `A delayed record needs the header ${DELAY_HEADER.TOPIC}.`;
  const dueMs = readDueMs(controls.get(DELAY_HEADER.DUE) ?? '');
  if (typeof dueMs === 'string') return dueMs;
  const partition = controls.get(DELAY_HEADER.PARTITION);
  if (partition !== undefined && !/^\d{1,9}$/.test(partition))
    return `The header ${DELAY_HEADER.PARTITION} must be a partition number as text.`;
  return { topic, dueMs, partition: partition === undefined ? undefined : Number(partition) };
}

/** Returns an error message if the time is invalid. */
function readDueMs(due: string): number | string {
  const dueMs = parseTimeHeader(due);
  if (typeof dueMs === 'number') return Math.ceil(dueMs);
  return `The header ${DELAY_HEADER.DUE} must be text: Unix time, or an ISO 8601 time with a zone. ${dueMs.message}.`;
}
