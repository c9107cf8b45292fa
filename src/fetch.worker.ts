// The entry of a fetch thread. It connects the store's reader to the Kafka encoder, which may not import each other.
import { parentPort } from 'node:worker_threads';
import {
  type EncodedSpan,
  type EncodeJob,
  type EncodeReply,
  encodeSpan,
  spanOf,
} from '../protocols/kafka/fetch/span-encoding.ts';
import { BatchCursor, prepareSpan, SpanReader } from '../storage/read/index.ts';

const cursor = new BatchCursor();

/** Jobs are answered in order. After a failure, none is answered. */
let lastJob = Promise.resolve<EncodedSpan | undefined>(undefined);

parentPort?.on('message', (job: EncodeJob) => {
  lastJob = lastJob.then((previous) => run(job, previous));
  lastJob.catch(endThread);
});

async function run(job: EncodeJob, previous: EncodedSpan | undefined): Promise<EncodedSpan | undefined> {
  const { memory, bytesMax } = job;
  const span = spanOf(job, previous);
  if (span !== undefined) await prepareSpan(span);
  const encoded = span && encodeSpan(new SpanReader(span), cursor, Buffer.from(memory, 0, bytesMax));
  parentPort?.postMessage({ memory, encoded } satisfies EncodeReply, [memory]);
  return encoded;
}

/** Throws outside the promise, because `--unhandled-rejections` could otherwise keep the thread running. */
function endThread(error: unknown): void {
  process.nextTick(() => {
    throw error;
  });
}
