import { expect, test } from 'vitest';
import {
  addMessages,
  lastMessageMs,
  NO_MESSAGES,
  recentMessages,
  secondOf,
  sumOfMessages,
} from '../../../../../protocols/mqtt/sessions/live/message-counts.ts';

const START_MS = Date.UTC(2027, 0, 1);

test('counts a steady sender alike on one connection and on many, and forgets it after a minute', () => {
  const single = { ...NO_MESSAGES };
  let many = { ...NO_MESSAGES };
  let nowMs = START_MS;
  for (let second = 0; second < 200; second++) {
    nowMs = START_MS + 1000 * second;
    const connection = { ...NO_MESSAGES };
    for (const counts of [single, connection]) addMessages(counts, secondOf(nowMs), 100);
    many = sumOfMessages(many, connection);
    expect(many).toEqual(single);
    expect(Math.abs(recentMessages(single, nowMs) - 100 * Math.min(second + 1, 60))).toBeLessThanOrEqual(101);
  }
  expect([lastMessageMs(single), lastMessageMs(NO_MESSAGES)]).toEqual([nowMs, undefined]);
  expect(recentMessages(single, nowMs + 59_000)).toBeGreaterThan(0);
  expect(recentMessages(single, nowMs + 60_000)).toBe(0);
});
