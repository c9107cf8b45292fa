// The key `mqtt.silent_after`: its schema and resolved form.
import * as z from 'zod';
import type { SilenceLimit } from '../../protocols/port/index.ts';
import { formatDuration, parseDuration } from './units.ts';
import { DAY_MS } from './value-kinds.ts';

const LIMIT_MS_MIN = 1000;
const LIMIT_MS_MAX = 3650 * DAY_MS;
const PATTERNS_MAX = 10_000;
const PATTERN = /^(?:[^*?+#/\s]+\*?|\*)$/;

const limit = z
  .string()
  .transform((text, context): number | 'never' => {
    if (text.toLowerCase() === 'never') return 'never';
    const limitMs = parseDuration(text) ?? 0;
    if (limitMs >= LIMIT_MS_MIN && limitMs <= LIMIT_MS_MAX) return limitMs;
    const range = `from ${formatDuration(LIMIT_MS_MIN)} to ${formatDuration(LIMIT_MS_MAX)}`;
    const message = `must be "never" or a duration ${range}, such as "15m", not "${text}"`;
    context.issues.push({ code: 'custom', message, input: text });
    return z.NEVER;
  })
  .meta({ form: 'duration or "never"' });

export const silentAfterSchema = z
  .record(z.string(), limit)
  .superRefine((limits, context) => {
    const patterns = Object.keys(limits);
    if (patterns.length > PATTERNS_MAX)
      context.addIssue({ code: 'custom', message: `must have at most ${PATTERNS_MAX} patterns` });
    const message = 'must be a device\'s name, or a prefix and "*", such as "truck-*"';
    for (const pattern of patterns)
      if (!PATTERN.test(pattern)) context.addIssue({ code: 'custom', path: [pattern], message });
  })
  .optional()
  .meta({
    form: 'table of durations',
    description:
      'Time without a reading after which an added device is [silent](../operations/devices.md#silent-devices), such as `{ "truck-*" = "15m" }`.',
  });

/** Undefined if no device can be silent. The order is fixed, because the nodes of a cluster compare their settings. */
export function resolveSilentAfter(
  limits: z.output<typeof silentAfterSchema> = {},
): SilenceLimit[] | undefined {
  const resolved = Object.entries(limits)
    .sort(([left], [right]) => (left < right ? -1 : 1))
    .map(([pattern, limitMs]): SilenceLimit => (limitMs === 'never' ? { pattern } : { pattern, limitMs }));
  return resolved.some(({ limitMs }) => limitMs !== undefined) ? resolved : undefined;
}
