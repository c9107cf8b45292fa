// The directory of extracts. It stays within its budget, and deletes an extract when any of its records leaves the log.
import { createHash } from 'node:crypto';
import { mkdir, open, readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { mappingOf } from '../../../protocols/mapping/hub-mapping.ts';
import type { Hub, Partition, Timer } from '../../../protocols/port/index.ts';
import { FlushPacer } from '../../../storage/base/flush-pacer.ts';
import type { SegmentView } from '../../../storage/base/log-types.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import { EXTRACT_DIRECTORY, type ExtractId, extractName, FORMAT_VERSION, parseExtractName } from './names.ts';

/** An extract is evicted only after this long without use, so that queries beyond the budget do not rebuild in a cycle. */
const IN_USE_MS = 3_600_000;
/** Compaction and truncation raise no event, and neither does retention on a node without a replica. */
const CHECK_INTERVAL_MS = 60_000;
/** The cache grows only while this much is free beyond the disk reserve. */
const FREE_BYTES_MIN = 512 * 1024 * 1024;
/** Counting each file as at least this size bounds their number. */
const FILE_BYTES_MIN = 64 * 1024;

export interface Extract extends ExtractId {
  readonly log: Partition;
  readonly path: string;
  readonly bytes: number;
  usedAtMs: number;
}

interface PartitionExtracts {
  /** In offset order. */
  readonly extracts: Extract[];
  hasMissedCheck?: boolean;
  stopListening(): void;
}

export class ExtractStore {
  readonly bytesMax: number;
  /** Resolves when the files of the previous run are listed. Never rejects. */
  readonly loaded: Promise<void>;
  byteLength = 0;
  readonly #hub: Hub;
  readonly #directory: string;
  readonly #partitions = new Map<Partition, PartitionExtracts>();
  /** Orders the deletion of a file before the write that replaces it. */
  readonly #fileOperations = new Semaphore(1);
  readonly #subscriptions: readonly ((() => void) | undefined)[];
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(hub: Hub, bytesMax: number) {
    this.bytesMax = bytesMax;
    this.#hub = hub;
    this.#directory = join(hub.settings.dataDirectory, EXTRACT_DIRECTORY);
    this.#subscriptions = [
      hub.cacheSpace?.onScarce(() => this.#clear()),
      hub.erasures.onErased(({ topicIds }) => this.#deleteTopics(topicIds)),
    ];
    this.loaded = this.#load().catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') this.report(error);
    });
  }

  /** These may be outdated; see {@link validate}. */
  of(log: Partition): readonly Extract[] {
    return this.#partitions.get(log)?.extracts ?? [];
  }

  isCompacted({ topicId }: Partition): boolean {
    return this.#hub.topics.getById(topicId)?.config.cleanupPolicy.includes('compact') === true;
  }

  /**
   * Deletes the extracts that match none of these segments, and returns the segments that can have extracts, by key.
   * Compaction changes a segment's size, and truncation the leader epoch of the records that follow it.
   */
  validate(log: Partition, segments: readonly SegmentView[]): Map<string, SegmentView> {
    const hash = createHash('sha256').update(`${FORMAT_VERSION} ${mappingOf(this.#hub).routing}`);
    // The segments are the leader's, and this node may have read its own replica before an erasure reached that.
    const erasures = this.#hub.erasures.versionOf(log.topicId);
    if (erasures !== undefined) hash.update(` ${erasures} `);
    const closed = new Map<string, SegmentView>();
    // The segments are the leader's, but each replica is compacted at its own time.
    for (const segment of this.isCompacted(log) && !log.isLeader ? [] : segments) {
      const { active, baseOffset, endOffset, leaderEpoch, byteSize } = segment;
      const identity = `${baseOffset} ${endOffset} ${leaderEpoch} ${byteSize}`;
      if (!active) closed.set(hash.copy().update(identity).digest('hex').slice(0, 24), segment);
    }
    for (const extract of [...this.of(log)])
      if (!closed.has(extract.segmentKey) || extract.start < log.logStartOffset) this.delete(extract);
    return closed;
  }

  /** Evicts unused extracts if necessary, and returns whether `bytes` more fit. */
  async makeRoom(bytes = 0): Promise<boolean> {
    if (!(await this.#hub.cacheSpace?.hasRoom(bytes + FREE_BYTES_MIN))) return false;
    return this.#evict(Math.max(bytes, FILE_BYTES_MIN));
  }

  /** Returns false if there is no room. The file need not be durable, because readers verify it. Calls must not overlap. */
  async add(log: Partition, id: ExtractId, content: Uint8Array, isCurrent = () => true): Promise<boolean> {
    if (!(await this.makeRoom(content.length)) || this.#isClosed || !isCurrent()) return false;
    const path = join(this.#directory, extractName(id));
    try {
      await this.#fileOperations.run(async () => {
        await mkdir(this.#directory, { recursive: true, mode: 0o700 });
        const file = await open(path, 'w', 0o600);
        await new FlushPacer().append(file, content).finally(() => file.close());
      });
    } catch (error) {
      this.#unlink(path);
      throw error;
    }
    this.#register(log, id, content.length, this.#hub.clock.monotonic());
    this.#scheduleCheck();
    return true;
  }

  /** Returns false if it was already deleted. */
  delete(extract: Extract): boolean {
    const entry = this.#partitions.get(extract.log);
    if (!entry?.extracts.includes(extract)) return false;
    entry.extracts.splice(entry.extracts.indexOf(extract), 1);
    this.byteLength -= extract.bytes;
    this.#unlink(extract.path);
    if (entry.extracts.length === 0) {
      entry.stopListening();
      this.#partitions.delete(extract.log);
    }
    return true;
  }

  report(error: unknown): void {
    if (!this.#isClosed) this.#hub.log.warn('series-cache-failed', { reason: String(error) });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const unsubscribe of this.#subscriptions) unsubscribe?.();
    await this.loaded;
    await this.#fileOperations.run(async () => {});
    for (const { stopListening } of this.#partitions.values()) stopListening();
    this.#partitions.clear();
  }

  async #load(): Promise<void> {
    for (const name of await readdir(this.#directory)) {
      const id = parseExtractName(name);
      const log = id && this.#hub.topics.getById(id.topicId)?.partitions[id.partition];
      const path = join(this.#directory, name);
      const file = await stat(path).catch(() => undefined);
      if (id && log && file) this.#register(log, id, file.size, this.#hub.clock.monotonic() - IN_USE_MS);
      else this.#unlink(path);
    }
    if (await this.#hub.cacheSpace?.hasRoom(0)) this.#evict(0);
    else this.#clear();
    this.#scheduleCheck();
  }

  #register(log: Partition, id: ExtractId, fileBytes: number, usedAtMs: number): void {
    const trim = (): void => {
      const extracts = this.of(log);
      while (extracts.length > 0 && (log.deleted || extracts[0]!.start < log.logStartOffset))
        this.delete(extracts[0]!);
    };
    const entry: PartitionExtracts = this.#partitions.get(log) ?? {
      extracts: [],
      stopListening: log.onAdvance(trim),
    };
    const bytes = Math.max(fileBytes, FILE_BYTES_MIN);
    const extract = { ...id, log, path: join(this.#directory, extractName(id)), bytes, usedAtMs };
    entry.extracts.splice(entry.extracts.findLastIndex(({ start }) => start <= id.start) + 1, 0, extract);
    this.#partitions.set(log, entry);
    this.byteLength += bytes;
    trim();
  }

  #evict(bytes: number): boolean {
    const fits = (): boolean => this.byteLength + bytes <= this.bytesMax;
    const unusedSinceMs = this.#hub.clock.monotonic() - IN_USE_MS;
    for (const extract of fits() ? [] : this.#all().sort((left, right) => left.usedAtMs - right.usedAtMs)) {
      if (fits() || extract.usedAtMs > unusedSinceMs) break;
      this.delete(extract);
    }
    return fits();
  }

  #scheduleCheck(): void {
    if (this.#partitions.size > 0 && !this.#isClosed)
      this.#timer ??= this.#hub.clock.setTimer(CHECK_INTERVAL_MS, () => void this.#check());
  }

  async #check(): Promise<void> {
    for (const [log, entry] of [...this.#partitions]) {
      const segments = await log.segments().catch(() => undefined);
      // Extracts that cannot be checked twice in a row are deleted. One failure may be a leader election.
      if (segments !== undefined || entry.hasMissedCheck) this.validate(log, segments ?? []);
      entry.hasMissedCheck = segments === undefined;
    }
    this.#timer = undefined;
    this.#scheduleCheck();
  }

  #all(): Extract[] {
    return [...this.#partitions.values()].flatMap(({ extracts }) => extracts);
  }

  async #deleteTopics(topicIds: readonly string[]): Promise<void> {
    await this.loaded;
    await this.#fileOperations.run(async () => {});
    for (const extract of this.#all()) if (topicIds.includes(extract.topicId)) this.delete(extract);
    await this.#fileOperations.run(async () => {});
  }

  #clear(): void {
    for (const extract of this.#all()) this.delete(extract);
  }

  #unlink(path: string): void {
    this.#fileOperations.run(() => rm(path, { force: true })).catch((error: unknown) => this.report(error));
  }
}
