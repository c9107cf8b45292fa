// Refuses a request's JSON that would take too much memory to parse.
import { countJsonValues, JSON_DEPTH_MAX, JSON_VALUES_MAX } from '../../../storage/base/json-count.ts';
import { AdminError } from './errors.ts';

/** Estimated memory of a parsed value, without the characters of a string. */
export const JSON_VALUE_BYTES = 96;

/** Like {@link countJsonValues}. @throws AdminError `payload_too_large` */
export function requireJsonWithinLimits(text: string, field: string): number {
  const values = countJsonValues(text);
  if (typeof values === 'number') return values;
  const problem =
    values === 'too-deep'
      ? `is nested more than ${JSON_DEPTH_MAX} levels deep`
      : `has more than ${JSON_VALUES_MAX} values`;
  throw new AdminError('payload_too_large', `${field}: the JSON ${problem}`, {
    field,
    hint: 'split it, or send a large value as a string',
  });
}
