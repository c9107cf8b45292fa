// Fetch limits count the bytes of the response, which are far fewer than the stored bytes of small records.
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { RequestResources } from '../../../../protocols/kafka/network/connection-resources.ts';
import { openTestKafka, whenCalled } from '../kafka-fixture.ts';
import { api, type FetchOptions, fetchOf } from '../kafka-requests.ts';
import { readBatches } from '../records/read-batches.ts';

const LIMIT = 64 * 1024;
const FOREVER_MS = 60_000;
/** MessagePack for one private attribute, which consumers do not receive. */
const PRIVATE = Buffer.from('\x92\xaa_mqtt.user\xc4\x06device', 'latin1');

async function open({
  batchSize = 100,
  valueBytes = 10,
  hasKey = false,
  isIdempotent = false,
  isPrivate = false,
} = {}) {
  const kafka = await openTestKafka();
  const partition = await kafka.createTopic('t');
  const client = await kafka.connect();
  const value = Buffer.alloc(valueBytes);
  let count = 0;
  /** Appends records that take about this many bytes in a response. Returns the log's record count. */
  async function fill(bytes: number): Promise<number> {
    const appends = [];
    for (const end = count + bytes / (valueBytes + (hasKey ? 12 : 8)); count < end; count += batchSize) {
      const producer = isIdempotent && {
        producerId: 1,
        producerEpoch: 0,
        baseSequence: count,
        recordCount: batchSize,
      };
      const appended = partition.append({ acks: 'flushed', ...producer }, (writer) => {
        for (let at = 0; at < batchSize; at++) {
          writer.startRecord(1, value, hasKey ? 0 : -1, hasKey ? 4 : -1, 0);
          writer.endRecord(value, 0, valueBytes, isPrivate ? PRIVATE : null);
        }
      });
      appends.push(appended.acknowledged);
    }
    await Promise.all(appends);
    return count;
  }
  const fetch = async (offset: number, options: FetchOptions) =>
    (await client.request(api.fetch, 11, fetchOf('t', offset, options))).responses[0].partitions[0].records;
  return { kafka, partition, fill, fetch };
}

describe.each([
  {},
  { batchSize: 1 },
  { batchSize: 900, isIdempotent: true },
  { hasKey: true },
  { isPrivate: true },
  { batchSize: 4, valueBytes: 1000 },
])('records like %j', (shape) => {
  test.each(['maxBytes', 'partitionMaxBytes'])('fill %s without exceeding it', async (limit) => {
    const { fill, fetch } = await open(shape);
    const count = await fill(3 * LIMIT);
    const offsets: number[] = [];
    while (offsets.length < count) {
      const bytes = await fetch(offsets.length, { [limit]: LIMIT });
      for (const { records } of await readBatches(bytes))
        offsets.push(...records.map(({ offset }) => offset));
      expect(bytes.length).toBeLessThanOrEqual(LIMIT);
      if (offsets.length < count) expect(bytes.length).toBeGreaterThan(0.9 * LIMIT);
    }
    expect(offsets).toEqual([...Array(count).keys()]);
  });

  test('are awaited until the response has minBytes', async () => {
    const { partition, fill, fetch } = await open(shape);
    await fill(27_000);
    const parked = whenCalled(partition, 'onAdvance');
    const polled = fetch(0, { minBytes: 50_000, maxWaitMs: FOREVER_MS });
    await Promise.race([parked, polled]);
    await fill(15_000);
    await fill(10_000);
    expect((await polled).length).toBeGreaterThanOrEqual(50_000);
  });
});

test('records below the fetch offset do not count towards minBytes', async () => {
  const { partition, fill, fetch } = await open({ batchSize: 1000 });
  await fill(1);
  const parked = whenCalled(partition, 'onAdvance');
  const polled = fetch(990, { minBytes: 5000, maxWaitMs: FOREVER_MS });
  await Promise.race([parked, polled]);
  await fill(1);
  expect((await polled).length).toBeGreaterThan(5000);
});

test('the batch after a large one is not read only to be discarded', async () => {
  const { partition, fill, fetch } = await open({ batchSize: 500, valueBytes: 100 });
  await fill(2 * LIMIT);
  const read = vi.spyOn(partition, 'read');
  await fetch(0, { maxBytes: LIMIT });
  expect(read).toHaveBeenCalledOnce();
});

test('a backlog of ordinary records leases less than twice the limit after the first fetch', async () => {
  const { kafka, fill, fetch } = await open({ valueBytes: 100 });
  const partitionMaxBytes = 1024 * 1024;
  await fill(3 * partitionMaxBytes);
  await fetch(0, { partitionMaxBytes });
  const reserve = vi.spyOn(kafka.hub.memory.work, 'reserve');
  expect((await fetch(100, { partitionMaxBytes })).length).toBeGreaterThan(0.9 * partitionMaxBytes);
  expect(reserve.mock.lastCall[1]).toBeLessThan(2 * partitionMaxBytes);
});

test('a cached range below minBytes is extended', async () => {
  const { fill, fetch } = await open();
  await fill(2 * LIMIT);
  for (const _reader of [1, 2]) await fetch(0, { maxBytes: 40_000 });
  expect((await fetch(0, { maxBytes: LIMIT, minBytes: 50_000 })).length).toBeGreaterThan(50_000);
});

test("the stored bytes are charged to the owner, and limited by the owner's room", async () => {
  const { fill, fetch } = await open();
  await fill(2 * LIMIT);
  onTestFinished(() => void vi.restoreAllMocks());
  const hold = vi.spyOn(RequestResources.prototype, 'hold');
  await fetch(0, { maxBytes: LIMIT });
  expect(hold.mock.lastCall[0]).toBeGreaterThan(2 * LIMIT);
  vi.spyOn(RequestResources.prototype, 'room').mockReturnValue(0);
  expect((await fetch(100, {})).length).toBeGreaterThan(0);
  expect(hold.mock.lastCall[0]).toBeLessThanOrEqual(LIMIT);
});
