// The policies that order, retry, skip and pace a bridge's outbound messages.
import { expect, it } from 'vitest';
import type { Message } from '../../../../protocols/mqtt/bridge/message.ts';
import { Pacer } from '../../../../protocols/mqtt/bridge/pacer.ts';
import { type Entry, SendQueue } from '../../../../protocols/mqtt/bridge/send-queue.ts';

const WINDOW = 4;

/** Sends one message per topic to a broker that disconnects unless it `accepts`. Messages are named by their index. */
function drain(
  topics: string,
  accepts: (topic: string, attempt: number, onConnection: number) => boolean | 'denied',
) {
  const queue = new SendQueue();
  const backlog = [...topics].map(
    (topic, index): Message => ({
      topic,
      payload: Buffer.of(1),
      qos: 1,
      retain: false,
      packetId: index,
      properties: [],
    }),
  );
  const result = { arrived: [] as number[], skipped: [] as number[], sentAlone: 0, backlog };
  let attempts = 0;
  for (let connection = 0; backlog.length > 0 && connection < 2000; connection++) {
    for (const message of backlog) queue.add(message, message, connection > 0);
    for (let onConnection = 0; ; onConnection++) {
      for (let entry = queue.takeFinished(); entry; entry = queue.takeFinished()) {
        backlog.shift();
        if (entry.isSkipped) result.skipped.push(entry.source.packetId);
      }
      for (let entry = queue.next(WINDOW); entry; entry = queue.next(WINDOW)) queue.onSent(entry);
      const entry: Entry | undefined = queue.oldestInFlight;
      const answer = entry !== undefined && accepts(entry.topic, attempts++, onConnection);
      if (entry === undefined || !answer) break;
      if (queue.isAlone(entry)) result.sentAlone++;
      if (answer === 'denied') {
        queue.onDenied(entry);
        continue;
      }
      result.arrived.push(entry.source.packetId);
      queue.onAccepted(entry);
    }
    for (const entry of queue.unacknowledged()) if (!queue.isBystander(entry)) queue.onFailed(entry);
    queue.suspend();
  }
  return result;
}

const isAllowed = (topic: string) => topic !== 'X';

it('skips a refused message and sends the others once', () => {
  const { arrived, skipped } = drain('aaXaaaaa', isAllowed);
  expect({ arrived, skipped }).toEqual({ arrived: [0, 1, 3, 4, 5, 6, 7], skipped: [2] });
});

it('skips a run of refused messages that is longer than the window', () => {
  expect(drain('XXXXXXXa', isAllowed)).toMatchObject({ skipped: [0, 1, 2, 3, 4, 5, 6], backlog: [] });
});

it('keeps a refused message while there is no other to compare it with', () => {
  expect(drain('aX', isAllowed)).toMatchObject({ arrived: [0], skipped: [], backlog: [{ topic: 'X' }] });
});

it('skips nothing in two outages of any length, and delivers the last copies in order', () => {
  for (let first = 1; first < 12; first++)
    for (let recovery = 1; recovery < 4; recovery++)
      for (let second = 0; second < 12; second++) {
        const isUp = (attempt: number) =>
          attempt >= first && (attempt < first + recovery || attempt >= first + recovery + second);
        const { arrived, skipped } = drain('aaaaaa', (_topic, attempt) => isUp(attempt));
        expect(skipped).toEqual([]);
        expect([...new Set(arrived.reverse())].reverse()).toEqual([0, 1, 2, 3, 4, 5]);
      }
});

it('skips nothing if the broker recovers but accepts only one message per connection', () => {
  for (let outage = 0; outage < 12; outage++)
    expect(
      drain('abcabc', (_topic, attempt, onConnection) => attempt >= outage && onConnection === 0),
    ).toMatchObject({
      skipped: [],
      backlog: [],
    });
});

it('skips nothing on a link that has been seen to fail at random', () => {
  for (let seed = 1; seed <= 20; seed++) {
    let state = seed;
    const isLucky = () => {
      state = (state * 48_271) % 2_147_483_647;
      return state % 5 < 2;
    };
    // The first message fails in the pipeline and alone, and is then accepted.
    const result = drain(
      'abcde'.repeat(10),
      (_topic, attempt) => attempt === 2 || (attempt > 2 && isLucky()),
    );
    expect(result).toMatchObject({ skipped: [], backlog: [] });
  }
});

it('still skips a refused message after an outage', () => {
  const result = drain('aaXaa', (topic, attempt) => attempt > 3 && isAllowed(topic));
  expect(result).toMatchObject({ skipped: [2], backlog: [] });
});

it('sends nothing singly after a connection that acknowledged a message', () => {
  const result = drain('ab'.repeat(50), (_topic, _attempt, onConnection) => onConnection < 7);
  expect(result).toMatchObject({ sentAlone: 0, skipped: [], backlog: [] });
});

it('holds denied messages until the broker accepts one, and then skips only those that it denies again', () => {
  const result = drain('XaXbaXXaXbaXa', (topic, attempt) => (attempt > 100 && isAllowed(topic)) || 'denied');
  expect(result).toMatchObject({ skipped: [0, 2, 5, 6, 8, 11], backlog: [] });
});

it('delivers every allowed message, with the last copies in order, through denials and cuts', () => {
  const topics = 'abXaabbXXab'.repeat(3);
  for (let ruleAt = 0; ruleAt < 50; ruleAt++)
    for (const cutEvery of [5, 7, 11, 1000]) {
      const { arrived, backlog } = drain(
        topics,
        (topic, attempt) => attempt % cutEvery > 1 && ((attempt >= ruleAt && isAllowed(topic)) || 'denied'),
      );
      expect(backlog).toEqual([]);
      const lastCopies = [...new Set(arrived.reverse())].reverse();
      for (const topic of 'ab') {
        const hasTopic = (index: number) => topics[index] === topic;
        expect(lastCopies.filter(hasTopic)).toEqual([...[...topics].keys()].filter(hasTopic));
      }
    }
});

it('keeps every second within rate_max, even with late timers', () => {
  const pacer = new Pacer(100);
  const times: number[] = [];
  for (let nowMs = 0; nowMs < 10_000; nowMs += 1 + ((nowMs * 7) % 9))
    for (; pacer.dueAtMs() <= nowMs; pacer.onSent(nowMs)) times.push(nowMs);
  expect(times.filter((time, index) => times[index + 100]! - time < 1000)).toEqual([]);
  expect(times.length).toBeGreaterThan(950);
});

it('halves the rate on pushback, holds it, and then recovers', () => {
  const pacer = new Pacer(0);
  for (let count = 0; count < 400; count++) pacer.onAccepted(0);
  pacer.slowDown(0, 5000);
  pacer.onAccepted(4999);
  expect(pacer.throttledRate).toBe(200);
  for (let second = 5; second < 20; second++) pacer.onAccepted(second * 1000);
  expect(pacer.throttledRate).toBeUndefined();
});

it('resends a window in linear time', () => {
  const count = 1000;
  const queue = new SendQueue();
  let visitCount = 0;
  for (const isDuplicate of [false, true]) {
    queue.suspend();
    for (let packetId = 1; packetId <= count; packetId++) {
      const message: Message = {
        topic: 'a',
        payload: Buffer.of(1),
        qos: 1,
        retain: false,
        packetId,
        properties: [],
      };
      queue.add(message, message, isDuplicate);
    }
    for (let entry = queue.next(count); entry; entry = queue.next(count)) {
      if (isDuplicate) Object.defineProperty(entry, 'isSkipped', { get: () => ++visitCount < 0 });
      queue.onSent(entry);
    }
  }
  expect(queue.unacknowledged()).toHaveLength(count);
  expect(visitCount).toBeLessThan(5 * count);
});
