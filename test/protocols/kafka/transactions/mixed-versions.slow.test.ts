// A producer that switches between transaction versions 1 and 2 still gets exactly-once results.
import * as fc from 'fast-check';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { committedRecords, decodeBatches } from '../../../crash/record-batches.ts';
import { openKafka, type TestKafka } from '../kafka-fixture.ts';
import { api, fetchOf } from '../kafka-requests.ts';
import { clientOn, TransactionalClient } from './transaction-client.ts';

const PARTITIONS = [0, 1];

let kafka: TestKafka;
let topics = 0;
beforeAll(async () => {
  kafka = await openKafka({});
});
afterAll(() => kafka.close());

const transactions = fc.array(
  fc.record({
    batches: fc.array(
      fc.record({
        partition: fc.constantFrom(...PARTITIONS),
        /** AddPartitionsToTxn is required before Produce v12 and optional from then on. */
        produce: fc.constantFrom(9, 11, 12),
        add: fc.constantFrom(0, 3, undefined),
      }),
      { minLength: 1, maxLength: 4 },
    ),
    outcome: fc.constantFrom('commit' as const, 'abort' as const),
    endVersion: fc.constantFrom(3, 4, 5),
    isAskedAgain: fc.boolean(),
    isBegunAnew: fc.constantFrom(false, false, false, true),
  }),
  { minLength: 1, maxLength: 12 },
);

/** Retries on CONCURRENT_TRANSACTIONS. */
async function withRetry(send: () => Promise<string>): Promise<string> {
  for (;;) {
    const returned = await send();
    if (returned !== 'CONCURRENT_TRANSACTIONS') return returned;
  }
}

async function committedCount(
  client: TransactionalClient,
  topic: string,
  partition: number,
): Promise<number> {
  let count = 0;
  for (let offset = 0; ;) {
    const request = fetchOf(topic, offset, { partition, isolationLevel: 1 });
    const response = await client.socket.request(api.fetch, 11, request);
    const { lastStableOffset, highWatermark, records, abortedTransactions } =
      response.responses[0]!.partitions[0]!;
    expect(lastStableOffset).toBe(highWatermark);
    const batches = decodeBatches(records ?? Buffer.alloc(0));
    count += committedRecords(batches, abortedTransactions ?? [], offset).length;
    const last = batches.at(-1);
    if (last === undefined) return count;
    offset = last.nextOffset;
  }
}

test('one transactional id can mix v1 and v2 requests', { timeout: 120_000 }, async () => {
  const { socket } = await clientOn(kafka);
  await fc.assert(
    fc.asyncProperty(transactions, async (program) => {
      const topic = `mixed-${topics++}`;
      await kafka.createTopic(topic, {}, PARTITIONS.length);
      const client = new TransactionalClient(socket, topic);
      expect(await client.init()).toBe('epoch 0');
      const expected = PARTITIONS.map(() => 0);
      let sequences = PARTITIONS.map(() => 0);
      for (const {
        batches,
        outcome,
        endVersion,
        isAskedAgain: isRetried,
        isBegunAnew: isReinitialized,
      } of program) {
        const before = client.copy();
        if (isReinitialized) expect(await client.init({ expected: true })).toMatch(/^epoch/);
        if (client.producerEpoch !== before.producerEpoch) sequences = PARTITIONS.map(() => 0);
        const requested = client.copy();
        const { producerEpoch } = requested;
        for (const { partition, produce, add } of batches) {
          const addVersion = produce < 12 ? (add ?? 3) : add;
          if (addVersion !== undefined)
            expect(await withRetry(() => client.add(topic, [partition], addVersion))).toBe('NONE');
          const sequence = sequences[partition]!++;
          expect(await withRetry(() => client.produce(topic, sequence, produce, partition))).toBe('NONE');
        }
        const done = endVersion < 5 ? /^NONE$/ : /^epoch/;
        expect(await withRetry(() => client.end(outcome, endVersion))).toMatch(done);
        if (isRetried) expect(await withRetry(() => requested.end(outcome, endVersion))).toMatch(done);
        if (client.producerEpoch !== producerEpoch) sequences = PARTITIONS.map(() => 0);
        if (outcome === 'commit') for (const { partition } of batches) expected[partition]! += 1;
      }
      await client.completed();
      for (const partition of PARTITIONS)
        expect(await committedCount(client, topic, partition)).toBe(expected[partition]);
    }),
    { numRuns: 12 },
  );
});
