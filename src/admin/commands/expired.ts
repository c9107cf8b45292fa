// Counts a command as dropped for the devices that were offline when it expired. Their receipts follow only when they return.
import { messageAgeMs } from '../../../storage/base/wall-time.ts';
import type { AdminTarget } from '../http/target.ts';
import { isGroup } from './addresses.ts';
import { canExamine, countMissed, type Inquiry } from './missed.ts';
import { arrivalMsOf, type StoredCommand } from './stored-command.ts';

interface Expiry {
  /** The time after which the command is not sent, if that is the same for all devices. */
  readonly atMs: number | null;
  /** Whether the command has expired for good, for some devices. */
  hasCome(): Promise<boolean> | boolean;
  /** The time at which it did. */
  sinceMs(): number;
  spares?(name: string): Promise<boolean>;
}

/** Returns the time after which the command is not sent, if there is one. */
export async function countExpired(inquiry: Inquiry): Promise<number | null> {
  const { target, command, to } = inquiry;
  const { messaging } = target;
  const expiry = await expiryOf(target, command, to);
  let expiresAtMs = expiry?.atMs ?? null;
  if (expiry === undefined || messaging === undefined || !canExamine(inquiry)) return expiresAtMs;
  // This comes first, so that it applies to a device that connects after it was found offline.
  if (!(await expiry.hasCome())) return expiresAtMs;
  await countMissed(inquiry, 'expired', expiry.sinceMs(), async (name) => {
    const device = await messaging.devices.read(name);
    if (device === undefined || device.connected || device.inflight !== 0) return undefined;
    if (!(await expiry.spares?.(name).catch(() => true)))
      return { alreadySent: command.arrivalStamp <= (device.interruptedStamp ?? -1) };
    if (!isGroup(to)) expiresAtMs = null;
    return undefined;
  });
  return expiresAtMs;
}

/** The command's own expiry, or else the lifetime of commands for an added device or a group. */
async function expiryOf(
  { hub, messaging }: AdminTarget,
  stored: StoredCommand,
  to: string,
): Promise<Expiry | undefined> {
  const { expiresAtMs, timestampMs, mqttTopic: topic, partition, offset, arrivalStamp: stamp } = stored;
  if (expiresAtMs !== null) {
    const hasCome = () => messageAgeMs(hub.clock, timestampMs) >= expiresAtMs - timestampMs;
    return { atMs: expiresAtMs, hasCome, sinceMs: () => expiresAtMs };
  }
  const topicId = hub.topics.get(stored.topic)?.partitions[partition]?.topicId;
  if (messaging === undefined || topicId === undefined || stored.isExemptFromLifetime) return undefined;
  if (!hub.access.enforced || !(isGroup(to) || hub.users.devices.added.has(to))) return undefined;
  const { lifetimes } = messaging.devices;
  const command = { topic, topicId, partition, offset, stamp };
  const arrivalMs = arrivalMsOf(hub, stored);
  const durationMs = await lifetimes.durationMs(command, isGroup(to) ? undefined : to);
  return {
    atMs: Number.isFinite(durationMs) ? arrivalMs + durationMs : null,
    hasCome: () => lifetimes.end(command),
    sinceMs: () => arrivalMs + lifetimes.keptMs(command),
    spares: (name) => lifetimes.stillWaits(command, name),
  };
}
