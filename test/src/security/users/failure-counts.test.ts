import { expect, it } from 'vitest';
import { FailureCounts } from '../../../../src/security/users/failure-counts.ts';

it('holds only the keys that failed in the last ten minutes', () => {
  const counts = new FailureCounts();
  for (let minute = 0; minute < 100; minute++) {
    counts.add(`user-${minute}`, minute * 60_000);
    expect(counts.add('repeated', minute * 60_000)).toBe(minute + 1);
  }
  expect(counts.size).toBe(11);
});
