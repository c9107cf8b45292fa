// Reports records that retention deleted before their dispatcher had read them.
import { isShared } from '../../../mapping/topic-filter.ts';
import type { Session, SessionSubscription } from '../../sessions/live/session.ts';
import type { LogSource } from '../../sessions/subscriptions/log-source.ts';

/**
 * Lets each affected session's reader decide what it has lost, from `fromOffset` to the source's position.
 * Returns whether there was any.
 */
export function reportOvertaken(
  source: LogSource,
  fromOffset: number,
  subscriptions: Iterable<SessionSubscription>,
): boolean {
  const startBySession = new Map<Session, number>();
  for (const { subscriber, filter, starts } of subscriptions) {
    if (isShared(filter) || !subscriber.lag?.scope?.has(source.partition)) continue;
    const start = Math.max(fromOffset, starts.get(source) ?? 0);
    if (start < (startBySession.get(subscriber) ?? source.position)) startBySession.set(subscriber, start);
  }
  for (const [session, start] of startBySession) {
    const lag = session.lag!;
    // An existing cursor covers only the matches that the dispatcher has seen.
    if (lag.isLagging(source)) session.noteUnknownLoss();
    else {
      lag.begin(source, start);
      lag.resume();
    }
  }
  return startBySession.size > 0;
}
