// Counts a command as dropped for the devices that were offline when it expired. Their receipts follow only when they return.
import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import { messageAgeMs } from '../../../storage/base/wall-time.ts';
import type { AdminTarget } from '../http/target.ts';
import { isGroup } from './addresses.ts';
import type { ReceiptReader } from './receipt-reader.ts';
import { arrivalMsOf, type StoredCommand } from './stored-command.ts';
import type { Tally } from './tally.ts';

/** Each waiting device costs a read of its session, in a cluster on another node. */
const WAITING_DEVICES_MAX = 1000;
const DEVICES_PER_STEP = 16;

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
export async function countExpired(
  target: AdminTarget,
  command: StoredCommand,
  to: string,
  tally: Tally,
  reader: ReceiptReader,
  signal: AbortSignal,
): Promise<number | null> {
  const { messaging } = target;
  const expiry = await expiryOf(target, command, to);
  let expiresAtMs = expiry?.atMs ?? null;
  if (expiry === undefined || messaging === undefined) return expiresAtMs;
  if (reader.isPartial || tally.counts.waiting === 0 || tally.counts.waiting > WAITING_DEVICES_MAX)
    return expiresAtMs;
  // This comes first, so that it applies to a device that connects after it was found offline.
  if (!(await expiry.hasCome())) return expiresAtMs;
  const names = tally.missingNames().filter((name) => tally.isWaiting(name));
  const missed: string[] = [];
  for (let start = 0; start < names.length && !signal.aborted; start += DEVICES_PER_STEP) {
    await yieldIfDue('queries');
    await Promise.all(
      names.slice(start, start + DEVICES_PER_STEP).map(async (name) => {
        const device = await messaging.devices.read(name).catch(() => undefined);
        if (device === undefined || device.connected || device.inflight !== 0) return;
        if (!(await expiry.spares?.(name).catch(() => true))) missed.push(name);
        else if (!isGroup(to)) expiresAtMs = null;
      }),
    );
  }
  if (missed.length === 0) return expiresAtMs;
  // A device may have acknowledged the command and disconnected since the receipts were read.
  await reader.read(0, signal);
  if (reader.isPartial || messaging.devices.receiptProblem() !== undefined) return expiresAtMs;
  for (const clientId of missed)
    if (tally.isWaiting(clientId))
      tally.add({ ...command, clientId, outcome: 'dropped', reason: 'expired' }, expiry.sinceMs());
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
