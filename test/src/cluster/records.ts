// Writes and counts records through a test cluster's leaders.
import type { CreateTopicRequest } from '../../../protocols/port/index.ts';
import type { TestNode } from '../../helpers/cluster.ts';

export function createTopic({ broker }: TestNode, name: string, request: Partial<CreateTopicRequest> = {}) {
  return broker.hub.topics.create({ name, partitions: 1, replicationFactor: -1, config: {}, ...request });
}

/** Appends one empty record to partition 0. Returns the new high watermark, or the reason for the refusal. */
export async function publish({ broker: { hub } }: TestNode, topic: string): Promise<number | string> {
  const partition = hub.topics.partition(topic, 0)!;
  const result = await hub.publish(partition, (writer) => {
    writer.startRecord(hub.clock.now(), Buffer.alloc(0), -1, -1, 0);
    writer.endRecord(Buffer.alloc(0), 0, 0, null);
  });
  return result.refused ?? partition.highWatermark;
}

/** The sample of a metric that has this label value, or NaN. */
export function metricOf({ broker }: TestNode, metric: string, labelValue = ''): number {
  let sample = Number.NaN;
  broker.collect({
    add(name, value, labels = {}) {
      if (name === metric && Object.values(labels).join() === labelValue) sample = value;
    },
    addHistogram() {},
  });
  return sample;
}
