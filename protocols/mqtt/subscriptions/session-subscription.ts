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
  const filterLevels = filter.split('/');
  const topicLevels = topic.split('/');
  // [MQTT-4.7.2-1]
  if (topic.startsWith('$') && (filterLevels[0] === '+' || filterLevels[0] === '#')) return false;
  for (let depth = 0; depth < filterLevels.length; depth++) {
    const level = filterLevels[depth];
    if (level === '#') return true;
    if (depth >= topicLevels.length || (level !== '+' && level !== topicLevels[depth])) return false;
  }
  return filterLevels.length === topicLevels.length;
}
