// Backlog reads in fetch threads. Most cases run the thread's code in this thread, so that they control its timing.
import { EventEmitter, once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Worker } from 'node:worker_threads';
import { expect, onTestFinished, test, vi } from 'vitest';
import { ERROR_CODES } from '../../../../protocols/kafka/error-codes.ts';
import { EncodedRangeCache } from '../../../../protocols/kafka/fetch/encoded-range-cache.ts';
import {
  type EncodedSpan,
  type EncodeJob,
  encodeSpan,
  spanOf,
} from '../../../../protocols/kafka/fetch/span-encoding.ts';
import { FetchThreads, IDLE_CHECK_MS, RESTART_DELAY_MS } from '../../../../protocols/kafka/fetch/threads.ts';
import { BatchEncoder } from '../../../../protocols/kafka/records/batch-encoder.ts';
import { encodeBatches } from '../../../../protocols/kafka/records/record-mapping.ts';
import type { BatchOptions, Partition, RecordRange } from '../../../../protocols/port/index.ts';
import { automaticFetchThreads } from '../../../../src/config/kafka-schema.ts';
import { startWorker } from '../../../../storage/base/start-worker.ts';
import { BATCH_FRAME_BYTES } from '../../../../storage/format/frame.ts';
import { BatchCursor, SpanReader } from '../../../../storage/read/index.ts';
import { SkippingClock } from '../../../helpers/clocks.ts';
import { openKafka, openTestKafka } from '../kafka-fixture.ts';
import { api, fetchOf } from '../kafka-requests.ts';
import { readBatches } from '../records/read-batches.ts';

const BATCHES = 120;
const BATCH_RECORDS = 10;
const RECORDS = BATCHES * BATCH_RECORDS;
const VALUE_BYTES = 4000;
const FETCH_BYTES = 512 * 1024;
const READ_COMMITTED = 1;

class InlineWorker extends EventEmitter {
  /** While defined, collects the replies instead of sending them. */
  held: (() => void)[] | undefined;
  isTerminated = false;
  readonly results: { isContinuation: boolean; encoded: EncodedSpan | undefined }[] = [];

  postMessage(posted: EncodeJob, transfer: ArrayBuffer[]): void {
    const job = structuredClone(posted, { transfer });
    const { memory, bytesMax, isContinuation } = job;
    const span = spanOf(job, this.results.at(-1)?.encoded);
    const output = Buffer.from(memory, 0, bytesMax);
    const encoded = span && encodeSpan(new SpanReader(span), new BatchCursor(), output);
    this.results.push({ isContinuation, encoded });
    const reply = (): void => void this.emit('message', { memory, encoded });
    if (this.held === undefined) setImmediate(reply);
    else this.held.push(reply);
    this.emit('job', span?.offset);
  }

  resume(): void {
    for (const reply of this.held ?? []) reply();
    this.held = undefined;
  }

  unref(): void {}

  terminate(): void {
    this.isTerminated = true;
    this.emit('exit', 1);
  }
}

/** Each record's key is its number modulo RECORDS, and its value starts with that number. */
function appendBatch(
  partition: Partition,
  batch: number,
  options: Partial<BatchOptions> = {},
  count = BATCH_RECORDS,
) {
  const appended = partition.append({ acks: 'flushed', recordCount: count, ...options }, (writer) => {
    for (let index = 0; index < count; index++) {
      const number = batch * BATCH_RECORDS + index;
      const key = Buffer.from(`${number % RECORDS}`);
      const value = Buffer.from(`<${number}>`.padEnd(VALUE_BYTES, '.'));
      writer.startRecord(Date.now(), key, 0, key.length, index % 2);
      if (index % 2 === 1) writer.header(value, 0, 3, 3, 9);
      writer.endRecord(value, 0, value.length, null);
    }
  });
  if (appended.refused !== undefined) throw new Error(appended.message);
  return appended.acknowledged;
}

const appendAll = (partition: Partition, first = 0): Promise<unknown> =>
  Promise.all(Array.from({ length: BATCHES }, (_, batch) => appendBatch(partition, first + batch)));

const numbers = (from: number, to: number): number[] =>
  Array.from({ length: to - from }, (_, index) => from + index);

interface BacklogOptions {
  readonly config?: Record<string, string>;
  fill?(partition: Partition): Promise<unknown>;
  start?(): Worker;
  readonly isCompressed?: boolean;
}

/** A topic that was written before a restart, so that the tail cache has none of it. */
async function openBacklog({ config = {}, fill = appendAll, start, isCompressed }: BacklogOptions = {}) {
  const directory = mkdtempSync(join(tmpdir(), 'polylog-backlog-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const writing = await openKafka({ directory });
  await fill(await writing.createTopic('t', config));
  await writing.close();

  const clock = new SkippingClock();
  const worker = new InlineWorker();
  const threads = { countMax: 1, start: vi.fn(start ?? (() => worker as unknown as Worker)) };
  const storage = { compression: 'zstd', compressionBytesPerSecond: Number.POSITIVE_INFINITY } as const;
  const kafka = await openTestKafka({ directory, clock, threads, ...(isCompressed && { storage }) });
  if (isCompressed) await kafka.store.maintain();
  const partition = kafka.hub.topics.partition('t', 0)!;
  const client = await kafka.connect();

  const fetch = async (offset: number, isolationLevel = 0) => {
    const request = fetchOf('t', offset, { partitionMaxBytes: FETCH_BYTES, isolationLevel });
    const { responses } = await client.request(api.fetch, 11, request);
    const { errorCode, records, abortedTransactions } = responses[0]!.partitions[0]!;
    expect(records!.length).toBeLessThanOrEqual(FETCH_BYTES);
    const batches = await readBatches(records!);
    const last = batches.at(-1)?.batch;
    const nextOffset = last === undefined ? offset : last.baseOffset + last.lastOffsetDelta + 1;
    const values = batches
      .filter(({ batch }) => !batch.isControl)
      .flatMap(({ records }) => records.map(({ value }) => Number.parseInt(`${value}`.slice(1), 10)));
    return { errorCode, batches, nextOffset, values, abortedTransactions };
  };
  /** Reads up to the end or the first error. */
  const consume = async (fromOffset = 0, isolationLevel = 0) => {
    const responses = [await fetch(fromOffset, isolationLevel)];
    for (let last = responses[0]!; last.errorCode === 0 && last.nextOffset < partition.highWatermark;) {
      last = await fetch(last.nextOffset, isolationLevel);
      responses.push(last);
    }
    return { responses, values: responses.flatMap(({ values }) => values) };
  };
  /** Reads until the thread has encoded a range whose reply it holds back. Returns that range's offset. */
  const holdRange = async (): Promise<number> => {
    worker.held = [];
    const job = once(worker, 'job');
    let offset = 0;
    for (let count = 0; count < 3; count++) offset = (await fetch(offset)).nextOffset;
    expect(await job).toEqual([offset]);
    return offset;
  };
  const metric = (name: string): number => {
    let sum = 0;
    const add = (added: string, value: number): void => {
      if (added === name) sum += value;
    };
    kafka.frontEnd.collect({ add, addHistogram() {} });
    return sum;
  };
  return { kafka, clock, partition, worker, threads, fetch, consume, holdRange, metric };
}

test('a real thread serves a backlog, and the main thread takes over when it dies', async () => {
  const { kafka, threads, consume, metric } = await openBacklog({
    start: () => startWorker('src/fetch.worker'),
  });
  expect(threads.start).not.toHaveBeenCalled();
  const encodeNext = vi.spyOn(FetchThreads.prototype, 'encodeNext');
  onTestFinished(() => encodeNext.mockRestore());
  expect((await consume()).values).toEqual(numbers(0, RECORDS));
  // The first continuation is queued while the thread starts.
  expect(encodeNext.mock.settledResults[0]!.value.records).toBeGreaterThan(0);
  expect(metric('fetch_thread_bytes_total')).toBeGreaterThan((RECORDS * VALUE_BYTES) / 2);

  await threads.start.mock.results[0]!.value.terminate();
  expect((await consume()).values).toEqual(numbers(0, RECORDS));
  expect([metric('fetch_threads'), metric('fetch_thread_failures_total')]).toEqual([0, 1]);
  expect(kafka.log.events('error')).toEqual(['kafka-fetch-thread-failed']);
}, 30_000);

test('a thread decompresses a backlog, and leaves a damaged block to the main thread', async () => {
  const { kafka, partition, consume, metric } = await openBacklog({ isCompressed: true });
  expect(partition.diskBytes).toBeLessThan(partition.byteSize / 10);
  expect((await consume()).values).toEqual(numbers(0, RECORDS));
  expect(metric('fetch_thread_bytes_total')).toBeGreaterThan((RECORDS * VALUE_BYTES) / 2);

  const path = join(kafka.directory, 'topics/t/0', (await partition.segments())[0]!.file);
  const bytes = readFileSync(path);
  bytes[bytes.length >> 1]! ^= 1;
  writeFileSync(path, bytes, { flag: 'r+' });
  const progress = await partition.readInThread({ offset: 0, upTo: 'highWatermark' }, async (span) => {
    const reader = new SpanReader(span);
    const buffer = Buffer.allocUnsafeSlow(FETCH_BYTES);
    while (reader.next(buffer, 0) !== undefined);
    return reader.progress;
  });
  expect(progress!.nextOffset).toBeGreaterThan(RECORDS * 0.4);
  expect(progress!.nextOffset).toBeLessThan(RECORDS * 0.6);
});

test.each([
  { batchRecords: 50, fitting: 2 },
  { batchRecords: 150, fitting: 0 },
])('a span read leaves out a large batch that does not fit: %o', async ({ batchRecords, fitting }) => {
  const { partition } = await openBacklog({
    fill: (target) => Promise.all([0, 1, 2].map((batch) => appendBatch(target, batch, {}, batchRecords))),
  });
  const untouched = 0xaa;
  const buffer = Buffer.alloc(FETCH_BYTES, untouched);
  const progress = await partition.readInThread({ offset: 0, upTo: 'highWatermark' }, async (span) => {
    const reader = new SpanReader(span);
    reader.next(buffer, 0);
    return reader.progress;
  });
  expect(progress!.nextOffset).toBe(fitting * batchRecords);
  const readBytes = buffer.findLastIndex((byte) => byte !== untouched) + 1;
  expect(readBytes).toBeLessThanOrEqual(Math.max(progress!.position, BATCH_FRAME_BYTES));
});

test('a span is encoded to the same bytes as ordinary reads of its batches', async () => {
  const { kafka, partition } = await openBacklog();
  const output = Buffer.allocUnsafeSlow(FETCH_BYTES);
  const readBytes: number[] = [];
  const encoded = await partition.readInThread({ offset: 0, upTo: 'highWatermark' }, async (span) => {
    const reader = new SpanReader(span);
    const next = reader.next.bind(reader);
    reader.next = (bytes, start) => {
      const range = next(bytes, start);
      if (range !== undefined) readBytes.push(range.end - range.start);
      return range;
    };
    return encodeSpan(reader, new BatchCursor(), output);
  });
  expect(readBytes.length).toBeGreaterThan(1);

  const encoder = new BatchEncoder();
  let offset = 0;
  for (const maxBytes of readBytes) {
    const range = (await partition.read({ offset, maxBytes, upTo: 'highWatermark' })) as RecordRange;
    const options = { fromOffset: offset, bytesMax: FETCH_BYTES, atLeastOne: true };
    offset = encodeBatches(encoder, kafka.hub.cursor(), range, options).nextOffset;
  }
  expect(encoded).toMatchObject({ nextOffset: offset, records: offset });
  expect(output.subarray(0, encoded!.byteLength).equals(encoder.slice(0))).toBe(true);
});

test('a thread gets the next range before it answers, and encodes each range once', async () => {
  const { worker, consume, holdRange } = await openBacklog();
  const offset = await holdRange();
  const [first, second] = worker.results;
  expect(second).toMatchObject({
    isContinuation: true,
    encoded: { firstOffset: first!.encoded!.nextOffset },
  });
  worker.resume();
  expect((await consume(offset)).values).toEqual(numbers(offset, RECORDS));
  const ranges = worker.results.flatMap(({ encoded }) => encoded ?? []);
  expect(ranges.slice(1).map(({ firstOffset }) => firstOffset)).toEqual(
    ranges.slice(0, -1).map(({ nextOffset }) => nextOffset),
  );
  expect(ranges.at(-1)!.nextOffset).toBe(RECORDS);
});

test('no continuation is queued if its result could not be cached', async () => {
  const { worker, holdRange } = await openBacklog();
  const capacity = vi.spyOn(EncodedRangeCache.prototype, 'hasPrefetchCapacity');
  onTestFinished(() => capacity.mockRestore());
  capacity.mockReturnValue(false).mockReturnValueOnce(true);
  await holdRange();
  expect(capacity).toHaveBeenCalledTimes(2);
  expect(worker.results).toMatchObject([{ isContinuation: false }]);
  worker.resume();
});

test('consumers at different offsets share a thread and get their own records', async () => {
  const { consume, metric } = await openBacklog();
  const offsets = [0, 0, 30, 270, 500];
  const results = await Promise.all(offsets.map((offset) => consume(offset)));
  expect(results.map(({ values }) => values)).toEqual(offsets.map((offset) => numbers(offset, RECORDS)));
  expect(metric('fetch_thread_bytes_total')).toBeGreaterThan((RECORDS * VALUE_BYTES) / 2);
});

test('a consumer crosses segments and a batch that is too large for a thread', async () => {
  const fill = async (partition: Partition): Promise<void> => {
    await appendAll(partition);
    await appendBatch(partition, BATCHES, {}, 20 * BATCH_RECORDS);
    await appendAll(partition, BATCHES + 20);
  };
  const { partition, consume, metric } = await openBacklog({ config: { 'segment.bytes': '4194304' }, fill });
  expect(partition.segmentCount).toBeGreaterThan(1);
  expect((await consume()).values).toEqual(numbers(0, 2 * RECORDS + 20 * BATCH_RECORDS));
  expect(metric('fetch_thread_bytes_total')).toBeGreaterThan(RECORDS * VALUE_BYTES);
});

test('a read_committed fetch lists the aborted transactions and stops at an open one', async () => {
  const isAborted = (producerId: number): boolean => producerId % 3 === 0;
  const fill = async (partition: Partition): Promise<void> => {
    const written = numbers(0, BATCHES).flatMap((producerId) => {
      const producer = { producerId, producerEpoch: 0 };
      const batch = appendBatch(partition, producerId, { ...producer, baseSequence: 0, transactional: true });
      if (producerId === 100) return [batch];
      const outcome = isAborted(producerId) ? 'abort' : 'commit';
      return [batch, partition.endTransaction({ ...producer, outcome, coordinatorEpoch: 0 })];
    });
    await Promise.all(written);
  };
  const { partition, fetch, metric } = await openBacklog({ fill });
  const seen: number[] = [];
  for (let offset = 0; offset < partition.lastStableOffset;) {
    const { batches, abortedTransactions, nextOffset } = await fetch(offset, READ_COMMITTED);
    const producerIds = [...new Set(batches.map(({ batch }) => batch.producerId))];
    const withRecords = batches.filter(({ batch }) => !batch.isControl).map(({ batch }) => batch.producerId);
    const listed = abortedTransactions!.map(({ producerId }) => Number(producerId));
    expect(listed).toEqual(expect.arrayContaining(withRecords.filter(isAborted)));
    expect(producerIds.filter(isAborted)).toEqual(expect.arrayContaining(listed));
    seen.push(...withRecords);
    offset = nextOffset;
  }
  expect(seen).toEqual(numbers(0, 100));
  expect(metric('fetch_thread_bytes_total')).toBeGreaterThan(0);
});

test('a damaged batch is never served, and the ordinary read reports and skips it', async () => {
  const { kafka, consume, metric } = await openBacklog();
  const files = readdirSync(join(kafka.directory, 'topics'), { recursive: true, encoding: 'utf8' });
  const { file } = (await kafka.hub.topics.partition('t', 0)!.segments())[0]!;
  for (const name of files.filter((name) => name.endsWith(file))) {
    const path = join(kafka.directory, 'topics', name);
    const bytes = readFileSync(path);
    const at = bytes.indexOf('<1000>');
    if (at >= 0) writeFileSync(path, bytes.fill('!', at + 10, at + 11), { flag: 'r+' });
  }
  const { responses, values } = await consume();
  const { offset, endOffset } = kafka.store.scrubStatus.gaps[0]!;
  expect([offset <= 1000, endOffset - offset]).toEqual([true, BATCH_RECORDS]);
  expect(values).toEqual([...numbers(0, offset), ...numbers(endOffset, RECORDS)]);
  expect(responses.at(-1)!.errorCode).toBe(ERROR_CODES.NONE);
  expect(kafka.log.events('error')).toContain('log.damaged');
  expect(metric('fetch_thread_bytes_total')).toBeGreaterThan(0);
});

test('a range that was compacted while a thread had it is discarded', async () => {
  const config = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0', 'segment.ms': '5000' };
  const { kafka, clock, partition, worker, consume, holdRange } = await openBacklog({ config });
  const offset = await holdRange();
  await appendAll(partition, BATCHES);
  clock.skip(5001);
  await kafka.store.maintain();
  expect(partition.compactionCount).toBeGreaterThan(0);
  worker.resume();
  expect((await consume(offset)).values).toEqual(numbers(RECORDS, 2 * RECORDS));
});

type Backlog = Awaited<ReturnType<typeof openBacklog>>;

test.each([
  ['DeleteRecords', ({ partition }: Backlog) => partition.deleteRecords(RECORDS - 1), 'OFFSET_OUT_OF_RANGE'],
  ['topic deletion', ({ kafka }: Backlog) => kafka.hub.topics.delete('t'), 'UNKNOWN_TOPIC_OR_PARTITION'],
] as const)('a fetch that waits for a thread during %s gets no records', async (_name, remove, error) => {
  const backlog = await openBacklog();
  const fetching = backlog.fetch(await backlog.holdRange());
  await remove(backlog);
  backlog.worker.resume();
  expect(await fetching).toMatchObject({ errorCode: ERROR_CODES[error], values: [] });
});

test('a range from an earlier leader epoch is read again', async () => {
  const { partition, worker, fetch, holdRange } = await openBacklog();
  const offset = await holdRange();
  const nextEpoch = partition.leaderEpoch + 1;
  vi.spyOn(partition, 'leaderEpoch', 'get').mockReturnValue(nextEpoch);
  const read = vi.spyOn(partition, 'read');
  worker.resume();
  expect((await fetch(offset)).values[0]).toBe(offset);
  expect(read.mock.calls[0]?.[0].offset).toBe(offset);
});

test('a fetch survives the death of the thread that it waits for, which is replaced a minute later', async () => {
  const { clock, worker, threads, consume, holdRange, metric } = await openBacklog();
  const offset = await holdRange();
  const consuming = consume(offset);
  worker.terminate();
  expect((await consuming).values).toEqual(numbers(offset, RECORDS));
  expect([threads.start.mock.calls.length, metric('fetch_thread_failures_total')]).toEqual([1, 1]);

  threads.start.mockReturnValue(new InlineWorker() as unknown as Worker);
  clock.skip(RESTART_DELAY_MS + 1);
  expect((await consume()).values).toEqual(numbers(0, RECORDS));
  expect(metric('fetch_threads')).toBe(1);
});

test('a thread that cannot start is counted once', async () => {
  const start = (): never => {
    throw new Error('no threads');
  };
  const { consume, metric } = await openBacklog({ start });
  expect((await consume()).values).toEqual(numbers(0, RECORDS));
  expect(metric('fetch_thread_failures_total')).toBe(1);
});

test('a thread stops when it is idle, but not while it has a job', async () => {
  const { clock, worker, consume, holdRange, metric } = await openBacklog();
  const offset = await holdRange();
  for (let count = 0; count < 2; count++) clock.skip(IDLE_CHECK_MS);
  expect(worker.isTerminated).toBe(false);
  worker.resume();
  await consume(offset);
  for (let count = 0; count < 2; count++) clock.skip(IDLE_CHECK_MS);
  expect(worker.isTerminated).toBe(true);
  expect([metric('fetch_threads'), metric('fetch_thread_failures_total')]).toEqual([0, 0]);
});

test('tight memory stops an idle thread, and leaves backlogs to the main thread', async () => {
  const { kafka, worker, threads, consume } = await openBacklog();
  await consume();
  const { pressure } = kafka.hub.memory;
  pressure.isTight = true;
  await expect
    .poll(() => {
      for (const shed of pressure.caches) shed();
      return worker.isTerminated;
    })
    .toBe(true);
  expect((await consume()).values).toEqual(numbers(0, RECORDS));
  expect(threads.start).toHaveBeenCalledOnce();
});

test('the default number of threads leaves a core to the main thread, and is 0 with little memory', () => {
  const withMebibytes = (mebibytes: number) => ({ totalBytes: mebibytes * 1024 * 1024, heapBytes: 0 });
  expect([1, 2, 3, 64].map((cores) => automaticFetchThreads(withMebibytes(512), cores))).toEqual([
    0, 1, 2, 2,
  ]);
  expect(automaticFetchThreads(withMebibytes(511), 64)).toBe(0);
});
