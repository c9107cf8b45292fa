import { setTimeout as sleep } from 'node:timers/promises';

/** Repeats an assertion until it passes, because other processes emit no event to wait for. */
export async function until<Result>(
  label: string,
  check: () => Result | Promise<Result>,
  timeoutMs = 60_000,
): Promise<Result> {
  const deadlineMs = performance.now() + timeoutMs;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > deadlineMs)
        throw new Error(`timed out waiting until ${label}: ${(error as Error).message}`);
    }
    await sleep(100);
  }
}
