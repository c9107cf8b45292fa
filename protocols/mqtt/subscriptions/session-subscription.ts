// Tests a single subscription against a record, without the subscription tree.
import type { LogSource } from './log-source.ts';

/** Whether the subscription starts at or before `offset`. */
export function hasStarted(
  subscription: { readonly starts: ReadonlyMap<LogSource, number> },
  source: LogSource,
  offset: number,
): boolean {
  const start = subscription.starts.get(source);
  return start === undefined || offset >= start;
}

/** Topic matching as defined in section 4.7. */
export function matchesFilter(filter: string, topic: string): boolean {
  return matchesLevels(filter, topic.split('/'));
}

/** Like {@link matchesFilter}, for a topic that is tested against many filters. */
export function matchesLevels(filter: string, topicLevels: readonly string[]): boolean {
  // [MQTT-4.7.2-1]
  if (topicLevels[0]!.startsWith('$') && (filter[0] === '+' || filter[0] === '#')) return false;
  let at = 0;
  for (const level of topicLevels) {
    if (at > filter.length) return false;
    if (filter[at] === '#') return true;
    if (filter[at] === '+') at++;
    else if (filter.startsWith(level, at)) at += level.length;
    else return false;
    if (at < filter.length && filter[at] !== '/') return false;
    at++;
  }
  return at > filter.length || filter[at] === '#';
}
