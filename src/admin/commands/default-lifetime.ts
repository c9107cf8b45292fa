// Applies `mqtt.command_lifetime` to the status of a command for an added device or a group.
import type { AdminTarget } from '../http/target.ts';
import { isGroup } from './addresses.ts';
import { arrivalMsOf, type StoredCommand } from './stored-command.ts';

/** Returns the command as if it had that expiry, with the time from which the expiry counts as its timestamp. */
export function withDefaultLifetime(
  { hub, messaging }: AdminTarget,
  command: StoredCommand,
  to: string,
): StoredCommand {
  const lifetimeMs = messaging?.devices.commandLifetimeMs() ?? 0;
  if (lifetimeMs === 0 || command.expiresAtMs !== null || command.isExemptFromLifetime) return command;
  if (!hub.access.enforced || !(isGroup(to) || hub.users.devices.added.has(to))) return command;
  const timestampMs = arrivalMsOf(hub, command);
  return { ...command, timestampMs, expiresAtMs: timestampMs + lifetimeMs };
}
