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
  reason: 'expired' | 'unsubscribed' | 'session-deleted',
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

/**
 * A removed device has a receipt only if it had a session.
 * @param candidates the result of `removedSince`, which is in the tally
 */
export async function countRemoved(inquiry: Inquiry, candidates: readonly string[]): Promise<void> {
  const { target, command, to, tally } = inquiry;
  const { hub } = target;
  const { removed } = hub.users.devices;
  const missing = removed.size === 0 ? [] : tally.missingNames().filter((name) => removed.has(name));
  const names = [...new Set(missing.concat(candidates))].filter((name) => tally.isWaiting(name));
  for (const name of names) if (!wasRecipient(hub, name, to, command)) tally.exclude(name);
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
