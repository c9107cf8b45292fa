// Model-based test of the volume pool on local disks. A program is a seeded random sequence of appends, moves,
// compressions, deletions, faults, and crashes after which a volume may be unmounted. No acknowledged record may be
// lost, no log may open while its volume is away, and in the end each partition has one directory, where it was sent.
import { deepStrictEqual, ok } from 'node:assert/strict';
import { KeyedMutex } from '../../storage/base/keyed-mutex.ts';
import type { FileSystem, LogStore, PartitionLog, PartitionName } from '../../storage/index.ts';
import { MOVE_RETRY_MS } from '../../storage/limits.ts';
import { type Fault, FaultyFileSystem, seededRandom } from '../helpers/faulty-file-system.ts';
import {
  append,
  logConfig,
  MemoryIndex,
  openStore,
  readAll,
  record,
  type StoreFixture,
  valuesOf,
} from '../helpers/store-fixture.ts';
import { turns } from '../helpers/turns.ts';
import type { EventCounts } from './program.ts';

const ROOTS = { default: '/data', cold: '/cold', warm: '/warm' } as const;
const VOLUMES = Object.keys(ROOTS) as (keyof typeof ROOTS)[];
const MOUNT_POINT = '/unmounted';
const TOPIC = 'events';
const STEPS = 14;

interface Model extends PartitionName {
  readonly logId: number;
  readonly values: string[];
  acknowledged: number;
  startOffset: number;
  /** The volume of the last request, if it was confirmed. */
  destination: string | undefined;
  log: PartitionLog | undefined;
}

export function runMoveProgram(
  seed: number,
  events: EventCounts = new Map(),
  wrap = (inner: FileSystem) => inner,
): Promise<void> {
  const program = new MoveProgram(seed, events, wrap);
  return program.run().catch((error: Error) => {
    throw new Error(`seed ${seed}: ${error.message}\n${program.trace.join('\n')}`, { cause: error });
  });
}

class MoveProgram {
  readonly trace: string[] = [];
  readonly #files = new FaultyFileSystem([ROOTS.cold, ROOTS.warm, MOUNT_POINT]);
  readonly #index = new MemoryIndex();
  readonly #random: () => number;
  readonly #events: EventCounts;
  readonly #wrap: (inner: FileSystem) => FileSystem;
  #fixture!: StoreFixture;
  #locks = new KeyedMutex();
  #partitions: Model[] = [];
  #unmounted: string | undefined;
  /** A kill would keep pages that a failed flush has dropped from write-back, which no process can detect. */
  #hasFailedFlush = false;
  #failure: unknown;
  #serial = 0;

  constructor(seed: number, events: EventCounts, wrap: (inner: FileSystem) => FileSystem) {
    this.#random = seededRandom(seed);
    this.#events = events;
    this.#wrap = wrap;
    this.#files.overwritesInPlace = this.#below(2) === 0;
    this.#files.hasSynchronousFiles = this.#below(2) === 0;
    // With a stopped clock, no file can be told to be unchanged.
    const tick = this.#pick([0, 0.05, 1]);
    let readings = 0;
    this.#files.now = () => Math.floor(tick * readings++);
  }

  get #store(): LogStore {
    return this.#fixture.store;
  }

  async run(): Promise<void> {
    this.#newTopic();
    await this.#start();
    for (let step = 0; step < STEPS; step++) {
      const choice = this.#below(20);
      if (choice < 6) await this.#append();
      else if (choice < 11) await this.#move();
      else if (choice < 15) await this.#restart();
      else if (choice < 17) await this.#maintain();
      else if (choice < 18) this.#injectFault();
      else if (choice < 19) await this.#mount();
      else await this.#replaceTopic();
      await turns(this.#below(2) * this.#below(150));
      if (this.#failure !== undefined) throw this.#failure;
    }
    await this.#finish();
  }

  #below(bound: number): number {
    return Math.floor(this.#random() * bound);
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#below(items.length)]!;
  }

  #count(event: string): void {
    this.#events.set(event, (this.#events.get(event) ?? 0) + 1);
  }

  #newTopic(): void {
    const topicId = `topic-${++this.#serial}`;
    this.#partitions = [0, 1, 2].map((partition) => {
      const name = { topic: TOPIC, topicId, partition, logId: ++this.#serial };
      return { ...name, values: [], acknowledged: 0, startOffset: 0, destination: undefined, log: undefined };
    });
  }

  /** The paths of an unmounted volume lead to an empty directory. */
  #process(): FileSystem {
    const redirect = (path: unknown) =>
      this.#unmounted && typeof path === 'string'
        ? path.replace(new RegExp(`^${this.#unmounted}`), MOUNT_POINT)
        : path;
    const entries = Object.entries(this.#files.process()).map(([name, call]) => [
      name,
      (...args: unknown[]) => call(...args.map(redirect)),
    ]);
    return this.#wrap(Object.fromEntries(entries) as FileSystem);
  }

  async #start(): Promise<void> {
    const dir = (name: 'cold' | 'warm') => ({
      name,
      path: ROOTS[name],
      isDefault: false,
      isCordoned: false,
      reserveBytes: 1,
    });
    this.#locks = new KeyedMutex();
    this.#fixture = await openStore({
      directory: ROOTS.default,
      fileSystem: this.#process(),
      index: this.#index,
      random: { uuid: () => `uuid-${++this.#serial}` },
      logDirs: [dir('cold'), dir('warm')],
      diskReserveBytes: 1,
      preallocateAfterBytes: 500,
      checkpointBytes: this.#pick([1, 1 << 20]),
      checkIntervalMs: 0,
      flushTimeoutMs: 1e9,
      compression: 'zstd',
      compressionSegmentBytesMin: 1,
      compressionBytesPerSecond: Number.POSITIVE_INFINITY,
    });
    for (const model of this.#partitions) await this.#open(model);
    this.#store.mover.start({ whileClosed: (name, work) => this.#whileClosed(name, work) });
  }

  #whileClosed({ topicId, partition }: PartitionName, work: () => Promise<void>): Promise<void> {
    return this.#locks.run(topicId, async () => {
      const model = this.#partitions[partition]!;
      if (model.topicId !== topicId) return;
      const { log } = model;
      model.log = undefined;
      if (log !== undefined) await this.#store.closePartition(log).catch(() => {});
      await work().finally(() =>
        this.#open(model).catch((error: unknown) => {
          this.#failure ??= error;
        }),
      );
    });
  }

  async #open(model: Model): Promise<void> {
    const config = logConfig({ segmentBytes: 1500, volumes: VOLUMES });
    const root = () => ROOTS[this.#store.placement.file.volumeOf(model) as keyof typeof ROOTS];
    const isFaulty = this.#files.isArmed || this.#hasFailedFlush;
    model.log = undefined;
    const log = await this.#store
      .openPartition({ ...model, leaderEpoch: ++this.#serial, config })
      .catch((error: unknown) => {
        if (root() === this.#unmounted) this.#count('offline partition');
        else if (!isFaulty && !this.#hasFailedFlush) throw error;
      });
    if (log === undefined) return;
    ok(root() !== this.#unmounted, `partition ${model.partition} opened on an unmounted volume`);
    const { logStartOffset, logEndOffset } = log;
    ok(
      logEndOffset >= model.acknowledged,
      `partition ${model.partition} ends at ${logEndOffset}, below ${model.acknowledged}`,
    );
    ok(logStartOffset <= model.startOffset, `partition ${model.partition} starts at ${logStartOffset}`);
    ok(log.failed === undefined, `partition ${model.partition}: ${log.failed?.message}`);
    model.values.length = Math.min(model.values.length, logEndOffset);
    deepStrictEqual(valuesOf(await readAll(log)), model.values.slice(logStartOffset));
    log.onCommitted = (offset) => log.setHighWatermark(offset);
    model.log = log;
  }

  /** Commits to several partitions at once use the journal. */
  async #append(): Promise<void> {
    this.trace.push('append');
    for (let rounds = 1 + this.#below(4); rounds > 0; rounds--) {
      const commits = this.#partitions.map(async (model) => {
        if (model.log === undefined || model.log.failed !== undefined || this.#below(4) === 0) return;
        const value = `${++this.#serial}`.padEnd(1 + this.#below(700), '.');
        const { committed } = append(model.log, [record(value)]);
        const end = model.values.push(value);
        if ((await committed) === undefined) model.acknowledged = Math.max(model.acknowledged, end);
      });
      if (this.#below(4) > 0) await Promise.all(commits);
    }
  }

  async #move(): Promise<void> {
    const [model, volume] = [this.#pick(this.#partitions), this.#pick(VOLUMES)];
    if (model.log === undefined) return;
    this.trace.push(`move ${model.partition} to ${volume}`);
    model.destination = await this.#store.mover.request(model, volume).then(
      () => volume,
      () => undefined,
    );
    if (this.#below(2) === 0) await this.#append();
    if (this.#below(2) > 0) return;
    // Crashes at random times would seldom hit the last steps of a move.
    const { file } = this.#store.placement;
    for (let turn = 0; turn < 1000 && file.volumeOf(model) !== volume; turn++) await turns(1);
    await turns(this.#below(60));
    if (this.#below(2) === 0) await this.#append();
    await this.#restart();
  }

  async #maintain(): Promise<void> {
    const model = this.#pick(this.#partitions);
    this.trace.push(`maintain, and delete records of ${model.partition}`);
    if (model.log?.isOpen && this.#below(2) === 0) {
      model.startOffset = Math.max(model.startOffset, this.#below(model.acknowledged));
      await model.log.deleteRecords(model.startOffset).catch(() => {});
    }
    // Awaited, because compression runs in other threads, whose timing would change the program.
    await this.#drain();
    await this.#store.maintain();
  }

  #injectFault(): void {
    const files = this.#pick([/volumes\.json/, /^\/(cold|warm)\/topics\/.*\.log$/]);
    const fault = this.#pick<Fault>([
      { kind: 'datasync-fails' },
      { kind: 'write-fails', code: 'ENOSPC', afterBytes: 10 },
    ]);
    this.trace.push(`${fault.kind} in ${files}`);
    this.#hasFailedFlush = true;
    this.#files.arm({ ...fault, files, after: this.#below(3) });
  }

  async #restart(): Promise<void> {
    const mode = this.#pick(
      this.#hasFailedFlush
        ? (['nothing', 'anything'] as const)
        : (['kill', 'nothing', 'anything', 'anything'] as const),
    );
    if (this.#store.mover.list().length > 0) this.#count('crash during a move');
    this.#unmounted = this.#pick([undefined, undefined, undefined, ROOTS.cold, ROOTS.warm]);
    this.trace.push(`crash (${mode}), without ${this.#unmounted}`);
    this.#crash(mode);
    await this.#start();
    if (this.#unmounted !== undefined && this.#store.context.journal.byteSize > 0)
      this.#count('journal kept for a volume');
  }

  #crash(mode: 'kill' | 'nothing' | 'anything'): void {
    for (const { event } of this.#fixture.log.events) this.#count(event);
    this.#hasFailedFlush = false;
    if (mode === 'kill') this.#files.kill();
    else {
      this.#files.crash(mode, this.#random);
      this.#index.crash(this.#random);
    }
  }

  async #mount(): Promise<void> {
    this.trace.push('mount');
    await this.#drain();
    this.#unmounted = undefined;
    await this.#store.logDirs.checkAll();
    for (const model of this.#partitions)
      if (model.log === undefined) await this.#whileClosed(model, async () => {});
    this.#fixture.clock.jump(MOVE_RETRY_MS);
  }

  /** As in the hub, the name is reused only after a deletion has succeeded. */
  async #replaceTopic(): Promise<void> {
    this.trace.push('replace the topic');
    this.#files.arm();
    const { topicId } = this.#partitions[0]!;
    await this.#locks.run(topicId, async () => {
      await this.#store.deleteTopic(TOPIC, topicId);
      this.#newTopic();
    });
    for (const model of this.#partitions) await this.#open(model);
  }

  async #drain(): Promise<void> {
    do await turns(2);
    while (!this.#files.isIdle);
  }

  async #finish(): Promise<void> {
    this.#unmounted = undefined;
    for (const isLast of [false, true]) {
      this.trace.push('crash (nothing)');
      this.#crash('nothing');
      await this.#start();
      if (!isLast) await this.#drain();
    }
    await this.#drain();
    if (this.#failure !== undefined) throw this.#failure;
    const { mover, placement } = this.#store;
    deepStrictEqual([mover.list(), placement.file.leftovers], [[], []]);
    const paths = this.#files.paths();
    deepStrictEqual(
      paths.filter((path) => path.startsWith(`${MOUNT_POINT}/`)),
      [],
    );
    for (const model of this.#partitions) {
      const volume = placement.file.volumeOf(model);
      deepStrictEqual(volume, model.destination ?? volume);
      const segments = paths.filter(
        (path) => path.includes(`/${TOPIC}/${model.partition}/`) && path.endsWith('.log'),
      );
      deepStrictEqual(
        segments.filter((path) => !path.startsWith(model.log!.directory)),
        [],
        'a second copy remains',
      );
    }
    await this.#store.close();
  }
}
