// RetainedDelivery, and the work it hands over when a connection closes.

import { expect, it, vi } from 'vitest';
import {
  RetainedDelivery,
  type RetainedDeliveryOptions,
} from '../../../../protocols/mqtt/retained/retained-delivery.ts';
import type { MatchedMessage, StoredMessage } from '../../../../protocols/mqtt/retained/retained-table.ts';
import { RetainedSnapshots } from '../../../../protocols/mqtt/retained/snapshots.ts';
import { TableScan } from '../../../../protocols/mqtt/retained/table-scan.ts';
import { TopicIndex } from '../../../../protocols/mqtt/retained/topic-index.ts';
import { Semaphore } from '../../../../storage/base/semaphore.ts';
import { TestClock } from '../../../helpers/clocks.ts';
import { untilTrue } from '../../../helpers/wait.ts';
import { DeliveryFixture } from '../delivery/delivery-fixture.ts';

const TOPICS = Array.from({ length: 100 }, (_, number) => `a/${number}`);
const SOURCE = { topicId: 'id', partition: 0 };
const entryAt = (stateOffset: number) => ({
  statePartition: 0,
  stateOffset,
  source: SOURCE,
  sourceOffset: stateOffset,
  timestampMs: 0,
  expiresAtMs: Number.POSITIVE_INFINITY,
  byteLength: 10,
});

/** A fake table of {@link TOPICS} whose scan returns them all in one batch. */
function fakeRetained({ isCached }: { isCached: boolean }) {
  const index = new TopicIndex();
  for (const [number, topic] of TOPICS.entries()) index.set(topic, entryAt(number));
  const reads: { readonly concurrentReads: number; readonly hasPermit: boolean }[] = [];
  let concurrentReads = 0;
  let held = 0;
  const permits = new Semaphore(2);
  const storedOf = (topic: string): StoredMessage => ({
    topic: Buffer.from(topic),
    message: {
      qos: 1,
      expiryAt: -1,
      timestampMs: 0,
      source: SOURCE,
      sourceOffset: 0,
      bytes: Buffer.from('x'),
      clientIdStart: -1,
      clientIdEnd: -1,
      propertiesStart: 0,
      propertiesEnd: 0,
      payloadStart: 0,
    },
  });
  const retained = {
    count: index.size,
    logRatio: 1,
    isCached,
    deliveryReads: {
      acquire: () => permits.acquire().then(() => void held++),
      release: () => {
        held--;
        permits.release();
      },
    },
    scopeOf: () => undefined,
    isSettled: () => true,
    snapshot: () => new RetainedSnapshots(index).open(),
    walk: (filter: string) => index.walk(filter),
    find: (topic: string) => index.find(topic),
    scan: () => new TableScan([TOPICS.length]),
    scanNext: async (scan: TableScan): Promise<MatchedMessage[]> => {
      scan.moveTo(TOPICS.length);
      return TOPICS.map((name) => {
        const topic = index.find(name)!;
        return { topic, version: topic.version, stored: storedOf(name) };
      });
    },
    read: async (topic: Parameters<TopicIndex['nameOf']>[0]) => {
      reads.push({ concurrentReads: ++concurrentReads, hasPermit: held > 0 });
      await Promise.resolve();
      concurrentReads--;
      return storedOf(index.nameOf(topic));
    },
  };
  return { retained, reads, index };
}

/** Creates a delivery to a client that accepts `capacity` messages and disconnects if offered more. */
function deliveryTo(retained: object, { capacity, log }: { capacity: number; log?: object }) {
  const sent: string[] = [];
  const session = {
    closed: false,
    clientId: 'one',
    clientIdBytes: Buffer.from('one'),
    subscriptions: new Map([['#', {}]]),
    durable: { recordRetainedProgress: () => undefined },
    hasCapacity: true,
    waitForCapacity: async () => {
      session.closed = true;
    },
    mayRead: () => true,
    deliver: (message: { topic: Buffer }) => {
      if (sent.length === capacity) return false;
      sent.push(message.topic.toString('utf8', 2));
      return true;
    },
  };
  const delivery = new RetainedDelivery({
    session,
    retained,
    routes: {},
    topics: { getById: () => ({ name: 't' }) },
    clock: new TestClock(),
    log: log ?? { error: (_event: string, fields: { error: unknown }) => expect.fail(String(fields.error)) },
    counters: {},
    // Only the members that RetainedDelivery uses.
  } as unknown as RetainedDeliveryOptions);
  return { delivery, sent, session };
}

const REQUEST = { filter: '#', qos: 1, noLocal: false, identifier: 0 } as const;

async function interruptDelivery(retained: object) {
  const { delivery, sent } = deliveryTo(retained, { capacity: 10 });
  delivery.add([REQUEST]);
  const remaining = await delivery.remainingWork();
  expect(sent).toEqual(TOPICS.slice(0, 10));
  return remaining;
}

it.each([true, false])(
  'keeps only the topic and version of unsent messages (cached: %s)',
  async (isCached) => {
    const { retained } = fakeRetained({ isCached });
    const [work] = await interruptDelivery(retained);
    expect(work!.unsent.length).toBeGreaterThan(0);
    for (const unsent of work!.unsent) expect(Object.keys(unsent)).toEqual(['topic', 'version']);
  },
);

it('resumes in bounded batches, each read under a permit', async () => {
  const { retained, reads } = fakeRetained({ isCached: false });
  const remaining = await interruptDelivery(retained);
  expect(reads).toEqual([]);
  const { delivery, sent } = deliveryTo(retained, { capacity: TOPICS.length });
  delivery.resume(Promise.resolve(remaining));
  await untilTrue(() => sent.length === TOPICS.length - 10);
  expect(sent).toEqual(TOPICS.slice(10));
  expect(Math.max(...reads.map(({ concurrentReads }) => concurrentReads))).toBe(16);
  expect(reads.every(({ hasPermit }) => hasPermit)).toBe(true);
});

it('skips messages replaced since the disconnect', async () => {
  const { retained, index } = fakeRetained({ isCached: false });
  const remaining = await interruptDelivery(retained);
  index.set(TOPICS[50]!, entryAt(500));
  const { delivery, sent } = deliveryTo(retained, { capacity: TOPICS.length });
  delivery.resume(Promise.resolve(remaining));
  await untilTrue(() => sent.length === TOPICS.length - 11);
  expect(sent).not.toContain(TOPICS[50]);
});

it.each(['start', 'close'])('holds an interrupted filter behind the resends, until %s', async (end) => {
  const { retained } = fakeRetained({ isCached: true });
  const remaining = await interruptDelivery(retained);
  const { delivery, sent, session } = deliveryTo(retained, { capacity: TOPICS.length });
  const { lag } = new DeliveryFixture().client('pump').session;
  Object.assign(session, { lag });
  lag.pause();
  delivery.resume(Promise.resolve(remaining));
  // Another client's delivery takes as many turns as this one would need.
  const other = deliveryTo(retained, { capacity: TOPICS.length }).delivery;
  other.add([REQUEST]);
  await other.remainingWork();
  expect(sent).toEqual([]);
  session.closed = end === 'close';
  lag[end]();
  await delivery.remainingWork();
  expect(sent).toEqual(session.closed ? [] : TOPICS.slice(10));
});

it("sends a bridge's last values although the retained table becomes unreadable", async () => {
  const { retained } = fakeRetained({ isCached: true });
  const [work] = await interruptDelivery(retained);
  retained.read = () => Promise.reject(new Error('unreadable'));
  const log = { error: vi.fn() };
  const last = { reopen() {}, close() {}, send: vi.fn(async () => {}) };
  const { delivery } = deliveryTo(retained, { capacity: TOPICS.length, log });
  delivery.resume(Promise.resolve([{ ...work, last }]));
  await untilTrue(() => !delivery.isSending);
  expect(log.error).toHaveBeenCalledOnce();
  expect(last.send).toHaveBeenCalledOnce();
});

it.each([true, false])(
  "repeats a bridge's last values only if retained messages follow them (%s)",
  async (hasFailed) => {
    const { retained } = fakeRetained({ isCached: true });
    const [work] = await interruptDelivery(retained);
    const table = hasFailed ? { ...retained, read: () => Promise.reject(new Error('unreadable')) } : retained;
    const first = deliveryTo(table, { capacity: TOPICS.length, log: { error() {} } });
    const send = async () => {
      first.session.closed = true;
    };
    const last = { reopen() {}, close() {}, rewind: vi.fn(), send };
    first.delivery.resume(Promise.resolve([{ ...work, last }]));
    await untilTrue(() => first.session.closed);
    last.rewind.mockClear();
    const second = deliveryTo(retained, { capacity: TOPICS.length });
    second.delivery.resume(first.delivery.remainingWork());
    await untilTrue(() => !second.delivery.isSending);
    expect(second.sent).toEqual(hasFailed ? TOPICS.slice(10) : []);
    expect(last.rewind.mock.calls.length > 0).toBe(hasFailed);
  },
);
