// Model-based storage test. A program is a seeded random sequence of appends, rolls, reads, compressions, merges, injected faults, deletions,
// lost segment files, new disks, wrong clocks, shutdowns and crashes, on a file system that loses unsynced writes. After every recovery, acknowledged records must
// exist, records already read must be unchanged, and the log must be a prefix of the appended records.

import { TOLERANCE_MS } from '../../storage/clock/corrections.ts';
import { errorCodeOf } from '../../storage/errors.ts';
import { parseSegmentFileName } from '../../storage/files/file-names.ts';
import type { FileSystem } from '../../storage/files/file-system.ts';
import { loadGuardedClock } from '../../storage/index.ts';
import { decompressLog, unlistFeature } from '../../storage/inspect/decompress.ts';
import { emptyInspectionTotals, Findings } from '../../storage/inspect/findings.ts';
import { findInspectionTarget } from '../../storage/inspect/targets.ts';
import { planTruncation, truncateLog } from '../../storage/inspect/truncate.ts';
import { verifyLog } from '../../storage/inspect/verify.ts';
import { JOURNAL_CHECKPOINT_INTERVAL_MS, MERGE_SEGMENTS_MIN } from '../../storage/limits.ts';
import { TestClock } from '../helpers/clocks.ts';
import {
  type CrashMode,
  type Fault,
  FaultyFileSystem,
  type RandomSource,
  seededRandom,
} from '../helpers/faulty-file-system.ts';
import {
  logConfig,
  MemoryIndex,
  openStore,
  type StoreFixture,
  TestLogger,
  type TestRecord,
} from '../helpers/store-fixture.ts';
import { turns } from '../helpers/turns.ts';
import { contentOf } from '../simulation/deletions.ts';
import { check, readTo, TrackedLog } from './tracked-log.ts';

const DIRECTORY = '/data';
/** The first byte of a compressed segment. */
const SKIPPABLE_FRAME_START = 0x5b;

/** Programs whose seed is a multiple of this compress their segments. */
export const COMPRESSING_SEED_STEP = 3;
/** Programs whose seed is a multiple of this lose a batch, a segment file or a directory. */
export const DAMAGING_SEED_STEP = 5;
/** Programs whose seed is a multiple of this collect small segments and interrupt their merge. */
export const MERGING_SEED_STEP = 11;
/** Two programs in this many have a clock that jumps. It is odd, so that both shards get some. */
const CLOCK_JUMP_SEED_STEP = 7;
const YEAR_MS = 365 * 24 * 3_600_000;
const CLOCK_ERRORS_MS = [-55 * YEAR_MS, -2 * 3_600_000, 73 * YEAR_MS];

function describeConfig(config: TrackedLog['config']): string {
  const { segmentBytes, segmentMs, flushMessages, retentionMs, retentionBytes } = config;
  return `segments ${segmentBytes} ${segmentMs}, flush ${flushMessages}, retention ${retentionMs} ${retentionBytes}`;
}

/** Log event counts, used to check that the programs reach the failure paths. */
export type EventCounts = Map<string, number>;

/** Changes the file system that the store sees. */
type FileSystemWrapper = (fileSystem: FileSystem) => FileSystem;

/** Runs one program. Errors include the seed and a trace of the steps. */
export async function runProgram(
  seed: number,
  eventCounts: EventCounts = new Map(),
  wrap: FileSystemWrapper = (fileSystem) => fileSystem,
): Promise<void> {
  const program = new Program(seed, eventCounts, wrap);
  try {
    await program.run();
  } catch (error) {
    throw new Error(`seed ${seed}: ${error}\n${program.trace.join('; ')}`, { cause: error });
  }
}

class Program {
  readonly trace: string[] = [];
  readonly #random: RandomSource;
  readonly #files = new FaultyFileSystem(['/']);
  readonly #index = new MemoryIndex();
  readonly #clock = new TestClock();
  readonly #eventCounts: EventCounts;
  readonly #wrap: FileSystemWrapper;
  #logs: TrackedLog[];
  /** Topics whose deletion was acknowledged. They must never reappear. */
  readonly #deleted: { readonly topic: string; readonly topicId: string }[] = [];
  /** Deletions that were started but not acknowledged. */
  #deleting: { readonly topic: string; readonly topicId: string }[] = [];
  #logIds = 0;
  #uuids = 0;
  #recordCount = 0;
  /** Only some programs use producer state or compaction, because both slow the search for other bugs. */
  readonly #producing: boolean;
  readonly #compacting: boolean;
  readonly #compressing: boolean;
  readonly #merging: boolean;
  readonly #damaging: boolean;
  readonly #hasClockJumps: boolean;
  /** Whether most processes use the journal. They still write large and first commits directly. */
  readonly #journaling: boolean;
  #fixture: StoreFixture | undefined;
  /** A fault was injected in this process, so I/O errors are tolerated. */
  #faulty = false;
  /** The disk's capacity was limited in this process, so the store may report low space. */
  #wasDiskLimited = false;
  /** How the previous process stopped, which the next startup must detect. */
  #lastStop: 'clean' | 'clean, then power off' | 'interrupted' | 'crash' = 'clean';
  #pending: Promise<void>[] = [];
  #maintaining: Promise<void> = Promise.resolve();
  /** Incremented on every kill or crash. */
  #generation = 0;
  /** Determines the allowed data loss: a crash may lose unsynced writes, but a kill may not. */
  #lossMode: 'kill' | 'crash' = 'kill';
  #backgroundError: unknown;

  constructor(seed: number, eventCounts: EventCounts, wrap: FileSystemWrapper) {
    this.#wrap = wrap;
    this.#eventCounts = eventCounts;
    this.#random = seededRandom(seed);
    this.#files.random = this.#random;
    this.#files.now = () => this.#clock.now();
    this.#files.hasSynchronousFiles = this.#oneIn(2);
    this.#files.overwritesInPlace = this.#oneIn(2);
    if (this.#oneIn(3)) this.#files.latencyTicks = () => 1 + this.#randomInt(4);
    this.#producing = this.#oneIn(3);
    this.#compacting = this.#oneIn(3);
    this.#compressing = seed % COMPRESSING_SEED_STEP === 0;
    this.#merging = seed % MERGING_SEED_STEP === 0;
    this.#damaging = seed % DAMAGING_SEED_STEP === 0;
    this.#hasClockJumps = seed % CLOCK_JUMP_SEED_STEP < 2;
    this.#journaling = this.#oneIn(2);
    const topics = this.#oneIn(this.#journaling ? 2 : 4) ? ['events', 'other'] : ['events'];
    this.#logs = topics.map((topic) => this.#newLog(topic));
  }

  async run(): Promise<void> {
    await this.#open();
    for (let steps = 4 + this.#randomInt(16); steps > 0; steps--) {
      await this.#step();
      if (this.#backgroundError !== undefined) throw this.#backgroundError;
    }
    this.#clearFaults();
    await this.#repairAll();
    await this.#cleanStop();
    await this.#open();
    await this.#cleanStop();
    await this.#verifyLogs();
    check(this.#journalFiles.length === 0, () => `a clean stop left ${this.#journalFiles}`);
    const orphans = this.#files.paths().filter((path) => path.startsWith(`${DIRECTORY}/deleted/`));
    check(orphans.length === 0, () => `files of deleted topics remain: ${orphans}`);
    if (this.#backgroundError !== undefined) throw this.#backgroundError;
    this.#countEvents();
  }

  /** Runs the `polylog log verify` checks after the final clean shutdown. */
  async #verifyLogs(): Promise<void> {
    for (const { topic, logId, isCompacted, lostRanges } of this.#logs) {
      if (lostRanges.length > 0) continue;
      const options = {
        fileSystem: this.#files.process(),
        directory: `${DIRECTORY}/topics/${topic}/0`,
        index: { database: this.#index, logId },
        // Passed explicitly because the compaction checkpoint is written last.
        compacts: isCompacted,
      };
      const findings = new Findings(({ severity, code, path, offset, message }) => {
        check(severity !== 'error', () => `${code}: ${path}, offset ${offset}: ${message}`);
      });
      await verifyLog(options, findings, emptyInspectionTotals());
    }
  }

  #countEvents(): void {
    if (this.#fixture === undefined) return;
    const { flushes, journalFlushes, journalCommits, journalCheckpoints } = this.#fixture.store.counters;
    const add = (event: string, count: number): void => {
      if (count > 0) this.#eventCounts.set(event, (this.#eventCounts.get(event) ?? 0) + count);
    };
    for (const { event } of this.#fixture.log.events) add(event, 1);
    add('journaled commit', journalCommits);
    add('shared journal flush', journalCommits - journalFlushes);
    add('compressed segment', this.#fixture.store.counters.compressions.compressed);
    add('journal checkpoint', journalCheckpoints);
    if (journalCommits > 0) add('direct commit beside the journal', flushes - journalCommits);
    check(
      this.#fixture.log.named('journal.damaged').length === 0,
      () => 'a torn journal was reported as corrupt',
    );
  }

  async #step(): Promise<void> {
    await this.#repairAll();
    if (this.#hasClockJumps && this.#oneIn(4)) await this.#jumpClock();
    if (this.#merging && !this.#faulty && this.#oneIn(3)) return this.#merge();
    if (this.#damaging && !this.#faulty && this.#oneIn(4))
      return this.#oneIn(3) ? this.#flipBit() : this.#loseSegment();
    if (this.#compressedFiles.length > 0 && !this.#faulty && this.#oneIn(8)) return this.#replaceDisk();
    if (this.#compacting && this.#oneIn(5)) return this.#maintain();
    if (this.#journaling && this.#oneIn(3)) await this.#appendToAll();
    if (this.#compressing && this.#oneIn(4)) return this.#compress();
    if (this.#compressedFiles.length > 0 && !this.#faulty && this.#oneIn(5))
      return this.#oneIn(2) ? this.#decompress() : this.#closeAndTruncate();
    if (!this.#faulty && this.#journalFiles.length > 0 && this.#oneIn(6)) return this.#closeAndTruncate();
    if (!this.#faulty && this.#journalFiles.length > 0 && this.#oneIn(3)) return this.#recycleJournal();
    const choice = this.#randomInt(100);
    if (choice < 27) await this.#append('background');
    else if (choice < 37) await this.#append('wait');
    else if (choice < 43) await this.#read();
    else if (choice < 47) this.#readInBackground();
    else if (choice < 50) await this.#configure();
    else if (choice < 54) await this.#advanceClock();
    else if (choice < 64) await this.#maintain();
    else if (choice < 68) await this.#deleteRecords();
    else if (choice < 75) await this.#injectFault();
    else if (choice < 77) await this.#deleteTopic();
    else if (choice < 84) await this.#stopAndOpen();
    else await this.#crash();
  }

  // ------------------------------------------------------------------------------------------------ steps

  async #append(mode: 'background' | 'wait'): Promise<void> {
    const tracked = this.#randomLog();
    for (
      let batches = 1 + this.#randomInt(this.#compacting ? 8 : 4);
      batches > 0 && tracked.log!.failed === undefined;
      batches--
    ) {
      const records = Array.from({ length: 1 + this.#randomInt(5) }, () => this.#record());
      this.#inBackground(tracked.append(records, this.#oneIn(3)));
      if (this.#producing && this.#oneIn(2)) {
        this.#inBackground(tracked.produce(() => this.#record(), this.#random));
      }
    }
    this.trace.push(
      `${tracked.topic}: append to ${tracked.records.length}${mode === 'wait' ? ', wait' : ''}`,
    );
    if (mode === 'wait') await this.#settle();
    else if (this.#oneIn(2)) await turns(1 + this.#randomInt(20));
  }

  /** Commits small batches to all logs at once, which is the load that the journal takes. */
  async #appendToAll(): Promise<void> {
    for (let rounds = 2 + this.#randomInt(4); rounds > 0; rounds--) {
      const healthy = this.#logs.filter(({ log }) => log!.failed === undefined);
      const appends = healthy.map((tracked) => tracked.append([this.#record()], this.#oneIn(3)));
      for (const appending of appends) this.#inBackground(appending);
      await (this.#oneIn(4) ? turns(1) : Promise.all(appends));
    }
    this.trace.push(`append to all: ${this.#logs.map(({ records }) => records.length)}`);
    await this.#repairAll();
  }

  /** Checks reads and timestamp lookups against the model. Flushed records that were read must stay durable. */
  async #read(): Promise<void> {
    // A pending fault could fail the read, and maintenance could move the log start offset.
    this.#clearFaults();
    await this.#maintaining;
    const tracked = this.#randomLog();
    const log = tracked.log!;
    const { from, upTo } = this.#range(tracked);
    this.trace.push(`${tracked.topic}: read ${from} to ${upTo}`);
    tracked.compare(await readTo(log, from, upTo, 1 + this.#randomInt(3000)), from, upTo);
    if (upTo <= log.flushedOffset) tracked.markDurable(upTo);
    tracked.compareEpochs();
    tracked.compareTransactions();
    const present = await tracked.present(upTo);
    const timestampMs = this.#trueNowMs + 120 - this.#randomInt(240);
    const found = (await log.offsetForTime(timestampMs, upTo))?.offset ?? -1;
    const expected = present.findIndex((record) => record !== undefined && record.timestampMs >= timestampMs);
    check(found === expected, () => `expected offset ${expected} for timestamp ${timestampMs}, got ${found}`);
    let largest = -1;
    for (const [offset, record] of present.entries()) {
      if (record === undefined) continue;
      if (largest < 0 || record.timestampMs > present[largest]!.timestampMs) largest = offset;
    }
    const newest = (await log.offsetOfMaxTimestamp(upTo))?.offset ?? -1;
    check(newest === largest, () => `expected the max timestamp at offset ${largest}, got ${newest}`);
  }

  /** Starts a read that runs concurrently with later steps. */
  #readInBackground(): void {
    const tracked = this.#randomLog();
    const { log, records } = tracked;
    const { from, upTo } = this.#range(tracked);
    const isFlushed = upTo <= log!.flushedOffset;
    this.trace.push(`${tracked.topic}: background read ${from} to ${upTo}`);
    const reading = readTo(log!, from, upTo, 1 + this.#randomInt(1000)).then(
      (read) => {
        if (tracked.records !== records) return;
        tracked.compare(read, from, upTo);
        if (isFlushed) tracked.markDurable(upTo);
      },
      (error: unknown) => {
        const code = errorCodeOf(error);
        if (tracked.log !== log || code === 'closed' || code === 'deleted') return;
        if (code === 'offset-out-of-range' && log!.logStartOffset > from) return;
        this.#tolerate(error);
      },
    );
    this.#inBackground(reading);
  }

  /** Picks a random range that ends at the flushed offset or the high watermark. */
  #range(tracked: TrackedLog): { readonly from: number; readonly upTo: number } {
    const log = tracked.log!;
    const start = log.logStartOffset;
    const upTo = Math.max(start, this.#oneIn(3) ? log.highWatermark : log.flushedOffset);
    return { from: start + this.#randomInt(upTo + 1 - start), upTo };
  }

  async #configure(): Promise<void> {
    await this.#maintaining;
    const tracked = this.#randomLog();
    tracked.config = this.#randomConfig();
    tracked.log!.setConfig(tracked.config);
    this.trace.push(`${tracked.topic}: ${describeConfig(tracked.config)}`);
  }

  /** Runs maintenance, sometimes concurrently with later steps or a crash. */
  async #maintain(): Promise<void> {
    await this.#startMaintenance();
    if (this.#oneIn(2)) await this.#maintaining;
    else if (this.#oneIn(3)) {
      await turns(this.#randomInt(10));
      await this.#restart();
    }
  }

  /** Runs maintenance up to a random point of a compression, which then meets a crash, a fault or the next step. */
  async #compress(): Promise<void> {
    await this.#append('wait');
    await this.#startMaintenance();
    let isDone = false;
    const onDone = () => {
      isDone = true;
    };
    this.#maintaining.then(onDone, onDone);
    const isConverting = () => this.#files.paths().some((path) => path.endsWith('.converted.cleaned'));
    while (!isDone && !isConverting()) await turns(1);
    for (let ticks = this.#randomInt(80); ticks > 0 && isConverting(); ticks--) await turns(1);
    if (this.#oneIn(2)) await this.#restart();
    else if (this.#oneIn(3)) await this.#injectFault();
  }

  /** Closes small segments in several leader epochs. Their merge then meets a crash, a fault or the next step. */
  async #merge(): Promise<void> {
    await this.#settle();
    const tracked = this.#randomLog();
    for (let count = MERGE_SEGMENTS_MIN; count > 0; count--) {
      await tracked.append([this.#record()], false);
      if (this.#producing && this.#oneIn(2)) await tracked.produce(() => this.#record(), this.#random);
      await tracked.log!.sealActiveSegment();
      if (!this.#oneIn(3)) continue;
      await this.#fixture!.store.closePartition(tracked.log!);
      tracked.log = undefined;
      await this.#openLogs();
    }
    this.trace.push(`${tracked.topic}: small segments to ${tracked.records.length}`);
    await this.#startMaintenance();
    let isDone = false;
    const onDone = () => {
      isDone = true;
    };
    this.#maintaining.then(onDone, onDone);
    // The marker precedes the swap, and outlasts the sources.
    const pattern = this.#oneIn(3) ? /\.log\.cleaned$/ : /\/merge\.[^/]+$/;
    const isMerging = () => this.#files.paths().some((path) => pattern.test(path));
    while (!isDone && !isMerging()) await turns(1);
    for (let ticks = this.#randomInt(20); ticks > 0 && isMerging(); ticks--) await turns(1);
    if (!isDone) this.#eventCounts.set('interrupted merge', 1);
    if (this.#oneIn(2)) await this.#restart();
    else if (this.#oneIn(3)) this.#readInBackground();
    else await this.#injectFault();
  }

  /** Stops the store and runs `polylog log decompress`, which may be killed and repeated, or meet a crash. */
  async #decompress(): Promise<void> {
    if (!(await this.#cleanStop())) return this.#restart();
    do {
      this.trace.push('decompress');
      const fileSystem = this.#wrap(this.#files.process());
      let isDone = false;
      const run = async (): Promise<void> => {
        const { logs } = await findInspectionTarget(fileSystem, DIRECTORY);
        for (const { directory } of logs) await decompressLog(fileSystem, directory);
        await unlistFeature(fileSystem, DIRECTORY, 'compression');
        check(this.#compressedFiles.length === 0, () => `decompression left ${this.#compressedFiles}`);
        this.#eventCounts.set('decompression', 1);
      };
      this.#inBackground(run().finally(() => (isDone = true)));
      const filesLeft = this.#oneIn(2) ? this.#randomInt(this.#compressedFiles.length) : -1;
      let ticks = this.#oneIn(4) ? this.#randomInt(100) : Number.POSITIVE_INFINITY;
      while (!isDone && ticks-- > 0 && this.#compressedFiles.length > filesLeft) await turns(1);
      this.#files.kill();
    } while (this.#oneIn(2));
    this.#stopMachine();
    this.#lastStop = 'interrupted';
    await this.#open();
  }

  /** Empties a closed segment of a stopped store, or removes the oldest or the whole directory. Only those records may disappear. */
  async #loseSegment(): Promise<void> {
    await this.#append('wait');
    await this.#maintaining;
    const tracked = this.#randomLog();
    const log = tracked.log!;
    if (!(await this.#cleanStop())) return this.#restart();
    // The stop may leave its last changes unsynced, and the loss must not be mistaken for one of them.
    this.#files.crash('everything', this.#random);
    const index = this.#oneIn(2) ? 0 : this.#randomInt(log.segments.length);
    const {
      path,
      baseOffset: offset,
      endOffset,
    } = log.segments[index] ?? { path: '', baseOffset: 0, endOffset: 0 };
    // Producer state and compaction would need their own models of a loss.
    const isModelled = !this.#producing && !this.#compacting;
    if (isModelled && this.#oneIn(3)) {
      await this.#files.process().removeTree(log.directory);
      this.#files.crash('everything', this.#random);
      tracked.loseDirectory(log.usedEndOffset);
      this.trace.push(`${tracked.topic}: remove the directory`);
      this.#eventCounts.set('lost directory', 1);
    } else if (isModelled && index < log.segments.length - 1) {
      const isRemoved = index === 0 && this.#oneIn(2);
      if (isRemoved) this.#files.remove(path);
      else this.#files.overwrite(path, Buffer.alloc(0));
      tracked.lostRanges.push({ offset, endOffset });
      this.trace.push(`${tracked.topic}: ${isRemoved ? 'remove' : 'empty'} ${offset} to ${endOffset}`);
      this.#eventCounts.set('lost segment', 1);
    }
    await this.#open();
  }

  /** Kills the store, and flips a bit in one of its newest batches. Only that batch may disappear. */
  async #flipBit(): Promise<void> {
    if (this.#producing || this.#compacting) return;
    await this.#settle();
    const tracked = this.#randomLog();
    const log = tracked.log!;
    for (let count = 0; count < 2; count++) await tracked.append([this.#record()], false);
    await log.flushSegments();
    const offset = log.logEndOffset - 2;
    const { file, position, byteLength } = (await log.reads.positionOf(offset, log.logEndOffset))!;
    this.#stopMachine();
    const path = `${log.directory}/${file}`;
    const bytes = this.#files.bytesOf(path);
    bytes[position + this.#randomInt(byteLength)]! ^= 1 << this.#randomInt(8);
    this.#files.overwrite(path, bytes);
    tracked.lostRanges.push({ offset, endOffset: offset + 1 });
    this.trace.push(`${tracked.topic}: flip a bit at ${offset}`);
    this.#eventCounts.set('flipped bit', 1);
    await this.#open();
  }

  /** Leaves what a wiped node has after copying its replicas: uncompressed segments, and no index. Then it leads. */
  async #replaceDisk(): Promise<void> {
    await this.#maintaining;
    if (!(await this.#cleanStop())) return this.#restart();
    this.trace.push('replace the disk');
    for (const path of this.#compressedFiles)
      this.#files.overwrite(path, contentOf(this.#files.bytesOf(path)));
    this.#index.restore([]);
    this.#eventCounts.set('replaced disk', 1);
    await this.#open();
    // A limit that the log may exceed only until it is compressed.
    for (const tracked of this.#logs) {
      const retentionBytes = Math.floor(tracked.log!.byteSize * this.#random());
      tracked.config = { ...tracked.config, retentionBytes };
      tracked.log!.setConfig(tracked.config);
    }
    await this.#maintain();
  }

  /** Sets the wall clock wrong or corrects it, while the store runs or across a restart. */
  async #jumpClock(): Promise<void> {
    const errorMs = this.#clock.skewMs === 0 ? CLOCK_ERRORS_MS[this.#randomInt(CLOCK_ERRORS_MS.length)]! : 0;
    const restarts = this.#oneIn(3);
    if (restarts) this.#stopMachine();
    this.#clock.skewMs = errorMs;
    this.trace.push(`the clock is wrong by ${errorMs} ms`);
    this.#eventCounts.set('clock jump', 1);
    if (restarts) await this.#open();
  }

  async #startMaintenance(): Promise<void> {
    await this.#maintaining;
    this.trace.push('maintain');
    const logs = this.#logs.filter(({ log }) => log !== undefined && log.failed === undefined);
    const starts = logs.map(({ log }) => log!.logStartOffset);
    for (const tracked of logs) tracked.beforeMaintenance(this.#segmentOffsets(tracked));
    const generation = this.#generation;
    this.#maintaining = this.#fixture!.store.maintain().then(() => {
      if (generation !== this.#generation) return;
      for (const [index, tracked] of logs.entries()) {
        const { log, config } = tracked;
        if (log === undefined) continue;
        tracked.afterMaintenance();
        if (log.failed !== undefined || this.#faulty || tracked.deletedBefore >= log.logStartOffset) continue;
        tracked.startMoved(log.logStartOffset);
        const isBySize =
          log.logStartOffset > starts[index]! && config.retentionMs === Number.POSITIVE_INFINITY;
        if (!isBySize || tracked.isCompacted) continue;
        // Compression has finished, so this is what the limit should have counted.
        check(
          log.diskBytes >= config.retentionBytes,
          () => `retention left ${log.diskBytes} bytes on disk, expected at least ${config.retentionBytes}`,
        );
      }
    });
    this.#inBackground(this.#maintaining);
  }

  async #deleteRecords(): Promise<void> {
    const tracked = this.#randomLog();
    const log = tracked.log!;
    const start = log.logStartOffset;
    const beforeOffset = start + this.#randomInt(log.highWatermark - start + 1);
    this.trace.push(`${tracked.topic}: delete records before ${beforeOffset}`);
    tracked.startOffsetMax = Math.max(tracked.startOffsetMax, beforeOffset);
    tracked.deletedBefore = Math.max(tracked.deletedBefore, beforeOffset);
    const generation = this.#generation;
    const deleting = log.deleteRecords(beforeOffset).then(
      () => {
        if (generation === this.#generation && tracked.log === log) tracked.startMoved(beforeOffset);
      },
      (error: unknown) => {
        if (tracked.log === log && errorCodeOf(error) !== 'closed') this.#tolerate(error);
      },
    );
    this.#inBackground(deleting);
    if (this.#oneIn(2)) await deleting;
    else if (this.#oneIn(3)) {
      await turns(this.#randomInt(10));
      await this.#restart();
    }
  }

  async #advanceClock(): Promise<void> {
    // Advancing the clock would time out an in-flight flush.
    this.#clearFaults();
    await this.#settle();
    for (let steps = this.#randomInt(8); steps > 0; steps--) {
      await turns(40);
      this.#clock.jump(20_000);
    }
  }

  /** Injects a hang, a full disk or I/O errors. */
  async #injectFault(): Promise<void> {
    if (this.#oneIn(4)) return this.#hang();
    if (this.#oneIn(4)) {
      this.#faulty = true;
      this.#wasDiskLimited = true;
      this.#files.capacityBytes = this.#files.usedBytes + this.#randomInt(2000);
      this.trace.push('the disk is nearly full');
      return;
    }
    const faults = Array.from({ length: 1 + this.#randomInt(2) }, () => this.#randomFault());
    this.#faulty = true;
    this.#files.arm(...faults);
    this.trace.push(...faults.map(({ kind, files, after }) => `${kind} ${files ?? ''} after ${after}`));
  }

  #randomFault(): Fault {
    const after = this.#randomInt(3);
    const pattern = this.#journaling && this.#oneIn(2) ? /journal/ : /\.json\.new$|\.json$|\.snapshot/;
    const files = this.#oneIn(this.#journaling ? 2 : 3) ? { files: pattern } : {};
    switch (this.#randomInt(9)) {
      case 0:
      case 1:
        return {
          kind: 'write-fails',
          code: this.#oneIn(2) ? 'EIO' : 'ENOSPC',
          afterBytes: this.#randomInt(400),
          after,
          ...files,
        };
      case 2:
      case 3:
        return { kind: 'datasync-fails', after, ...files };
      case 4:
        return { kind: 'open-fails', code: 'EMFILE', after, ...files };
      case 5:
        return { kind: 'rename-fails', files: /./, after };
      case 6:
        return { kind: 'directory-sync-fails', files: /./, after };
      case 7:
        return { kind: 'unlink-fails', after, ...files };
      default:
        return { kind: 'truncate-fails', after };
    }
  }

  /** Hangs a flush until the watchdog fails the log or the journal, then lets the call return. */
  async #hang(): Promise<void> {
    const tracked = this.#randomLog();
    this.trace.push(`${tracked.topic}: datasync-hangs`);
    await this.#settle();
    if (tracked.log!.failed !== undefined) return;
    this.#faulty = true;
    this.#clearFaults();
    tracked.config = { ...tracked.config, flushMessages: 1 };
    tracked.log!.setConfig(tracked.config);
    await turns(40);
    if (tracked.log!.failed !== undefined || this.#isDiskLow()) return;
    const events = this.#fixture!.log;
    const journalFailures = events.named('journal.failed').length;
    this.#files.arm({
      kind: 'datasync-hangs',
      files: new RegExp(`/${tracked.topic}/0/.*\\.log$|\\.journal$`),
    });
    this.#inBackground(tracked.append([this.#record(), this.#record()], false));
    for (let ticks = 0; this.#files.isArmed && ticks < 1000; ticks++) await turns(1);
    // The first jump counts as a pause, which the watchdog excuses.
    for (let count = 0; count < 2; count++) this.#clock.jump(60_000);
    await turns(1);
    check(
      tracked.log?.failed !== undefined || events.named('journal.failed').length > journalFailures,
      () => 'the watchdog failed neither the log nor the journal',
    );
    if (this.#oneIn(3)) return this.#crash();
    this.#files.releaseHanging();
    await turns(10);
  }

  async #deleteTopic(): Promise<void> {
    const tracked = this.#randomLog();
    const { topic, topicId } = tracked;
    const deleting = { topic, topicId };
    this.trace.push(`delete ${topicId}`);
    tracked.log = undefined;
    this.#logs = this.#logs.map((entry) => (entry === tracked ? this.#newLog(topic) : entry));
    this.#deleting.push(deleting);
    const deletion = this.#attempt(this.#fixture!.store.deleteTopic(topic, topicId));
    if (this.#oneIn(3)) {
      await turns(this.#randomInt(8));
      return this.#restart();
    }
    if ((await deletion) !== 'done') return this.#restart();
    this.#deletionDone(deleting);
    if (this.#oneIn(3)) return this.#restart();
    this.#clearFaults();
    await this.#openLogs();
  }

  /** Commits across periodic checkpoints, which recycle the journal's files, and may stop or fail during one. */
  async #recycleJournal(): Promise<void> {
    for (let checkpoints = 1 + this.#randomInt(3); checkpoints > 0 && !this.#faulty; checkpoints--) {
      await this.#settle();
      await this.#maintaining;
      while (!this.#files.isIdle) await turns(1);
      if (this.#oneIn(8)) {
        const kinds = ['truncate-fails', 'rename-fails', 'directory-sync-fails'] as const;
        this.#faulty = true;
        this.#files.arm({ kind: kinds[this.#randomInt(kinds.length)]!, files: /journal/ });
      }
      this.trace.push(`periodic journal checkpoint${this.#faulty ? ' with a fault' : ''}`);
      this.#clock.jump(JOURNAL_CHECKPOINT_INTERVAL_MS);
      await turns(this.#randomInt(60));
      if (this.#oneIn(8)) return this.#crash();
      await this.#appendToAll();
    }
    if (this.#oneIn(2)) await this.#crash();
  }

  /** Closes a log, which checkpoints the journal, and truncates it as a replica would. Replay must not undo that. */
  async #closeAndTruncate(): Promise<void> {
    await this.#settle();
    const tracked = this.#randomLog();
    const log = tracked.log!;
    this.trace.push(`${tracked.topic}: close`);
    const closing = this.#fixture!.store.closePartition(log);
    if (this.#oneIn(2)) {
      // Stop during the checkpoint, at the latest when the files have just been removed.
      this.#inBackground(closing);
      for (let ticks = this.#randomInt(200); ticks > 0 && this.#journalFiles.length > 0; ticks--)
        await turns(1);
      return this.#restart();
    }
    await closing;
    tracked.log = undefined;
    const offset = log.logEndOffset - 1 - this.#randomInt(4);
    const isIntact = tracked.lostRanges.length === 0;
    if (offset > log.logStartOffset && isIntact && !this.#compacting && !this.#producing) {
      const fileSystem = this.#files.process();
      const plan = await planTruncation(fileSystem, `${DIRECTORY}/topics/${tracked.topic}/0`, offset);
      // The tool expects a stopped store, and clears only the stored floor.
      this.#fixture!.store.context.logEnds!.set(log, log.logEndOffset);
      await truncateLog(fileSystem, plan, { database: this.#index, logId: tracked.logId });
      this.trace.push(`truncate at ${plan.endOffset}`);
      tracked.records = tracked.records.slice(0, plan.endOffset);
      tracked.durableOffset = plan.endOffset;
      tracked.writtenOffset = plan.endOffset;
      tracked.usedOffset = 0;
    }
    await (this.#oneIn(2) ? this.#restart() : this.#openLogs());
  }

  async #stopAndOpen(): Promise<void> {
    if (this.#oneIn(4)) {
      // Crash during shutdown.
      this.trace.push('interrupted shutdown');
      this.#inBackground(this.#fixture!.store.close().catch((error: unknown) => this.#tolerate(error)));
      await turns(this.#randomInt(12));
      this.#stopMachine();
      this.#lastStop = 'interrupted';
      return this.#open();
    }
    if (!(await this.#cleanStop())) {
      this.#stopMachine();
      this.#lastStop = 'interrupted';
      return this.#open();
    }
    // Power may also fail after a clean shutdown.
    if (this.#lastStop === 'clean' && this.#oneIn(2)) {
      this.#files.crash(this.#oneIn(2) ? 'nothing' : 'anything', this.#random);
      this.#lastStop = 'clean, then power off';
    }
    await this.#open();
  }

  async #crash(): Promise<void> {
    const healthy = this.#logs.filter(({ log }) => log !== undefined && log.failed === undefined);
    // Crash with appends in flight at a random stage.
    for (const tracked of healthy) {
      if (this.#oneIn(2))
        this.#inBackground(
          tracked.append([this.#record()], this.#oneIn(3)).catch((error: unknown) => this.#tolerate(error)),
        );
    }
    if (!this.#oneIn(4)) await turns(this.#randomInt(14));
    await this.#restart();
  }

  // Startup and shutdown

  async #restart(): Promise<void> {
    this.#stopMachine();
    await this.#open();
  }

  #stopMachine(): void {
    this.#generation++;
    this.#maintaining = Promise.resolve();
    const keep = (['nothing', 'everything', 'anything', 'anything', 'anything', 'kill'] as const)[
      this.#randomInt(6)
    ]!;
    this.trace.push(keep === 'kill' ? keep : `crash, keeping ${keep}`);
    if (keep === 'kill') {
      this.#files.kill();
      if (this.#faulty) this.#lossMode = 'crash';
    } else {
      this.#lossMode = 'crash';
      this.#files.crash(keep satisfies CrashMode, this.#random);
      if (this.#oneIn(2)) this.#index.crash(this.#random);
    }
    for (const tracked of this.#logs) tracked.log = undefined;
    this.#pending = [];
    this.#lastStop = 'crash';
  }

  /** Returns whether the store closed successfully. */
  async #cleanStop(): Promise<boolean> {
    this.trace.push('stop');
    const closed = await this.#attempt(this.#fixture!.store.close());
    await this.#settle();
    // A failure of the final flush is reported to its waiters.
    const healthy = this.#logs.filter(({ log }) => log !== undefined && log.failed === undefined);
    for (const tracked of this.#logs) tracked.log = undefined;
    this.#lastStop = 'interrupted';
    if (this.#faulty) this.#lossMode = 'crash';
    if (closed !== 'done') return false;
    for (const tracked of healthy) tracked.markDurable(tracked.records.length);
    this.#lastStop = healthy.length === this.#logs.length ? 'clean' : 'crash';
    this.#files.kill();
    return true;
  }

  /** Starts a process, sometimes after crashes during startup. */
  async #open(): Promise<void> {
    for (;;) {
      this.#faulty = false;
      this.#wasDiskLimited = false;
      if (this.#oneIn(5)) {
        this.trace.push('interrupted startup');
        const opening = this.#openStore().then(() => this.#openLogs());
        let failed: unknown;
        opening.catch((error: unknown) => {
          failed = error;
        });
        await turns(1 + this.#randomInt(60));
        if (failed !== undefined) throw failed;
        this.#stopMachine();
        this.#lastStop = 'interrupted';
        continue;
      }
      await this.#openStore();
      await this.#openLogs();
      return;
    }
  }

  async #openStore(): Promise<void> {
    const stop = this.#lastStop;
    this.#clearFaults();
    this.#countEvents();
    this.#fixture = undefined;
    this.#checkFormatFeatures();
    const fileSystem = this.#wrap(this.#countingRecycledFiles(this.#files.process()));
    const clock = this.#hasClockJumps
      ? await loadGuardedClock({
          clock: this.#clock,
          directory: DIRECTORY,
          log: new TestLogger(),
          fileSystem,
        })
      : this.#clock;
    this.#fixture = await openStore({
      directory: DIRECTORY,
      fileSystem,
      index: this.#index,
      clock,
      random: { uuid: () => `uuid-${++this.#uuids}` },
      indexIntervalBytes: 64 + this.#randomInt(1000),
      tailCacheBytes: this.#oneIn(this.#journaling ? 8 : 2) ? 0 : 1 << 20,
      journalBytes: this.#journaling && !this.#oneIn(8) ? 2048 << this.#randomInt(7) : 0,
      journalPartitionsMin: 1 + this.#randomInt(this.#logs.length),
      checkpointBytes: 500 + this.#randomInt(5000),
      ...(this.#oneIn(2) ? { concurrentFlushBytes: 1 } : {}),
      preallocateAfterBytes: this.#randomInt(4000),
      diskReserveBytes: 1,
      checkIntervalMs: 0,
      compactionMapBytes: this.#oneIn(3) ? 1 : 1 << 16,
      compactionBytesPerSecond: Number.POSITIVE_INFINITY,
      ...(this.#compressing && {
        compression: this.#oneIn(8) ? 'none' : 'zstd',
        compressionBlockBytes: 256 << this.#randomInt(5),
        compressionSegmentBytesMin: 1,
        compressionBytesPerSecond: Number.POSITIVE_INFINITY,
      }),
    });
    const { store } = this.#fixture;
    const { previousStopWasClean } = store.identity;
    check(
      stop === 'interrupted' || previousStopWasClean === (stop !== 'crash'),
      () => `previousStopWasClean is wrong after stop type "${stop}"`,
    );
    this.#lastStop = 'crash';
    for (const deleting of [...this.#deleting]) {
      // The caller either retries the deletion or recreates the topic over it.
      if (this.#oneIn(2)) continue;
      await store.deleteTopic(deleting.topic, deleting.topicId);
      this.#deletionDone(deleting);
    }
    for (const { topic, topicId } of this.#deleted) {
      const epoch = await store.diskLeaderEpoch(topic, topicId, 0);
      check(epoch === 0, () => `deleted topic ${topicId} reappeared with epoch ${epoch}`);
    }
    if (stop === 'clean') this.#inBackground(this.#checkNoRecoveryScan());
  }

  #countingRecycledFiles(fileSystem: FileSystem): FileSystem {
    const open: FileSystem['open'] = (path, mode, synchronous) => {
      const event = 'recycled journal file';
      if (mode === 'write' && path.endsWith('.journal'))
        this.#eventCounts.set(event, (this.#eventCounts.get(event) ?? 0) + 1);
      return fileSystem.open(path, mode, synchronous);
    };
    return { ...fileSystem, open };
  }

  get #journalFiles(): string[] {
    return this.#files.paths().filter((path) => path.startsWith(`${DIRECTORY}/journal/`));
  }

  get #compressedFiles(): string[] {
    if (!this.#compressing) return [];
    const isSegment = (path: string) => path.startsWith(`${DIRECTORY}/topics/`) && path.endsWith('.log');
    return this.#files
      .paths()
      .filter((path) => isSegment(path) && this.#files.bytesOf(path)[0] === SKIPPABLE_FRAME_START);
  }

  get #mergedEpochFiles(): string[] {
    return this.#files
      .paths()
      .filter(
        (path) => path.endsWith('/leader-epochs.json') && this.#files.bytesOf(path).includes('"starts"'),
      );
  }

  /** `node.json` must list the feature whenever the directory has a compressed segment or merged epochs. */
  #checkFormatFeatures(): void {
    const files = [...this.#compressedFiles, ...this.#mergedEpochFiles];
    if (files.length === 0) return;
    const text = this.#files.bytesOf(`${DIRECTORY}/node.json`).toString();
    const { features } = JSON.parse(text);
    const isListed =
      (features.includes('compression') ? this.#compressing : this.#compressedFiles.length === 0) &&
      (features.includes('merged-epochs') || this.#mergedEpochFiles.length === 0);
    check(isListed, () => `features [${features}] with ${files}`);
  }

  async #checkNoRecoveryScan(): Promise<void> {
    const { store } = this.#fixture!;
    await turns(1);
    check(store.counters.recoveredBytes === 0, () => 'recovery scanned data after a clean shutdown');
  }

  async #openLogs(): Promise<void> {
    const { store } = this.#fixture!;
    for (const tracked of this.#logs) {
      if (tracked.log !== undefined) continue;
      const { topic, topicId, logId } = tracked;
      tracked.epoch = Math.max(tracked.epoch, await store.diskLeaderEpoch(topic, topicId, 0)) + 1;
      tracked.config = this.#randomConfig();
      const { config, epoch: leaderEpoch } = tracked;
      const log = await store.openPartition({ topic, topicId, partition: 0, logId, leaderEpoch, config });
      log.onCommitted = (offset) => log.setHighWatermark(offset);
      this.trace.push(`${topicId} open from ${log.logStartOffset} to ${log.logEndOffset}`);
      await tracked.verifyRecovery(log, this.#lossMode);
    }
    this.#lossMode = 'kill';
  }

  /** Reads each failed log, then either reopens it or crashes. */
  async #repairAll(): Promise<void> {
    for (const tracked of this.#logs) {
      const { log } = tracked;
      if (log === undefined || log.failed === undefined) continue;
      check(
        this.#faulty && log.failed.code === 'sticky',
        () => `${tracked.topic} failed: ${log.failed?.message}`,
      );
      this.trace.push(`${tracked.topic}: repair`);
      this.#clearFaults();
      await this.#settle();
      const upTo = log.flushedOffset;
      tracked.compare(await readTo(log, log.logStartOffset, upTo, 2000), log.logStartOffset, upTo);
      tracked.markDurable(upTo);
      if (this.#oneIn(4)) return this.#crash();
      this.#files.releaseHanging();
      // The failed write must be rolled back before the log is reopened.
      await turns(20);
      await this.#fixture!.store.closePartition(log);
      tracked.log = undefined;
      this.#lossMode = 'crash';
      await this.#openLogs();
    }
  }

  // Helpers

  #clearFaults(): void {
    this.#files.arm();
    this.#files.capacityBytes = Number.POSITIVE_INFINITY;
  }

  #segmentOffsets({ topic }: TrackedLog): number[] {
    const prefix = `${DIRECTORY}/topics/${topic}/0/`;
    return this.#files
      .paths()
      .filter((path) => path.startsWith(prefix))
      .flatMap((path) => parseSegmentFileName(path.slice(prefix.length))?.baseOffset ?? [])
      .sort((a, b) => a - b);
  }

  /** The state outlasts `#clearFaults`, until the store measures free space again. */
  #isDiskLow(): boolean {
    const { log } = this.#fixture!;
    const isLow = log.named('disk-space-short').length > log.named('disk-space-back').length;
    check(!isLow || this.#wasDiskLimited, () => 'low space was reported on an unlimited disk');
    return isLow;
  }

  /** Tracks a background task. A failure is thrown after the current step. */
  #inBackground(work: Promise<void>): void {
    const watched = work.catch((error: unknown) => {
      this.#backgroundError ??= error;
    });
    this.#pending.push(watched);
  }

  async #settle(): Promise<void> {
    const pending = this.#pending;
    this.#pending = [];
    await Promise.all(pending);
  }

  /** Awaits an operation that an injected fault may fail. */
  async #attempt(work: Promise<unknown>): Promise<'done' | 'failed'> {
    try {
      await work;
      return 'done';
    } catch (error) {
      this.#tolerate(error);
      return 'failed';
    }
  }

  #tolerate(error: unknown): void {
    const code = errorCodeOf(error) ?? '';
    if (!this.#faulty || !['io', 'disk-full', 'sticky'].includes(code)) throw error;
    this.trace.push(`(${code})`);
  }

  #deletionDone(deleting: { readonly topic: string; readonly topicId: string }): void {
    this.#deleting = this.#deleting.filter((entry) => entry !== deleting);
    this.#deleted.push(deleting);
  }

  #newLog(topic: string): TrackedLog {
    const logId = ++this.#logIds;
    return new TrackedLog(topic, `${topic}-${logId}`, logId, this.#randomConfig(), {
      now: () => this.#trueNowMs,
      // The guard follows a step of up to a minute, such as the time that it lost in a crash while the clock was behind.
      clockSlackMs: this.#hasClockJumps ? TOLERANCE_MS : 0,
      storeNow: () => this.#fixture!.store.context.clock.now(),
      isDiskLow: () => this.#isDiskLow(),
    });
  }

  #randomConfig(): TrackedLog['config'] {
    return logConfig({
      segmentBytes: 200 + this.#randomInt(this.#compacting ? 600 : 5000),
      segmentMs: this.#oneIn(3) ? 1 + this.#randomInt(200_000) : Number.POSITIVE_INFINITY,
      flushMessages: this.#oneIn(4) ? 2 + this.#randomInt(30) : 1,
      flushMs: this.#randomInt(3000),
      retentionMs: this.#oneIn(3) ? this.#randomInt(200_000) : Number.POSITIVE_INFINITY,
      retentionBytes: this.#oneIn(4) ? this.#randomInt(20_000) : Number.POSITIVE_INFINITY,
      deletes: !this.#compacting || this.#oneIn(3),
      compacts: this.#compacting && !this.#oneIn(4),
      minCleanableDirtyRatio: this.#oneIn(3) ? this.#random() : 0,
      minCompactionLagMs: this.#oneIn(4) ? this.#randomInt(100_000) : 0,
      maxCompactionLagMs: this.#oneIn(4) ? this.#randomInt(100_000) : Number.POSITIVE_INFINITY,
      deleteRetentionMs: this.#randomInt(3) * this.#randomInt(200_000),
    });
  }

  #randomLog(): TrackedLog {
    return this.#logs[this.#randomInt(this.#logs.length)]!;
  }

  #record(): TestRecord {
    const size = this.#oneIn(this.#compacting ? 20 : 6) ? this.#randomInt(2000) : this.#randomInt(60);
    const text = `${this.#recordCount++}:`;
    return {
      timestampMs: this.#timestampMs(),
      key: this.#oneIn(this.#compacting ? 20 : 3) ? null : Buffer.from(`k${this.#randomInt(5)}`),
      value: this.#oneIn(8) ? null : Buffer.alloc(text.length + size, text),
    };
  }

  #timestampMs(): number {
    if (this.#oneIn(30)) return -1;
    if (this.#oneIn(30)) return this.#randomInt(2 * this.#trueNowMs);
    return this.#trueNowMs + this.#randomInt(200) - 100;
  }

  get #trueNowMs(): number {
    return this.#clock.now() - this.#clock.skewMs;
  }

  #randomInt(bound: number): number {
    return Math.floor(this.#random() * bound);
  }

  #oneIn(count: number): boolean {
    return this.#random() * count < 1;
  }
}
