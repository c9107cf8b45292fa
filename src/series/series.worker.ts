// The entry of a scan thread. It receives one job at a time.
import { parentPort } from 'node:worker_threads';
import { TopicSelector } from '../../protocols/mapping/topic-selector.ts';
import type { RecordRange } from '../../protocols/port/index.ts';
import { markCommittedOnly } from '../../protocols/records/committed.ts';
import { assert } from '../../storage/base/assert.ts';
import { nextTurn } from '../../storage/base/event-loop.ts';
import { BatchCursor, freeBuffer, prepareSpan, SpanReader } from '../../storage/read/index.ts';
import { ExtractWriter, readExtract } from './extracts/format.ts';
import { extractName } from './extracts/names.ts';
import type { Batches, ExtractJob, ExtractReply, RecordOrigin, ScanJob, ScanReply } from './scan-job.ts';
import { Scanner } from './scanner.ts';

/** The main thread reads larger batches. */
const READ_BYTES_MAX = 1024 * 1024;
/** The zstd library's larger buffers come from the kernel each time, and their page faults double its cost. */
const READ_BYTES = 256 * 1024;

const cursor = new BatchCursor();
const largeBuffer = Buffer.allocUnsafeSlow(READ_BYTES_MAX);
const buffer = largeBuffer.subarray(0, READ_BYTES);
/** Kept for the next job, which usually belongs to the same query. */
let lastSelector: { readonly key: string; readonly selector: TopicSelector } | undefined;
/** The extract in progress. */
let building: { readonly writer: ExtractWriter; nextOffset: number } | undefined;

parentPort?.on('message', (job: ScanJob | ExtractJob) => {
  if ('extract' in job) {
    parentPort?.postMessage(extend(job));
    freeBuffer(job.source.batches.bytes);
    return;
  }
  run(job).then(
    (reply) => parentPort?.postMessage(reply, buffersOf(reply)),
    // Thrown outside the promise, because `--unhandled-rejections` could otherwise keep the thread running.
    (error: unknown) =>
      process.nextTick(() => {
        throw error;
      }),
  );
});

async function run(job: ScanJob): Promise<ScanReply> {
  const { source } = job;
  const selector = selectorOf(job, job.selection.filters);
  const scanner = new Scanner(job, cursor, selector);
  let reader: SpanReader | undefined;
  if ('span' in source) {
    await prepareSpan(source.span);
    reader = new SpanReader(source.span, { trustsBlocks: true });
    await scanner.run(async () => {
      // Node releases the zstd library's buffers only between turns of the event loop.
      await nextTurn();
      return reader?.next(buffer, 0) ?? reader?.next(largeBuffer, 0);
    });
  } else if ('extractPath' in source) {
    const selected = readExtract(source.extractPath, (topic) => selector.matches(topic));
    if (typeof selected === 'string')
      return { blocks: [], encoded: undefined, progress: undefined, refusal: selected };
    scanner.runExtract(selected);
  } else {
    const ranges = [rangeOf(source.batches)];
    await scanner.run(async () => ranges.pop());
    freeBuffer(source.batches.bytes);
  }
  return { blocks: scanner.blocks, encoded: scanner.deferred.list(), progress: reader?.progress };
}

function extend(job: ExtractJob): ExtractReply {
  const { extract, offset } = job;
  if (offset === extract.start)
    building = { writer: new ExtractWriter(job.contentBytes), nextOffset: offset };
  assert(building?.nextOffset === offset, 'an extract has consecutive offsets');
  const range = rangeOf(job.source.batches);
  const end = Math.min(range.nextOffset, extract.end);
  if (!job.isCompacted && hasGaps(range, offset)) return 'has-gaps';
  const { writer } = building;
  const selector = selectorOf(job, []);
  for (cursor.reset(markCommittedOnly(range)); cursor.nextBatch();)
    while (cursor.nextRecord()) {
      const topic = cursor.offset >= offset && cursor.offset < end ? selector.select(cursor) : undefined;
      if (topic !== undefined) writer.add(topic, cursor);
    }
  building.nextOffset = end;
  if (end < extract.end && !writer.isFull) return 'open';
  building = undefined;
  return writer.finish(extractName({ ...job.partition, ...extract, end }));
}

function hasGaps(range: RecordRange, start: number): boolean {
  let next = start;
  for (cursor.reset(range); cursor.nextBatch(); next = cursor.batchLastOffset + 1) {
    const { batchBaseOffset, batchLastOffset, batchRecordCount, batchIsControl } = cursor;
    if (batchBaseOffset > next || (!batchIsControl && batchRecordCount <= batchLastOffset - batchBaseOffset))
      return true;
  }
  return next < range.nextOffset;
}

function rangeOf({ bytes, nextOffset, aborted }: Batches): RecordRange {
  return { bytes: Buffer.from(bytes.buffer), start: 0, end: bytes.length, nextOffset, aborted };
}

function selectorOf(
  { routing, kafkaTopic, partition }: RecordOrigin,
  filters: readonly string[],
): TopicSelector {
  const key = JSON.stringify([routing, filters]);
  if (lastSelector?.key !== key) lastSelector = { key, selector: new TopicSelector(routing, filters) };
  return lastSelector.selector.open(kafkaTopic, partition);
}

function buffersOf({ blocks }: ScanReply): ArrayBuffer[] {
  return blocks.flatMap(({ buckets }) => buckets?.rows.buffer ?? []);
}
