// The position in a target, through random trees of restores.
import { expect, it } from 'vitest';
import {
  CursorBehind,
  claimPosition,
  movePosition,
  NO_POSITION,
} from '../../../../src/features/sinks/position.ts';
import { RECENT_OFFSETS_MAX } from '../../../../src/features/sinks/recent-offsets.ts';
import { SOURCE } from '../../../helpers/sink-writer.ts';
import { testRandom } from '../../../helpers/test-random.ts';

const restoreOf = (skipped: number, previousSkipped: number, end: number) => ({
  skipped,
  previousSkipped,
  timeMs: skipped,
  endOffsets: new Map([[SOURCE.topicId, [end]]]),
});

const claim = (stored, restore, cursor = { offset: 0 }) =>
  claimPosition(JSON.parse(JSON.stringify(stored)), { restore, sink: { name: 'out' } }, SOURCE, cursor);

it('writes each record once, or refuses, whichever backups are restored and whichever hubs run', () => {
  const random = testRandom();
  const pick = (items) => items[random.below(items.length)];
  for (let round = 0; round < 100; round++) {
    let [stored, nextId] = [NO_POSITION, 1];
    const written = new Set<number>();
    const write = (record: number) => {
      expect(written.has(record)).toBe(false);
      written.add(record);
    };
    const hubs = [{ restore: undefined, log: [], cursor: { offset: 0 }, givenUp: [] }];
    const backups = [];
    for (let step = 0; step < 60; step++) {
      const hub = random.below(3) === 0 ? pick(hubs) : hubs.at(-1);
      const action = random.below(6);
      if (action < 2) hub.log.push(nextId++, nextId++);
      else if (action === 2) backups.push(structuredClone(hub));
      else if (action === 3 && backups.length > 0) {
        const backup = structuredClone(pick(backups));
        hubs.push({
          ...backup,
          restore: restoreOf(nextId++, backup.restore?.skipped ?? 0, backup.log.length),
        });
      } else {
        try {
          stored = claim(stored, hub.restore, hub.cursor);
        } catch (error) {
          if (error.message.includes('may have been written')) continue;
          expect(error.message).toContain('has taken over');
          // A reset also accepts the records that may have been written.
          if (stored.former?.some(({ parent }) => parent?.isLowerBound)) continue;
          try {
            stored = claim(stored, hub.restore, { ...hub.cursor, isReset: true });
          } catch (behind) {
            expect(behind).toBeInstanceOf(CursorBehind);
            stored = claim(stored, hub.restore, {
              ...hub.cursor,
              offset: behind.target.offset,
              isReset: true,
            });
          }
        }
        const start = stored.offset ?? 0;
        const inherited = stored.rejected.offsets.filter((offset) => offset >= hub.cursor.offset);
        hub.givenUp = [...hub.givenUp, ...inherited].filter((each) => !stored.resent.offsets.includes(each));
        expect(hub.log.slice(0, start).every((id, at) => written.has(id) || hub.givenUp.includes(at))).toBe(
          true,
        );
        const resent = hub.givenUp.splice(0, random.below(2));
        for (const offset of resent) write(hub.log[offset]);
        const end = start + random.below(hub.log.length - start + 1);
        const rejected = [];
        for (let offset = start; offset < end; offset++)
          if (random.below(4) > 0) write(hub.log[offset]);
          else rejected.push(offset);
        hub.givenUp.push(...rejected);
        stored = movePosition(stored, end, { rejected, resent });
        hub.cursor = { offset: end, restore: hub.restore?.skipped };
      }
    }
  }
});

it('keeps the offset that release 0.11.0 stored for a restored hub', () => {
  const stored = claim({ ...NO_POSITION, offset: 50 }, restoreOf(7, 3, 10), { offset: 40, restore: 7 });
  expect(stored.offset).toBe(50);
  expect(claim(stored, restoreOf(9, 7, 45), { offset: 40, restore: 7 }).offset).toBe(45);
  expect(claim(stored, restoreOf(9, 3, 20), { offset: 5, restore: 3 }).offset).toBe(10);
});

it('distinguishes two restores of the same second', () => {
  const first = movePosition(claim(NO_POSITION, { ...restoreOf(7, 0, 0), timeMs: 1 }), 5);
  const second = movePosition(claim(first, { ...restoreOf(7, 0, 0), timeMs: 2 }), 9);
  const ofFirst = { ...restoreOf(20, 7, 8), previousTimeMs: 1 };
  expect(claim(second, ofFirst, { offset: 0, restore: 7 }).offset).toBe(5);
});

it('refuses to guess if a writer may be the unknown parent of a hub that never reached the target', () => {
  const stored = movePosition(claim(NO_POSITION, restoreOf(5, 0, 0)), 4);
  expect(() => claim(stored, restoreOf(15, 10, 2))).toThrow(/offsets 0 to 1 .* may have been written/);
});

it("refuses to guess even if a later writer, which may be unrelated, is behind the original's progress", () => {
  const copy = movePosition(claim(movePosition(NO_POSITION, 6), restoreOf(9, 0, 0)), 3);
  expect(() => claim(copy, restoreOf(21, 16, 8), { offset: 3 })).toThrow(/offsets 3 to 5 .* may have been/);
});

it('continues a replay that a reset began', () => {
  const copy = claim(movePosition(NO_POSITION, 20, { resent: [4] }), restoreOf(7, 0, 10));
  const replaying = movePosition(movePosition(copy, 0), 6);
  expect(claim(replaying, restoreOf(9, 7, 30), { offset: 0, restore: 7 })).toMatchObject({
    offset: 6,
    resent: { offsets: [] },
  });
});

it('marks the redriven records that it no longer lists as uncertain, only for another hub', () => {
  const offsets = Array.from({ length: RECENT_OFFSETS_MAX }, (_, index) => 100 + index);
  const stored = movePosition(movePosition(NO_POSITION, 5000, { resent: [3, 8] }), 5000, { resent: offsets });
  expect(stored.resent.offsets).toEqual(offsets);
  expect(claim(stored, undefined).uncertainEnd).toBeUndefined();
  expect(claim(stored, restoreOf(7, 0, 5000)).uncertainEnd).toBe(9);
});
