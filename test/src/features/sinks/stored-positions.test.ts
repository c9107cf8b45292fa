// The fixtures are from one hub. It is the copy of a copy, whose backup had an open transaction.
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { ownHistory } from '../../../../src/features/sinks/histories.ts';
import { claimPosition, toCursor } from '../../../../src/features/sinks/position.ts';
import { DETAILS_SUFFIX, toPosition } from '../../../../src/features/sinks/writers/postgres-positions.ts';
import { readLastRestore } from '../../../../src/hub/restore-records.ts';

const readFixture = (name: string) =>
  JSON.parse(readFileSync(new URL(`../../../fixtures/${name}`, import.meta.url), 'utf8'));

const SOURCE = { topic: 'plant', topicId: '647e6934-42b5-4e56-903d-c91406c11845', partition: 0 };
const COPY = { skipped: 63_929_317, timeMs: 1_799_518_916_039 };
const HISTORY = {
  skipped: 64_029_322,
  timeMs: 1_799_518_920_352,
  parent: { ...COPY, sharedEnd: 106, openOffset: 105 },
};

it('reads the previous restore and the open transaction in restore-2.json', () => {
  const restore = readLastRestore(readFixture('restore-2.json'));
  expect(ownHistory(restore, SOURCE)).toEqual(HISTORY);
  expect(restore.nextOffsets.get(SOURCE.topicId)).toEqual([206]);
});

it('reads the position in postgres-cursor-2.json', () => {
  const [main, details] = readFixture('postgres-cursor-2.json');
  expect(details.topic_id).toBe(SOURCE.topicId + DETAILS_SUFFIX);
  const progress = {
    writtenEnd: 0,
    rejected: { offsets: [0, 2], forgottenEnd: 0 },
    resent: { offsets: [0], forgottenEnd: 0 },
  };
  const { position } = toPosition([[main.next_offset, details.topic, null]], { offset: 0 });
  expect(position).toEqual({
    ...progress,
    offset: 209,
    history: HISTORY,
    former: [
      { ...progress, offset: 5, skipped: 0 },
      { ...progress, offset: 107, ...COPY, parent: { skipped: 0, sharedEnd: 4 } },
    ],
  });
  // The reader passes unknown fields on, so only their use shows that they still have their meaning.
  const claim = (restore) =>
    claimPosition(position, { restore, sink: { name: 'out' } }, SOURCE, { offset: 0 });
  expect(toCursor(claim(readLastRestore(readFixture('restore-2.json'))))).toEqual({
    offset: 209,
    rejected: progress.rejected,
    resent: [0],
  });
  expect(() => claim(undefined)).toThrow('has taken over');
  const endOffsets = new Map([[SOURCE.topicId, [150]]]);
  const sibling = { skipped: 7e7, previousSkipped: COPY.skipped, previousTimeMs: COPY.timeMs, endOffsets };
  expect(claim(sibling).offset).toBe(107);
});
