// How long the commands of a generated fleet wait: the option, the setting and the notice.
import { InvalidArgumentError, Option } from 'commander';
import { formatDuration, parseDuration } from '../../config/units.ts';
import type { TopicOptions } from './topic-options.ts';

/** The firmware of each layout stays connected and switches things, so a late command is worse than none. */
const LAYOUT_LIFETIME_MS = 60_000;
/** The default `retention.ms`, which ends every wait. */
const RETENTION_MS = 7 * 86_400_000;
/** The bound of `mqtt.command_lifetime`. */
const LIFETIME_MS_MAX = 3650 * 86_400_000;

export interface LifetimeOptions {
  /** In milliseconds; 0 = no limit. */
  readonly commandLifetime?: number;
}

export function lifetimeOption(): Option {
  return new Option(
    '--command-lifetime <duration>',
    'with --fleet: how long a command waits for an offline device, such as 10m; 0s for no limit (default: 1m with --layout, otherwise 0s)',
  ).argParser((text) => {
    const lifetimeMs = parseDuration(text);
    if (lifetimeMs !== undefined && lifetimeMs <= LIFETIME_MS_MAX) return lifetimeMs;
    throw new InvalidArgumentError(
      `It must be a duration of up to ${formatDuration(LIFETIME_MS_MAX)}, such as 90s, 10m or 2d. 0s sets no limit.`,
    );
  });
}

export function chooseLifetimeMs({ commandLifetime, layout }: LifetimeOptions & TopicOptions): number {
  return commandLifetime ?? (layout === undefined ? 0 : LAYOUT_LIFETIME_MS);
}

export function lifetimeSetting(lifetimeMs: number): string {
  const comment = `# A command that has waited for this long is dropped when its device connects. It must exceed a device's longest sleep.\n`;
  return lifetimeMs === 0
    ? `${comment}# command_lifetime = "10m"\n`
    : `${comment}command_lifetime = "${formatDuration(lifetimeMs)}"\n`;
}

export function lifetimeNotice(lifetimeMs: number): string {
  if (lifetimeMs > 0 && lifetimeMs <= RETENTION_MS)
    return `A command waits for an offline device for up to ${formatDuration(lifetimeMs)}. If a device sleeps for longer, raise mqtt.command_lifetime.\n`;
  const advice =
    lifetimeMs === 0
      ? 'If a late command could do harm, set mqtt.command_lifetime.'
      : `To reach ${formatDuration(lifetimeMs)}, raise its retention.ms.`;
  return `A command waits for an offline device for up to ${formatDuration(RETENTION_MS)}, the retention of the topic "commands". ${advice}\n`;
}
