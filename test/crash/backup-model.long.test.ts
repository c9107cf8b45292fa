// Random programs on one node with continuous backup. Every listed point must restore to the model at the instant of its
// capture, although the program continues during uploads, the target fails, and the hub is killed between any two writes.
// test/cluster/backup-faults.cluster.ts adds open transactions, queues, delays and sessions, and kills real processes.

import fs from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { parsePointKey, pointId } from '../../src/backup/points/object-names.ts';
import { TargetError } from '../../src/backup/targets/index.ts';
import { LogSlices } from '../../storage/backup/index.ts';
import { copyCrashImage } from '../helpers/crash-image.ts';
import { seededRandom } from '../helpers/faulty-file-system.ts';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import {
  BackedUpHub,
  backupToml,
  DAY_MS,
  HOUR_MS,
  listPoints,
  MemoryTarget,
  restoreHub,
  spyOn,
  succeed,
  URL,
  writeKey,
} from '../src/backup/points/fixture.ts';

const RUNS = Number(process.env['POLYLOG_BACKUP_RUNS'] ?? 2);
const FIRST = Number(process.env['POLYLOG_BACKUP_FIRST'] ?? 1);
const STEPS = 150;
/** Small enough for a short program to merge packs, rewrite groups and replace chains. */
const LIMITS = { packs: 6, deadBytes: 2000, chainLength: 4, splitsPerLog: 0.3 };
const CONFIGS = {
  plain: { 'segment.bytes': '16384', 'retention.ms': '-1' },
  quiet: { 'retention.ms': '-1' },
  expiring: { 'segment.bytes': '16384', 'retention.bytes': '20000', 'compression.type': 'uncompressed' },
  compacted: {
    'segment.bytes': '16384',
    'cleanup.policy': 'compact',
    'min.cleanable.dirty.ratio': '0.01',
    'delete.retention.ms': '0',
  },
};

interface ModelRecord {
  readonly offset: number;
  readonly key: string;
  readonly value: string | null;
}
type Model = Record<
  string,
  { topicId: string; partitions: { start: number; end: number; records: ModelRecord[] }[] }
>;

class Program {
  readonly model: Model = {};
  /** By point ID. */
  readonly instants = new Map<string, Model>();
  readonly seen = new Set<string>();
  readonly target = new MemoryTarget(LIMITS);
  readonly node: BackedUpHub;
  readonly keyFlag: string;
  readonly #random: () => number;
  #captured: Model = {};
  #serial = 0;
  /** Set while the program takes a point and is not inside another step. */
  #mayInterfere = false;
  #fault: 'none' | 'errors' | 'kill' = 'none';
  #isKilled = false;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
    const key = seed % 2 === 0 ? writeKey() : undefined;
    this.keyFlag = key ? `--key-file ${key}` : '';
    const toml = backupToml(`keep = "1d"\n${key ? `key_file = "${key}"` : ''}`);
    this.node = new BackedUpHub(toml, undefined, this.target.clock);
    this.node.configure = withShippedSettings;
    this.target.around = (method, key, perform) => this.#callTarget(method, key, perform);
    const program = this;
    const { position, read } = LogSlices.prototype;
    spyOn(LogSlices.prototype, 'position').mockImplementation(function (log) {
      program.#captured = structuredClone(program.model);
      return position.call(this, log);
    });
    spyOn(LogSlices.prototype, 'read').mockImplementation(async function (...args) {
      await program.#interfere();
      return read.apply(this, args);
    });
  }

  async run(): Promise<void> {
    await this.node.start();
    for (const topic of Object.keys(CONFIGS)) await this.#create(topic);
    for (let step = 0; step < STEPS; step++) {
      await this.#choose([
        [60, () => this.#change()],
        [22, () => this.#point('none')],
        [6, () => this.#point('errors')],
        [4, () => this.#point('kill')],
        [5, () => this.#restart()],
        [3, () => this.#passTime()],
      ]);
    }
    expect(this.instants.get(await this.node.point()), 'the last point').toEqual(this.model);
    await this.node.stop();
  }

  #below(count: number): number {
    return Math.floor(this.#random() * count);
  }

  #choose(steps: [weight: number, run: () => Promise<unknown>][]): Promise<unknown> {
    let roll = this.#below(steps.reduce((sum, [weight]) => sum + weight, 0));
    return steps.find(([weight]) => {
      roll -= weight;
      return roll < 0;
    })![1]();
  }

  async #change(): Promise<void> {
    const topic = Object.keys(CONFIGS)[this.#below(4)]!;
    const partition = this.#below(this.model[topic]!.partitions.length);
    await this.#choose([
      [70, () => this.#append(topic, partition)],
      [6, () => this.#transact(topic, partition)],
      [16, () => this.node.store.maintain()],
      [3, () => this.#deleteRecords(topic, partition)],
      [2, () => this.#addPartition(topic)],
      [2, () => this.node.api(`DELETE /topics/${topic}`).then(() => this.#create(topic))],
    ]);
    this.#noteBounds();
  }

  /** Retention is the hub's decision, and markers take offsets. */
  #noteBounds(): void {
    for (const [topic, { partitions }] of Object.entries(this.model)) {
      for (const [index, partition] of partitions.entries()) {
        const log = this.node.log(topic, index);
        Object.assign(partition, { start: log.logStartOffset, end: log.logEndOffset });
        if (topic === 'expiring' && log.logStartOffset > 0) this.seen.add('retention');
        if (log.compactionCount > 0) this.seen.add('compaction');
        if (log.diskBytes < log.byteSize) this.seen.add('compression');
        if (log.segments.some(({ laterEpochs }) => laterEpochs)) this.seen.add('merging');
      }
    }
  }

  #newRecords(topic: string) {
    const size = topic === 'quiet' ? 10 : this.#below(3000);
    return Array.from({ length: 1 + this.#below(4) }, () => ({
      key: `k${this.#below(6)}`,
      value: topic === 'compacted' && this.#below(4) === 0 ? null : `v${this.#serial++}`.padEnd(size, '.'),
    }));
  }

  async #append(topic: string, partition: number): Promise<void> {
    const records = this.#newRecords(topic);
    const offsets = await this.node.append(
      topic,
      records.map((record) => ({ ...record, partition })),
    );
    const stored = this.model[topic]!.partitions[partition]!.records;
    stored.push(...records.map((record, index) => ({ ...record, offset: offsets[index]! })));
  }

  async #transact(topic: string, partition: number): Promise<void> {
    const records = this.#newRecords(topic);
    const commits = this.#below(2) === 0;
    const producer = kafkajsOn(this.node.hub.kafkaPort).producer({ transactionalId: `t${this.#serial++}` });
    await producer.connect();
    const transaction = await producer.transaction();
    const messages = records.map((record) => ({ ...record, partition }));
    const [{ baseOffset }] = await transaction.send({ topic, messages });
    await (commits ? transaction.commit() : transaction.abort());
    await producer.disconnect();
    const log = this.node.log(topic, partition);
    await expect.poll(() => log.highWatermark, { interval: 1 }).toBe(+baseOffset + records.length + 1);
    if (!commits) return;
    const stored = this.model[topic]!.partitions[partition]!.records;
    stored.push(...records.map((record, index) => ({ ...record, offset: +baseOffset + index })));
  }

  async #deleteRecords(topic: string, partition: number): Promise<void> {
    const { start, end } = this.model[topic]!.partitions[partition]!;
    if (topic !== 'compacted')
      await this.node.log(topic, partition).deleteRecords(start + this.#below(end - start + 1));
  }

  async #addPartition(topic: string): Promise<void> {
    const count = this.model[topic]!.partitions.push({ start: 0, end: 0, records: [] });
    await this.node.api(`POST /topics/${topic}/partitions`, { count });
  }

  async #create(topic: string): Promise<void> {
    await this.node.api('POST /topics', { topic, config: CONFIGS[topic] });
    this.model[topic] = {
      topicId: this.node.log(topic).topicId,
      partitions: [{ start: 0, end: 0, records: [] }],
    };
  }

  async #interfere(): Promise<void> {
    if (!this.#mayInterfere || this.#below(5) > 0) return;
    this.#mayInterfere = false;
    // A deletion would wait for the point that this step holds up, and then go ahead without one.
    const { topics } = this.node.hub.broker.hub;
    const { beforeDeletion } = topics;
    topics.beforeDeletion = undefined;
    for (let count = this.#below(6); count >= 0; count--) await this.#change();
    topics.beforeDeletion = beforeDeletion;
    this.#mayInterfere = true;
  }

  async #point(fault: 'none' | 'errors' | 'kill'): Promise<void> {
    this.#fault = fault;
    // A copy of the directory is the state after a kill only if no step is in progress.
    this.#mayInterfere = fault !== 'kill';
    const { error } = await this.node.attempt();
    this.#mayInterfere = false;
    this.#fault = 'none';
    if (error !== undefined) expect(error).toMatch(/^injected|faster than they are uploaded|delet|closed/);
    if (!this.#isKilled) return;
    await this.node.stop();
    const data = join(this.node.directory, 'data');
    fs.rmSync(data, { recursive: true });
    fs.renameSync(`${data}-killed`, data);
    this.#isKilled = false;
    await this.node.start();
    this.seen.add('kill');
  }

  #callTarget(method: string, key: string, perform: () => unknown): unknown {
    const injected = new TargetError('unavailable', 'injected');
    if (this.#isKilled) throw injected;
    const name = method === 'put' ? parsePointKey(key) : undefined;
    // A manifest is always written before the next capture.
    if (name !== undefined && !this.target.objects.has(key)) this.instants.set(pointId(name), this.#captured);
    if (method === 'delete') this.seen.add('pruning');
    if (this.#fault === 'none' || this.#below(3) > 0) return perform();
    if (this.#below(2) === 0) perform();
    if (this.#fault === 'kill') {
      this.#isKilled = true;
      const data = join(this.node.directory, 'data');
      copyCrashImage(data, `${data}-killed`, { preserveTimestamps: true });
    }
    throw injected;
  }

  /** Sometimes with a clock that is days ahead or years behind. */
  async #restart(): Promise<void> {
    await this.node.stop();
    this.target.clock.skewMs = [0, 0, 0, 3 * DAY_MS, -900 * DAY_MS][this.#below(5)]!;
    await this.node.start();
  }

  async #passTime(): Promise<void> {
    await this.node.point();
    this.target.clock.skip((6 + this.#below(12)) * HOUR_MS);
    await this.node.point();
  }
}

/** The value of each key, as a consumer of a compacted topic ends up with it. */
function tableOf(records: readonly ModelRecord[]) {
  const table = new Map(records.map(({ key, value }) => [key, value]));
  return Object.fromEntries([...table].filter(([, value]) => value !== null));
}

async function checkPoint(restored: BackedUpHub, model: Model, gaps): Promise<void> {
  const topics = restored.hub.broker.hub.topics.list().filter(({ name }) => !name.startsWith('__'));
  expect(topics.map(({ name }) => name).sort()).toEqual(Object.keys(model).sort());
  for (const [topic, { topicId, partitions }] of Object.entries(model)) {
    expect(topics.find(({ name }) => name === topic)!.partitions.length).toBe(partitions.length);
    const all = await restored.records(topic);
    for (const [index, { start, end, records }] of partitions.entries()) {
      const log = restored.log(topic, index);
      // Records that the hub deletes during the upload may be missing, if the point says so.
      const gap = gaps.find((gap) => gap.topic === topic && gap.partition === index);
      const first = log.logStartOffset > start && gap ? Math.max(start, gap.endOffset) : start;
      const label = `${topic}-${index}`;
      expect([log.topicId, log.logStartOffset, log.logEndOffset], label).toEqual([topicId, first, end]);
      const actual = all
        .filter(({ partition }) => partition === index)
        .map(({ offset, key, value }) => ({ offset, key, value }))
        .sort((a, b) => a.offset - b.offset);
      const offsets = new Set(actual.map(({ offset }) => offset));
      const isKept = ({ offset }) => (topic === 'compacted' ? offsets.has(offset) : offset >= first);
      expect(actual, label).toEqual(records.filter(isKept));
      if (topic === 'compacted') expect(tableOf(actual), label).toEqual(tableOf(records));
    }
  }
  expect(restored.hub.logged.filter((line) => line.startsWith('error'))).toEqual([]);
}

const seen = new Set<string>();

it.for(Array.from({ length: RUNS }, (_, index) => FIRST + index))(
  'every listed point equals the model at its instant (seed %d)',
  { timeout: 180_000 },
  async (seed) => {
    const program = new Program(seed);
    await program.run();
    await succeed(`backups verify ${URL} ${program.keyFlag}`.trim());
    const points = await listPoints(program.keyFlag);
    expect(new Set(points.map(({ id }) => id.split('/')[0])).size, 'generations').toBe(1);
    for (const { id, gaps } of points) {
      const restored = await restoreHub(`--from ${id} --skip-offsets 0 ${program.keyFlag}`);
      await checkPoint(restored, program.instants.get(id)!, gaps).catch((error) => {
        error.message = `point ${id}: ${error.message}`;
        throw error;
      });
      await restored.stop();
    }
    for (const mark of program.seen) seen.add(mark);
  },
);

it.runIf(FIRST === 1)('the programs reach every kind of background work', () => {
  expect([...seen].sort()).toEqual(['compaction', 'compression', 'kill', 'merging', 'pruning', 'retention']);
});
