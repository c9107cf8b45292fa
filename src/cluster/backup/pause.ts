// Pauses the appends of a node's leaders while the other nodes note their log ends.
//
// Later records are still stored and replicated, but not committed or acknowledged, so no client or coordinator can act on
// them. If all nodes are paused at one moment, no noted record can therefore depend on one that was not noted.
import type { Clock, Histogram } from '../../../protocols/port/index.ts';
import type { Leadership } from '../../hub/leadership.ts';

/** A pause ends by itself after this time, as when the coordinator has died. */
export const PAUSE_MAX_MS = 500;

export interface NotedEnd {
  readonly leadership: Leadership;
  readonly endOffset: number;
}

export interface Pause {
  /** Resolves to whether the pause lasted until {@link end} was called. */
  readonly ended: Promise<boolean>;
  end(): void;
}

/** Call in the tick in which the ends were noted. @param sinceMs the monotonic time at which that began */
export function pauseAppends(
  ends: readonly NotedEnd[],
  clock: Clock,
  sinceMs: number,
  seconds: Histogram,
): Pause {
  let resolve: ((isComplete: boolean) => void) | undefined;
  const ended = new Promise<boolean>((onEnded) => {
    resolve = onEnded;
  });
  const finish = (isComplete: boolean): void => {
    if (resolve === undefined) return;
    resolve(isComplete);
    resolve = undefined;
    timer.cancel();
    for (const { leadership } of ends) leadership.setPause(undefined);
    seconds.observe((clock.monotonic() - sinceMs) / 1000);
  };
  const timer = clock.setTimer(PAUSE_MAX_MS, () => finish(false));
  for (const { leadership, endOffset } of ends) leadership.setPause({ endOffset, ended });
  return { ended, end: () => finish(true) };
}
