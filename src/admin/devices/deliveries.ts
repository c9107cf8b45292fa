// Completes the messages to a device from the log: with their payloads, and with the outcomes that no node remembers.
import * as z from 'zod';
import type { DeviceDelivery, Principal } from '../../../protocols/port/index.ts';
import type { LogScanner } from '../commands/log-scan.ts';
import { ReceiptReader } from '../commands/receipt-reader.ts';
import { mayFollow } from '../commands/recipients.ts';
import { arrivalMsOf, readCommand, type StoredCommand } from '../commands/stored-command.ts';
import { Tally } from '../commands/tally.ts';
import { AdminError } from '../http/errors.ts';
import { milliseconds } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireMessaging } from '../mqtt/mqtt-admin.ts';
import { type PayloadPreview, payloadPreviewSchema, previewOfValue } from '../mqtt/payload-preview.ts';
import { messageSchema } from './published.ts';

const ANY_RECORD = Buffer.alloc(0);
const DURATION_MS_MAX = 3000;

export const deliverySchema = messageSchema.pick({ topic: true, partition: true, offset: true }).extend({
  mqttTopic: z.string().nullable().meta({ description: 'null = the record cannot be read any more.' }),
  timestampMs: milliseconds.nullable(),
  payload: payloadPreviewSchema.nullable(),
  receiptId: z.string().nullable().meta({ description: 'The `polylog.receipt` header.' }),
  state: z.enum(['queued', 'sent', 'acknowledged', 'dropped', 'unknown']),
  reason: z.string().nullable().meta({ description: 'Why the message was dropped.' }),
  stateAtMs: milliseconds.nullable().meta({ description: 'When it reached its state; null = not known.' }),
});
export type Delivery = z.output<typeof deliverySchema>;

interface Search {
  readonly principal: Principal;
  readonly clientId: string;
  readonly scanner: LogScanner;
}

export async function findDeliveries(
  target: AdminTarget,
  search: Search,
): Promise<{ deliveries: Delivery[]; deliveriesPartial: boolean }> {
  const { principal, clientId, scanner } = search;
  const { items, isPartial } = await requireMessaging(target).devices.deliveries(clientId, principal);
  const deadline = target.hub.clock.setTimer(DURATION_MS_MAX, () => scanner.cancel());
  const deliveries: Delivery[] = [];
  try {
    for (const item of items) {
      const delivery = await complete(target, search, item);
      if (delivery !== undefined) deliveries.push(delivery);
    }
  } finally {
    deadline.cancel();
  }
  return { deliveries, deliveriesPartial: isPartial || scanner.isExhausted };
}

/** Undefined for a message that was not for this device, such as a broadcast from before it was added. */
async function complete(
  target: AdminTarget,
  search: Search,
  delivery: DeviceDelivery,
): Promise<Delivery | undefined> {
  const { hub } = target;
  const { principal, clientId, scanner } = search;
  const {
    mqttTopic = null,
    timestampMs = null,
    receiptId = null,
    reason = null,
    stateAtMs = null,
  } = delivery;
  // The caller's access was checked only for a record with a known MQTT topic.
  const {
    payload = null,
    command,
    arrivalMs,
  } = mqttTopic === null ? {} : await readRecord(target, scanner, delivery);
  const item = { ...delivery, mqttTopic, timestampMs, payload, receiptId, reason, stateAtMs };
  if (item.state !== 'unknown') return item;
  const precedes = (timeMs = 0): boolean => arrivalMs !== undefined && arrivalMs < timeMs;
  if (precedes(hub.users.deviceLogins?.historyStartMs(clientId))) return undefined;
  // A device that was readmitted, or marked later, can have a receipt from before that.
  const withoutReceipt = precedes(hub.users.devices.added.get(clientId)) ? undefined : item;
  if (command === undefined || !mayFollow(hub, principal, command)) return withoutReceipt;
  const tally = new Tally(command, [clientId]);
  await new ReceiptReader(hub, scanner, command, tally).read(0, AbortSignal.abort());
  const receipt = tally.latest;
  if (receipt === undefined) return withoutReceipt;
  const state =
    receipt.outcome === 'acknowledged' || receipt.outcome === 'sent' ? receipt.outcome : 'dropped';
  return { ...item, state, reason: receipt.reason, stateAtMs: receipt.timeMs };
}

interface RecordParts {
  readonly payload?: PayloadPreview;
  readonly arrivalMs?: number;
  readonly command?: StoredCommand | undefined;
}

/** Empty if the record cannot be read. */
async function readRecord(
  target: AdminTarget,
  scanner: LogScanner,
  { topic, partition, offset }: DeviceDelivery,
): Promise<RecordParts> {
  const log = target.hub.topics.partition(topic, partition);
  let parts: RecordParts = {};
  if (log === undefined) return parts;
  scanner.allow(Number.POSITIVE_INFINITY);
  await scanner
    .scan(log, offset, offset + 1, {
      needle: ANY_RECORD,
      query: undefined,
      visit(cursor) {
        const command = readCommand(requireMessaging(target).records, cursor, log);
        parts = { payload: previewOfValue(cursor), command, arrivalMs: arrivalMsOf(target.hub, cursor) };
        return true;
      },
    })
    .catch((error: unknown) => {
      if (!(error instanceof AdminError)) throw error;
    });
  return parts;
}
