import { expect, test } from 'vitest';
import { TopicCounts } from '../../../../../protocols/mqtt/delivery/retained/topic-counts.ts';

test.each([3, 5000])('each of %i topics counts until its last operation ends', (length) => {
  const counts = new TopicCounts();
  const topics = Array.from({ length }, (_, index) => `device/${index}`);
  const state = () => [counts.size, topics.filter((topic) => counts.has(topic)).length];
  for (let round = 0; round < 2; round++) {
    const [first, second] = [0, 1].map(() => topics.map((topic) => counts.add(topic)));
    counts.remove(first!);
    expect(state()).toEqual([length, length]);
    counts.remove(second!);
    expect(state()).toEqual([0, 0]);
  }
});

test('drops idle topics, and keeps those in flight', () => {
  const counts = new TopicCounts();
  const [idle, busy] = [counts.add('idle'), counts.add('busy')];
  counts.remove([idle]);
  counts.dropIdle();
  expect(counts.add('idle')).not.toBe(idle);
  expect(counts.add('busy')).toBe(busy);
});
