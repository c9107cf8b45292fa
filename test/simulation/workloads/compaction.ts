// Replicas compact independently, and each must end with the latest value of every key and no deleted key.
import assert from 'node:assert/strict';
import { Producer } from '../producer.ts';
import { readTable } from '../replica-scan.ts';
import type { Workload } from './workload.ts';

export const EAGER_COMPACTION = {
  'cleanup.policy': 'compact',
  'delete.retention.ms': '0',
  'min.cleanable.dirty.ratio': '0',
};
/** Two records fill a segment. */
const VALUE_BYTES = 350;

export const compaction: Workload = async (world) => {
  const { random } = world;
  const producer = await new Producer(world).init();
  const target = (await producer.client.createTopic('table', 1, EAGER_COMPACTION))[0]!;
  const expected = new Map<string, string>();
  let writeCount = 0;

  async function write(): Promise<void> {
    const existingKey = random.chance(0.6) ? [...expected.keys()][0] : undefined;
    const key = existingKey ?? `key-${writeCount}`;
    const value = existingKey !== undefined && random.chance(0.6) ? null : `${writeCount++}`;
    await producer.send(target, { key, value: value?.padEnd(VALUE_BYTES) ?? null });
    if (value === null) expected.delete(key);
    else expected.set(key, value);
  }

  return {
    clients: [write, async () => random.pick(world.nodes).maintain()],
    async verify() {
      for (const [nodeId, replica] of world.replicasOf(target)) {
        assert.deepEqual({ nodeId, table: await readTable(replica) }, { nodeId, table: expected });
      }
    },
  };
};
