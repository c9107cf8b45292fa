// Writes the points of one generation. A generation has one writer at a time: a hub continues it only while its newest
// point is the hub's own, and otherwise starts a new one. Packs are never shared between generations.
import * as z from 'zod';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import type { Clock, Logger, Random } from '../../../storage/index.ts';
import { BackupError } from '../format.ts';
import type { Capture, PointSource } from '../point-source.ts';
import { type Baseline, Catalog } from './catalog.ts';
import { encodeDocument, type Gap, type Manifest, type Section } from './documents.ts';
import { GROUP_LIMITS, type GroupLimits, Groups } from './groups.ts';
import { LogUploader, logIdOf, type UploadOutcome } from './log-uploader.ts';
import {
  GENERATION_PATTERN,
  hubTag,
  hubTagOf,
  type PointName,
  packPrefix,
  parsePointKey,
  pointName,
} from './object-names.ts';
import { PackWriter } from './pack-writer.ts';
import { collectPacks, deletePoints, expiredPoints, isForked } from './pruning.ts';
import type { ListedPoint, Repository } from './repository.ts';

const GAPS_MAX = 100;
/** Comparing an unchanged log with the catalog needs no I/O, so thousands of them would block the event loop. */
const LOGS_PER_TURN = 200;

export interface GenerationLimits extends GroupLimits {
  /** The number of catalog changes that a restore reads at most. */
  readonly chainLength: number;
}

const LIMITS: GenerationLimits = { ...GROUP_LIMITS, chainLength: 256 };

/** `points` has the keys of the newest point and of the one being written. An empty key stands for no point. */
const cursorSchema = z.object({
  generation: z.string().regex(GENERATION_PATTERN),
  points: z.array(z.string()),
});

export interface GenerationContext {
  readonly repository: Repository;
  readonly source: PointSource;
  readonly clusterId: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly limits?: GenerationLimits | undefined;
  onUploaded(bytes: number): void;
}

export interface Point {
  readonly name: PointName;
  readonly manifest: Manifest;
}

/** The generation cannot be continued, because another hub has written to it or the target has lost objects. */
export class GenerationEnded extends Error {}

/** The time of the last point that the hub has written or tried to write. It does not need the target. */
export async function lastPointTimeMs(source: PointSource): Promise<number | undefined> {
  const { data: cursor } = cursorSchema.safeParse(await source.loadCursor());
  return parsePointKey(cursor?.points.at(-1) ?? '')?.timeMs;
}

export class Generation {
  readonly id: string;
  /** The newest point in the target. */
  head: Point | undefined;
  readonly #context: GenerationContext;
  readonly #limits: GenerationLimits;
  readonly #writer: string;
  readonly #catalog: Catalog;
  readonly #packs: PackWriter;
  readonly #groups: Groups;
  readonly #uploader: LogUploader;
  readonly #startedAtMonotonicMs: number;
  /** A point whose manifest may not be in the target yet. */
  #pending: Point | undefined;

  private constructor(context: GenerationContext, id: string, head?: Point, catalog = new Catalog()) {
    const { repository, clock, random, onUploaded, limits = LIMITS } = context;
    this.id = id;
    this.head = head;
    this.#context = context;
    this.#limits = limits;
    this.#catalog = catalog;
    this.#writer = random.uuid().slice(-8);
    this.#startedAtMonotonicMs = clock.monotonic() - (head?.name.uptimeMs ?? 0);
    const sequence = (head?.name.sequence ?? 0) + 1;
    this.#packs = new PackWriter({
      repository,
      generation: id,
      writer: this.#writer,
      catalog,
      sequence,
      onUploaded,
    });
    this.#groups = new Groups(catalog, this.#packs, head?.manifest.nextId ?? 1, limits);
    this.#uploader = new LogUploader(catalog, this.#groups, repository.signal);
  }

  /**
   * Continues the generation that the cursor names. Starts one if there is none, or if the target or the key has changed.
   * @throws GenerationEnded
   */
  static async open(context: GenerationContext): Promise<Generation> {
    const { repository, source, clusterId } = context;
    const { data: cursor } = cursorSchema.safeParse(await source.loadCursor());
    if (cursor === undefined || hubTagOf(cursor.generation) !== hubTag(clusterId))
      return Generation.start(context, 'the hub has no generation yet');
    const points = await repository.listPoints(cursor.generation);
    const name = points.at(-1);
    if (name === undefined) {
      if (cursor.points.includes('')) return new Generation(context, cursor.generation);
      return Generation.start(context, `the target has no point of generation ${cursor.generation}`);
    }
    if (isForked(points) || !cursor.points.includes(name.key))
      throw new GenerationEnded(`the newest point of generation ${cursor.generation} is not this hub's`);
    try {
      const manifest = await repository.readManifest(name);
      const catalog = await repository.readCatalog(name.generation, manifest.catalog);
      return new Generation(context, name.generation, { name, manifest }, catalog);
    } catch (error) {
      if (!(error instanceof BackupError)) throw error;
      if (error.code === 'key') return Generation.start(context, 'backup.key_file has changed');
      throw new GenerationEnded(error.message);
    }
  }

  static async start(context: GenerationContext, reason: string): Promise<Generation> {
    const generation = `${hubTag(context.clusterId)}-${context.random.uuid().slice(-12)}`;
    await context.source.saveCursor({ generation, points: [''] });
    context.log.info('backup-generation-started', { generation, reason });
    return new Generation(context, generation);
  }

  get uptimeMs(): number {
    return Math.floor(this.#context.clock.monotonic() - this.#startedAtMonotonicMs);
  }

  /** Uploads what the catalog lacks. Call {@link publish} first. @param toleratesRetention continues past deleted records */
  async upload({ hub, logs }: Capture, toleratesRetention: boolean): Promise<UploadOutcome> {
    const { metadata } = this.#catalog;
    const keys = new Set(hub.metadata.map(({ key }) => key));
    for (const key of metadata.entries.keys()) if (!keys.has(key)) metadata.set(key, undefined);
    for (const { key, value } of hub.metadata) metadata.set(key, value);
    const volumes = new Map(hub.placements?.map((placement) => [logIdOf(placement), placement.volume]));
    this.#uploader.removeOthers(logs);
    let outcome: UploadOutcome = 'complete';
    // Compacted logs come first, which leaves compaction the least time to overtake the instant.
    for (const [index, log] of logs.toSorted((a, b) => Number(b.compacts) - Number(a.compacts)).entries()) {
      if ((index + 1) % LOGS_PER_TURN === 0) await nextTurn();
      const result = await this.#uploader.upload(log, volumes.get(logIdOf(log)));
      const isTolerated = result === 'retention' && toleratesRetention && !log.topic.startsWith('__');
      if (result !== 'complete' && !isTolerated) outcome = result;
    }
    return outcome;
  }

  /** Makes a point of a completely uploaded capture, unless it equals the newest one. {@link publish} completes it. */
  async seal({ hub, logs }: Capture, keepMs: number): Promise<void> {
    if (this.head !== undefined && !this.#catalog.isChanged) return;
    const isRewritten = await this.#groups
      .consolidate(this.#context.repository, this.id)
      .catch((error: unknown) => {
        throw error instanceof BackupError ? new GenerationEnded(error.message) : error;
      });
    if (isRewritten) this.#uploader.reloadRuns();
    const gaps = [...this.#uploader.deletedRanges(logs), ...this.#damagedRanges()].slice(0, GAPS_MAX);
    const catalog = await this.#storeCatalog();
    const { createdAt, clusterId, nodeId, nodeCount, clock } = hub;
    const { logBytes } = this.#uploader;
    const { nextId } = this.#groups;
    const timeMs = Math.max(0, Date.parse(createdAt));
    const sequence = this.#packs.sequence++;
    this.#pending = {
      name: pointName({ generation: this.id, sequence, timeMs, uptimeMs: this.uptimeMs }, this.#writer),
      manifest: { createdAt, clusterId, nodeId, nodeCount, clock, keepMs, nextId, logBytes, gaps, catalog },
    };
  }

  /** Completes the uploads that have begun, and writes a sealed point's manifest last. Returns that point. */
  async publish(): Promise<Point | undefined> {
    const { repository, source } = this.#context;
    await this.#packs.flush();
    const point = this.#pending;
    if (point === undefined) return undefined;
    const { name, manifest } = point;
    await this.#listOwnPoints();
    await source.saveCursor({ generation: this.id, points: [this.head?.name.key ?? '', name.key] });
    await this.#packs.put(name.key, await repository.encodeManifest(name, manifest));
    this.head = point;
    this.#pending = undefined;
    return point;
  }

  /** Removes expired points and the packs that only they need. Returns the size of the remaining packs. */
  async prune(keepMs: number): Promise<number> {
    const { repository } = this.#context;
    const points = await this.#listOwnPoints();
    const expired = new Set(expiredPoints(points, this.uptimeMs, keepMs));
    await deletePoints(repository, [...expired]);
    const kept = points.filter((point) => !expired.has(point));
    const { storedBytes, lost } = await collectPacks(repository, this.id, this.#catalog, kept);
    if (lost !== undefined)
      throw new GenerationEnded(`object ${packPrefix(this.id)}${lost} is missing or truncated`);
    return storedBytes;
  }

  async #listOwnPoints(): Promise<ListedPoint[]> {
    const points = await this.#context.repository.listPoints(this.id);
    const newest = points.at(-1)?.key;
    const isOwn =
      newest === this.head?.name.key || (newest !== undefined && newest === this.#pending?.name.key);
    if (isOwn && !isForked(points)) return points;
    throw new GenerationEnded(
      points.some(({ key }) => key === this.head?.name.key) || this.head === undefined
        ? `another hub has written to generation ${this.id}`
        : `the newest point of generation ${this.id} is no longer in the target`,
    );
  }

  /** A full chain is replaced by the changes since its root, so that entries that rarely change are rarely uploaded. */
  async #storeCatalog(): Promise<Section> {
    const catalog = this.#catalog;
    const { chain } = catalog;
    let baseline: Baseline = chain.length === 0 ? 'empty' : 'point';
    // A link would keep the dead records at the start of its pack in the target.
    const deadAt = chain.findIndex(({ pack, position }) => position > 0 && !catalog.packs.get(pack));
    if (deadAt === 0) baseline = 'empty';
    else if (deadAt > 0 || chain.length >= this.#limits.chainLength)
      baseline = catalog.changeCount('root') > catalog.changeCount('empty') / 2 ? 'empty' : 'root';
    const kept = chain.slice(0, { point: chain.length, root: 1, empty: 0 }[baseline]);
    const section = await this.#packs.closePoint(() => {
      for (const { pack } of chain.slice(kept.length)) catalog.retired.set(pack, this.#packs.sequence);
      return encodeDocument({ parent: kept.at(-1), ...catalog.changesSince(baseline) });
    });
    catalog.markStored([...kept, section]);
    return section;
  }

  *#damagedRanges(): Generator<Gap> {
    for (const { topic, partition, startOffset, damaged = [] } of this.#catalog.logs.entries.values()) {
      for (const [offset, endOffset] of damaged)
        if (endOffset > startOffset) yield { topic, partition, offset, endOffset, reason: 'damaged' };
    }
  }
}
