// Counts a command as dropped for the devices that cannot get it any more, but have no receipt.
import { ALL } from '../../../protocols/mapping/device-topics.ts';
import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import type { AdminTarget } from '../http/target.ts';
import { isGroup } from './addresses.ts';
import type { ReceiptReader } from './receipt-reader.ts';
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

export async function countMissed(
  { target, command, tally, reader, signal }: Inquiry,
  reason: 'expired' | 'unsubscribed',
  timeMs: number,
  hasMissed: (name: string) => Promise<boolean>,
): Promise<void> {
  const names = tally.missingNames().filter((name) => tally.isWaiting(name));
  const missed: string[] = [];
  for (let start = 0; start < names.length && !signal.aborted; start += DEVICES_PER_STEP) {
    await yieldIfDue('queries');
    await Promise.all(
      names.slice(start, start + DEVICES_PER_STEP).map(async (name) => {
        if (await hasMissed(name).catch(() => false)) missed.push(name);
      }),
    );
  }
  if (missed.length === 0) return;
  // A device may have acknowledged the command since the receipts were read.
  await reader.read(0, signal);
  if (reader.isPartial || target.messaging?.devices.receiptProblem() !== undefined) return;
  for (const clientId of missed)
    if (tally.isWaiting(clientId)) tally.add({ ...command, clientId, outcome: 'dropped', reason }, timeMs);
}

/** A group's command is not queued for a member that subscribes later, but a retained one reaches it. */
export async function countLateMembers(inquiry: Inquiry): Promise<void> {
  const { target, command, to } = inquiry;
  const { hub, messaging } = target;
  const { mqttTopic, partition, offset } = command;
  const topicId = hub.topics.get(command.topic)?.partitions[partition]?.topicId;
  if (!isGroup(to) || to === ALL || command.isRetained || !canExamine(inquiry)) return;
  if (messaging === undefined || topicId === undefined) return;
  await countMissed(inquiry, 'unsubscribed', arrivalMsOf(hub, command), (name) =>
    messaging.devices.isPast(name, { topic: mqttTopic, topicId, partition, offset }),
  );
}
