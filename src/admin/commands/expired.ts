// Counts a command as dropped for the devices that were offline when it expired. Their receipts follow only when they return.
import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import { messageAgeMs } from '../../../storage/base/wall-time.ts';
import type { AdminTarget } from '../http/target.ts';
import { isGroup } from './addresses.ts';
import { withDefaultLifetime } from './default-lifetime.ts';
import type { ReceiptReader } from './receipt-reader.ts';
import type { StoredCommand } from './stored-command.ts';
import type { Tally } from './tally.ts';

/** Each waiting device costs a read of its session, in a cluster on another node. */
const WAITING_DEVICES_MAX = 1000;
const DEVICES_PER_STEP = 16;

/** The steps for a command whose expiry comes from `mqtt.command_lifetime`. */
interface DefaultLifetime {
  /** Whether the cutoff has passed the command. The clock may have been set back since. */
  readonly isFinal: boolean;
  /** Returns false if a longer lifetime could still revive the command. */
  makeFinal(): Promise<boolean>;
  spares(name: string): Promise<boolean>;
}

/** Returns the time after which the command is not sent, if there is one. */
export async function countExpired(
  target: AdminTarget,
  stored: StoredCommand,
  to: string,
  tally: Tally,
  reader: ReceiptReader,
  signal: AbortSignal,
): Promise<number | null> {
  const command = withDefaultLifetime(target, stored, to);
  let { expiresAtMs } = command;
  const topicId = target.hub.topics.get(command.topic)?.partitions[command.partition]?.topicId;
  const lifetime: DefaultLifetime = {
    isFinal: stored.arrivalStamp > 0 && stored.arrivalStamp <= target.hub.commandCutoff.stamp,
    // The lifetime does not apply to a record without an arrival stamp.
    makeFinal: async () =>
      stored.arrivalStamp > 0 &&
      target.hub.commandCutoff.raise(stored.arrivalStamp, command.expiresAtMs! - command.timestampMs),
    async spares(name) {
      if (topicId === undefined) return false;
      if (!(await target.messaging!.devices.outlastsLifetime(name, { ...command, topicId }))) return false;
      if (!isGroup(to)) expiresAtMs = null;
      return true;
    },
  };
  await countMissed(target, command, tally, reader, signal, command === stored ? undefined : lifetime);
  return expiresAtMs;
}

async function countMissed(
  { hub, messaging }: AdminTarget,
  command: StoredCommand,
  tally: Tally,
  reader: ReceiptReader,
  signal: AbortSignal,
  lifetime: DefaultLifetime | undefined,
): Promise<void> {
  const { timestampMs, expiresAtMs } = command;
  if (expiresAtMs === null) return;
  if (!lifetime?.isFinal && messageAgeMs(hub.clock, timestampMs) < expiresAtMs - timestampMs) return;
  if (messaging === undefined || reader.isPartial || tally.counts.waiting > WAITING_DEVICES_MAX) return;
  const names = tally.missingNames().filter((name) => tally.isWaiting(name));
  // This comes first, so that it applies to a device that connects after it was found offline.
  if (names.length === 0 || (await lifetime?.makeFinal()) === false) return;
  const missed: string[] = [];
  for (let start = 0; start < names.length && !signal.aborted; start += DEVICES_PER_STEP) {
    await yieldIfDue('queries');
    await Promise.all(
      names.slice(start, start + DEVICES_PER_STEP).map(async (name) => {
        const device = await messaging.devices.read(name).catch(() => undefined);
        if (device === undefined || device.connected || device.inflight !== 0) return;
        if (!(await lifetime?.spares(name).catch(() => true))) missed.push(name);
      }),
    );
  }
  if (missed.length === 0) return;
  // A device may have acknowledged the command and disconnected since the receipts were read.
  await reader.read(0, signal);
  if (reader.isPartial || messaging.devices.receiptProblem() !== undefined) return;
  for (const clientId of missed)
    if (tally.isWaiting(clientId))
      tally.add({ ...command, clientId, outcome: 'dropped', reason: 'expired' }, expiresAtMs);
}
