// The first SIGTERM or SIGINT starts a graceful shutdown with a deadline, and the second exits immediately. Neither
// loses acknowledged records.
import type { HubLogger } from '../../logging/logger.ts';
import { EXIT } from '../terminal/cli-io.ts';

interface SignalOptions {
  /** `process`, or a test double. */
  readonly source: { on(signal: 'SIGTERM' | 'SIGINT', listener: (signal: string) => void): unknown };
  readonly exit: (code: number) => void;
  readonly log: Pick<HubLogger, 'fatal'>;
}

/** Longer than the broker's own shutdown timeout and shorter than the documented 5 s. */
const STOP_TIMEOUT_MS = 4_800;

/** Under npm, Ctrl-C arrives twice: from the terminal and from npm. A repeat within this window is ignored. */
const DUPLICATE_WINDOW_MS = 1_000;

interface Signals {
  /** Resolves with the first signal's name. */
  readonly first: Promise<string>;
  /** Starts the deadline of a shutdown that no signal has caused. */
  startDeadline(): void;
  /** Restarts the deadline of a shutdown that is making progress. */
  extendDeadline(): void;
}

export function listenForSignals({ source, exit, log }: SignalOptions): Signals {
  let deadline: NodeJS.Timeout | undefined;
  const startDeadline = (): void => {
    deadline ??= setTimeout(() => {
      log.fatal('stop-took-too-long', { afterMs: STOP_TIMEOUT_MS });
      exit(EXIT.failed);
    }, STOP_TIMEOUT_MS).unref();
  };
  const first = new Promise<string>((resolve) => {
    let firstSignal: { readonly signal: string; readonly atMs: number } | undefined;
    const onSignal = (signal: string) => {
      if (firstSignal !== undefined) {
        if (signal === firstSignal.signal && performance.now() - firstSignal.atMs < DUPLICATE_WINDOW_MS)
          return;
        log.fatal('stopped-at-once', { signal });
        exit(EXIT.failed);
        return;
      }
      firstSignal = { signal, atMs: performance.now() };
      startDeadline();
      resolve(signal);
    };
    source.on('SIGTERM', onSignal);
    source.on('SIGINT', onSignal);
  });
  return { first, startDeadline, extendDeadline: () => void deadline?.refresh() };
}
