// Examines the headers that control MQTT delivery when their record is written. It charges a request for receipts to
// its sender, and remembers the headers that have no effect for the list of problems. It refuses no record.
import { ATTRIBUTE, nameIs } from '../mapping/attribute-names.ts';
import { mappingOf } from '../mapping/hub-mapping.ts';
import { looksCopied, routingName, routingOf } from '../mapping/routing-headers.ts';
import { HASH, PLUS } from '../mapping/topic-filter.ts';
import { isMqttUtf8 } from '../mapping/utf8.ts';
import type { Hub, Partition } from '../port/index.ts';
import { EXPIRY_SECONDS_MAX, parseExpirySeconds } from '../records/expiry-header.ts';
import {
  COPY_HEADERS,
  getsReceipts,
  isReceiptId,
  RECEIPT_BYTES,
  RECEIPT_HEADER,
  RECEIPT_ID_FORM,
} from '../mapping/receipts.ts';
import type { PlainRecord } from './plain-record.ts';
import { chargeStored, type Payer } from './quota.ts';

const STRING_BYTES_MAX = 65_535;
const QUOTED_BYTES_MAX = 64;
const MQTT_PREFIX = Buffer.from('mqtt.');
const EMPTY = Buffer.alloc(0);

const isShort = (value: Buffer): boolean => value.length <= STRING_BYTES_MAX;
const isText = (value: Buffer): boolean => isShort(value) && isMqttUtf8(value, 0, value.length);
const isTopic = (value: Buffer): boolean =>
  value.length > 0 && isText(value) && !value.includes(PLUS) && !value.includes(HASH);
const isFlag = (value: Buffer): boolean => value.length === 1 && (value[0] === 0x30 || value[0] === 0x31);
const isExpiry = (value: Buffer): boolean => parseExpirySeconds(value, 0, value.length) !== undefined;

const RULES = (
  [
    [ATTRIBUTE.EXPIRY, isExpiry, `seconds as text, up to ${EXPIRY_SECONDS_MAX}, or a duration such as 30s`],
    [ATTRIBUTE.RETAIN, isFlag, '0 or 1 as text'],
    [ATTRIBUTE.PAYLOAD_FORMAT, isFlag, '0 or 1 as text'],
    [ATTRIBUTE.TOPIC, isTopic, 'an MQTT topic without + or #'],
    [ATTRIBUTE.RESPONSE_TOPIC, isTopic, 'an MQTT topic without + or #'],
    [ATTRIBUTE.CONTENT_TYPE, isText, `at most ${STRING_BYTES_MAX} bytes of UTF-8 text`],
    [ATTRIBUTE.CORRELATION_DATA, isShort, `at most ${STRING_BYTES_MAX} bytes`],
  ] as const
).map(([name, isValid, form]) => ({ name: Buffer.from(name), isValid, form }));
const CHECKED_NAMES = [...RULES.map(({ name }) => name), RECEIPT_HEADER, ...COPY_HEADERS];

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

/** False if {@link checkHeaders} would ignore all of the encoded, uncompressed records. */
export function mayHaveCheckedHeaders(records: Buffer): boolean {
  return records.includes(MQTT_PREFIX) || records.includes(RECEIPT_HEADER);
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
    const isNamed = (known: Buffer): boolean => nameIs(known, name, 0, name.length);
    const rule = RULES.find((candidate) => isNamed(candidate.name));
    if (value !== null && rule?.isValid(value) === false)
      noteInvalid(hub, kafkaTopic, name, value, rule.form);
    if (isNamed(RECEIPT_HEADER)) id = value ?? EMPTY;
    isCopy ||= COPY_HEADERS.some(isNamed);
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
