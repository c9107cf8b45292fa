import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { RetainedEntry } from '../../../../../protocols/mqtt/delivery/retained/topic-index.ts';
import { RetainedIndex } from '../../../../../protocols/mqtt/delivery/retained/topic-index.ts';
import { TestClock } from '../../../../helpers/clocks.ts';
import { naiveMatches } from '../../sessions/subscriptions/naive-matcher.ts';

const SOURCE = { topicId: 'id', partition: 0 };

function entry(stateOffset: number, changes: Partial<RetainedEntry> = {}): RetainedEntry {
  return {
    statePartition: 0,
    stateOffset,
    source: SOURCE,
    sourceOffset: stateOffset,
    timestampMs: 0,
    expiresAtMs: Number.POSITIVE_INFINITY,
    byteLength: 10,
    ...changes,
  };
}

/** Offsets of the entries that a filter finds, ascending. */
function matchingOffsets(index: RetainedIndex, filter: string): number[] {
  const walk = index.walk(filter);
  const offsets: number[] = [];
  for (let topic = walk.next(); topic !== undefined; topic = walk.next()) {
    offsets.push(topic.entry!.stateOffset);
  }
  return offsets.sort((left, right) => left - right);
}

const level = fc.constantFrom('', 'a', 'b', 'c', '$x');
const topicName = fc.array(level, { minLength: 1, maxLength: 4 }).map((levels) => levels.join('/'));
const filterName = fc
  .array(fc.oneof(level, fc.constant('+')), { minLength: 1, maxLength: 4 })
  .chain((levels) =>
    fc.boolean().map((endsWithHash) => (endsWithHash ? [...levels, '#'] : levels).join('/')),
  );

describe('RetainedIndex', () => {
  it('agrees with a naive matcher after random inserts and deletes', async () => {
    const change = fc.tuple(
      topicName.filter((name) => name !== ''),
      fc.boolean(),
    );
    await fc.assert(
      fc.property(
        fc.array(change, { maxLength: 60 }),
        fc.array(filterName, { minLength: 1 }),
        (changes, filters) => {
          const index = new RetainedIndex();
          const model = new Map<string, number>();
          for (const [offset, [topic, isSet]] of changes.entries()) {
            if (isSet) {
              index.set(topic, entry(offset));
              model.set(topic, offset);
            } else {
              expect(index.delete(topic) !== undefined).toBe(model.delete(topic));
            }
          }
          expect(index.size).toBe(model.size);
          expect(index.retainedBytes).toBe(model.size * 10);
          for (const [topic, offset] of model) expect(index.find(topic)?.entry?.stateOffset).toBe(offset);
          for (const filter of ['#', ...filters]) {
            const expected = [...model]
              .filter(([topic]) => naiveMatches(filter, topic))
              .map(([, offset]) => offset);
            expect(matchingOffsets(index, filter)).toEqual(expected.sort((left, right) => left - right));
          }
          for (const topic of model.keys()) index.delete(topic);
          expect([index.size, index.heldBytes, index.retainedBytes]).toEqual([0, 0, 0]);
        },
      ),
    );
  });

  it('visits only the branches and the leaf for a filter without wildcards', () => {
    const index = new RetainedIndex();
    for (let number = 0; number < 5000; number++) index.set(`plant/${number}/temp`, entry(number));
    const walk = index.walk('plant/4711/temp');
    expect(walk.next()?.entry?.stateOffset).toBe(4711);
    expect(walk.next()).toBeUndefined();
    expect(walk.steps).toBe(3);
  });

  it('pauses a walk at its step budget', () => {
    const index = new RetainedIndex();
    for (let number = 0; number < 1000; number++) index.set(`a/${number}/b/c`, entry(number));
    const walk = index.walk('+/+/+/nothing');
    expect(walk.next(100)).toBeUndefined();
    expect([walk.ended, walk.steps]).toEqual([false, 100]);
    expect(walk.next()).toBeUndefined();
    expect(walk.ended).toBe(true);
  });

  it('skips topics deleted during a walk', () => {
    const index = new RetainedIndex();
    for (let number = 0; number < 10; number++) index.set(`a/${number}`, entry(number));
    const walk = index.walk('a/+');
    const first = walk.next()!.entry!.stateOffset;
    for (let number = 0; number < 10; number += 2) index.delete(`a/${number}`);
    const rest: number[] = [];
    for (let topic = walk.next(); topic !== undefined; topic = walk.next())
      rest.push(topic.entry!.stateOffset);
    expect(rest.sort()).toEqual([1, 3, 5, 7, 9].filter((number) => number !== first));
  });

  it('returns each unchanged topic once, although branches are split and merged during the walk', async () => {
    const names = topicName.filter((name) => name !== '');
    await fc.assert(
      fc.property(
        fc.uniqueArray(names, { maxLength: 15 }),
        fc.array(names, { minLength: 40, maxLength: 80 }),
        filterName,
        (stable, toggled, filter) => {
          const index = new RetainedIndex();
          for (const [offset, topic] of stable.entries()) index.set(topic, entry(offset));
          const changes = toggled.filter((topic) => !stable.includes(topic));
          for (const topic of changes) index.set(topic, entry(-1));
          const walk = index.walk(filter);
          const found: string[] = [];
          while (!walk.ended) {
            const topic = walk.next(1);
            if (topic !== undefined && topic.entry!.stateOffset >= 0) found.push(index.nameOf(topic));
            for (const name of changes.splice(0, 4)) if (!index.delete(name)) index.set(name, entry(-1));
          }
          expect(found.sort()).toEqual(stable.filter((topic) => naiveMatches(filter, topic)).sort());
        },
      ),
    );
  });

  it('keeps one node for a deep topic, also after its neighbours are gone', () => {
    const index = new RetainedIndex();
    const prefix = (depth: number) => 'a/'.repeat(depth);
    index.set(`${prefix(127)}a`, entry(1));
    for (let depth = 1; depth < 127; depth++) index.set(`${prefix(depth)}b`, entry(2));
    for (let depth = 1; depth < 127; depth++) index.delete(`${prefix(depth)}b`);
    const walk = index.walk('#');
    expect(walk.next()?.entry?.stateOffset).toBe(1);
    expect(walk.steps).toBe(2);
  });

  it('lists expired topics', () => {
    const index = new RetainedIndex();
    index.set('a/b', entry(1, { expiresAtMs: 100 }));
    index.set('/c', entry(2, { expiresAtMs: 200 }));
    index.set('d', entry(3));
    expect([...index.expired(new TestClock(99))]).toEqual([]);
    expect([...index.expired(new TestClock(100))]).toEqual(['a/b']);
    expect([...index.expired(new TestClock(1000))]).toEqual(['a/b', '/c']);
    index.set('a/b', entry(4));
    expect([...index.expired(new TestClock(1000))]).toEqual(['/c']);
  });

  it('deletes all entries of a table partition', () => {
    const index = new RetainedIndex();
    for (let number = 0; number < 10; number++)
      index.set(`a/${number}`, entry(number, { statePartition: number % 2 }));
    index.deletePartition(0);
    expect(matchingOffsets(index, '#')).toEqual([1, 3, 5, 7, 9]);
  });
});
