// Applies a `RecordGuard` to a produced batch.

import type { RecordGuard } from '../../port/index.ts';
import type { RecordBatch } from '../records/record-batch.ts';
import { resetRecordReader } from '../records/record-mapping.ts';

const TOPIC_HEADER = Buffer.from('mqtt.topic');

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
    while (reader.nextHeader()) {
      const { nameStart, nameEnd, headerValueStart, headerValueEnd } = reader;
      if (
        nameEnd - nameStart !== TOPIC_HEADER.length ||
        TOPIC_HEADER.compare(section, nameStart, nameEnd) !== 0
      )
        continue;
      topicHeaders ??= [];
      // A null value has the positions -1 and -1, and so becomes an empty buffer.
      topicHeaders.push(section.subarray(headerValueStart, headerValueEnd));
    }
    if (!checksKeys && topicHeaders === undefined) continue;
    const key = reader.keyStart < 0 ? null : section.subarray(reader.keyStart, reader.keyEnd);
    const forbidden = guard.forbiddenTopic(key, topicHeaders ?? []);
    if (forbidden !== undefined) return forbidden;
  }
  return undefined;
}
