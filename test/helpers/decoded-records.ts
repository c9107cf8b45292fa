import { onTestFinished } from 'vitest';
import { DeliveryReader } from '../../protocols/mqtt/delivery/backlog/record-reader.ts';

/** Counts how often MQTT delivery decodes a record of a Kafka topic, until the test ends. A spy would keep every call. */
export function countDecodedRecords(topic: string): () => number {
  let count = 0;
  // Decoding a record starts with its MQTT topic.
  for (const method of ['match', 'matchName'] as const) {
    const original = DeliveryReader.prototype[method];
    DeliveryReader.prototype[method] = function (source, name) {
      if (source.partition.topic === topic) count++;
      return original.call(this, source, name);
    };
    onTestFinished(() => {
      DeliveryReader.prototype[method] = original;
    });
  }
  return () => count;
}
