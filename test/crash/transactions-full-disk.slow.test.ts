// The disk fills up or fails between a commit decision and its markers. The commit must still complete.
import { expect, it } from 'vitest';
import { errorName } from '../../protocols/kafka/error-codes.ts';
import { type Fault, seededRandom } from '../helpers/faulty-file-system.ts';
import { turns } from '../helpers/turns.ts';
import { api, fetchOf } from '../protocols/kafka/kafka-requests.ts';
import { rawBatch, simpleRecord } from '../protocols/kafka/records/raw-batch.ts';
import { committedRecords, decodeBatches } from './record-batches.ts';
import { TransactionWorld } from './transaction-world.ts';

const ID = 'id';
const GROUP = 'group';

class Scenario {
  readonly world = new TransactionWorld(seededRandom(1), 1);
  producerId = -1;
  producerEpoch = -1;

  /** Opens a transaction with one record and one offset commit. */
  async begin(): Promise<void> {
    await this.world.open();
    const config = { 'retention.ms': '-1' };
    await this.world.process.hub.topics.create({
      name: 'plain',
      partitions: 1,
      replicationFactor: -1,
      config,
    });
    const request = { transactionalId: ID, transactionTimeoutMs: 60_000, producerId: -1, producerEpoch: -1 };
    const response = await this.world.request(api.initProducerId, 5, request);
    Object.assign(this, { producerId: response.producerId, producerEpoch: response.producerEpoch });
    const records = rawBatch([simpleRecord(0, null, Buffer.from('kept'))], {
      attributes: 0x10,
      producerId: BigInt(this.producerId),
      baseSequence: 0,
      producerEpoch: this.producerEpoch,
    });
    await this.world.request(api.produce, 12, {
      transactionalId: ID,
      acks: -1,
      timeoutMs: 10_000,
      topicData: [{ name: 'plain', partitionData: [{ index: 0, records }] }],
    });
    const { producerId, producerEpoch } = this;
    await this.world.request(api.txnOffsetCommit, 5, {
      transactionalId: ID,
      groupId: GROUP,
      producerId,
      producerEpoch,
      generationIdOrMemberEpoch: -1,
      memberId: '',
      topics: [
        { name: 'plain', partitions: [{ partitionIndex: 0, committedOffset: 7, committedMetadata: '' }] },
      ],
    });
  }

  async commit(): Promise<string> {
    const { producerId, producerEpoch } = this;
    const request = { transactionalId: ID, producerId, producerEpoch, committed: true };
    return errorName((await this.world.request(api.endTxn, 5, request)).errorCode);
  }

  get state(): string | undefined {
    return this.world.process.kafka.transactions.store.get(ID)?.transaction?.state;
  }

  async readCommitted() {
    const response = await this.world.request(api.fetch, 11, fetchOf('plain', 0, { isolationLevel: 1 }));
    const { records, lastStableOffset, highWatermark, abortedTransactions } =
      response.responses[0]!.partitions[0]!;
    const batches = decodeBatches(records ?? Buffer.alloc(0));
    const offsets = await this.world.request(api.offsetFetch, 8, {
      groups: [{ groupId: GROUP, topics: [{ name: 'plain', partitionIndexes: [0] }] }],
      requireStable: true,
    });
    const { errorCode, committedOffset } = offsets.groups[0]!.topics[0]!.partitions[0]!;
    return {
      texts: committedRecords(batches, abortedTransactions ?? [], 0).map(({ value }) => value),
      isStable: lastStableOffset === highWatermark,
      offset: errorCode === 0 ? committedOffset : errorName(errorCode),
    };
  }
}

const RECORDS = /topics\/plain\/.*\.log$/;
const OFFSETS = /topics\/__consumer_offsets\/.*\.log$/;
const DONE = { texts: ['kept'], isStable: true, offset: 7 };

/** Sends the marker to its segment, where the test's own fault is armed. */
const JOURNAL_FAULT = { kind: 'open-fails', code: 'ENOSPC', files: /\.journal$/ } as const;

it.each<[string, Fault]>([
  ['records', { kind: 'write-fails', code: 'ENOSPC', afterBytes: 10, files: RECORDS }],
  ['offsets', { kind: 'write-fails', code: 'ENOSPC', afterBytes: 10, files: OFFSETS }],
  ['records that fail to flush', { kind: 'datasync-fails', files: RECORDS }],
  ['offsets that fail to flush', { kind: 'datasync-fails', files: OFFSETS }],
])('retries the marker for %s after a disk fault', async (_title, fault) => {
  const scenario = new Scenario();
  await scenario.begin();
  scenario.world.arm(JOURNAL_FAULT, fault);
  expect(await scenario.commit()).toBe('NONE');
  await turns(200);
  expect(scenario.state).toBe('prepare-commit');
  expect(scenario.world.process.kafka.transactions.markers.pending).toBe(1);
  await scenario.world.until(
    () => {
      // Fire the timers that reopen the log and retry the marker.
      scenario.world.clock.jump(1_000);
      return scenario.state === 'complete-commit';
    },
    () => `complete-commit (state is ${scenario.state})`,
  );
  expect(await scenario.readCommitted()).toEqual(DONE);
  await scenario.world.close();
});

it.each<[string, Fault]>([
  ['records', { kind: 'datasync-fails', files: RECORDS }],
  ['offsets', { kind: 'datasync-fails', files: OFFSETS }],
])('writes the marker for %s on restart after a failed fdatasync', async (_title, fault) => {
  const scenario = new Scenario();
  await scenario.begin();
  scenario.world.arm(JOURNAL_FAULT, fault);
  expect(await scenario.commit()).toBe('NONE');
  await turns(200);
  expect(scenario.state).toBe('prepare-commit');
  scenario.world.end('nothing');
  await scenario.world.open();
  await scenario.world.until(
    () => scenario.state === 'complete-commit',
    () => `complete-commit (state is ${scenario.state})`,
  );
  expect(await scenario.readCommitted()).toEqual(DONE);
  await scenario.world.close();
});
