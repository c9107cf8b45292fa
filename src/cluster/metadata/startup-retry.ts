// Lets a starting node outlast an etcd election.
import { delay } from '../../../storage/base/timeout.ts';
import { type Clock, StorageError } from '../../../storage/index.ts';
import { EtcdError } from '../etcd/etcd.ts';
import { ClusterError } from './cluster-records.ts';

const TIMEOUT_MS = 10_000;
const RETRY_DELAY_MS = 400;

/**
 * Repeats a step while etcd gives no definite answer. The writes of a failed attempt may apply, even after a later one.
 * @param action completes "cannot ..." in the error
 * @throws ClusterError if etcd stays unavailable for 10 s, or is out of space
 */
export async function retryAtStartup<Result>(
  clock: Clock,
  action: string,
  step: () => Promise<Result>,
): Promise<Result> {
  let deadlineMs: number | undefined;
  for (;;) {
    try {
      return await step();
    } catch (error) {
      const cause = error instanceof StorageError && error.code === 'io' ? error.cause : undefined;
      if (!(cause instanceof EtcdError)) throw error;
      if (cause.code === 'no-space') throw new ClusterError(`cannot ${action}: ${cause.message}`, { cause });
      if (cause.code !== 'unavailable') throw error;
      deadlineMs ??= clock.monotonic() + TIMEOUT_MS;
      if (clock.monotonic() >= deadlineMs)
        throw new ClusterError(`cannot ${action}: ${cause.message}; check that etcd is healthy`, { cause });
    }
    await delay(clock, RETRY_DELAY_MS);
  }
}
