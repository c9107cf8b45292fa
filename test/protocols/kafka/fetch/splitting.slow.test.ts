// Stored batches that exceed the fetch limit are delivered in parts.

import { CompressionTypes } from 'kafkajs';
import { expect, onTestFinished, test } from 'vitest';
import { BatchEncoder } from '../../../../protocols/kafka/records/batch-encoder.ts';
import { encodeBatches, SPLIT_BYTES_MIN } from '../../../../protocols/kafka/records/record-mapping.ts';
import type { BatchOptions, Partition } from '../../../../protocols/port/index.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { kafkajsOn } from '../../../helpers/kafka-clients.ts';
import { openTestKafka } from '../kafka-fixture.ts';
import { api, fetchOf } from '../kafka-requests.ts';
import { type MemoryRecord, memoryRange } from '../records/memory-records.ts';
import { readBatches } from '../records/read-batches.ts';

const LIMIT = 100_000;

/** Appends one batch with a record of each size. */
async function append(
  partition: Partition,
  sizes: readonly number[],
  options: Partial<BatchOptions> = {},
): Promise<void> {
  const appended = partition.append({ acks: 'flushed', ...options }, (writer) => {
    for (const size of sizes) {
      const value = Buffer.alloc(size);
      writer.startRecord(1, value, -1, -1, 0);
      writer.endRecord(value, 0, size, null);
    }
  });
  if (appended.refused !== undefined) throw new Error(appended.message);
  expect(await appended.acknowledged).toEqual({});
}

test.each(['maxBytes', 'partitionMaxBytes'])(
  'a gzip batch is split at %s, also when served from the cache',
  async (limit) => {
    const kafka = await openTestKafka();
    await kafka.createTopic('t');
    const values = Array.from({ length: 900 }, (_, index) => `${index}`.padEnd(1000));
    const producer = kafkajsOn(kafka.port).producer();
    await producer.connect();
    await producer.send({
      topic: 't',
      compression: CompressionTypes.GZIP,
      messages: values.map((value) => ({ value })),
    });
    await producer.disconnect();
    const client = await kafka.connect();
    for (let reader = 0; reader < 3; reader++) {
      const received: string[] = [];
      for (let part = 0; part < 10; part++) {
        const { responses } = await client.request(
          api.fetch,
          11,
          fetchOf('t', received.length, { [limit]: LIMIT }),
        );
        const bytes = responses[0]!.partitions[0]!.records!;
        expect(bytes.length).toBeLessThanOrEqual(LIMIT);
        for (const { records } of await readBatches(bytes))
          received.push(...records.map(({ value }) => `${value}`));
      }
      expect(received).toEqual(values);
    }
  },
);

test.each([1, 20_000, LIMIT])(
  'parts keep offsets, headers, timestamps and wrapping sequences at a limit of %i',
  async (bytesMax) => {
    const records = Array.from(
      { length: 120 },
      (_, index): MemoryRecord => ({
        offset: 10 + 3 * index,
        timestampMs: 1000 + index,
        key: Buffer.from(`key-${index}`),
        value: Buffer.alloc(1000, index),
        headers: index % 2 === 0 ? [['name', Buffer.from(`${index}`)]] : [],
      }),
    );
    const identity = { producerId: 9, producerEpoch: 2, isTransactional: true };
    const baseSequence = 2 ** 31 - 100;
    const { range, cursor } = memoryRange([
      { ...identity, records, baseSequence, baseOffset: 0, lastOffset: 399, byteLength: 130_000 },
    ]);
    const received: MemoryRecord[] = [];
    for (let fromOffset = 0; fromOffset < 400;) {
      const part = encodeBatches(new BatchEncoder(), cursor, range, {
        fromOffset,
        bytesMax,
        atLeastOne: true,
      });
      expect(part.bytes.length).toBeLessThanOrEqual(Math.max(bytesMax, SPLIT_BYTES_MIN));
      const decoded = (await readBatches(part.bytes))[0]!;
      expect(decoded.batch).toMatchObject({
        ...identity,
        baseOffset: fromOffset,
        baseSequence: fromOffset < 100 ? baseSequence + fromOffset : fromOffset - 100,
        lastOffsetDelta: part.nextOffset - 1 - fromOffset,
        recordCount: part.records,
        maxTimestampMs: decoded.records.at(-1)?.timestampMs,
      });
      received.push(...decoded.records);
      fromOffset = part.nextOffset;
    }
    expect(JSON.stringify(received)).toBe(JSON.stringify(records));
  },
);

test('every partition is split, and only the first record of a response may exceed the limit', async () => {
  const kafka = await openTestKafka();
  await kafka.createTopic('t', {}, 3);
  const batches = [
    [2 * LIMIT, 10],
    [2 * LIMIT, 10],
    [40_000, 40_000, 40_000],
  ];
  for (const [index, sizes] of batches.entries())
    await append(kafka.hub.topics.partition('t', index)!, sizes);
  const partitions = batches.map((_, partition) => ({ partition, fetchOffset: 0, partitionMaxBytes: LIMIT }));
  const client = await kafka.connect();
  const { responses } = await client.request(api.fetch, 11, {
    ...fetchOf('t', 0),
    topics: [{ topic: 't', partitions }],
  });
  const decoded = await Promise.all(responses[0]!.partitions.map(({ records }) => readBatches(records!)));
  expect(decoded.map((item) => item.map(({ records }) => records.length))).toEqual([[1], [], [2]]);
});

test('the parts of an oversized batch share one read from disk', async () => {
  const directory = temporaryDirectory();
  onTestFinished(() => directory.remove());
  const writer = await openTestKafka({ directory: directory.path });
  const written = await writer.createTopic('t');
  await append(written, [2_500_000, 2_500_000]);
  await append(written, [10]);
  await writer.close();

  const { hub } = await openTestKafka({ directory: directory.path });
  const read = async (offset: number) => {
    const range = await hub.topics
      .partition('t', 0)!
      .read({ offset, maxBytes: LIMIT, upTo: 'highWatermark' });
    if (range.refused !== undefined) throw new Error(range.message);
    return range;
  };
  const ranges = [await read(0), await read(1), await read(2)];
  expect(ranges.map(({ nextOffset }) => nextOffset)).toEqual([2, 2, 3]);
  expect(ranges.map(({ bytes }) => bytes === ranges[0]?.bytes)).toEqual([true, true, false]);
});

test('kafkajs receives exactly the committed records of split, interleaved transactions', async () => {
  const kafka = await openTestKafka();
  const partition = await kafka.createTopic('t');
  const send = (producerId: number, baseSequence: number) =>
    append(partition, Array(5).fill(40_000), {
      producerId,
      producerEpoch: 0,
      baseSequence,
      recordCount: 5,
      transactional: true,
    });
  const end = (producerId: number, outcome: 'commit' | 'abort') =>
    partition.endTransaction({ producerId, producerEpoch: 0, outcome, coordinatorEpoch: 0 });
  for (const producerId of [1, 2, 3]) await send(producerId, 0);
  await end(1, 'abort');
  await end(2, 'commit');
  await end(3, 'abort');
  await send(1, 5);
  await end(1, 'commit');

  const consumer = kafkajsOn(kafka.port).consumer({
    groupId: 'g',
    maxBytesPerPartition: LIMIT,
    maxWaitTimeInMs: 20,
  });
  await consumer.connect();
  await consumer.subscribe({ topic: 't', fromBeginning: true });
  const offsets: number[] = [];
  await new Promise<void>((resolve) => {
    void consumer.run({
      eachMessage: async ({ message }) => {
        offsets.push(Number(message.offset));
        if (message.offset === '22') resolve();
      },
    });
  });
  await consumer.disconnect();
  expect(offsets).toEqual([5, 6, 7, 8, 9, 18, 19, 20, 21, 22]);
});
