// The rules for receipts that writers and delivery share.
import { matchesLevels } from '../mapping/topic-filter.ts';
import type { HubSettings } from '../port/index.ts';

/** Whether `mqtt.receipts_for` covers the topic. */
export function getsReceipts({ receiptFilters }: HubSettings, mqttTopic: string): boolean {
  if (receiptFilters === undefined) return true;
  const levels = mqttTopic.split('/');
  return receiptFilters.some((filter) => matchesLevels(filter, levels));
}
