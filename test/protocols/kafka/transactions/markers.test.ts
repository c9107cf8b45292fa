import { expect, test, vi } from 'vitest';
import { ERROR_CODES } from '../../../../protocols/kafka/error-codes.ts';
import type { MarkerRouter } from '../../../../protocols/kafka/transactions/marker-router.ts';
import { MarkerWriter } from '../../../../protocols/kafka/transactions/markers.ts';
import type { Hub } from '../../../../protocols/port/index.ts';
import { FastForwardClock } from '../../../helpers/clocks.ts';

test.each([
  { fault: 'a short fault on one node', isCluster: false, faultMs: 2000, attemptMs: 0, reports: 0 },
  { fault: 'a lasting fault on one node', isCluster: false, faultMs: 10_000, attemptMs: 0, reports: 1 },
  { fault: 'a slow election', isCluster: true, faultMs: 15_000, attemptMs: 0, reports: 0 },
  { fault: 'a lasting fault in a cluster', isCluster: true, faultMs: 35_000, attemptMs: 0, reports: 1 },
  { fault: 'a leader that never answers', isCluster: true, faultMs: 35_000, attemptMs: 2000, reports: 1 },
])('$fault logs transaction-not-ended $reports times', async ({ isCluster, faultMs, attemptMs, reports }) => {
  const clock = new FastForwardClock();
  const error = vi.fn();
  const hub = { clock, log: { error }, cluster: { multiNode: isCluster ? {} : undefined } };
  const writer = new MarkerWriter(hub as unknown as Hub, {} as MarkerRouter);
  const attempt = async () => {
    clock.advance(attemptMs);
    return clock.monotonic() < faultMs ? 'timeout' : ERROR_CODES.NONE;
  };
  expect(await writer.retry({ transactionalId: 'a' }, () => true, attempt)).toBe(true);
  expect(error.mock.calls).toEqual(
    Array(reports).fill(['transaction-not-ended', { transactionalId: 'a', refused: 'timeout' }]),
  );
});
