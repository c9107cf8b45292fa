// Tests a sink's target. A writer that can roll a write back is also given the newest records of the sink's topics.

import type {
  Hub,
  Partition,
  SinkOptions,
  SinkTestRecord,
  SinkTestResult,
} from '../../../protocols/port/index.ts';
import { offsetBefore } from '../../../protocols/records/lag.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import { errorText, safeText } from './error-text.ts';
import { fileWarnings } from './file-warnings.ts';
import { type RecordServices, SinkReader } from './record-reader.ts';
import { sourcePartitions } from './sources.ts';
import { RecordRejected, type SinkRecord, type SinkWriter } from './writer.ts';

const RECORDS = 5;
const PARTITIONS_MAX = 64;
/** The offsets before the end of a partition that are searched, in steps, for records that match the filters. */
const WINDOWS = [2 * RECORDS, 200, 10_000];
/** No further partition or window is searched after this time. */
const SEARCH_MS = 3000;

export interface TargetTest {
  readonly hub: Hub;
  readonly sink: SinkOptions;
  readonly services: RecordServices;
  readonly writer: SinkWriter;
  mayRead(topic: string): boolean;
}

interface Sample {
  readonly source: Partition;
  readonly record: SinkRecord;
}

/** Throws if the target is unusable whatever the records. */
export async function testTarget(test: TargetTest, signal: AbortSignal): Promise<SinkTestResult> {
  const { sink, writer } = test;
  const verified = safeText(await writer.test(signal), sink.target);
  const warnings = writer.files === undefined ? [] : fileWarnings(test.hub, sink, test.mayRead);
  const warning = writer.files?.warning();
  const message = [verified, ...warnings, ...(warning ? [`Warning: ${warning}`] : [])].join(' ');
  if (writer.preview === undefined) return { ok: true, message };
  const records: SinkTestRecord[] = [];
  for (const { source, record } of await newestRecords(test)) {
    const position = { topic: source.topic, partition: source.partition, offset: record.offset };
    try {
      if (record.fault !== undefined) throw record.fault;
      records.push({ ...position, rows: await writer.preview(source, record, signal), error: null });
    } catch (error) {
      if (!(error instanceof RecordRejected)) throw error;
      records.push({ ...position, rows: [], error: errorText(error, sink.target) });
    }
  }
  if (records.length === 0) return { ok: true, message: `${message} No record was found to try.`, records };
  const errors = records.flatMap(({ error }) => error ?? []);
  const rows = records.flatMap((record) => record.rows);
  const newest = records.length === 1 ? 'the newest record' : `the ${records.length} newest records`;
  if (errors.length > 0 && rows.length === 0)
    return { ok: false, message: `The target accepts no row of ${newest}: ${errors.at(-1)}`, records };
  const nulls = Object.keys(rows[0] ?? {}).filter((column) => rows.every((row) => row[column] === null));
  const hasColumns = 'columns' in sink.target && sink.target.columns.length > 0;
  const notes = [
    message,
    `Tried ${newest}${writer.files ? '' : ' and rolled back'}; ${errors.length === 0 ? 'none' : errors.length} rejected.`,
    ...(hasColumns && nulls.length > 0 ? [`NULL in every row: ${nulls.join(', ')}.`] : []),
  ];
  return { ok: true, message: notes.join(' '), records };
}

/** Oldest first. */
async function newestRecords({ hub, sink, services, writer, mayRead }: TargetTest): Promise<Sample[]> {
  const reader = new SinkReader(hub, sink, services, writer);
  const endMs = hub.clock.monotonic() + SEARCH_MS;
  await hub.cluster.multiNode?.dataPlane.refreshOffsets();
  const sources = sourcePartitions(hub, sink)
    .filter((source) => mayRead(source.topic) && source.openError === undefined)
    .filter((source) => source.lastStableOffset > source.logStartOffset)
    .slice(0, PARTITIONS_MAX);
  let samples: Sample[] = [];
  for (const window of WINDOWS) {
    let found: Sample[] = [];
    for (const source of sources) {
      const records = await lastRecords(reader, source, window, () => hub.clock.monotonic() < endMs);
      found = [...found, ...records.map((record) => ({ source, record }))]
        .sort((a, b) => a.record.timestampMs - b.record.timestampMs)
        .slice(-RECORDS);
    }
    if (found.length > samples.length) samples = found;
    if (samples.length === RECORDS) break;
  }
  return samples;
}

async function lastRecords(
  reader: SinkReader,
  source: Partition,
  window: number,
  hasTime: () => boolean,
): Promise<SinkRecord[]> {
  const endOffset = source.lastStableOffset;
  let last: SinkRecord[] = [];
  for (let offset = offsetBefore(source, endOffset, window); offset < endOffset && hasTime();) {
    const batch = await (await reader.read(source, offset))?.peek(window, 16 << 20);
    if (batch === undefined) break;
    last = [...last, ...batch.records].slice(-RECORDS);
    offset = batch.nextOffset;
    await nextSlice('sinks');
  }
  return last;
}
