// Parses an option that takes one time.
import { InvalidArgumentError } from 'commander';
import { parseTimeSpec } from '../../storage/base/time-spec.ts';

/**
 * @param forms what the option accepts, for text that has no specific correction
 * @throws InvalidArgumentError
 */
export function parseTimeArgument(text: string, forms = 'a time such as -2h or 2035-03-01T14:30Z'): number {
  const time = parseTimeSpec(text, Date.now());
  if ('timestampMs' in time) return time.timestampMs;
  if (!('message' in time)) throw new InvalidArgumentError(`It must be ${forms}.`);
  throw new InvalidArgumentError(`${time.message}; ${time.hint ?? `it must be ${forms}`}.`);
}
