// Pipelining idempotent producers and a reader: every record is stored once, in order, at its acknowledged offset.

import assert from 'node:assert/strict';
import type { FetchedRecord } from '../../crash/record-batches.ts';
import { KafkaClient } from '../kafka-client.ts';
import { Producer } from '../producer.ts';
import type { World } from '../world.ts';
import { createReader } from './reader.ts';
import type { RunningWorkload, Workload } from './workload.ts';

export const producers: Workload = (world) => producersOf(world, 'events');

export async function producersOf(
  world: World,
  topic: string,
  config: Record<string, string> = {},
): Promise<RunningWorkload> {
  const client = new KafkaClient(world);
  const target = (await client.createTopic(topic, 1, config))[0]!;
  const acknowledged: FetchedRecord[] = [];
  const reader = createReader(world, target);
  let recordCount = 0;

  async function createWriter(): Promise<() => Promise<void>> {
    const producer = await new Producer(world).init();
    let lastOffset = -1;
    return async () => {
      const records = Array.from({ length: 1 + world.random.below(2) }, () => ({
        value: `${recordCount++}`,
      }));
      for (const [index, offset] of (await producer.send(target, ...records)).entries()) {
        assert(offset > lastOffset, `offset ${offset} was acknowledged after ${lastOffset}`);
        lastOffset = offset;
        acknowledged.push({ offset, value: records[index]!.value });
      }
    };
  }

  return {
    clients: [await createWriter(), await createWriter(), reader.poll],
    async verify() {
      acknowledged.sort((a, b) => a.offset - b.offset);
      assert.deepEqual(await client.readAll(target), acknowledged);
      reader.verify(acknowledged);
    },
  };
}
