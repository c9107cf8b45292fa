// A last-value index without a log.

import { Mappings } from '../../../../../protocols/mapping/mappings.ts';
import { LastValueIndex } from '../../../../../protocols/mqtt/delivery/last/last-value-index.ts';

export function indexedPartition(
  bytesMax: number,
  userOf = (_clientId: string): string | undefined => undefined,
) {
  const index = new LastValueIndex({
    mappings: new Mappings(),
    topics: undefined,
    bytesMax,
    seed: 1,
    retained: { mayHave: () => false, isCopyOf: () => false },
    now: () => 1,
    userOf,
  });
  const partition = { topic: 't', topicId: 'id', partition: 0, logStartOffset: 0, compactionCount: 0 };
  return { index, partition, source: index.addSource(partition) };
}

/** A cursor at a batch with one MQTT publish for each topic. */
export function publishedRecords(topics: readonly string[], baseOffset: number, clientId = '') {
  let fields: string[] = [];
  let attribute = 0;
  return {
    offset: baseOffset - 1,
    timestampMs: 1,
    valueStart: 0,
    valueEnd: 1,
    attributeCount: 2,
    nextRecord() {
      const topic = topics[++this.offset - baseOffset];
      fields = ['mqtt.topic', topic ?? '', 'mqtt.client-id', clientId];
      this.bytes = Buffer.from(fields.join(''));
      this.rewindAttributes();
      return topic !== undefined;
    },
    rewindAttributes() {
      attribute = 0;
      this.itemEnd = 0;
    },
    nextAttribute() {
      if (attribute === fields.length) return false;
      this.nameStart = this.itemEnd;
      this.nameEnd = this.itemStart = this.nameStart + fields[attribute++]!.length;
      this.itemEnd = this.itemStart + Buffer.byteLength(fields[attribute++]!);
      return true;
    },
  };
}
