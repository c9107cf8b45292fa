// The point of a SUBSCRIBE in its session's stream of messages. Resends and the earlier subscriptions' stored records
// precede it, and retained messages are sent at it.
import type { Scope } from '../../../mapping/scopes.ts';
import type { Session } from '../../sessions/live/session.ts';
import { type LogSource, sessionCursor } from '../../sessions/subscriptions/log-source.ts';

export type OffsetRanges = Map<LogSource, { readonly from: number; readonly to: number }>;

export class StreamPoint {
  readonly #session: Session;
  /** The offsets `[from, to)` before the point. A range is removed once the session has passed it. */
  readonly #ranges: OffsetRanges;
  readonly #watch: (source: LogSource) => void;

  /** @param watch requests one call of the session's `lag.checkWaits` when the dispatcher moves */
  constructor(session: Session, ranges: OffsetRanges, watch: (source: LogSource) => void) {
    this.#session = session;
    this.#ranges = ranges;
    this.#watch = watch;
  }

  /** Whether the record precedes the point, and is still due. */
  follows(source: LogSource, offset: number): boolean {
    const range = this.#ranges.get(source);
    if (range === undefined || offset < range.from || offset >= range.to) return false;
    return offset >= sessionCursor(this.#session, source);
  }

  /** Whether everything before the point has been sent. */
  isPassed(): boolean {
    return this.#session.lag?.hasPostponedResends !== true && this.#hasPassed(() => true);
  }

  /** Like {@link isPassed}, but ignores unavailable partitions, and undispatched records outside `scope`. */
  isReached(scope: Scope | undefined): boolean {
    const { lag } = this.#session;
    return this.#hasPassed((source) =>
      lag?.isLagging(source) ? !lag.isSetAside(source) : scope?.has(source.partition) === true,
    );
  }

  #hasPassed(isAwaited: (source: LogSource) => boolean): boolean {
    if (this.#session.lag?.isResending || this.#session.commands?.isSending) return false;
    for (const [source, { to }] of this.#ranges) {
      if (source.closed || sessionCursor(this.#session, source) >= to) this.#ranges.delete(source);
      else if (isAwaited(source)) {
        if (source.position < to) this.#watch(source);
        return false;
      }
    }
    return true;
  }
}
