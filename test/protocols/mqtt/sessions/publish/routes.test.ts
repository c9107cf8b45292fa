import { expect, it } from 'vitest';
import { Mappings } from '../../../../../protocols/mapping/mappings.ts';
import { Routes } from '../../../../../protocols/mqtt/sessions/publish/routes.ts';

const HUB = { topics: { onChange() {} }, settings: {} };
const LIMITS = { topicLevelsMax: 128, topicBytesMax: 65_535 };

/** Returns how many of 100 routes are cached after each of four rounds. */
function cachedCounts(senderOf: (index: number) => { id: number; pauseMs: number }): number[] {
  const routes = new Routes(HUB, LIMITS, new Mappings());
  const topics = Array.from({ length: 100 }, (_, index) => Buffer.from(`readings/${index}`));
  const round = () =>
    topics.filter((topic, index) => routes.find(topic, 0, topic.length, senderOf(index)).isKept);
  return Array.from({ length: 4 }, () => round().length);
}

it("caches no route of a device's lone messages", () => {
  expect(cachedCounts((index) => ({ id: index + 1, pauseMs: 10_000 }))).toEqual([0, 0, 0, 0]);
});

it('caches the routes of busy clients once they repeat', () => {
  const counts = cachedCounts((index) => ({ id: index + 1, pauseMs: 20 }));
  expect(counts.slice(0, 2)).toEqual([0, 0]);
  expect(counts[3]).toBeGreaterThan(95);
});

it('caches the routes of a gateway that pauses between its bursts', () => {
  expect(cachedCounts(() => ({ id: 1, pauseMs: 10_000 }))[1]).toBe(100);
});
