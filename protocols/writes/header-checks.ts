// Examines the headers that control MQTT delivery when their record is written. It charges a request for receipts to
// its sender, and remembers the headers that have no effect for the list of problems. It refuses no record.
import { nameIs } from '../mapping/attribute-names.ts';
import { HEADER_FORMS } from '../mapping/header-forms.ts';
import { mappingOf } from '../mapping/hub-mapping.ts';
import {
  COPY_HEADERS,
  getsReceipts,
  isReceiptId,
  RECEIPT_BYTES,
  RECEIPT_HEADER,
  RECEIPT_ID_FORM,
} from '../mapping/receipts.ts';
import { looksCopied, routingName, routingOf } from '../mapping/routing-headers.ts';
import type { Hub, Partition } from '../port/index.ts';
import type { PlainRecord } from './plain-record.ts';
import { chargeStored, type Payer } from './quota.ts';

const QUOTED_BYTES_MAX = 64;
const MQTT_PREFIX = Buffer.from('mqtt.');
const EMPTY = Buffer.alloc(0);

const CHECKED_NAMES = [...HEADER_FORMS.map(({ name }) => name), RECEIPT_HEADER, ...COPY_HEADERS];

/** The latest headers without effect that this node has written to one topic. */
export interface IgnoredHeaders {
  /** By name. The value is truncated. */
  readonly invalid: Map<string, { readonly value: string; readonly form: string; readonly atMs: number }>;
  /** A request for receipts that the configuration did not allow. */
  request?: { readonly mqttTopic: string; readonly atMs: number };
}

/** By the topic's first partition, which outlives changes of its config. */
const ignoredByTopic = new WeakMap<Partition, IgnoredHeaders>();

export function ignoredHeadersOf({ topics }: Hub, kafkaTopic: string): IgnoredHeaders | undefined {
  const first = topics.partition(kafkaTopic, 0);
  return first && ignoredByTopic.get(first);
}

/** Whether a header of this name can control routing or delivery. Other headers matter only beside such a one. */
export function isControlName(bytes: Uint8Array, start: number, end: number): boolean {
  return (
    nameIs(MQTT_PREFIX, bytes, start, Math.min(end, start + MQTT_PREFIX.length)) ||
    nameIs(RECEIPT_HEADER, bytes, start, end)
  );
}

/** Returns the header's name, without allocating, if {@link checkHeaders} reads that header. */
export function checkedName(bytes: Buffer, start: number, end: number): Buffer | undefined {
  for (const name of CHECKED_NAMES) if (nameIs(name, bytes, start, end)) return name;
  return routingName(bytes, start, end);
}

/** Call once for each accepted record that is not an MQTT publish. */
export function checkHeaders(
  hub: Hub,
  payer: Payer,
  kafkaTopic: string,
  record: Pick<PlainRecord, 'key' | 'headers'>,
): void {
  let id: Buffer | undefined;
  let isCopy = false;
  for (const { name, value } of record.headers) {
    for (const rule of HEADER_FORMS)
      if (nameIs(rule.name, name, 0, name.length) && value !== null && !rule.isValid(value))
        noteInvalid(hub, kafkaTopic, name, value, rule.form);
    if (nameIs(RECEIPT_HEADER, name, 0, name.length)) id = value ?? EMPTY;
    for (const copyHeader of COPY_HEADERS) isCopy ||= nameIs(copyHeader, name, 0, name.length);
  }
  if (id !== undefined && !isCopy && !looksCopied(routingOf(record.headers)))
    noteReceiptRequest(hub, payer, kafkaTopic, mappingOf(hub).topicOfUnstored(kafkaTopic, record), id);
}

/** The sender pays for one receipt, because it cannot know or limit the number of subscribers. */
export function noteReceiptRequest(
  hub: Hub,
  payer: Payer,
  kafkaTopic: string,
  mqttTopic: string,
  id: Buffer,
): void {
  const { settings, quotas, clock } = hub;
  if (settings.receiptsTopic === undefined || !getsReceipts(settings, mqttTopic))
    notesOf(hub, kafkaTopic).request = { mqttTopic, atMs: clock.now() };
  else if (isReceiptId(id, 0, id.length))
    chargeStored(quotas, payer, RECEIPT_BYTES + 2 * id.length + mqttTopic.length, 1);
  else noteInvalid(hub, kafkaTopic, RECEIPT_HEADER, id, RECEIPT_ID_FORM);
}

function noteInvalid(hub: Hub, kafkaTopic: string, name: Buffer, bytes: Buffer, form: string): void {
  const value = bytes.toString('utf8', 0, QUOTED_BYTES_MAX);
  notesOf(hub, kafkaTopic).invalid.set(name.toString(), { value, form, atMs: hub.clock.now() });
}

/** The notes about a topic that does not exist are discarded. */
function notesOf(hub: Hub, kafkaTopic: string): IgnoredHeaders {
  const notes = ignoredHeadersOf(hub, kafkaTopic) ?? { invalid: new Map() };
  const first = hub.topics.partition(kafkaTopic, 0);
  if (first !== undefined) ignoredByTopic.set(first, notes);
  return notes;
}
