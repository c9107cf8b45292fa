// How long the commands of a generated fleet wait: the option, the settings and the notice.
import { InvalidArgumentError, Option } from 'commander';
import { KEPT_LIFETIME_MS } from '../../../protocols/port/hub.ts';
import { LIFETIME_MS_MAX } from '../../config/mqtt-schema.ts';
import { formatDuration, parseDuration } from '../../config/units.ts';

/** The firmware of each layout stays connected and switches things, so a late command is worse than none. */
const LAYOUT_LIFETIME_MS = 60_000;
/** The default `retention.ms`, which ends every wait. */
const RETENTION_MS = 7 * 86_400_000;

export interface LifetimeOptions {
  /** In milliseconds; 0 = no limit. */
  readonly commandLifetime?: number | undefined;
  readonly layout?: string | undefined;
}

export function lifetimeOption(): Option {
  return new Option(
    '--command-lifetime <duration>',
    'with --fleet: how long a command waits for any offline device, such as 10m; 0s for no limit (default: 1h, or 1m with --layout, and no limit for a persistent session at QoS 1 or 2)',
  ).argParser((text) => {
    const lifetimeMs = parseDuration(text);
    if (lifetimeMs !== undefined && lifetimeMs <= LIFETIME_MS_MAX) return lifetimeMs;
    throw new InvalidArgumentError(
      `It must be a duration of up to ${formatDuration(LIFETIME_MS_MAX)}, such as 90s, 10m or 2d. 0s sets no limit.`,
    );
  });
}

export function lifetimeSettings({ commandLifetime, layout }: LifetimeOptions): string {
  const comment =
    '# Commands also wait for devices that start clean or subscribe at QoS 0, as most firmware does.\n';
  const advice = "It must exceed a device's longest sleep.";
  if (commandLifetime !== undefined)
    return `${comment}keep_commands = true
# How long a command waits for any device; "0s" sets no limit. ${advice}
command_lifetime = "${commandLifetime === 0 ? '0s' : formatDuration(commandLifetime)}"\n`;
  return layout === undefined
    ? `${comment}# They wait for an hour, or for a duration such as "2d" in place of true. ${advice}\nkeep_commands = true\n`
    : `${comment}# This is how long they wait. ${advice}\nkeep_commands = "${formatDuration(LAYOUT_LIFETIME_MS)}"\n`;
}

export function lifetimeNotice({ commandLifetime, layout }: LifetimeOptions): string {
  const lifetimeMs = commandLifetime ?? (layout === undefined ? KEPT_LIFETIME_MS : LAYOUT_LIFETIME_MS);
  const [start, retention] = [
    'A command waits for an offline device for up to',
    formatDuration(RETENTION_MS),
  ];
  if (commandLifetime === undefined)
    return `${start} ${formatDuration(lifetimeMs)}, or ${retention} in a persistent session at QoS 1 or 2. If a device sleeps for longer, raise mqtt.keep_commands.\n`;
  if (lifetimeMs > 0 && lifetimeMs <= RETENTION_MS)
    return `${start} ${formatDuration(lifetimeMs)}. If a device sleeps for longer, raise mqtt.command_lifetime.\n`;
  const advice =
    lifetimeMs === 0
      ? 'If a late command could do harm, set mqtt.command_lifetime.'
      : `To reach ${formatDuration(lifetimeMs)}, raise its retention.ms.`;
  return `${start} ${retention}, the retention of the topic "commands". ${advice}\n`;
}
