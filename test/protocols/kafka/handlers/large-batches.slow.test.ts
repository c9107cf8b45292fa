// A batch of many records is decoded in slices, and appended at once.
import { expect, it, onTestFinished, vi } from 'vitest';
import { ERROR_CODES } from '../../../../protocols/kafka/error-codes.ts';
import { thread } from '../../../../storage/base/scheduler.ts';
import { QUIET_BUDGET_MS } from '../../../../storage/base/work-scheduler.ts';
import { BatchWriter } from '../../../../storage/write/batch-writer.ts';
import { recordBatch } from '../../../helpers/raw-kafka.ts';
import { untilTrue } from '../../../helpers/wait.ts';
import { mostPerTurn, useWorkClock } from '../../../helpers/work-turns.ts';
import { append } from '../../../src/hub/hub-fixture.ts';
import { openTestKafka } from '../kafka-fixture.ts';
import { api, produceOf } from '../kafka-requests.ts';
import { rawBatch, rawRecord, simpleRecord, zigzag } from '../records/raw-batch.ts';

const COUNT = 32_768;
const RECORDS = Array.from({ length: COUNT }, (_, at) => ({
  key: at % 7 === 6 ? null : Buffer.from(`meters/${at}`),
  value: at % 900 === 899 ? null : Buffer.from(`${at}`.repeat(at % 20)),
  headers: at % 700 === 255 ? [['mqtt.retain', Buffer.from(`${at}`)]] : [],
}));
const timestampsMs = RECORDS.map((_, at) => 1_700_000_000_000 + (at % 1000));

/** Each part of a batch takes a whole turn. */
async function open(config = {}) {
  const kafka = await openTestKafka();
  const { hub } = kafka;
  await hub.topics.create({
    name: 'meters',
    partitions: 2,
    replicationFactor: -1,
    config: { 'max.message.bytes': '4000000', ...config },
  });
  const partition = hub.topics.partition('meters', 0)!;
  const client = await kafka.connect();
  const drafts = vi.spyOn(hub, 'draft');
  const copies = vi.spyOn(BatchWriter.prototype, 'copyFrom');
  onTestFinished(() => copies.mockRestore());
  const decoded = () => drafts.mock.results.reduce((sum, { value }) => sum + value.writer.recordCount, 0);
  useWorkClock(() => (QUIET_BUDGET_MS * decoded()) / 256);
  const produce = async (batch: Buffer) =>
    (await client.request(api.produce, 8, produceOf('meters', batch))).responses[0].partitionResponses[0];
  async function readBatch(offset: number) {
    const cursor = hub.cursor();
    cursor.reset(await partition.read({ offset, maxBytes: 1, upTo: 'highWatermark' }));
    cursor.nextBatch();
    const text = (start: number, end: number) => (end < 0 ? null : cursor.bytes.toString('utf8', start, end));
    const records = [];
    while (cursor.nextRecord()) {
      const header = cursor.nextHeader() ? text(cursor.itemStart, cursor.itemEnd) : undefined;
      const content = `${text(cursor.keyStart, cursor.keyEnd)} ${text(cursor.valueStart, cursor.valueEnd)} ${header}`;
      records.push(`${cursor.offset} ${cursor.timestampMs} ${cursor.arrivalStamp > 0} ${content}`);
    }
    return { records, maxTimestampMs: cursor.batchMaxTimestampMs };
  }
  return { client, partition, produce, decoded, copies, readBatch };
}

it.each(['CreateTime', 'LogAppendTime'])('keeps a paused batch whole and in order under %s', async (type) => {
  const { partition, produce, decoded, copies, readBatch } = await open({ 'message.timestamp.type': type });
  const results = Promise.all([
    produce(recordBatch(RECORDS, { timestampsMs })),
    produce(recordBatch(RECORDS.slice(0, 1))),
  ]);
  const most = mostPerTurn(decoded, () => results);
  await untilTrue(() => decoded() > 0);
  await append(partition, 'from another writer');
  expect(await most).toBeLessThanOrEqual(COUNT / 4);
  const [large, small] = await results;
  expect([large.baseOffset, small.baseOffset].map(Number)).toEqual([1, COUNT + 1]);
  expect(copies).toHaveBeenCalledOnce();
  expect(partition.markedEnd).toBe(COUNT + 1);
  const times = timestampsMs.map((timeMs) =>
    type === 'CreateTime' ? timeMs : Number(large.logAppendTimeMs),
  );
  expect(await readBatch(1)).toEqual({
    records: RECORDS.map(
      ({ key, value, headers }, at) => `${at + 1} ${times[at]} true ${key} ${value} ${headers[0]?.[1]}`,
    ),
    maxTimestampMs: Math.max(...times),
  });
});

it('appends a batch of 10,000 records without a draft', async () => {
  const { partition, produce, decoded } = await open();
  await produce(recordBatch(RECORDS.slice(0, 10_000)));
  expect([partition.logEndOffset, decoded()]).toEqual([10_000, 0]);
});

it('decodes a batch of 10,000 records in slices while other clients are active', async () => {
  const { partition, produce, decoded } = await open();
  thread.scheduler.noteSmallRequest(Number.POSITIVE_INFINITY);
  const most = await mostPerTurn(decoded, () => produce(recordBatch(RECORDS.slice(0, 10_000))));
  expect([partition.logEndOffset, decoded()]).toEqual([10_000, 10_000]);
  expect(most).toBeLessThanOrEqual(2500);
});

it('copies the draft again after it has waited for a redirect', async () => {
  const { partition, produce, copies, readBatch } = await open();
  const redirected = { ...RECORDS[0], headers: [['mqtt.topic', Buffer.from('valves/1')]] };
  await produce(recordBatch(RECORDS.with(0, redirected)));
  expect(copies).toHaveBeenCalledTimes(2);
  expect(partition.logEndOffset).toBe(COUNT);
  expect((await readBatch(0)).records[0]).toMatch(/^0 .* valves\/1$/);
});

it('stores every batch of a producer with acks=0 that disconnects during a pause', async () => {
  const { client, partition } = await open();
  for (const records of [RECORDS, RECORDS, RECORDS.slice(0, 1)])
    client.sendOneWay(api.produce, 8, produceOf('meters', recordBatch(records), { acks: 0 }));
  client.socket.end();
  await client.closed;
  await untilTrue(() => partition.logEndOffset === 2 * COUNT + 1);
});

it('stores a retried batch once', async () => {
  const { partition, produce } = await open();
  const batch = recordBatch(RECORDS, { producer: { id: 7, epoch: 0, sequence: 0 } });
  for (const { errorCode, baseOffset } of await Promise.all([produce(batch), produce(batch)]))
    expect([errorCode, Number(baseOffset)]).toEqual([ERROR_CODES.NONE, 0]);
  expect(partition.logEndOffset).toBe(COUNT);
});

it.each([255, COUNT - 1])(
  'stores nothing if record %i, the last of its part, has trailing bytes',
  async (at) => {
    const { partition, produce } = await open();
    const records = RECORDS.map(({ key }, index) => simpleRecord(index, key, Buffer.from('v')));
    const invalid = records.with(at, rawRecord([0, at, -1, 0, 0, 0].map(zigzag)));
    expect((await produce(rawBatch(invalid))).errorCode).toBe(ERROR_CODES.INVALID_RECORD);
    expect((await produce(rawBatch(records))).errorCode).toBe(ERROR_CODES.NONE);
    expect(partition.logEndOffset).toBe(COUNT);
  },
);
