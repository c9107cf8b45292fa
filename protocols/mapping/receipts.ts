// The rules for receipts that writers and delivery share.

import type { HubSettings } from '../port/index.ts';
import { VIA_PROPERTY } from './bridge-names.ts';
import { matchesAny } from './topic-filter.ts';
import { isMqttUtf8 } from './utf8.ts';

export const RECEIPT_HEADER = Buffer.from('polylog.receipt');
/** Bridges and Kafka sinks add these to their copies, which cause no receipts. */
export const COPY_HEADERS = [VIA_PROPERTY, 'polylog.origin'].map((name) => Buffer.from(name));
/** The approximate size of a receipt, apart from its IDs and its MQTT topic. */
export const RECEIPT_BYTES = 400;
const RECEIPT_ID_BYTES_MAX = 256;
export const RECEIPT_ID_FORM = `1 to ${RECEIPT_ID_BYTES_MAX} bytes of UTF-8 text`;

export function isReceiptId(bytes: Buffer, start: number, end: number): boolean {
  return end > start && end - start <= RECEIPT_ID_BYTES_MAX && isMqttUtf8(bytes, start, end);
}

/** Whether `mqtt.receipts_for` covers the topic. */
export function getsReceipts({ receiptFilters }: HubSettings, mqttTopic: string): boolean {
  if (receiptFilters === undefined) return true;
  return matchesAny(receiptFilters, mqttTopic);
}
