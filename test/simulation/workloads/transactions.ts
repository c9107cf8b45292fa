// Transactions over two partitions and a group offset: each ends the same way everywhere, and none is left open.
import assert from 'node:assert/strict';
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { KafkaClient } from '../kafka-client.ts';
import { createReader } from './reader.ts';
import { TransactionalProducer } from './transactional-producer.ts';
import type { Workload } from './workload.ts';

export const transactions: Workload = async (world) => {
  const { random } = world;
  const client = new KafkaClient(world);
  const targets = await client.createTopic('ledger', 2);
  const first = targets[0]!;
  const producer = await new TransactionalProducer(world, 'transfers', random.chance(0.5)).init();
  const reader = createReader(world, first);
  const committed: string[] = [];
  let committedOffset = -1;

  /** Aborts while a batch is still on its way, so that the marker races with the verification. */
  async function abortEarly(value: string): Promise<void> {
    const target = random.pick(targets);
    const request = producer.nextRequest(target, { value });
    const leader = await producer.client.locate(target);
    world.clock.setTimer(
      random.between(0, 4),
      () => void client.send(leader, api.produce, producer.produceVersion, request),
    );
    await world.clock.sleep(2);
    await producer.end(false);
    await producer.init();
  }

  /** Yields between requests, so that faults strike at every stage. */
  async function* runTransactions(): AsyncGenerator<void> {
    for (let number = 0; ; number++) {
      const value = `${number}`;
      const ending = random.pick(['commit', 'commit', 'commit', 'abort', 'abort-early', 'restart']);
      const hasOffset = random.chance(0.5);
      await producer.add(targets);
      if (ending === 'abort-early') {
        yield await abortEarly(value);
        continue;
      }
      await Promise.all(targets.map((target) => producer.send(target, { value })));
      if (hasOffset) await producer.commitOffset(first, number);
      yield;
      await (ending === 'restart' ? producer.init() : producer.end(ending === 'commit'));
      if (ending === 'commit') committed.push(value);
      if (ending === 'commit' && hasOffset) committedOffset = number;
      if (random.chance(0.7)) yield;
    }
  }

  const steps = runTransactions();
  return {
    clients: [async () => void (await steps.next()), reader.poll],
    async verify() {
      await producer.init();
      for (const target of targets) {
        const records = await client.readAll(target);
        assert.deepEqual(
          records.map(({ value }) => value),
          committed,
        );
        if (target === first) reader.verify(records);
      }
      const stored = await client.retry('OffsetFetch', producer.group, (nodeId) =>
        client.fetchOffset(nodeId, producer.id, first),
      );
      assert.equal(stored.committedOffset, committedOffset);
    },
  };
};
