// Applies a selection to the stored records of a partition.

import { mappingOf } from '../../protocols/mapping/hub-mapping.ts';
import { RecordTopic } from '../../protocols/mapping/record-topic.ts';
import type { Hub, Partition, RecordCursor, ValueHeader } from '../../protocols/port/index.ts';
import { isConfinedCopy } from '../../protocols/records/confined-copy.ts';
import { DELAY_TOPIC } from '../../protocols/records/delay-topic.ts';
import { type BatchCursor, stampOf } from '../../storage/index.ts';
import { mqttTopicOf } from '../features/delayed/kafka-target.ts';
import { decodeKey, decodeMessage } from '../features/delayed/records.ts';
import type { Selection } from '../hub/erasures/selection.ts';
import { RETAINED_TOPIC } from './scope.ts';

/** The headers in which a reject, a sink's dead letter and a queue's dead letter name the original's Kafka topic. */
const SOURCE_HEADERS = ['polylog.reject.topic', 'polylog.dead-letter.topic', '__dlq.errors.topic'];
const REJECTED_TOPIC_HEADER = 'polylog.reject.mqtt-topic';

type Selector = (cursor: BatchCursor) => boolean;

/** The tombstones of the state topics stay, because they have no content. */
export function selectorOf(hub: Hub, { topic, partition }: Partition, selection: Selection): Selector {
  if (topic === RETAINED_TOPIC)
    return (cursor) => {
      const key = keyOf(cursor);
      // The table's own keys start with a zero byte.
      if (key === null || cursor.valueStart < 0 || key[0] === 0) return false;
      cursor.rewindHeaders();
      return selection.includes(key.toString(), stampOf(cursor));
    };
  if (topic === DELAY_TOPIC)
    return (cursor) => {
      const key = keyOf(cursor);
      if (key === null || cursor.valueStart < 0 || decodeKey(key)?.kind !== 'message') return false;
      const message = decodeMessage(cursor.bytes.subarray(cursor.valueStart, cursor.valueEnd));
      return selection.includesDelayed(mqttTopicOf(hub, message), message.acceptedAtMs);
    };
  const mapping = mappingOf(hub);
  const name = mapping.nameOf(topic, partition);
  const record = new RecordTopic(mapping.mappings);
  return (cursor) => {
    const stamp = cursor.arrivalStamp;
    if (selection.includes(record.read(cursor, name).text, stamp)) return true;
    return (
      isConfinedCopy(cursor) && originalTopics(hub, cursor).some((each) => selection.includes(each, stamp))
    );
  };
}

/** The MQTT topic of the record that a dead letter or reject was copied from. A copy of a copy names several. */
export function originalTopics(hub: Hub, cursor: RecordCursor): string[] {
  const { bytes } = cursor;
  const headers: ValueHeader[] = [];
  for (cursor.rewindHeaders(); cursor.nextHeader();) {
    const value = cursor.itemEnd < 0 ? null : bytes.subarray(cursor.itemStart, cursor.itemEnd);
    headers.push({ name: bytes.subarray(cursor.nameStart, cursor.nameEnd), value });
  }
  const valuesOf = (names: readonly string[]): string[] =>
    headers.flatMap(({ name, value }) => (value && names.includes(name.toString()) ? value.toString() : []));
  const rejected = valuesOf([REJECTED_TOPIC_HEADER]);
  if (rejected.length > 0) return rejected;
  const original = { key: keyOf(cursor), headers };
  return valuesOf(SOURCE_HEADERS).map((source) => mappingOf(hub).topicOfUnstored(source, original));
}

function keyOf({ bytes, keyStart, keyEnd }: RecordCursor): Buffer | null {
  return keyStart < 0 ? null : bytes.subarray(keyStart, keyEnd);
}
