// Applies the checks of MQTT headers to a produced batch.
import type { Hub } from '../../port/index.ts';
import { checkedName, checkHeaders } from '../../writes/header-checks.ts';
import type { Payer } from '../../writes/quota.ts';
import type { RecordBatch } from './record-batch.ts';
import { resetRecordReader } from './record-mapping.ts';
import { readRoutingHeaders } from './redirects.ts';

/** @param section the result of `decompressBatch`, which has been appended */
export function checkBatchHeaders(
  hub: Hub,
  payer: Payer,
  topic: string,
  batch: RecordBatch,
  section: Buffer,
): void {
  for (const reader = resetRecordReader(batch, section); reader.next();) {
    const headers = readRoutingHeaders(reader, section, checkedName);
    if (headers === undefined) continue;
    const key = reader.keyEnd < 0 ? null : section.subarray(reader.keyStart, reader.keyEnd);
    checkHeaders(hub, payer, topic, { key, headers });
  }
}
