// Model-based transaction test. A program runs idempotent and transactional producers (protocol versions 1 and 2)
// against a hub that crashes at random points. Whenever the hub is idle, the model is compared with both isolation
// levels, an MQTT subscriber, group offsets and the coordinator. Operations interrupted by a crash must be atomic.
import { errorName } from '../../protocols/kafka/error-codes.ts';
import type { Partition as HubPartition } from '../../protocols/port/index.ts';
import {
  type CrashMode,
  type Fault,
  type RandomSource,
  seededRandom,
} from '../helpers/faulty-file-system.ts';
import { turns } from '../helpers/turns.ts';
import { api, fetchOf } from '../protocols/kafka/kafka-requests.ts';
import { rawBatch, simpleRecord } from '../protocols/kafka/records/raw-batch.ts';
import type { FakeClient } from '../protocols/mqtt/delivery/dispatch/delivery-fixture.ts';
import { committedRecords, decodeBatches, type FetchedRecord } from './record-batches.ts';
import { check } from './tracked-log.ts';
import {
  type ModelRecord,
  Partition,
  type Producer,
  Transaction,
  TransactionalId,
} from './transaction-model.ts';
import { subscribeToAll } from './transaction-subscriber.ts';
import { ABORT_CHECK_MS, ID_EXPIRATION_MS, TransactionWorld } from './transaction-world.ts';

/** Event counts, used to check that the programs reach every scenario. */
export type EventCounts = Map<string, number>;

const GROUP = 'group';
const IDS = ['one', 'two', 'three'];
/** The topic-partition for which each transactional ID commits offsets. */
const OFFSET_PARTITIONS = [
  { topic: 'plain', partition: 0 },
  { topic: 'plain', partition: 1 },
  { topic: 'compacted', partition: 0 },
];
const RETENTION_MS = 25_000;
/** Highest producer epoch returned to a client. */
const LAST_CLIENT_EPOCH = 32_766;
/** Maximum number of steps per program. */
const STEPS_MAX = Number(process.env['POLYLOG_TRANSACTION_STEPS'] ?? 7);

/** Optional features. Most programs enable only a few, to keep the run time short. */
interface Traits {
  readonly statePartitions: 1 | 2;
  /** A topic is deleted and recreated. */
  readonly deletes: boolean;
  /** Time-based retention is enabled. */
  readonly retains: boolean;
  /** Records are acknowledged before they are flushed. */
  readonly defersFlush: boolean;
  /** Producer epochs start near the maximum. */
  readonly nearMaxEpoch: boolean;
}

/** Errors that a disk fault can cause. They leave the request's outcome in doubt. */
const FAULT =
  /STORAGE_ERROR|NOT_AVAILABLE|NOT_LEADER|NOT_ENOUGH_REPLICAS|TIMED_OUT|NOT_COORDINATOR|CONCURRENT_TRANSACTIONS/;

class DiskFault extends Error {}

/** Runs one program. Errors include the seed and a trace of the steps. */
export async function runTransactionProgram(
  seed: number,
  eventCounts: EventCounts = new Map(),
): Promise<void> {
  const program = new Program(seed, eventCounts);
  try {
    await program.run();
  } catch (error) {
    const detail = error instanceof Error ? error.stack : error;
    throw new Error(`seed ${seed}: ${detail}\n${program.trace.join('\n')}`, { cause: error });
  }
}

interface Task {
  readonly label: string;
  isDone: boolean;
  error: unknown;
}

interface TransactionDescription {
  readonly state: string;
  readonly producerId: number;
  readonly epoch: number;
  readonly topicPartitions: readonly string[];
}

class Program {
  readonly trace: string[] = [];
  readonly #random: RandomSource;
  readonly #world: TransactionWorld;
  readonly #eventCounts: EventCounts;
  readonly #traits: Traits;
  readonly #partitions: Partition[];
  /** Current ID of the topic that is deleted and recreated. */
  #doomedId: string | undefined;
  /** A disk fault has been injected. */
  #isFaulty = false;
  readonly #ids = IDS.map((id) => new TransactionalId(id));
  readonly #idempotent: Producer[] = [];
  #tasks: Task[] = [];
  #subscriber: FakeClient | undefined;
  #isCompacted = false;
  #recordCount = 0;

  constructor(seed: number, eventCounts: EventCounts) {
    this.#random = seededRandom(seed);
    this.#traits = {
      statePartitions: this.#oneIn(3) ? 2 : 1,
      deletes: this.#oneIn(3),
      retains: this.#oneIn(4),
      defersFlush: this.#oneIn(4),
      nearMaxEpoch: this.#oneIn(3),
    };
    const plain = this.#traits.defersFlush ? 'deferred-flush' : 'plain';
    this.#partitions = [
      new Partition('plain', 0, plain),
      new Partition('plain', 1, plain),
      new Partition('compacted', 0, 'compacted'),
      ...(this.#traits.deletes ? [new Partition('doomed', 0, 'plain')] : []),
    ];
    this.#world = new TransactionWorld(this.#random, this.#traits.statePartitions);
    this.#eventCounts = eventCounts;
  }

  async run(): Promise<void> {
    await this.#open();
    await this.#createTopics();
    if (this.#traits.nearMaxEpoch)
      for (const id of this.#ids) if (this.#oneIn(2)) await this.#nearLastEpoch(id);
    this.#subscribe();
    for (let steps = 3 + this.#randomInt(STEPS_MAX - 2); steps > 0; steps--) await this.#step();
    await this.#restart();
    await this.#endAll();
    await this.#world.close();
  }

  async #createTopics(): Promise<void> {
    const config = { 'segment.bytes': '1024', 'retention.ms': '-1' };
    const compact = {
      'cleanup.policy': 'compact',
      'min.cleanable.dirty.ratio': '0',
      'delete.retention.ms': '0',
      'min.compaction.lag.ms': '0',
    };
    const { topics } = this.#world.process.hub;
    const plain = {
      ...(this.#traits.retains ? { 'retention.ms': `${RETENTION_MS}` } : {}),
      ...(this.#traits.defersFlush ? { 'flush.messages': '6' } : {}),
    };
    await topics.create({
      name: 'plain',
      partitions: 2,
      replicationFactor: -1,
      config: { ...config, ...plain },
    });
    const created = await topics.create({
      name: 'compacted',
      partitions: 1,
      replicationFactor: -1,
      config: { ...config, ...compact },
    });
    check(!('error' in created), () => JSON.stringify(created));
    if (this.#traits.deletes) await this.#makeDoomed();
  }

  async #makeDoomed(): Promise<void> {
    const config = { 'segment.bytes': '1024', 'retention.ms': '-1' };
    const { topics } = this.#world.process.hub;
    const created = await topics.create({ name: 'doomed', partitions: 1, replicationFactor: -1, config });
    if ('error' in created) throw new Error(`doomed: ${created.message}`);
    this.#doomedId = created.topicId;
  }

  /** Seeds the coordinator with a nearly exhausted producer epoch. */
  async #nearLastEpoch(id: TransactionalId): Promise<void> {
    const { hub, kafka } = this.#world.process;
    const { store } = kafka.transactions;
    const producerId = await hub.cluster.allocateProducerId();
    const producerEpoch = LAST_CLIENT_EPOCH - this.#randomInt(5);
    this.#addTrace(`${id.id}: begins at epoch ${producerEpoch}`);
    const code = await store.write(store.create(id.id), {
      transactionalId: id.id,
      state: 'empty',
      producerId,
      producerEpoch,
      lastProducerEpoch: -1,
      previousProducerId: -1,
      nextProducerId: -1,
      timeoutMs: 15_000,
      clientVersion: 0,
      partitions: new Map(),
      groups: new Set(),
      startedAtMs: -1,
      updatedAtMs: this.#world.clock.now(),
    });
    check(code === 0, () => `${id.id}: state write failed with ${errorName(code)}`);
    this.#setIdentity(id, producerId, producerEpoch);
  }

  // ------------------------------------------------------------------------------------------------ steps

  async #step(): Promise<void> {
    const choice = this.#randomInt(100);
    if (choice < 47) return this.#work();
    if (choice < 52) return this.#endAndCrash();
    if (choice < 60) return this.#injectFaults();
    if (choice < 69) return this.#advance(ABORT_CHECK_MS + this.#randomInt(3) * 10_000);
    if (choice < 72) return this.#advance(ID_EXPIRATION_MS + 3_600_000);
    if (choice < 76) return this.#verify();
    if (choice < 81) return this.#deleteRecords();
    if (choice < 88) return this.#traits.deletes && this.#oneIn(2) ? this.#deleteTopic() : this.#maintain();
    if (choice < 92) return this.#restart();
    this.#addTrace('crash while idle');
    await this.#crash();
  }

  /** Runs several producers concurrently, until they finish or the hub crashes. */
  async #work(): Promise<void> {
    for (const id of this.#ids) if (this.#oneIn(2)) this.#start(() => this.#act(id));
    if (this.#oneIn(3)) this.#start(() => this.#produceIdempotent());
    if (!this.#traits.retains && this.#oneIn(8))
      this.#start(() => this.#world.process.store.maintain(), 'maintenance');
    if (!this.#oneIn(5)) return this.#waitUntilIdle();
    await turns(this.#randomInt(25));
    await this.#crash();
  }

  /** Crashes around the window between the commit or abort decision and its markers. */
  async #endAndCrash(): Promise<void> {
    await this.#waitUntilIdle();
    for (const id of this.#ids) {
      const { owner, transaction } = id;
      this.#start(async () => {
        if (owner === undefined) await this.#initialize(id);
        if (transaction?.state !== 'open') await this.#produce(id, id.owner!);
        await this.#end(id, id.owner!, this.#oneIn(3) ? 'abort' : 'commit');
      });
    }
    await turns(this.#randomInt(this.#oneIn(2) ? 16 : 80));
    await this.#crash();
  }

  /** Injects disk faults under concurrent producers, then simulates a power failure. */
  async #injectFaults(): Promise<void> {
    await this.#waitUntilIdle();
    const faults = Array.from({ length: 1 + this.#randomInt(2) }, () => this.#randomFault());
    this.#addTrace(`faults: ${faults.map(({ kind, after }) => `${kind} after ${after}`)}`);
    this.#isFaulty = true;
    this.#world.arm(...faults);
    for (const id of this.#ids) if (this.#oneIn(2)) this.#start(() => this.#act(id));
    if (this.#oneIn(2)) this.#start(() => this.#produceIdempotent());
    await turns(10 + this.#randomInt(60));
    this.#count('disk faults');
    // A kill is not enough, because the page cache would keep the unsynced data.
    await this.#crash(this.#pick(['nothing', 'everything', 'anything'] as const));
  }

  #randomFault(): Fault {
    const after = this.#randomInt(8);
    const code = this.#pick(['EIO', 'ENOSPC']);
    return this.#pick<Fault>([
      { kind: 'write-fails', code, afterBytes: this.#randomInt(300), after },
      { kind: 'datasync-fails', after },
      { kind: 'open-fails', code, after: this.#randomInt(2) },
      { kind: 'rename-fails', files: /\.(json|snapshot)$/, after: this.#randomInt(2) },
    ]);
  }

  /** Returns the error's name, or throws DiskFault if an injected fault may have caused it. */
  #statusOf(code: number): string {
    const status = errorName(code);
    if (this.#isFaulty && FAULT.test(status)) throw new DiskFault(status);
    return status;
  }

  /** Runs a few random operations in sequence for one transactional ID. */
  async #act(id: TransactionalId): Promise<void> {
    for (let actions = 1 + this.#randomInt(3); actions > 0; actions--) {
      const choice = this.#randomInt(100);
      if (id.owner === undefined || choice < 8) await this.#initialize(id);
      else if (choice < 14 && id.fenced.length > 0) await this.#actFenced(id, this.#pick(id.fenced));
      else if (choice < 55) await this.#produce(id, id.owner);
      else if (choice < 68) await this.#commitOffset(id, id.owner);
      else if (choice < 72) await this.#commitPlainOffset(id);
      else if (choice < 76) await this.#produceWithoutAdding(id, id.owner);
      else await this.#end(id, id.owner, this.#oneIn(3) ? 'abort' : 'commit');
    }
  }

  async #initialize(id: TransactionalId): Promise<void> {
    const { owner } = id;
    const resumes = owner !== undefined && this.#oneIn(3);
    const timeoutMs = this.#pick([15_000, 60_000]);
    const kind = this.#oneIn(2) ? 1 : 2;
    this.#addTrace(`${id.id}: init${resumes ? ' again' : ''}, version ${kind}`);
    id.inFlight = 'init';
    for (;;) {
      const { producerId, epoch } = resumes ? owner : { producerId: -1, epoch: -1 };
      const response = await this.#world.request(api.initProducerId, 5, {
        transactionalId: id.id,
        transactionTimeoutMs: timeoutMs,
        producerId,
        producerEpoch: epoch,
      });
      const status = this.#statusOf(response.errorCode);
      if (status === 'CONCURRENT_TRANSACTIONS') {
        check(
          id.transaction !== undefined,
          () => `${id.id}: CONCURRENT_TRANSACTIONS without an open transaction`,
        );
        this.#count('aborted by init');
        continue;
      }
      check(status === 'NONE', () => `${id.id}: InitProducerId returned ${status}`);
      const isBumped =
        id.producerId < 0 || response.producerId !== id.producerId || response.producerEpoch > id.epoch;
      check(isBumped, () => `${id.id}: epoch ${response.producerEpoch} after ${id.epoch}`);
      this.#ended(id, 'abort');
      if (id.owner !== undefined) this.#fence(id, id.owner);
      this.#setIdentity(id, response.producerId, response.producerEpoch);
      id.owner = {
        id: id.id,
        kind,
        timeoutMs,
        producerId: response.producerId,
        epoch: response.producerEpoch,
        sequences: new Map(),
        unacknowledged: new Map(),
      };
      id.inFlight = undefined;
      return;
    }
  }

  async #produce(id: TransactionalId, producer: Producer): Promise<void> {
    const partitions = this.#somePartitions();
    id.inFlight = 'other';
    const transaction = this.#transactionOf(id, producer);
    if (producer.kind === 1) {
      const missing = partitions.filter(
        ({ topicPartition }) => !transaction.topicPartitions.has(topicPartition),
      );
      for (const partition of missing) {
        const status = await this.#add(producer, partition);
        check(status === 'NONE', () => `${id.id}: AddPartitionsToTxn returned ${status}`);
        transaction.state = 'open';
        transaction.topicPartitions.add(partition.topicPartition);
      }
    }
    await this.#send(producer, partitions, transaction);
    transaction.state = 'open';
    for (const { topicPartition } of partitions) transaction.topicPartitions.add(topicPartition);
    id.inFlight = undefined;
  }

  /** Retries each partition's unacknowledged batch or sends a new one, then updates the model. */
  async #send(
    producer: Producer,
    partitions: readonly Partition[],
    transaction: Transaction | undefined,
  ): Promise<void> {
    const sent = partitions.map((partition) => {
      const retry = producer.unacknowledged.get(partition.topicPartition);
      const records = retry ?? this.#newRecords(partition, transaction, producer);
      producer.unacknowledged.set(partition.topicPartition, records);
      return { partition, records };
    });
    const names = sent.map(
      ({ partition: { topicPartition }, records }) => `${topicPartition} ${records.map(({ text }) => text)}`,
    );
    this.#addTrace(`${producer.id ?? 'idempotent'}, epoch ${producer.epoch}: produce ${names.join('; ')}`);
    const codes = await this.#produceTo(producer, sent);
    for (const [index, { partition, records }] of sent.entries()) {
      const { status, baseOffset } = codes[index]!;
      check(
        status === 'NONE',
        () => `${producer.id}: Produce to ${partition.topicPartition} returned ${status}`,
      );
      this.#onAcknowledged(producer, partition, records, baseOffset);
    }
  }

  #onAcknowledged(
    producer: Producer,
    { topicPartition }: Partition,
    records: readonly ModelRecord[],
    baseOffset: number,
  ): void {
    for (const [delta, record] of records.entries()) {
      const offset = baseOffset + delta;
      const isSame = record.state === 'in-doubt' || record.offset === offset;
      check(isSame, () => `${record.text} is stored at ${record.offset} but was acknowledged at ${offset}`);
      record.state = 'stored';
      record.offset = offset;
    }
    producer.sequences.set(topicPartition, (producer.sequences.get(topicPartition) ?? 0) + records.length);
    producer.unacknowledged.delete(topicPartition);
  }

  async #produceTo(
    producer: Producer,
    sent: readonly { readonly partition: Partition; readonly records: readonly ModelRecord[] }[],
  ): Promise<readonly { readonly status: string; readonly baseOffset: number }[]> {
    const topics = [...new Set(sent.map(({ partition }) => partition.topic))];
    const response = await this.#world.request(api.produce, producer.kind === 1 ? 11 : 12, {
      transactionalId: producer.id ?? null,
      acks: -1,
      timeoutMs: 10_000,
      topicData: topics.map((name) => ({
        name,
        partitionData: sent
          .filter(({ partition }) => partition.topic === name)
          .map(({ partition: { partition: index, topicPartition }, records }) => ({
            index,
            records: this.#batchOf(producer, topicPartition, records),
          })),
      })),
    });
    return sent.map(({ partition }) => {
      const topicResponse = response.responses.find(({ name }) => name === partition.topic);
      const found = topicResponse?.partitionResponses.find(({ index }) => index === partition.partition);
      return { status: this.#statusOf(found?.errorCode ?? -1), baseOffset: found?.baseOffset ?? -1 };
    });
  }

  #batchOf(producer: Producer, topicPartition: string, records: readonly ModelRecord[]): Buffer {
    const encoded = records.map(({ text }, index) =>
      simpleRecord(index, Buffer.from(text), Buffer.from(text)),
    );
    return rawBatch(encoded, {
      attributes: producer.id === undefined ? 0 : 0x10,
      producerId: BigInt(producer.producerId),
      producerEpoch: producer.epoch,

      baseSequence: producer.sequences.get(topicPartition) ?? 0,
      baseTimestamp: BigInt(this.#world.clock.now()),
    });
  }

  async #add({ id, producerId, epoch }: Producer, { topic, partition }: Partition): Promise<string> {
    this.#addTrace(`${id}, epoch ${epoch}: add ${topic}-${partition}`);
    const response = await this.#world.request(api.addPartitionsToTxn, 3, {
      v3AndBelowTransactionalId: id ?? '',
      v3AndBelowProducerId: producerId,
      v3AndBelowProducerEpoch: epoch,
      v3AndBelowTopics: [{ name: topic, partitions: [partition] }],
    });
    return this.#statusOf(response.resultsByTopicV3AndBelow[0]!.resultsByPartition[0]!.partitionErrorCode);
  }

  async #commitOffset(id: TransactionalId, producer: Producer): Promise<void> {
    const offset = ++this.#recordCount;
    const { producerId, epoch: producerEpoch, kind } = producer;
    this.#addTrace(`${id.id}, epoch ${producerEpoch}: commit offset ${offset} in the transaction`);
    id.inFlight = 'other';
    const transaction = this.#transactionOf(id, producer);
    const before = transaction.pending ?? [null];
    const identity = { transactionalId: id.id, producerId, producerEpoch, groupId: GROUP };
    if (kind === 1) {
      const { errorCode } = await this.#world.request(api.addOffsetsToTxn, 3, identity);
      check(
        this.#statusOf(errorCode) === 'NONE',
        () => `${id.id}: AddOffsetsToTxn returned ${errorName(errorCode)}`,
      );
      transaction.state = 'open';
    }
    transaction.pending = [...before, offset];
    const response = await this.#world.request(api.txnOffsetCommit, kind === 1 ? 3 : 5, {
      ...identity,
      generationIdOrMemberEpoch: -1,
      memberId: '',
      topics: [this.#offsetCommitTopic(id, offset)],
    });
    const status = this.#statusOf(response.topics[0]!.partitions[0]!.errorCode);
    check(status === 'NONE', () => `${id.id}: TxnOffsetCommit returned ${status}`);
    transaction.state = 'open';
    transaction.pending = [offset];
    id.inFlight = undefined;
  }

  /** Commits an offset outside any transaction. */
  async #commitPlainOffset(id: TransactionalId): Promise<void> {
    // The model does not order plain commits against pending transactional ones; real clients do not mix them.
    if (id.transaction?.pending !== undefined) return;
    const offset = ++this.#recordCount;
    this.#addTrace(`${id.id}: commit offset ${offset}`);
    id.offsets = [...id.offsets, offset];
    const response = await this.#world.request(api.offsetCommit, 8, {
      groupId: GROUP,
      generationIdOrMemberEpoch: -1,
      memberId: '',
      topics: [this.#offsetCommitTopic(id, offset)],
    });
    const status = this.#statusOf(response.topics[0]!.partitions[0]!.errorCode);
    check(status === 'NONE', () => `${id.id}: OffsetCommit returned ${status}`);
    id.offsets = [offset];
  }

  #offsetCommitTopic(id: TransactionalId, committedOffset: number) {
    const { topic, partition } = OFFSET_PARTITIONS[this.#ids.indexOf(id)]!;
    const committed = { partitionIndex: partition, committedOffset, committedMetadata: id.id };
    return { name: topic, partitions: [committed] };
  }

  async #end(id: TransactionalId, producer: Producer, outcome: 'commit' | 'abort'): Promise<void> {
    const isOpen = id.transaction?.state === 'open';
    // A producer resolves its outstanding batches before it ends a transaction.
    for (const topicPartition of [...producer.unacknowledged.keys()])
      this.#abandonBatch(producer, topicPartition);
    this.#addTrace(`${id.id}, epoch ${producer.epoch}: ${outcome}`);
    id.inFlight = outcome;
    const { status, producerId, epoch } = await this.#sendEndTxn(producer, outcome);
    // In version 2, a retried EndTxn must get the same response.
    if (status === 'NONE' && producer.kind === 2 && this.#oneIn(6)) {
      const retry = await this.#sendEndTxn(producer, outcome);
      const isSame = retry.status === status && retry.producerId === producerId && retry.epoch === epoch;
      check(isSame, () => `${id.id}: retried ${outcome} returned ${JSON.stringify(retry)}`);
      this.#count('retried');
    }
    const mayEnd = isOpen || (producer.kind === 2 && outcome === 'abort');
    // In version 1, an EndTxn without an open transaction is indistinguishable from a retry.
    if (mayEnd || producer.kind === 2)
      check((status === 'NONE') === mayEnd, () => `${id.id}: ${outcome} returned ${status}`);
    id.inFlight = undefined;
    if (status !== 'NONE' || !mayEnd) return;
    this.#ended(id, outcome);
    this.#count(outcome);
    if (producer.kind === 1) return;
    const isBumped = producerId !== producer.producerId || epoch > producer.epoch;
    check(isBumped, () => `${id.id}: epoch ${epoch} is not greater than ${producer.epoch}`);
    this.#bumpEpoch(id, producer, producerId, epoch);
  }

  #bumpEpoch(id: TransactionalId, producer: Producer, producerId: number, epoch: number): void {
    id.fenced.push({ ...producer, sequences: new Map(), unacknowledged: new Map() });
    this.#setIdentity(id, producerId, epoch);
    Object.assign(producer, { producerId, epoch });
    producer.sequences.clear();
    producer.unacknowledged.clear();
  }

  async #sendEndTxn(producer: Producer, outcome: 'commit' | 'abort') {
    const { id, producerId, epoch: producerEpoch, kind } = producer;
    const response = await this.#world.request(api.endTxn, kind === 1 ? 3 : 5, {
      transactionalId: id ?? '',
      producerId,
      producerEpoch,
      committed: outcome === 'commit',
    });
    const { errorCode, producerId: nextId, producerEpoch: epoch } = response;
    return { status: this.#statusOf(errorCode), producerId: nextId, epoch };
  }

  /** Checks that requests from a fenced producer are rejected. */
  async #actFenced(id: TransactionalId, producer: Producer): Promise<void> {
    const [partition] = this.#somePartitions();
    const isLastEpoch =
      producer.producerId === id.producerId
        ? producer.epoch + 1 === id.epoch
        : id.epoch === 0 && producer.epoch >= LAST_CLIENT_EPOCH;
    if (producer.kind === 1) {
      const status = await this.#add(producer, partition!);
      check(/FENCED|MAPPING/.test(status), () => `${id.id}: fenced AddPartitionsToTxn returned ${status}`);
    }
    // In version 2, an EndTxn with the previous epoch is treated as a retry.
    if (!isLastEpoch || producer.kind === 1) {
      const { status } = await this.#sendEndTxn(producer, 'commit');
      check(/FENCED|MAPPING/.test(status), () => `${id.id}: fenced EndTxn returned ${status}`);
    }
    await this.#expectRejected(
      producer,
      partition!,
      /PRODUCER_EPOCH|FENCED|MAPPING|OUT_OF_ORDER|TXN_STATE|ABORTABLE/,
    );
    this.#count('fenced');
  }

  /** In version 1, a produce to a partition that was not added to the transaction must be rejected. */
  async #produceWithoutAdding(id: TransactionalId, producer: Producer): Promise<void> {
    const partition = this.#pick(this.#partitions);
    if (producer.kind === 2 || id.transaction?.topicPartitions.has(partition.topicPartition) === true) return;
    await this.#expectRejected(producer, partition, /TXN_STATE|ABORTABLE/);
  }

  async #expectRejected(producer: Producer, partition: Partition, codes: RegExp): Promise<void> {
    const record = this.#newRecords(partition, undefined, undefined)[0]!;
    record.state = 'absent';
    this.#addTrace(
      `${producer.id}, epoch ${producer.epoch}: try ${record.text} in ${partition.topicPartition}`,
    );
    const [response] = await this.#produceTo(producer, [{ partition, records: [record] }]);
    check(
      codes.test(response!.status),
      () => `${producer.id}: Produce of ${record.text} returned ${response!.status}`,
    );
  }

  async #produceIdempotent(): Promise<void> {
    let producer = this.#oneIn(2) ? this.#idempotent[0] : undefined;
    if (producer === undefined) {
      const request = { transactionalId: null, transactionTimeoutMs: 0, producerId: -1, producerEpoch: -1 };
      const { producerId, producerEpoch: epoch } = await this.#world.request(api.initProducerId, 4, request);
      producer = {
        id: undefined,
        kind: 1,
        producerId,
        epoch,
        timeoutMs: 0,
        sequences: new Map(),
        unacknowledged: new Map(),
      };
      this.#idempotent.unshift(producer);
    }
    await this.#send(producer, this.#somePartitions(), undefined);
  }

  /** Advances the clock. Timed-out transactions must be aborted and their producers fenced. */
  async #advance(byMs: number): Promise<void> {
    await this.#waitUntilIdle();
    await this.#world.waitForDiskIdle();
    this.#addTrace(`advance ${byMs} ms`);
    this.#world.clock.jump(byMs);
    const isTimedOut = ({ transaction }: TransactionalId): boolean =>
      transaction?.state === 'open' &&
      transaction.startedAtMs + transaction.timeoutMs < this.#world.clock.now();
    const expiresIds = byMs > ID_EXPIRATION_MS;
    const isIdExpired = ({ transaction, producerId }: TransactionalId): boolean =>
      expiresIds && producerId >= 0 && transaction === undefined;
    if (this.#oneIn(4)) {
      for (const id of this.#ids) if (isTimedOut(id) || isIdExpired(id)) id.inFlight = 'init';
      await turns(this.#randomInt(10));
      return this.#crash();
    }
    await this.#waitUntilIdle();
    for (const id of this.#ids.filter(isIdExpired)) {
      const { state } = await this.#describe(id);
      check(state === 'TRANSACTIONAL_ID_NOT_FOUND', () => `${id.id} should have expired but is ${state}`);
      this.#setIdentity(id, -1, -1);
      if (id.owner !== undefined) this.#fence(id, id.owner);
      id.owner = undefined;
      this.#count('expired');
    }
    for (const id of this.#ids.filter(isTimedOut)) {
      const { state, producerId, epoch } = await this.#describe(id);
      check(state === 'CompleteAbort', () => `${id.id} has timed out and is ${state}`);
      this.#ended(id, 'abort');
      this.#setIdentity(id, producerId, epoch);
      if (id.owner !== undefined) this.#fence(id, id.owner);
      id.owner = undefined;
      this.#count('timed out');
    }
    if (this.#traits.retains) await this.#maintain();
  }

  async #deleteRecords(): Promise<void> {
    await this.#waitUntilIdle();
    await this.#verifyDeliveries();
    const partition = this.#pick(this.#partitions);
    const handle = this.#handleOf(partition);
    const before = partition.start + this.#randomInt(handle.highWatermark - partition.start + 1);
    this.#addTrace(`${partition.topicPartition}: delete records before ${before}`);
    partition.requestedStart = before;
    this.#start(async () => {
      const deleted = await handle.deleteRecords(before);
      check(deleted.refused === undefined, () => JSON.stringify(deleted));
      this.#setLogStart(partition, before);
    });
    if (!this.#oneIn(3)) return this.#waitUntilIdle();
    await turns(this.#randomInt(8));
    await this.#crash();
  }

  async #maintain(): Promise<void> {
    await this.#waitUntilIdle();
    // Wait for deliveries first, since deleted records can no longer be delivered.
    if (this.#traits.retains) await this.#verifyDeliveries();
    this.#addTrace('maintain');
    this.#start(() => this.#world.process.store.maintain(), 'maintenance');
    if (!this.#oneIn(3)) {
      await this.#waitUntilIdle();
      for (const partition of this.#partitions) this.#verifyRetention(partition);
      return;
    }
    await turns(this.#randomInt(60));
    await this.#crash();
  }

  /** Checks that retention deleted only expired records. */
  #verifyRetention(partition: Partition): void {
    const { logStartOffset } = this.#handleOf(partition);
    if (!this.#traits.retains || partition.topic !== 'plain' || logStartOffset <= partition.start) return;
    const cutoffMs = this.#world.clock.now() - RETENTION_MS;
    const deleted = partition.stored.filter(
      ({ offset }) => offset >= partition.start && offset < logStartOffset,
    );
    const unexpired = deleted.filter(({ createdAtMs }) => createdAtMs >= cutoffMs);
    check(
      unexpired.length === 0,
      () => `${partition.topicPartition}: ${unexpired.map(({ text }) => text)} deleted too early`,
    );
    this.#setLogStart(partition, logStartOffset);
    this.#count('retention');
  }

  /** Deletes and recreates a topic that may hold records of open transactions. */
  async #deleteTopic(): Promise<void> {
    await this.#waitUntilIdle();
    await this.#verifyDeliveries();
    const open = this.#ids.filter(({ owner, transaction }) => owner && transaction?.state === 'open');
    this.#addTrace('delete and recreate "doomed"');
    if (open.length > 0 && this.#oneIn(2)) {
      const id = this.#pick(open);
      this.#start(() => this.#end(id, id.owner!, this.#oneIn(2) ? 'abort' : 'commit'));
    }
    this.#start(async () => {
      const error = await this.#world.process.hub.topics.delete('doomed');
      check(error === undefined, () => `failed to delete "doomed": ${error?.message}`);
      await this.#makeDoomed();
      this.#doomedReplaced();
    }, 'deletion');
    this.#count('topic deleted');
    if (!this.#oneIn(3)) return this.#waitUntilIdle();
    await turns(this.#randomInt(60));
    await this.#crash();
  }

  #doomedReplaced(): void {
    const index = this.#partitions.findIndex(({ topic }) => topic === 'doomed');
    const { topicPartition, records } = this.#partitions[index]!;
    for (const record of records) record.state = 'absent';
    for (const producer of this.#producers()) producer.unacknowledged.delete(topicPartition);
    this.#partitions[index] = new Partition('doomed', 0, 'plain');
  }

  #producers(): Producer[] {
    return [...this.#idempotent, ...this.#ids.flatMap(({ owner }) => (owner ? [owner] : []))];
  }

  /** Restarts after a clean shutdown. */
  async #restart(): Promise<void> {
    await this.#waitUntilIdle();
    this.#addTrace('stop and start');
    await this.#verifyDeliveries();
    this.#takeDelivered();
    await this.#world.close();
    await this.#open();
    this.#subscribe();
    await this.#verify();
  }

  async #crash(
    mode: 'kill' | CrashMode = this.#pick(['kill', 'nothing', 'everything', 'anything'] as const),
  ): Promise<void> {
    const pending = this.#tasks.filter(({ isDone }) => !isDone).map(({ label }) => label);
    this.#addTrace(`crash, ${mode}; in flight: ${pending.join(', ') || 'nothing'}`);
    this.#count(pending.length > 0 ? 'crash in flight' : 'crash');
    this.#throwIfFailed();
    this.#takeDelivered();
    for (const partition of this.#partitions) {
      const log = this.#world.process.hub.topics.partition(partition.topic, partition.partition)?.log;
      partition.flushedOffset = log?.flushedOffset ?? 0;
    }
    this.#world.end(mode);
    let isKill = mode === 'kill';
    this.#tasks = [];
    this.#isFaulty = false;
    // Sometimes crash again during recovery.
    while (this.#oneIn(8)) {
      void this.#world.open().catch((error: unknown) => this.#addTrace(`opening: ${error}`));
      await turns(this.#randomInt(60));
      this.#addTrace('crash while opening');
      const nextMode = this.#pick(['kill', 'nothing', 'anything'] as const);
      this.#world.end(nextMode);
      isKill &&= nextMode === 'kill';
    }
    // A kill loses no written data.
    if (isKill) for (const partition of this.#partitions) partition.flushedOffset = Number.POSITIVE_INFINITY;
    await this.#open();
    if (this.#traits.deletes) await this.#resolveDoomed();
    await this.#resolve();
    this.#subscribe();
    await this.#verify();
  }

  // --------------------------------------------------------------------------------------- after a crash

  /** Completes a topic recreation that the crash may have interrupted. */
  async #resolveDoomed(): Promise<void> {
    const view = this.#world.process.hub.topics.get('doomed');
    if (view?.topicId === this.#doomedId) return;
    if (view === undefined) await this.#makeDoomed();
    else this.#doomedId = view.topicId;
    this.#doomedReplaced();
  }

  /** Resolves in-doubt operations from the recovered state. */
  async #resolve(): Promise<void> {
    await this.#waitUntilIdle();
    for (const partition of this.#partitions) await this.#resolveRecords(partition);
    for (const id of this.#ids) await this.#resolveId(id);
  }

  async #resolveRecords(partition: Partition): Promise<void> {
    const { logStartOffset } = this.#handleOf(partition);
    if (logStartOffset !== partition.requestedStart) this.#verifyRetention(partition);
    const isValid = logStartOffset === partition.start || logStartOffset === partition.requestedStart;
    check(
      isValid,
      () => `${partition.topicPartition} starts at ${logStartOffset}, expected ${partition.start}`,
    );
    this.#setLogStart(partition, logStartOffset);
    const found = new Map(
      (await this.#fetch(partition, 0)).records.map(({ offset, value }) => [value, offset]),
    );
    for (const record of partition.records) {
      if (record.state === 'stored' && partition.defersFlush) this.#resolveLost(partition, record, found);
      if (record.state !== 'in-doubt') continue;
      const offset = found.get(record.text);
      // A missing record stays in doubt: deleted or compacted records look the same as unwritten ones.
      if (offset === undefined) {
        if (partition.defersFlush) this.#discardDelivery(partition, record);
        continue;
      }
      record.state = 'stored';
      record.offset = offset;
    }
    for (const producer of this.#producers()) {
      const records = producer.unacknowledged.get(partition.topicPartition) ?? [];
      const stored = records.filter(({ state }) => state === 'stored');
      check(
        stored.length === 0 || stored.length === records.length,
        () => `partial batch in ${partition.topicPartition}`,
      );
      // Some producers abandon the batch. The rest retry, and the log deduplicates or appends it.
      if (producer.id !== undefined && this.#oneIn(2)) this.#abandonBatch(producer, partition.topicPartition);
    }
  }

  /** A power failure may lose an unflushed record, unless it is in a transaction. Its producer continues. */
  #resolveLost(partition: Partition, record: ModelRecord, found: ReadonlyMap<string, number>): void {
    const { offset, text, by } = record;
    if (offset < partition.start || found.get(text) === offset) return;
    check(
      offset >= partition.flushedOffset,
      () => `${partition.topicPartition}: ${text} at ${offset} is lost`,
    );
    check(by?.id === undefined, () => `${partition.topicPartition}: ${text} of a transaction is lost`);
    record.state = 'absent';
    this.#discardDelivery(partition, record);
    this.#count('lost');
  }

  /** Removes from the model a delivery whose record was lost before it was flushed. */
  #discardDelivery({ delivered }: Partition, { text }: ModelRecord): void {
    const index = delivered.indexOf(text);
    if (index >= 0) delivered.splice(index, 1);
  }

  /** Drops an unacknowledged batch without retrying it. */
  #abandonBatch(producer: Producer, topicPartition: string): void {
    const records = producer.unacknowledged.get(topicPartition) ?? [];
    producer.unacknowledged.delete(topicPartition);
    for (const record of records) {
      if (record.state === 'in-doubt') record.state = 'absent';
      else producer.sequences.set(topicPartition, (producer.sequences.get(topicPartition) ?? 0) + 1);
    }
  }

  async #resolveId(id: TransactionalId): Promise<void> {
    const { inFlight, transaction, owner } = id;
    if (id.offsets.length > 1) {
      const [offset] = await this.#offsetsOf(id, false);
      check(id.offsets.includes(offset!), () => `${id.id}: offset ${offset}, expected one of ${id.offsets}`);
      id.offsets = [offset!];
    }
    if (inFlight === undefined) return;
    id.inFlight = undefined;
    const { state, producerId, epoch, topicPartitions } = await this.#describe(id);
    this.#addTrace(`${id.id}: ${inFlight} was in flight; recovered as ${state} with epoch ${epoch}`);
    if (state === 'Ongoing') {
      check(transaction?.isOpen === true, () => `${id.id}: Ongoing, but no transaction was started`);
      transaction!.state = 'open';
      for (const topicPartition of topicPartitions)
        if (!topicPartition.startsWith('__')) transaction!.topicPartitions.add(topicPartition);
    } else if (transaction?.isOpen === true) {
      const outcome = state === 'CompleteCommit' ? 'commit' : 'abort';
      const isOpen = transaction.state === 'open';
      const isValid = inFlight === 'init' ? outcome === 'abort' : inFlight === outcome;
      check(!isOpen || isValid, () => `${id.id}: open transaction became ${state} after ${inFlight}`);
      this.#ended(id, isOpen ? outcome : 'abort');
    }
    const isSame = producerId === id.producerId && epoch === id.epoch;
    if (isSame || owner === undefined) return this.#setIdentity(id, producerId, epoch);
    if (owner.kind === 2 && (inFlight === 'commit' || inFlight === 'abort') && !this.#oneIn(4)) {
      const retry = await this.#sendEndTxn(owner, inFlight);
      const matches = retry.status === 'NONE' && retry.epoch === epoch && retry.producerId === producerId;
      check(matches, () => `${id.id}: retried ${inFlight} returned ${JSON.stringify(retry)}`);
      this.#count('retried');
      return this.#bumpEpoch(id, owner, producerId, epoch);
    }
    this.#fence(id, owner);
    this.#setIdentity(id, producerId, epoch);
    id.owner = undefined;
  }

  // ---------------------------------------------------------------------------------------------- checks

  async #verify(): Promise<void> {
    await this.#waitUntilIdle();
    for (const partition of this.#partitions) {
      await this.#verifyUncommitted(partition);
      await this.#verifyCommitted(partition);
    }
    await this.#verifyDeliveries();
    for (const id of this.#ids) await this.#verifyId(id);
  }

  async #verifyUncommitted(partition: Partition): Promise<void> {
    const { records, logStartOffset } = await this.#fetch(partition, 0);
    const withContext = (label: string) => () => `${partition.topicPartition}, read uncommitted: ${label}`;
    check(logStartOffset === partition.start, withContext(`unexpected log start offset ${logStartOffset}`));
    const found = new Map(records.map(({ offset, value }) => [offset, value]));
    for (const { offset, text, transaction } of partition.stored) {
      if (offset < partition.start) continue;
      const value = found.get(offset);
      found.delete(offset);
      const mayBeGone = partition.isCompacted && this.#isCompacted && transaction?.state === 'abort';
      check(
        value === text || (value === undefined && mayBeGone),
        withContext(`got ${value} at ${offset}, expected ${text}`),
      );
    }
    const unexpected = [...found.values()].filter(
      (text) => !partition.records.some((record) => record.text === text && record.state === 'in-doubt'),
    );
    check(unexpected.length === 0, withContext(`unexpected records ${unexpected}`));
  }

  async #verifyCommitted(partition: Partition): Promise<void> {
    const { records, lastStableOffset, highWatermark } = await this.#fetch(partition, 1);
    const withContext = (label: string) => () => `${partition.topicPartition}, read committed: ${label}`;
    // After a restart, a partly deleted transaction may start at its first remaining record.
    const stable = [0, partition.start].map((from) =>
      Math.max(partition.start, Math.min(partition.firstUnstableOffset(from), highWatermark)),
    );
    check(
      stable.includes(lastStableOffset),
      withContext(`last stable offset ${lastStableOffset}, expected one of ${stable}`),
    );
    const expected = partition
      .committedBelow(lastStableOffset)
      .filter(({ offset }) => offset >= partition.start);
    check(
      `${records.map(({ value }) => value)}` === `${expected.map(({ text }) => text)}`,
      withContext(`${records.map(({ value }) => value)}, expected ${expected.map(({ text }) => text)}`),
    );
  }

  /** Checks that the subscriber received exactly the committed records, in order. */
  async #verifyDeliveries(): Promise<void> {
    const expected = this.#partitions.map((partition) => {
      const { lastStableOffset } = this.#handleOf(partition);
      return partition.committedBelow(lastStableOffset).filter(({ isLost }) => !isLost);
    });
    const count = expected.flat().length;
    await this.#world.until(
      () => this.#deliveredCount() >= count,
      () => {
        this.#takeDelivered();
        const texts = (index: number): string => `${expected[index]!.map(({ text }) => text)}`;
        return `deliveries: ${this.#partitions.map(({ topicPartition, delivered }, index) => `${topicPartition}: ${delivered} of ${texts(index)}`).join('; ')}`;
      },
    );
    await turns(2);
    this.#takeDelivered();
    for (const [index, { topicPartition, delivered }] of this.#partitions.entries()) {
      const texts = expected[index]!.map(({ text }) => text);
      check(
        `${delivered}` === `${texts}`,
        () => `${topicPartition}: delivered ${delivered}, expected ${texts}`,
      );
    }
  }

  async #verifyId(id: TransactionalId): Promise<void> {
    const { transaction } = id;
    const isOpen = transaction?.state === 'open';
    const [offset, stable] = await this.#offsetsOf(id, true);
    const isPending = isOpen && transaction.pending !== undefined && !transaction.pending.includes(null);
    const mayBePending = isOpen && transaction.pending !== undefined;
    check(id.offsets.includes(offset!), () => `${id.id}: offset ${offset}, expected ${id.offsets}`);
    const isStable = stable === offset;
    const isValid = isPending ? !isStable : isStable || mayBePending;
    check(isValid, () => `${id.id}: offset ${offset}, stable ${stable}, pending ${transaction?.pending}`);
    if (id.producerId < 0) return;
    const { state, producerId, epoch, topicPartitions } = await this.#describe(id);
    const summary = `${state} ${producerId}:${epoch} ${topicPartitions}`;
    check((state === 'Ongoing') === isOpen, () => `${id.id}: ${summary}, open: ${isOpen}`);
    check(
      producerId === id.producerId && epoch === id.epoch,
      () => `${id.id}: ${summary}, not ${id.producerId}:${id.epoch}`,
    );
    for (const topicPartition of isOpen ? transaction.topicPartitions : [])
      check(
        topicPartitions.includes(topicPartition),
        () => `${id.id}: ${summary}, missing ${topicPartition}`,
      );
    for (const partition of this.#partitions) {
      const inTransaction = partition.stored.filter((record) => isOpen && record.transaction === transaction);
      const remaining = inTransaction.filter(({ offset }) => offset >= partition.start);
      const allowedStarts = [inTransaction[0]?.offset ?? -1, remaining[0]?.offset ?? -1];
      const start = this.#handleOf(partition).transactionStart(id.producerId);
      check(
        allowedStarts.includes(start),
        () =>
          `${id.id}: transaction starts at ${start} in ${partition.topicPartition}, expected one of ${allowedStarts}`,
      );
    }
  }

  // Helpers

  /** Aborts all open transactions and checks that every partition becomes stable. */
  async #endAll(): Promise<void> {
    for (const id of this.#ids) {
      this.#start(() => this.#initialize(id));
    }
    await this.#waitUntilIdle();
    await this.#verify();
    for (const partition of this.#partitions) {
      const { lastStableOffset, highWatermark } = this.#handleOf(partition);
      check(
        lastStableOffset === highWatermark,
        () => `${partition.topicPartition}: last stable offset is stuck at ${lastStableOffset}`,
      );
    }
  }

  #transactionOf(id: TransactionalId, { timeoutMs }: Producer): Transaction {
    id.transaction ??= new Transaction(id.id, this.#world.clock.now(), timeoutMs);
    return id.transaction;
  }

  #ended(id: TransactionalId, outcome: 'commit' | 'abort'): void {
    const { transaction } = id;
    if (transaction === undefined) return;
    // A batch is never retried in a later transaction.
    for (const topicPartition of [...(id.owner?.unacknowledged.keys() ?? [])])
      this.#abandonBatch(id.owner!, topicPartition);
    transaction.state = outcome;
    if (outcome === 'commit' && transaction.pending !== undefined)
      id.offsets = transaction.pending.flatMap((offset) => (offset === null ? id.offsets : [offset]));
    id.transaction = undefined;
  }

  #fence(id: TransactionalId, producer: Producer): void {
    id.fenced.push({ ...producer, sequences: new Map(), unacknowledged: new Map() });
    if (id.fenced.length > 3) id.fenced.shift();
  }

  #setIdentity(id: TransactionalId, producerId: number, epoch: number): void {
    if (id.epoch >= LAST_CLIENT_EPOCH && epoch === 0) this.#count('epoch exhausted');
    id.producerId = producerId;
    id.epoch = epoch;
  }

  #setLogStart(partition: Partition, start: number): void {
    partition.start = start;
    partition.requestedStart = start;
    // Records deleted before they became stable are never delivered.
    for (const record of partition.stored)
      if (record.offset < start && !partition.delivered.includes(record.text)) record.isLost = true;
  }

  #newRecords(
    { topicPartition, records }: Partition,
    transaction: Transaction | undefined,
    by: Producer | undefined,
  ): ModelRecord[] {
    const createdAtMs = this.#world.clock.now();
    const created = Array.from({ length: 1 + this.#randomInt(3) }, (): ModelRecord => {
      const text = `r${++this.#recordCount}`;
      return {
        text,
        topicPartition,
        transaction,
        by,
        createdAtMs,
        state: 'in-doubt',
        offset: -1,
        isLost: false,
      };
    });
    records.push(...created);
    return created;
  }

  async #describe({ id }: TransactionalId): Promise<TransactionDescription> {
    const response = await this.#world.request(api.describeTransactions, 0, { transactionalIds: [id] });
    const { errorCode, transactionState, producerId, producerEpoch, topics } = response.transactionStates[0]!;
    return {
      state: errorCode === 0 ? transactionState : errorName(errorCode),
      ...(errorCode === 0 ? { producerId, epoch: producerEpoch } : { producerId: -1, epoch: -1 }),
      topicPartitions: topics.flatMap(({ topic, partitions }) =>
        partitions.map((index) => `${topic}-${index}`),
      ),
    };
  }

  /** Fetches the committed offset and, optionally, the result with `requireStable`. */
  async #offsetsOf(id: TransactionalId, includeStable: boolean): Promise<readonly number[]> {
    const found: number[] = [];
    for (const requireStable of includeStable ? [false, true] : [false]) {
      const { topic, partition } = OFFSET_PARTITIONS[this.#ids.indexOf(id)]!;
      const response = await this.#world.request(api.offsetFetch, 8, {
        groups: [{ groupId: GROUP, topics: [{ name: topic, partitionIndexes: [partition] }] }],
        requireStable,
      });
      const { errorCode, committedOffset } = response.groups[0]!.topics[0]!.partitions[0]!;
      found.push(errorName(errorCode) === 'UNSTABLE_OFFSET_COMMIT' ? -88 : committedOffset);
    }
    return found;
  }

  /** Fetches the whole partition with random fetch sizes. */
  async #fetch(partition: Partition, isolationLevel: 0 | 1) {
    const { logStartOffset } = this.#handleOf(partition);
    const records: FetchedRecord[] = [];
    let [lastStableOffset, highWatermark] = [-1, -1];
    for (let offset = logStartOffset; ;) {
      const options = {
        partition: partition.partition,
        isolationLevel,
        partitionMaxBytes: this.#oneIn(3) ? 1 + this.#randomInt(6000) : 1 << 20,
      };
      const response = await this.#world.request(api.fetch, 11, fetchOf(partition.topic, offset, options));
      const found = response.responses[0]!.partitions[0]!;
      check(
        found.errorCode === 0,
        () => `fetch of ${partition.topicPartition} at ${offset}: ${errorName(found.errorCode)}`,
      );
      ({ lastStableOffset, highWatermark } = found);
      const batches = decodeBatches(found.records ?? Buffer.alloc(0));
      const read = committedRecords(batches, found.abortedTransactions ?? [], offset);
      records.push(...read);
      const last = batches.at(-1);
      if (last === undefined) return { records, lastStableOffset, highWatermark, logStartOffset };
      offset = last.nextOffset;
    }
  }

  #handleOf({ topic, partition }: Partition): HubPartition {
    const handle = this.#world.process.hub.topics.partition(topic, partition);
    if (handle === undefined) throw new Error(`${topic}-${partition} does not exist`);
    return handle;
  }

  async #open(): Promise<void> {
    let outcome: unknown;
    void this.#world.open().then(
      () => {
        outcome = 'open';
      },
      (error: unknown) => {
        outcome = error;
      },
    );
    await this.#world.until(
      () => outcome !== undefined,
      () => 'hub startup',
    );
    if (outcome !== 'open') throw outcome;
  }

  #subscribe(): void {
    const from = new Map(
      this.#partitions.map((partition) => {
        const last = partition.delivered.at(-1);
        const record = partition.records.find(({ text }) => text === last);
        const handle = this.#handleOf(partition);
        return [handle, Math.max(handle.logStartOffset, (record?.offset ?? -1) + 1)];
      }),
    );
    this.#subscriber = subscribeToAll(this.#world.process.hub, from);
  }

  #deliveredCount(): number {
    const before = this.#partitions.reduce((sum, { delivered }) => sum + delivered.length, 0);
    return before + (this.#subscriber?.packets.length ?? 0);
  }

  #takeDelivered(): void {
    for (const { payload } of this.#subscriber?.publishes ?? []) {
      const text = payload.toString();
      const partition = this.#partitions.find(({ records }) =>
        records.some((record) => record.text === text),
      );
      partition?.delivered.push(text);
    }
    if (this.#subscriber !== undefined) this.#subscriber.packets.length = 0;
  }

  #start(run: () => Promise<unknown>, label = 'work'): void {
    const task: Task = { label, isDone: false, error: undefined };
    this.#tasks.push(task);
    if (label === 'maintenance') this.#isCompacted = true;
    run().then(
      () => {
        task.isDone = true;
      },
      (error: unknown) => {
        // The operation stays in flight until the crash.
        if (error instanceof DiskFault) return;
        task.isDone = true;
        task.error = error ?? new Error('rejected');
      },
    );
  }

  /** Waits for all requests and prepared transactions to complete. */
  async #waitUntilIdle(): Promise<void> {
    await this.#world.until(
      () => this.#tasks.every(({ isDone }) => isDone),
      () => 'responses',
    );
    this.#throwIfFailed();
    this.#tasks = [];
    const isPrepared = (): boolean =>
      [...this.#world.process.kafka.transactions.store.entries()].some(
        ({ transaction, isChanging }) => isChanging || transaction?.state.startsWith('prepare') === true,
      );
    await this.#world.until(
      () => !isPrepared(),
      () => 'prepared transactions to complete',
    );
    await turns(1);
  }

  #throwIfFailed(): void {
    const failed = this.#tasks.find(({ error }) => error !== undefined);
    if (failed !== undefined) throw failed.error;
    if (this.#isFaulty) return;
    const { events } = this.#world.process.log;
    const error = events.find(({ level }) => level === 'error');
    check(
      error === undefined,
      () => `unexpected error logged: ${error?.event} ${JSON.stringify(error?.fields)}`,
    );
  }

  #somePartitions(): Partition[] {
    const some = this.#partitions.filter(() => this.#oneIn(2));
    return some.length > 0 ? some : [this.#pick(this.#partitions)];
  }

  #addTrace(label: string): void {
    this.trace.push(label);
  }

  #count(label: string): void {
    this.#eventCounts.set(label, (this.#eventCounts.get(label) ?? 0) + 1);
  }

  #pick<T>(values: readonly T[]): T {
    return values[this.#randomInt(values.length)]!;
  }

  #randomInt(bound: number): number {
    return Math.floor(this.#random() * bound);
  }

  #oneIn(count: number): boolean {
    return this.#randomInt(count) === 0;
  }
}
