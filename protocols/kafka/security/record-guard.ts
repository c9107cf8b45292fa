// Applies a `RecordGuard` to a produced batch.

import type { RecordGuard } from '../../port/index.ts';
import type { RecordBatch } from '../records/record-batch.ts';
import { resetRecordReader } from '../records/record-mapping.ts';

const TOPIC_HEADER = Buffer.from('mqtt.topic');
const CLIENT_ID_HEADER = Buffer.from('mqtt.client-id');

/**
 * Returns the first MQTT topic that a record is routed to and that the producer may not publish to. Throws RecordsError.
 * @param section the result of `decompressBatch`
 */
export function findForbiddenTopic(
  guard: RecordGuard,
  batch: RecordBatch,
  section: Buffer,
): string | undefined {
  const { checksKeys } = guard;
  const reader = resetRecordReader(batch, section);
  while (reader.next()) {
    let topicHeaders: Buffer[] | undefined;
    let hasClientId = false;
    while (reader.nextHeader()) {
      const { nameStart, nameEnd, headerValueStart, headerValueEnd } = reader;
      hasClientId ||= isName(CLIENT_ID_HEADER, section, nameStart, nameEnd);
      if (!isName(TOPIC_HEADER, section, nameStart, nameEnd)) continue;
      topicHeaders ??= [];
      // A null value has the positions -1 and -1, and so becomes an empty buffer.
      topicHeaders.push(section.subarray(headerValueStart, headerValueEnd));
    }
    if (!checksKeys && topicHeaders === undefined) continue;
    const key = reader.keyStart < 0 ? null : section.subarray(reader.keyStart, reader.keyEnd);
    const forbidden = guard.forbiddenTopic(key, topicHeaders ?? [], hasClientId);
    if (forbidden !== undefined) return forbidden;
  }
  return undefined;
}

function isName(name: Buffer, section: Buffer, start: number, end: number): boolean {
  return end - start === name.length && name.compare(section, start, end) === 0;
}
