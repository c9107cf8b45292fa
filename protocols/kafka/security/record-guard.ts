// Applies a `RecordGuard` to a produced batch.

import type { RecordGuard } from '../../port/index.ts';
import type { RecordBatch } from '../records/record-batch.ts';
import { resetRecordReader } from '../records/record-mapping.ts';

const TOPIC_HEADER = Buffer.from('mqtt.topic');
const CLIENT_ID_HEADER = Buffer.from('mqtt.client-id');
const RESPONSE_TOPIC_HEADER = Buffer.from('mqtt.response-topic');

export interface GuardVerdict {
  /** The first MQTT topic that a record is routed to and that the producer may not publish to. */
  readonly forbiddenTopic?: string;
  /** Indexes of the records to store as confined copies. */
  readonly confinedIndexes?: ReadonlySet<number> | undefined;
}

/**
 * Throws RecordsError.
 * @param section the result of `decompressBatch`
 */
export function applyGuard(guard: RecordGuard, batch: RecordBatch, section: Buffer): GuardVerdict {
  const { checksKeys } = guard;
  const reader = resetRecordReader(batch, section);
  let confinedIndexes: Set<number> | undefined;
  for (let index = 0; reader.next(); index++) {
    let topicHeaders: Buffer[] | undefined;
    let hasClientId = false;
    let responseTopic: Buffer | undefined;
    while (reader.nextHeader()) {
      const { nameStart, nameEnd, headerValueStart, headerValueEnd } = reader;
      hasClientId ||= isName(CLIENT_ID_HEADER, section, nameStart, nameEnd);
      if (isName(RESPONSE_TOPIC_HEADER, section, nameStart, nameEnd))
        responseTopic = section.subarray(headerValueStart, headerValueEnd);
      if (!isName(TOPIC_HEADER, section, nameStart, nameEnd)) continue;
      topicHeaders ??= [];
      // A null value has the positions -1 and -1, and so becomes an empty buffer.
      topicHeaders.push(section.subarray(headerValueStart, headerValueEnd));
    }
    if (topicHeaders !== undefined && guard.confines(topicHeaders, hasClientId, responseTopic)) {
      confinedIndexes ??= new Set();
      confinedIndexes.add(index);
      topicHeaders = undefined;
    }
    if (!checksKeys && topicHeaders === undefined) continue;
    const key = reader.keyStart < 0 ? null : section.subarray(reader.keyStart, reader.keyEnd);
    const forbiddenTopic = guard.forbiddenTopic(key, topicHeaders ?? [], hasClientId);
    if (forbiddenTopic !== undefined) return { forbiddenTopic };
  }
  return { confinedIndexes };
}

function isName(name: Buffer, section: Buffer, start: number, end: number): boolean {
  return end - start === name.length && name.compare(section, start, end) === 0;
}
