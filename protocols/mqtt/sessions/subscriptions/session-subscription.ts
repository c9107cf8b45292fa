import type { LogSource } from './log-source.ts';

/** Whether the subscription starts at or before `offset`. */
export function hasStarted(
  subscription: { readonly starts: Pick<ReadonlyMap<LogSource, number>, 'get'> },
  source: LogSource,
  offset: number,
): boolean {
  const start = subscription.starts.get(source);
  return start === undefined || offset >= start;
}
