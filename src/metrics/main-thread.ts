// Shows operators how the main thread spends its time.
import { performance } from 'node:perf_hooks';
import type { Logger, MetricSink } from '../../protocols/port/index.ts';
import { thread } from '../../storage/base/scheduler.ts';
import type { LongTurn } from '../../storage/base/work-scheduler.ts';

/** An overloaded hub logs one long turn in this time, and any that is twice as long as that one. */
const LOG_INTERVAL_MS = 10_000;

export class MainThreadTime {
  #otherMs = 0;

  collect(sink: MetricSink): void {
    let otherMs = performance.eventLoopUtilization().active;
    for (const { kind, totalMs } of thread.scheduler.totals) {
      sink.add('main_thread_seconds_total', totalMs / 1000, { kind });
      otherMs -= totalMs;
    }
    // The running piece has yet to be counted under its kind, and a counter must not fall.
    this.#otherMs = Math.max(this.#otherMs, otherMs);
    sink.add('main_thread_seconds_total', this.#otherMs / 1000, { kind: 'other' });
  }
}

/** Returns a function that stops the logging. */
export function logLongTurns(
  log: Pick<Logger, 'info'>,
  now: () => number = () => performance.now(),
): () => void {
  let logged = { atMs: 0, durationMs: 0 };
  const listener = ({ durationMs, kind, kindMs }: LongTurn): void => {
    if (now() - logged.atMs < LOG_INTERVAL_MS && durationMs < 2 * logged.durationMs) return;
    logged = { atMs: now(), durationMs };
    log.info('long-turn', { durationMs: Math.round(durationMs), kind, kindMs: Math.round(kindMs) });
  };
  const { longTurnListeners } = thread.scheduler;
  longTurnListeners.add(listener);
  return () => void longTurnListeners.delete(listener);
}
