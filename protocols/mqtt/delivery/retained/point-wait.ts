// Delays a filter's retained messages until the session's stream reaches their SUBSCRIBE, or cannot get closer to it.
import type { Scope } from '../../../mapping/scopes.ts';
import type { Clock, Timer } from '../../../port/index.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { LogSource } from '../../sessions/subscriptions/log-source.ts';
import type { StreamPoint } from '../dispatch/stream-point.ts';

/** After this time, a dispatcher that has not reached the point counts as stalled. */
const DISPATCH_WAIT_MS = 1000;

export class PointWait {
  readonly ended: Promise<void>;
  readonly #session: Session;
  readonly #point: StreamPoint;
  readonly #timer: Timer;
  /** The topics whose dispatchers are awaited. */
  #scope: Scope | undefined;
  #resolve: (() => void) | undefined;

  constructor(session: Session, point: StreamPoint, scope: Scope, clock: Clock) {
    this.#session = session;
    this.#point = point;
    this.#scope = scope;
    this.ended = new Promise((resolve) => {
      this.#resolve = resolve;
    });
    this.#timer = clock.setTimer(DISPATCH_WAIT_MS, () => {
      this.#scope = undefined;
      this.check();
    });
  }

  get isActive(): boolean {
    return this.#resolve !== undefined;
  }

  /**
   * A record from after the point ends the wait, because the rest of the stream is ordered behind it. A device's held
   * commands are not, so the record waits for them first.
   */
  admits(source: LogSource, offset: number): boolean {
    if (this.#point.follows(source, offset)) return this.isActive;
    if (!this.#session.commands?.isSending) this.#end();
    return false;
  }

  check(): void {
    if (this.#session.closed || this.#point.isReached(this.#scope)) this.#end();
  }

  #end(): void {
    this.#timer.cancel();
    this.#resolve?.();
    this.#resolve = undefined;
  }
}
