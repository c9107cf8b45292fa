// The filter `$last/<filter>`, which subscribes to `<filter>` and first delivers the last value of each topic.
import type { MqttOptions } from '../../options.ts';

export const LAST_PREFIX = '$last/';

/** Returns the filter after the prefix. Undefined if there is none, or if `mqtt.last_values` is off. */
export function stripLastPrefix(
  filter: string,
  { lastValues }: Pick<MqttOptions, 'lastValues'>,
): string | undefined {
  return (lastValues && filter.startsWith(LAST_PREFIX) && filter.slice(LAST_PREFIX.length)) || undefined;
}
