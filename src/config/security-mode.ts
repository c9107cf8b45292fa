// Whether a configuration turns security on.
import type { BrokerConfig } from './broker-config.ts';

export function isSecured({ listeners }: Pick<BrokerConfig, 'listeners'>): boolean {
  return listeners.some(({ auth }) => auth !== undefined && auth.length > 0);
}

/**
 * Returns an error message if a reload would turn security on or off. That requires a restart, because open connections
 * were admitted under the current setting.
 */
export function modeChangeProblem(running: BrokerConfig, next: BrokerConfig): string | undefined {
  if (isSecured(running) === isSecured(next)) return undefined;
  const change = isSecured(next) ? 'on (a listener now has "auth")' : 'off (no listener has "auth")';
  return `A reload cannot turn security ${change}. Restart the hub to apply this configuration.`;
}
