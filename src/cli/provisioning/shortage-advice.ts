// Says how to make room for the devices that the hub has refused.
import type { SessionShortage } from '../../../protocols/port/index.ts';

const MIB = 1024 * 1024;
/** Memory is rounded up to a multiple of this. */
const STEP_MIB = 32;

/** Names the values with which all of the refused devices fit. */
export function shortageAdvice(shortages: readonly SessionShortage[]): string {
  const settings = [...Map.groupBy(shortages, ({ setting }) => setting)].map(([setting, own]) => {
    const value =
      own.reduce((most, { used }) => Math.max(most, used), 0) +
      own.reduce((sum, { needed }) => sum + needed, 0);
    return setting === 'mqtt.sessions_max'
      ? `${setting} to at least ${Math.ceil(value)}`
      : `${setting} to at least "${STEP_MIB * Math.ceil(value / MIB / STEP_MIB)}MiB"`;
  });
  return `The hub has no room for further sessions, in which commands wait. Set ${settings.join(' and ')}, restart the hub, and add them again`;
}
