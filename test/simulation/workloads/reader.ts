// A read_committed consumer that runs during the faults.
import assert from 'node:assert/strict';
import type { FetchedRecord } from '../../crash/record-batches.ts';
import { KafkaClient, type TopicPartition } from '../kafka-client.ts';
import type { World } from '../world.ts';

export function createReader(world: World, source: TopicPartition) {
  const client = new KafkaClient(world);
  const seen: FetchedRecord[] = [];
  let position = 0;
  let latest = { offset: 0, leaderEpoch: 0 };
  return {
    async poll(): Promise<void> {
      const end = await client.listOffset(source, 'latest');
      // Like the Java client, ignore a leader that is older than one seen before.
      if (end.leaderEpoch < latest.leaderEpoch) return;
      assert(end.offset >= latest.offset, `the end offset moved back from ${latest.offset} to ${end.offset}`);
      latest = end;
      const fetched = await client.fetch(source, position, {
        maxWaitMs: 100,
        minBytes: 1,
        currentLeaderEpoch: end.leaderEpoch,
      });
      seen.push(...fetched.records);
      position = fetched.nextOffset;
    },
    /** The records that were read must be exactly the final log up to the reader's position. */
    verify(records: readonly FetchedRecord[]): void {
      assert.deepEqual(
        seen,
        records.filter(({ offset }) => offset < position),
      );
    },
  };
}
