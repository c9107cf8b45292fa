// The encoded range cache and prefetching.
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import type { KafkaContext } from '../../../../protocols/kafka/api.ts';
import {
  type EncodedRange,
  EncodedRangeCache,
} from '../../../../protocols/kafka/fetch/encoded-range-cache.ts';
import { predictNextFetch } from '../../../../protocols/kafka/fetch/prefetch.ts';
import type { FetchItem } from '../../../../protocols/kafka/fetch/reading.ts';
import { BatchEncoder } from '../../../../protocols/kafka/records/batch-encoder.ts';
import { RecordReader } from '../../../../protocols/kafka/records/record-reader.ts';
import type { Partition, Timer } from '../../../../protocols/port/index.ts';
import { BufferPool } from '../../../../storage/base/buffer-pool.ts';
import { SkippingClock, TestClock } from '../../../helpers/clocks.ts';
import type { KafkaSocket } from '../../../helpers/kafka-socket.ts';
import { recordBatch } from '../../../helpers/raw-kafka.ts';
import { openTestKafka } from '../kafka-fixture.ts';
import { api, fetchOf, produceOf } from '../kafka-requests.ts';

const RANGE_BYTES = 64 * 1024;
const CACHE_MAX = 4;
const NO_TIMER: Timer = { cancel() {} };

describe('the cache', () => {
  let rangeCache: EncodedRangeCache;
  let partition: { leaderEpoch: number; compactionCount: number };
  let end: number;
  let nowMs: number;
  beforeEach(() => {
    nowMs = 0;
    rangeCache = new EncodedRangeCache(
      { monotonic: () => nowMs, setTimer: () => NO_TIMER },
      new BufferPool(1 << 22),
      CACHE_MAX * RANGE_BYTES,
    );
    partition = { leaderEpoch: 1, compactionCount: 0 };
    end = 1000;
  });

  const asPartition = (): Partition => partition as unknown as Partition;

  function offer(firstOffset: number, length = RANGE_BYTES, leaderEpoch = 1): EncodedRange | undefined {
    const bytes = Buffer.alloc(length, firstOffset);
    const range = {
      firstOffset,
      nextOffset: firstOffset + 10,
      bytes,
      records: 10,
      aborted: [],
      leaderEpoch,
      compactionCount: 0,
    };
    return rangeCache.offer(asPartition(), 'highWatermark', range);
  }
  const find = (offset: number, bytesMax = Number.POSITIVE_INFINITY) =>
    rangeCache.find(asPartition(), 'highWatermark', { offset, end, bytesMax });
  /** Simulates two consumers fetching at this offset. */
  function share(firstOffset: number): void {
    offer(firstOffset);
    offer(firstOffset);
  }

  test('stores nothing for a single consumer', () => {
    for (let offset = 0; offset < 100; offset += 10) expect(offer(offset)).toBeUndefined();
    expect(find(0)).toBeUndefined();
  });

  test('starts when a second consumer fetches the same offset', () => {
    share(0);
    expect(find(0)).toMatchObject({ firstOffset: 0, nextOffset: 10, records: 10 });
    expect(offer(10)).toBeDefined();
    expect(find(10)?.bytes.equals(Buffer.alloc(RANGE_BYTES, 10))).toBe(true);
    expect(find(5)).toBeUndefined();
  });

  test('stops after many insertions without a hit', () => {
    share(0);
    const offered = Array.from({ length: 100 }, (_, index) => offer(10 * index + 10));
    expect(offered.filter((item) => item !== undefined)).toHaveLength(63);
  });

  test('misses if the range exceeds the fetch limit', () => {
    share(0);
    for (let offset = 10; offset < 1000; offset += 10) {
      expect(find(0, RANGE_BYTES - 1)).toBeUndefined();
      offer(offset);
    }
    expect(offer(2000)).toBeUndefined();
  });

  test('evicts the oldest range when full', () => {
    for (let offset = 0; offset < 100; offset += 10) share(offset);
    expect([0, 50, 60, 70, 80, 90].map((offset) => find(offset) !== undefined)).toEqual(
      [false, false, true, true, true, true], // the newest four
    );
    expect(offer(200, CACHE_MAX * RANGE_BYTES + 1)).toBeUndefined();
  });

  test('stores a repeatedly offered range once', () => {
    share(0);
    const first = find(0);
    for (let count = 0; count < 10; count++) expect(offer(0)).toBeUndefined();
    expect(find(0)).toBe(first);
    expect(rangeCache.byteLength).toBe(RANGE_BYTES);
  });

  test('replaces a range with a larger one at the same offset', () => {
    share(0);
    expect(offer(0, RANGE_BYTES / 2)).toBeUndefined();
    for (let more = 1; more <= 100; more++) expect(offer(0, RANGE_BYTES + more)).toBeDefined();
    expect(find(0)?.bytes.length).toBe(RANGE_BYTES + 100);
    expect(rangeCache.byteLength).toBe(RANGE_BYTES + 100);
    for (const offset of [10, 20, 30]) offer(offset, RANGE_BYTES - 100);
    expect([0, 10, 20, 30].every((offset) => find(offset) !== undefined)).toBe(true);
  });

  test('expires entries after a minute', () => {
    share(0);
    nowMs = 60_000;
    expect(find(0)).toBeDefined();
    offer(10);
    nowMs++;
    expect(find(0)).toBeUndefined();
    offer(20);
    expect(rangeCache.byteLength).toBe(2 * RANGE_BYTES);
    expect(find(10)).toBeDefined();
    nowMs = 120_001;
    expect(offer(10, RANGE_BYTES / 2)?.bytes.length).toBe(RANGE_BYTES / 2);
  });

  test('misses if the leader epoch changed or the log ends earlier', () => {
    share(0);
    partition.leaderEpoch = 2;
    expect(find(0)).toBeUndefined();
    partition.leaderEpoch = 1;
    end = 9;
    expect(find(0)).toBeUndefined();
    end = 10;
    expect(find(0)).toBeDefined();
    expect(rangeCache.find(asPartition(), 'lastStable', { offset: 0, end, bytesMax: 1e9 })).toBeUndefined();
  });

  test('ignores a range read under an earlier leader epoch', () => {
    share(0);
    partition.leaderEpoch = 2;
    expect(offer(10, RANGE_BYTES, 1)).toBeUndefined();
    expect(offer(0, RANGE_BYTES / 2, 2)).toBeDefined();
    expect(find(0)).toMatchObject({ leaderEpoch: 2 });
  });
});

test('entries expire without any fetches', () => {
  const clock = new TestClock();
  let cachedBytes = 0;
  const rangeCache = new EncodedRangeCache(clock, new BufferPool(1 << 22), undefined, (bytes) => {
    cachedBytes += bytes;
  });
  const partition = { leaderEpoch: 1, compactionCount: 0 } as unknown as Partition;
  const bytes = Buffer.alloc(RANGE_BYTES);
  const range = {
    firstOffset: 0,
    nextOffset: 10,
    bytes,
    records: 10,
    aborted: [],
    leaderEpoch: 1,
    compactionCount: 0,
  };
  for (const _reader of [1, 2]) rangeCache.offer(partition, 'highWatermark', range);
  clock.jump(60_000);
  expect([rangeCache.byteLength, cachedBytes]).toEqual([RANGE_BYTES, RANGE_BYTES]);
  clock.jump(60_000);
  expect([rangeCache.byteLength, cachedBytes]).toEqual([0, 0]);
});

describe('prefetching', () => {
  const PREFETCH_MAX = 8;
  const bytesMax = RANGE_BYTES;
  let rangeCache: EncodedRangeCache;
  const partition = { leaderEpoch: 1, compactionCount: 0 } as unknown as Partition;
  beforeEach(() => {
    rangeCache = new EncodedRangeCache(
      { monotonic: () => 0, setTimer: () => NO_TIMER },
      new BufferPool(1 << 22),
      PREFETCH_MAX * RANGE_BYTES,
    );
  });

  const begin = (offset: number): boolean =>
    rangeCache.beginPrefetch(partition, 'highWatermark', offset, bytesMax);
  function end(offset: number, leaderEpoch = 1): void {
    const bytes = Buffer.alloc(RANGE_BYTES, offset);
    const range = {
      firstOffset: offset,
      nextOffset: offset + 10,
      bytes,
      records: 10,
      aborted: [],
      leaderEpoch,
      compactionCount: 0,
    };
    rangeCache.endPrefetch(partition, 'highWatermark', { offset, bytesMax }, range);
  }
  const find = (offset: number) =>
    rangeCache.find(partition, 'highWatermark', { offset, end: 1e6, bytesMax: RANGE_BYTES });

  test('detects a sequential consumer on its third response, even among others', () => {
    const noted = (first: number, next: number): boolean =>
      rangeCache.recordFullResponse(partition, 'highWatermark', first, next);
    expect([noted(0, 10), noted(500, 510), noted(10, 20), noted(300, 310)]).toEqual([
      false,
      false,
      false,
      false,
    ]);
    expect([noted(20, 30), noted(20, 30), noted(30, 40), noted(520, 530)]).toEqual([true, true, true, false]);
  });

  test('is skipped for records that exceed the fetch limit', () => {
    const ends = { logStartOffset: 0, logEndOffset: 1e6, highWatermark: 1e6 };
    const next = (offset: number, bytesMax: number) => {
      const request = { fetchOffset: offset };
      const item = { partition: { ...partition, ...ends }, request } as unknown as FetchItem;
      const kafka = {
        rangeCache: Object.assign(rangeCache, { recordFullResponse: () => true }),
      } as Pick<KafkaContext, 'rangeCache'> as KafkaContext;
      const end = { offset: offset + 10, byteLength: RANGE_BYTES, bytesMax };
      return predictNextFetch(kafka, item, 'highWatermark', end);
    };
    expect(next(0, RANGE_BYTES)).toMatchObject({ offset: 10, bytesMax: RANGE_BYTES });
    for (const [index, limit] of [RANGE_BYTES - 1, 1, 0, -1].entries())
      expect(next(10 * index, limit)).toBeUndefined();
  });

  test('encodes a range once and evicts it on first use', () => {
    expect([begin(0), begin(0)]).toEqual([true, false]);
    end(0);
    expect(begin(0)).toBe(false);
    expect(find(0)?.bytes.equals(Buffer.alloc(RANGE_BYTES, 0))).toBe(true);
    expect(find(0)).toBeUndefined();
    expect(rangeCache.byteLength).toBe(0);
  });

  test('keeps the range if there are several consumers', () => {
    const shared = {
      firstOffset: 0,
      nextOffset: 10,
      records: 10,
      aborted: [],
      leaderEpoch: 1,
      compactionCount: 0,
    };
    for (const _reader of [1, 2])
      rangeCache.offer(partition, 'highWatermark', { ...shared, bytes: Buffer.alloc(RANGE_BYTES) });
    begin(10);
    end(10);
    expect([find(10) !== undefined, find(10) !== undefined]).toEqual([true, true]);
  });

  test('is skipped until capacity is available', () => {
    const offsets = Array.from({ length: PREFETCH_MAX + 1 }, (_, index) => 10 * index);
    expect(offsets.map(begin)).toEqual([...offsets.slice(1).map(() => true), false]);
    rangeCache.endPrefetch(partition, 'highWatermark', { offset: 0, bytesMax }, undefined);
    end(10);
    expect(begin(1000)).toBe(true);
    expect(begin(1010)).toBe(false);
    find(10);
    expect(begin(1010)).toBe(true);
  });

  test('frees the ranges that their consumer has passed', () => {
    for (const offset of [10, 20]) {
      begin(offset);
      end(offset);
    }
    rangeCache.recordFullResponse(partition, 'highWatermark', 5, 20);
    expect(rangeCache.byteLength).toBe(RANGE_BYTES);
    expect(find(20)).toBeDefined();
  });

  test('discards the range if the leader epoch changed', () => {
    begin(0);
    end(0, 2);
    expect(find(0)).toBeUndefined();
    expect(begin(0)).toBe(true);
  });
});

/** Signals when a given number of fetches are waiting. */
class WaitingClock extends SkippingClock {
  static readonly WAIT_MS = 12_345;
  #missing = 0;
  #onAll: () => void = () => undefined;

  waits(count: number): Promise<void> {
    this.#missing = count;
    return new Promise((resolve) => {
      this.#onAll = resolve;
    });
  }

  override setTimer(delayMs: number, callback: () => void): Timer {
    const timer = super.setTimer(delayMs, callback);
    if (delayMs === WaitingClock.WAIT_MS && --this.#missing === 0) queueMicrotask(this.#onAll);
    return timer;
  }
}

describe('over sockets', () => {
  const READERS = 5;
  const BATCHES = 40;
  const BATCH_RECORDS = 20;
  const VALUE_BYTES = 1000;
  const ROUNDS = 4;

  async function fill(client: KafkaSocket, topic: string, batches = BATCHES): Promise<void> {
    const requests = Array.from({ length: batches }, (_, batch) => {
      const records = Array.from({ length: BATCH_RECORDS }, (_record, index) => ({
        key: null,
        headers: [],
        value: Buffer.alloc(VALUE_BYTES, batch * BATCH_RECORDS + index),
      }));
      return [api.produce, 7, produceOf(topic, recordBatch(records))] as const;
    });
    for (const { responses } of await client.pipeline(requests))
      expect(responses[0]?.partitionResponses[0]?.errorCode).toBe(0);
  }

  /** Returns the raw record batches of a response. */
  async function fetched(
    client: KafkaSocket,
    topic: string,
    offset: number,
    maxBytes: number,
  ): Promise<Buffer> {
    const { responses } = await client.request(
      api.fetch,
      11,
      fetchOf(topic, offset, { partitionMaxBytes: maxBytes }),
    );
    const { errorCode, records } = responses[0]!.partitions[0]!;
    expect(errorCode).toBe(0);
    return records!;
  }

  function nextOffsetOf(records: Buffer): number {
    let next = -1;
    for (let at = 0; at < records.length; at += 12 + records.readInt32BE(at + 8))
      next = Number(records.readBigInt64BE(at)) + records.readInt32BE(at + 23) + 1;
    return next;
  }

  test('all consumers receive the same records, whatever their limits', async () => {
    const kafka = await openTestKafka();
    await kafka.createTopic('hot');
    const producer = await kafka.connect();
    await fill(producer, 'hot');
    const readers = await Promise.all(Array.from({ length: READERS }, () => kafka.connect()));
    for (const maxBytes of [200_000, 90_000, 200_000]) {
      let offset = 0;
      while (offset < BATCHES * BATCH_RECORDS) {
        const responses = await Promise.all(
          readers.map((reader) => fetched(reader, 'hot', offset, maxBytes)),
        );
        for (const response of responses) {
          expect(response.length).toBeLessThanOrEqual(maxBytes);
          expect(response.equals(responses[0]!)).toBe(true);
        }
        offset = nextOffsetOf(responses[0]!);
      }
    }
    await fill(producer, 'hot');
    const end = BATCHES * BATCH_RECORDS;
    for (const reader of readers) expect(nextOffsetOf(await fetched(reader, 'hot', end, 1e7))).toBe(2 * end);
  });

  test('a single consumer is served from prefetched ranges', async () => {
    const kafka = await openTestKafka();
    const partition = await kafka.createTopic('read');
    const [producer, reader] = [await kafka.connect(), await kafka.connect()];
    await fill(producer, 'read');
    const read = vi.spyOn(partition, 'read');
    /** Log reads that started at the first offset of a response. */
    const offsetsRead = () =>
      read.mock.calls.filter(([options]) => options.maxBytes === maxBytes).map(([options]) => options.offset);
    const maxBytes = 100_000;
    let offset = 0;
    const chunks: Buffer[] = [];
    while (offset < BATCHES * BATCH_RECORDS) {
      chunks.push(await fetched(reader, 'read', offset, maxBytes));
      expect(chunks.at(-1)!.length).toBeLessThanOrEqual(maxBytes);
      offset = nextOffsetOf(chunks.at(-1)!);
      const isPrefetched = chunks.length >= 3 && offset < BATCHES * BATCH_RECORDS;
      if (isPrefetched) await expect.poll(() => offsetsRead()).toContain(offset);
    }
    expect(chunks.length).toBeGreaterThan(5);
    expect(new Set(offsetsRead()).size).toBe(offsetsRead().length);
    const fresh = await openTestKafka();
    await fresh.createTopic('read');
    await fill(await fresh.connect(), 'read');
    const whole = await fetched(await fresh.connect(), 'read', 0, 1e8);
    expect(valuesOf(Buffer.concat(chunks))).toEqual(valuesOf(whole));
  });

  /** The first byte of each record's value, which are all of one length. */
  function valuesOf(records: Buffer): number[] {
    const values: number[] = [];
    for (let at = 0; at < records.length; at += 12 + records.readInt32BE(at + 8)) {
      const reader = new RecordReader();
      const end = at + 12 + records.readInt32BE(at + 8);
      reader.reset(records, at + 61, end, records.readInt32BE(at + 57));
      while (reader.next()) values.push(records[reader.valueStart]!);
    }
    return values;
  }

  test('a stalled consumer does not affect others', async () => {
    const kafka = await openTestKafka();
    await kafka.createTopic('hot');
    const stuck = await kafka.connect();
    await fill(stuck, 'hot');
    const reader = await kafka.connect();
    const first = await fetched(reader, 'hot', 0, 1e6);
    expect((await fetched(reader, 'hot', 0, 1e6)).equals(first)).toBe(true);
    stuck.socket.pause();
    for (let count = 0; count < 20; count++)
      stuck.sendOneWay(api.fetch, 11, fetchOf('hot', 0, { partitionMaxBytes: 1e6 }));
    for (let count = 0; count < 5; count++)
      expect((await fetched(reader, 'hot', 0, 1e6)).equals(first)).toBe(true);
    stuck.socket.destroy();
    expect((await fetched(reader, 'hot', 0, 1e6)).equals(first)).toBe(true);
  });

  test('deleted records are not served', async () => {
    const kafka = await openTestKafka();
    const partition = await kafka.createTopic('hot');
    const client = await kafka.connect();
    await fill(client, 'hot');
    for (let count = 0; count < 3; count++) await fetched(client, 'hot', 0, 1e6);
    await partition.deleteRecords(100);
    const { responses } = await client.request(api.fetch, 11, fetchOf('hot', 0));
    expect(responses[0]!.partitions[0]!.errorCode).toBe(1);
  });

  test('consumers that wait together share one encoding', async () => {
    const clock = new WaitingClock();
    const kafka = await openTestKafka({ clock });
    await kafka.createTopic('hot');
    const producer = await kafka.connect();
    const readers = await Promise.all(Array.from({ length: READERS }, () => kafka.connect()));
    const staged = vi.spyOn(BatchEncoder.prototype, 'stage');
    onTestFinished(() => staged.mockRestore());
    for (let offset = 0; offset < ROUNDS * BATCH_RECORDS; offset += BATCH_RECORDS) {
      const areWaiting = clock.waits(READERS);
      const wait = { maxWaitMs: WaitingClock.WAIT_MS };
      const requested = readers.map((reader) => reader.request(api.fetch, 11, fetchOf('hot', offset, wait)));
      await areWaiting;
      await fill(producer, 'hot', 1);
      for (const { responses } of await Promise.all(requested))
        expect(nextOffsetOf(responses[0]!.partitions[0]!.records!)).toBe(offset + BATCH_RECORDS);
    }
    // Caching starts only with the second consumer.
    expect(staged).toHaveBeenCalledTimes(ROUNDS + 1);
  });
});
