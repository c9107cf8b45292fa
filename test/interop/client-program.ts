// Checks the Kafka client programs in clients/. Each prints `did: STEP` per completed step and `record: JSON` per
// consumed record. The stored records are verified separately with an independent client.
import { deepEqual, ok } from 'node:assert/strict';
import { RawKafka } from '../helpers/raw-kafka.ts';

export const CODECS = ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const;
const RECORDS_PER_CODEC = 10;
const PARTITIONS = 4;

interface ReportedRecord {
  readonly key: string | null;
  readonly value: string | null;
  readonly headers: readonly (readonly [string, string | null])[];
  /** Present if the program sets explicit timestamps. */
  readonly timestampMs?: number;
}

/** Steps that every client program reports. */
export const COMMON_STEPS = [
  'created topics',
  'described topics',
  ...CODECS.map((codec) => `produced ${codec}`),
  'a second member joined: 2 and 2 partitions',
  'the second member left: 4 partitions',
  'committed offsets',
  'listed offsets by time',
  'deleted a topic',
  'all',
] as const;

/**
 * Asserts that all `steps` completed and that each record was consumed once and stored once.
 * @param baseMs timestamp of each codec's first record, increasing by 1 ms per record; omit to ignore timestamps
 */
export async function checkClientProgram(
  port: number,
  topic: string,
  output: string,
  steps: readonly string[],
  baseMs?: number,
): Promise<void> {
  checkSteps(output, steps);
  const timed = baseMs !== undefined;
  const expected = inOrder(expectedRecords(baseMs ?? 0), timed);
  deepEqual(inOrder(reportedRecords(output), timed), expected);
  deepEqual(inOrder(await storedRecords(port, topic), timed), expected);
}

export function checkSteps(output: string, steps: readonly string[]): void {
  const done = linesOf(output, 'did: ');
  for (const step of steps)
    ok(done.includes(step), `step "${step}" is missing; completed steps:\n${done.join('\n')}`);
}

/** Ten records per codec (the ninth has a null key, the tenth a null value), then one per partition. */
function expectedRecords(baseMs: number): ReportedRecord[] {
  const perCodec = CODECS.flatMap((codec) =>
    Array.from({ length: RECORDS_PER_CODEC }, (_none, index) => ({
      key: index === RECORDS_PER_CODEC - 2 ? null : `${codec}-${index}`,
      value: index === RECORDS_PER_CODEC - 1 ? null : `${codec} ${index} `.repeat(20),
      headers: [
        ['codec', codec],
        ['empty', ''],
      ] as const,
      timestampMs: baseMs + index,
    })),
  );
  const perPartition = Array.from({ length: PARTITIONS }, (_none, partition) => ({
    key: `more-${partition}`,
    value: 'more',
    headers: [],
    timestampMs: baseMs + partition,
  }));
  return [...perCodec, ...perPartition];
}

function reportedRecords(output: string): ReportedRecord[] {
  // A wrong shape fails the comparison.
  return linesOf(output, 'record: ').map((line) => JSON.parse(line) as ReportedRecord);
}

async function storedRecords(port: number, topic: string): Promise<ReportedRecord[]> {
  const raw = await RawKafka.connect(port);
  const records: ReportedRecord[] = [];
  for (let partition = 0; partition < PARTITIONS; partition++) {
    for (const { key, value, headers, timestampMs } of await raw.fetchAll(topic, partition)) {
      records.push({
        key: key?.toString() ?? null,
        value: value?.toString() ?? null,
        headers: headers.map(([name, text]) => [name, text?.toString() ?? null]),
        timestampMs,
      });
    }
  }
  raw.close();
  return records;
}

/** Sorts the records, because there is no order across partitions. */
function inOrder(records: readonly ReportedRecord[], timed: boolean): string[] {
  return records
    .map(({ key, value, headers, timestampMs }) =>
      JSON.stringify({ key, value, headers, ...(timed ? { timestampMs } : {}) }),
    )
    .sort();
}

function linesOf(output: string, start: string): string[] {
  return output
    .split('\n')
    .filter((line) => line.startsWith(start))
    .map((line) => line.slice(start.length).trimEnd());
}
