// How much a query reads, and how it ends early.
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';
import { SYSTEM_CLOCK } from '../../../src/hub/clock.ts';
import { appendReadings, HOUR, hubToml, openSeriesHub, type SeriesHub, T0 } from './fixture.ts';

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
  hub = await openSeriesHub(hubToml(), clock);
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

it('is partial if a partition cannot be read', async () => {
  vi.spyOn(partition, 'readInThread').mockResolvedValue(undefined);
  vi.spyOn(partition, 'read').mockResolvedValue({ refused: 'storage', message: 'EIO' });
  expect((await measure({ step: '6m' })).body).toMatchObject({
    partialReason: 'unavailable',
    partialMessage: 'plant-0 cannot be read: EIO',
  });
});

it('forgets its buckets when the leader epoch changes, as it does after a truncation', async () => {
  await measure({ step: '1h' });
  vi.spyOn(partition, 'leaderEpoch', 'get').mockReturnValue(partition.leaderEpoch + 1);
  expect((await measure({ step: '1h' })).share).toBeGreaterThan(0.99);
});
