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
  const { commandCutoff } = hub;
  const lifetimeMs = Math.min(
    messaging?.devices.commandLifetimeMs() || Number.POSITIVE_INFINITY,
    command.arrivalStamp > 0 && command.arrivalStamp <= commandCutoff.stamp
      ? commandCutoff.lifetimeMs
      : Number.POSITIVE_INFINITY,
  );
  if (!Number.isFinite(lifetimeMs) || command.expiresAtMs !== null || command.isExemptFromLifetime)
    return command;
  if (!hub.access.enforced || !(isGroup(to) || hub.users.devices.added.has(to))) return command;
  const timestampMs = arrivalMsOf(hub, command);
  return { ...command, timestampMs, expiresAtMs: timestampMs + lifetimeMs };
}
