// How much a query reads, and how it ends early.
import { once } from 'node:events';
import { connect } from 'node:net';
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';
import { SYSTEM_CLOCK } from '../../../src/hub/clock.ts';
import {
  appendReadings,
  HOUR,
  hubToml,
  NO_DISK_CACHE,
  openSeriesHub,
  type SeriesHub,
  T0,
} from './fixture.ts';

const HOURS = 40;
const PER_HOUR = 360;
const PADDING = 'x'.repeat(3000);

let hub: SeriesHub;
let partition: Awaited<ReturnType<SeriesHub['createTopic']>>[number];
let skippedMs = 0;
const clock = Object.assign(Object.create(SYSTEM_CLOCK), {
  monotonic: () => SYSTEM_CLOCK.monotonic() + skippedMs,
});
const readingAt = (timeMs) => ({ topic: 'plant/a', timeMs, value: `{"v":1,"pad":"${PADDING}"}` });

beforeAll(async () => {
  hub = await openSeriesHub(hubToml(NO_DISK_CACHE), clock);
  [partition] = await hub.createTopic('plant', 1, { 'segment.bytes': '8388608' });
  // A device with a wrong clock makes the lookup by time start at the first offset.
  await appendReadings(partition, [readingAt(Date.UTC(2099, 0))]);
  for (let first = 0; first < HOURS * PER_HOUR; first += 60)
    await appendReadings(
      partition,
      Array.from({ length: 60 }, (_, at) => readingAt(T0 + (first + at) * 10_000)),
    );
});
afterAll(() => hub.stop());
afterEach(() => vi.restoreAllMocks());

/** Returns the response, the number of readings in it, and the part of the log that was scanned for it. */
async function measure(query) {
  const before = await hub.metric('series_scanned_bytes_total');
  const { body } = await hub.series({ filter: 'plant/a', field: 'v', from: T0, ...query });
  const count = (body.series[0]?.points ?? []).reduce((sum, point) => sum + point.count, 0);
  return {
    body,
    count,
    share: ((await hub.metric('series_scanned_bytes_total')) - before) / partition.byteSize,
  };
}

it('skips the segments before the range', async () => {
  const { count, share } = await measure({ from: T0 + (HOURS - 1) * HOUR, step: '2m' });
  expect(count).toBe(PER_HOUR);
  expect(share).toBeLessThan(0.5);
});

it('reads under a twentieth for a refresh with a later start and new records', async () => {
  const first = await measure({ step: '1h' });
  expect(first.count).toBe(HOURS * PER_HOUR);
  for (let round = 1; round <= 5; round++) {
    await appendReadings(partition, [readingAt(T0 + HOURS * HOUR + round)]);
    const refresh = await measure({ step: '1h', from: T0 + round * 10_000 });
    expect(refresh.count).toBe(first.count);
    expect(refresh.share).toBeLessThan(first.share / 20);
  }
});

it('reads only the range once any query has seen the timestamps after it', async () => {
  await measure({ step: '1h' });
  const { count, share } = await measure({ from: T0 + 10 * HOUR, to: T0 + 11 * HOUR, step: '10s' });
  expect(count).toBe(PER_HOUR);
  expect(share).toBeLessThan(0.15);
});

it('reads no more for consecutive parts than for the whole', async () => {
  let share = 0;
  for (let hour = HOURS - 5; hour >= 0; hour -= 5)
    share += (await measure({ from: T0 + hour * HOUR, to: T0 + (hour + 5) * HOUR, step: '30m' })).share;
  expect(share).toBeLessThan(1.25);
});

/** Calls `act` when the next query has read its first records. */
function afterFirstRead(act) {
  const read = partition.readInThread.bind(partition);
  vi.spyOn(partition, 'readInThread').mockImplementationOnce(async (...args) => {
    const result = await read(...args);
    await act();
    return result;
  });
}

it('is partial after its time limit, and continues when it is repeated', async () => {
  afterFirstRead(() => {
    skippedMs += 25_000;
  });
  const first = await measure({ step: '3m', to: T0 + HOURS * HOUR });
  expect(first.body).toMatchObject({ isPartial: true, partialReason: 'time' });
  const second = await measure({ step: '3m', to: T0 + HOURS * HOUR });
  expect([second.body.isPartial, second.count]).toEqual([false, HOURS * PER_HOUR]);
  expect(first.share + second.share).toBeLessThan(1.1);
});

it('stops when the client leaves', async () => {
  const before = await hub.metric('series_scanned_bytes_total');
  const leave = new AbortController();
  afterFirstRead(async () => {
    leave.abort();
    // The hub has seen the disconnect once it has answered a later request.
    for (let round = 0; round < 3; round++) await hub.call('/api/v1/info');
  });
  const path = `/api/v1/series?filter=plant/a&from=${T0}&step=4m`;
  await expect(hub.call(path, { signal: leave.signal })).rejects.toThrow('aborted');
  await expect.poll(() => hub.metric('series_queries_total{result="abandoned"}')).toBe(1);
  expect((await hub.metric('series_scanned_bytes_total')) - before).toBeLessThan(partition.byteSize / 2);
});

it("limits the reads that one user's queries hold at once", async () => {
  const [small] = await hub.createTopic('small');
  await appendReadings(small, [{ topic: 'small/a', timeMs: T0, value: '1' }]);
  const [read, lookUp] = [small.read.bind(small), small.offsetForTime.bind(small)];
  let open = () => {};
  const gate = new Promise<void>((resolve) => (open = resolve));
  const reads = vi.spyOn(small, 'read').mockImplementation((options) => gate.then(() => read(options)));
  let lookups = 0;
  vi.spyOn(small, 'offsetForTime').mockImplementation((...args) => lookUp(...args).finally(() => lookups++));
  const queries = Array.from({ length: 20 }, (_, at) =>
    hub.series({ filter: 'small/a', from: T0, step: `${at + 1}m` }),
  );
  await expect.poll(() => lookups).toBe(20);
  // Two for each of at most four threads.
  expect(reads.mock.calls.length).toBeLessThanOrEqual(8);
  open();
  for (const { body } of await Promise.all(queries)) expect(body.series).toHaveLength(1);
});

it('answers pipelined queries of large batches', async () => {
  const [large] = await hub.createTopic('large', 1, { 'max.message.bytes': '4000000' });
  for (let count = 0; count < 2; count++)
    await appendReadings(large, Array(400).fill({ ...readingAt(T0), topic: 'large/a' }));
  const socket = connect(hub.port('http'), '127.0.0.1').setEncoding('utf8');
  let text = '';
  socket.on('data', (chunk) => (text += chunk));
  for (let step = 1; step <= 12; step++) {
    const headers = `Host: localhost\r\nConnection: ${step === 12 ? 'close' : 'keep-alive'}`;
    socket.write(
      `GET /api/v1/series?filter=large/a&field=v&from=${T0}&step=${step}m HTTP/1.1\r\n${headers}\r\n\r\n`,
    );
  }
  await once(socket, 'close');
  expect(text.match(/"count":800,/g)).toHaveLength(12);
});

it('is partial if a partition cannot be read', async () => {
  vi.spyOn(partition, 'readInThread').mockResolvedValue(undefined);
  vi.spyOn(partition, 'read').mockResolvedValue({ refused: 'storage', message: 'EIO' });
  expect((await measure({ step: '6m' })).body).toMatchObject({
    partialReason: 'unavailable',
    partialMessage: 'plant-0 cannot be read: EIO',
  });
});

it('is partial until the end of a partition is known', async () => {
  vi.spyOn(partition, 'hasKnownEnd', 'get').mockReturnValue(false);
  expect((await measure({ step: '1h' })).body.partialReason).toBe('unavailable');
});

it('forgets its buckets when the leader epoch changes, as it does after a truncation', async () => {
  await measure({ step: '1h' });
  vi.spyOn(partition, 'leaderEpoch', 'get').mockReturnValue(partition.leaderEpoch + 1);
  expect((await measure({ step: '1h' })).share).toBeGreaterThan(0.99);
});
