// The entry of a fetch thread. It connects the store's reader to the Kafka encoder, which may not import each other.
import { parentPort } from 'node:worker_threads';
import { type EncodeJob, type EncodeReply, encodeSpan } from '../protocols/kafka/fetch/span-encoding.ts';
import { BatchCursor, SpanReader } from '../storage/read/index.ts';

const cursor = new BatchCursor();

parentPort?.on('message', ({ span, memory, bytesMax }: EncodeJob) => {
  const encoded = encodeSpan(new SpanReader(span), cursor, Buffer.from(memory, 0, bytesMax));
  parentPort?.postMessage({ memory, encoded } satisfies EncodeReply, [memory]);
});
