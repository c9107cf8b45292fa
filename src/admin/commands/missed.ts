// Counts a command as dropped for the devices that cannot get it any more, but have no receipt.
import { ALL } from '../../../protocols/mapping/device-topics.ts';
import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import type { AdminTarget } from '../http/target.ts';
import { isGroup } from './addresses.ts';
import type { ReceiptReader } from './receipt-reader.ts';
import { wasRecipient } from './recipients.ts';
import { arrivalMsOf, type StoredCommand } from './stored-command.ts';
import type { Tally } from './tally.ts';

/** Each waiting device costs a read of its session, in a cluster on another node. */
const DEVICES_PER_STEP = 16;

/** A command whose receipts have been read. */
export interface Inquiry {
  readonly target: AdminTarget;
  readonly command: StoredCommand;
  readonly to: string;
  readonly tally: Tally;
  readonly reader: ReceiptReader;
  readonly signal: AbortSignal;
}

export function canExamine({ tally: { counts }, reader }: Inquiry): boolean {
  return !reader.isPartial && counts.waiting > 0;
}

/** @param missOf returns undefined for a device that may still get the command */
export async function countMissed(
  { target, command, tally, reader, signal }: Inquiry,
  reason: 'expired' | 'unsubscribed' | 'session-deleted' | 'erased',
  timeMs: number,
  missOf: (name: string) => Promise<{ readonly alreadySent: boolean } | undefined>,
): Promise<void> {
  const names = tally.missingNames().filter((name) => tally.isWaiting(name));
  const missed: { readonly clientId: string; readonly alreadySent: boolean }[] = [];
  for (let start = 0; start < names.length && !signal.aborted; start += DEVICES_PER_STEP) {
    await yieldIfDue('queries');
    await Promise.all(
      names.slice(start, start + DEVICES_PER_STEP).map(async (name) => {
        const miss = await missOf(name).catch(() => undefined);
        if (miss !== undefined) missed.push({ clientId: name, ...miss });
      }),
    );
  }
  if (missed.length === 0) return;
  // A device may have acknowledged the command since the receipts were read.
  await reader.read(0, signal);
  if (reader.isPartial || target.messaging?.devices.receiptProblem() !== undefined) return;
  for (const miss of missed)
    if (tally.isWaiting(miss.clientId))
      tally.add({ ...command, ...miss, outcome: 'dropped', reason }, timeMs);
}

/** Whether the device's erasure has cancelled the command if it still waited, and has removed any receipt for it. */
export function isErasedFor({ hub, erasures }: AdminTarget, name: string, command: StoredCommand): boolean {
  const stamp = erasures?.receiptStampOf(name);
  if (stamp === undefined) return false;
  const { arrivalStamp, timestampMs } = command;
  return arrivalStamp === 0 ? timestampMs <= hub.arrivals.timeOf(stamp) : arrivalStamp <= stamp;
}

/**
 * An erased device has lost its receipt, and a removed one has a receipt only if it had a session.
 * @param candidates the result of `removedSince`, which is in the tally
 */
export async function countErasedAndRemoved(inquiry: Inquiry, candidates: readonly string[]): Promise<void> {
  const { target, command, to, tally } = inquiry;
  const { hub } = target;
  const { removed } = hub.users.devices;
  const missing = tally.missingNames();
  const gone = new Set(missing.filter((name) => removed.has(name)).concat(candidates));
  const names = [...gone].filter((name) => tally.isWaiting(name));
  for (const name of names) if (!wasRecipient(hub, name, to, command)) tally.exclude(name);
  // This comes first, because a device that was removed and erased may have had a receipt too.
  const erased = new Set(missing.filter((name) => isErasedFor(target, name, command)));
  if (erased.size > 0 && canExamine(inquiry))
    await countMissed(inquiry, 'erased', hub.clock.now(), async (name) =>
      erased.has(name) ? { alreadySent: true } : undefined,
    );
  if (names.length === 0 || !canExamine(inquiry)) return;
  await countMissed(inquiry, 'session-deleted', hub.clock.now(), async (name) =>
    removed.has(name) ? { alreadySent: false } : undefined,
  );
}

/** A group's command is not queued for a member that subscribes later, but a retained one reaches it. */
export async function countLateMembers(inquiry: Inquiry): Promise<void> {
  const { target, command, to } = inquiry;
  const { hub, messaging } = target;
  const { mqttTopic, partition, offset } = command;
  const topicId = hub.topics.get(command.topic)?.partitions[partition]?.topicId;
  if (!isGroup(to) || to === ALL || command.isRetained || !canExamine(inquiry)) return;
  if (messaging === undefined || topicId === undefined) return;
  await countMissed(inquiry, 'unsubscribed', arrivalMsOf(hub, command), async (name) =>
    (await messaging.devices.isPast(name, { topic: mqttTopic, topicId, partition, offset }))
      ? { alreadySent: false }
      : undefined,
  );
}
