import { expect, it } from 'vitest';
import { ageClass } from '../../../storage/compaction/merge-plan.ts';

it("keeps readings from 1970 apart by their arrival, so that merges cannot renew a segment's age", () => {
  const classAt = (appendedAtMs: number) =>
    ageClass({ byteSize: 4096, maxTimestampMs: 5, appendedAtMs }, 1000);
  expect(classAt(70_999)).toBe(classAt(70_000));
  expect(classAt(71_000)).not.toBe(classAt(70_000));
});
