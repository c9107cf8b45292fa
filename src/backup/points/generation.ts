// Writes the points of one generation. A generation has one writer at a time: a hub continues it only while its newest
// point is the hub's own, and otherwise starts a new one. Packs are never shared between generations.

import * as z from 'zod';
import { assert } from '../../../storage/base/assert.ts';
import type { MemoryBudget } from '../../../storage/base/memory-budget.ts';
import { mayRun, nextSlice } from '../../../storage/base/scheduler.ts';
import { sum } from '../../../storage/base/sum.ts';
import type { Clock, Logger, Random } from '../../../storage/index.ts';
import { ERASED_TOPIC_PREFIX } from '../../hub/erasures/records.ts';
import { BackupError, DamagedObject, hasLedger } from '../format.ts';
import type { Capture, PointSource } from '../point-source.ts';
import { type Baseline, Catalog } from './catalog.ts';
import { encodeDocument, type Gap, type LoginVersion, type Manifest, type Section } from './documents.ts';
import { GROUP_LIMITS, type GroupLimits, Groups } from './groups.ts';
import { Inventory } from './inventory.ts';
import { LogUploader, logIdOf, type UploadOutcome } from './log-uploader.ts';
import {
  GENERATION_PATTERN,
  hubTag,
  hubTagOf,
  type PointName,
  packPrefix,
  parsePointKey,
  pointName,
  pointPrefix,
  reportKey,
} from './object-names.ts';
import { PackWriter } from './pack-writer.ts';
import { expiredPoints, isForked, lostPack, prunePoints } from './pruning.ts';
import { repairGroup } from './repair.ts';
import type { Repository } from './repository.ts';
import { type CheckBudget, type CheckProgress, checkProgressSchema, TargetCheck } from './target-check.ts';

const GAPS_MAX = 100;
const SAVED_DAMAGE_MAX = 100;
const SAVE_CHECK_MS = 3_600_000;

export interface GenerationLimits extends GroupLimits {
  /** The number of catalog changes that a restore reads at most. */
  readonly chainLength: number;
}

const LIMITS: GenerationLimits = { ...GROUP_LIMITS, chainLength: 256 };

/** `points` has the keys of the newest point and of the one being written. An empty key stands for no point. */
const cursorSchema = z.object({
  generation: z.string().regex(GENERATION_PATTERN),
  points: z.array(z.string()),
  check: checkProgressSchema.optional(),
  /** The keys of damaged objects that the first of `points` needs. */
  damaged: z.array(z.string()).default([]),
});

export interface GenerationContext {
  readonly repository: Repository;
  readonly source: PointSource;
  readonly clusterId: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly memory?: MemoryBudget | undefined;
  readonly limits?: GenerationLimits | undefined;
  onUploaded(bytes: number): void;
  onChecked(bytes: number): void;
  /** Called when a point no longer needs a damaged object. */
  onReplaced(damage: DamagedObject): void;
}

export interface Point {
  readonly name: PointName;
  readonly manifest: Manifest;
}

export interface NewPoint extends Point {
  /** All missing ranges. The manifest lists only the first ones. */
  readonly gaps: readonly Gap[];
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
  #pending: NewPoint | undefined;
  /** The damaged objects that the pending point no longer needs. */
  #replaced: DamagedObject[] = [];
  readonly #check: TargetCheck;
  #isReadBack = false;
  /** The key of the point before the newest, once it is known. rclone starts a listing only after a key that exists. */
  #previousKey = '';
  /** The uptime at which a check last saved its progress. */
  #savedAtMs = 0;
  #inventory: Inventory | undefined;

  private constructor(
    context: GenerationContext,
    id: string,
    head?: Point,
    catalog = new Catalog(),
    progress?: CheckProgress,
  ) {
    const { repository, clock, random, onUploaded, limits = LIMITS } = context;
    this.id = id;
    this.head = head;
    this.#context = context;
    this.#limits = limits;
    this.#catalog = catalog;
    this.#check = new TargetCheck(repository, catalog, context.onChecked, progress);
    // It is the last point before a stop, a crash or a failover.
    this.keepHead();
    this.#writer = random.uuid().slice(-8);
    this.#startedAtMonotonicMs = clock.monotonic() - (head?.name.uptimeMs ?? 0);
    const sequence = (head?.name.sequence ?? 0) + 1;
    this.#packs = new PackWriter({
      repository,
      generation: id,
      writer: this.#writer,
      catalog,
      sequence,
      memory: context.memory,
      onUploaded: (key, bytes) => {
        this.#inventory?.add(key, bytes);
        this.#check.onUploaded(bytes);
        onUploaded(bytes);
      },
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
      const generation = new Generation(context, name.generation, { name, manifest }, catalog, cursor.check);
      if (name.key === cursor.points[0])
        for (const key of cursor.damaged) generation.#check.note(new DamagedObject(key, 'is damaged'));
      return generation;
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

  /** Whether the newest point needs a damaged object. The next point replaces it. */
  get isDamaged(): boolean {
    return this.#check.damaged.size > 0;
  }

  /** Whether `backups verify` has reported damage that the next {@link check} will examine. */
  get hasUncheckedReports(): boolean {
    return this.#check.uncheckedReports.length > 0;
  }

  /** The size of the packs and the number of objects. Undefined before the first {@link list}. */
  get stored(): { readonly bytes: number; readonly objects: number } | undefined {
    const inventory = this.#inventory;
    return (
      inventory && { bytes: sum(inventory.packs.values(), (size) => size), objects: inventory.objectCount }
    );
  }

  /** The oldest point in the target. Undefined before the first {@link list}. */
  get oldest(): PointName | undefined {
    return this.#inventory?.oldest;
  }

  /** Exempts the newest point from thinning. The next point stores that. */
  keepHead(): void {
    if (this.head !== undefined) this.#catalog.kept.set(this.head.name.sequence, true);
  }

  /** Uploads what the catalog lacks. Call {@link publish} first. @param toleratesRetention continues past deleted records */
  async upload({ hub, logs, unavailable }: Capture, toleratesRetention: boolean): Promise<UploadOutcome> {
    assert(this.#pending === undefined, 'a sealed point is published before the catalog changes');
    const { metadata } = this.#catalog;
    const keys = new Set(hub.metadata.map(({ key }) => key));
    for (const key of metadata.entries.keys()) if (!keys.has(key)) metadata.set(key, undefined);
    for (const { key, value } of hub.metadata) metadata.set(key, value);
    const volumes = new Map(hub.placements?.map((placement) => [logIdOf(placement), placement.volume]));
    // The newest point is the last one with a deleted topic, or with the present state of an unavailable partition.
    if (this.#uploader.removeOthers([...logs, ...unavailable])) this.keepHead();
    await this.#repair(logs);
    for (const log of unavailable) if (this.#uploader.markStale(log)) this.keepHead();
    let outcome: UploadOutcome = 'complete';
    // Compacted logs come first, which leaves compaction the least time to overtake the instant.
    for (const log of logs.toSorted((a, b) => Number(b.compacts) - Number(a.compacts))) {
      if (!mayRun('backup')) await nextSlice('backup');
      const erasures = metadata.get(ERASED_TOPIC_PREFIX + log.topicId) as number | undefined;
      const result = await this.#uploader.upload(log, volumes.get(logIdOf(log)), erasures);
      const isTolerated = result === 'retention' && toleratesRetention && !log.topic.startsWith('__');
      if (result !== 'complete' && !isTolerated) outcome = result;
    }
    return outcome;
  }

  /** Makes a point of a completely uploaded capture, unless it equals the newest one. {@link publish} completes it. */
  async seal({ hub, logs }: Capture, keepMs: number, logins?: LoginVersion): Promise<void> {
    if (this.head !== undefined && !this.#catalog.isChanged && !this.isDamaged) return;
    const isRewritten = await this.#groups
      .consolidate(this.#context.repository, this.id)
      .catch((error: unknown) => {
        this.#check.note(error);
        throw new BackupError('busy', (error as Error).message);
      });
    if (isRewritten) this.#uploader.reloadRuns();
    const gaps = [...this.#staleRanges(), ...this.#uploader.deletedRanges(logs), ...this.#damagedRanges()];
    const catalog = await this.#storeCatalog();
    const { createdAt, clusterId, nodeId, nodeCount, clock } = hub;
    const { logBytes } = this.#uploader;
    const { nextId } = this.#groups;
    const timeMs = Math.max(0, Date.parse(createdAt));
    const sequence = this.#packs.sequence++;
    const lastComplete = gaps.some(({ isOpenEnded }) => isOpenEnded)
      ? (this.head?.manifest.lastComplete ?? sequence - 1)
      : undefined;
    this.#replaced = [...this.#check.damaged.values()];
    this.#pending = {
      gaps,
      name: pointName({ generation: this.id, sequence, timeMs, uptimeMs: this.uptimeMs }, this.#writer),
      manifest: {
        createdAt,
        clusterId,
        nodeId,
        nodeCount,
        clock,
        keepMs,
        nextId,
        logBytes,
        gaps: gaps.slice(0, GAPS_MAX),
        lastComplete,
        logins,
        catalog,
      },
    };
  }

  /** Completes the uploads that have begun, and writes a sealed point's manifest last. Returns that point. */
  async publish(): Promise<NewPoint | undefined> {
    const { repository } = this.#context;
    await this.#packs.flush();
    const point = this.#pending;
    if (point === undefined) return undefined;
    const { name, manifest } = point;
    assert(this.#packs.isFlushed, 'a manifest is written after its packs');
    assert(name.sequence === (this.head?.name.sequence ?? 0) + 1, 'points are numbered consecutively');
    await this.confirmHead();
    await this.#saveCursor();
    const keys = this.#catalog.metadata.entries.keys();
    await this.#packs.put(name.key, await repository.encodeManifest(name, manifest, hasLedger(keys)));
    this.#previousKey = this.head?.name.key ?? '';
    this.head = { name, manifest };
    this.#pending = undefined;
    for (const damage of this.#replaced) {
      this.#check.damaged.delete(damage.key);
      this.#context.onReplaced(damage);
    }
    await this.#saveDamage();
    return point;
  }

  /** Reads a new target back, examines reported objects, and sets {@link isDamaged}. */
  async check(): Promise<void> {
    const name = this.head?.name;
    assert(
      name !== undefined && !this.#pending && !this.#catalog.isChanged,
      'the checked catalog is that of the newest point',
    );
    if (!this.#isReadBack) await this.#check.readBack(name);
    this.#isReadBack = true;
    await this.#check.followReports(name).finally(() => this.#saveDamage());
  }

  /** Continues the slow search for damage. It reads no pack of an unfinished point, so it also works while uploads fail. */
  async scan(budget: CheckBudget): Promise<void> {
    const name = this.head?.name;
    if (name === undefined) return;
    const { progress } = this.#check;
    const wasChecking = progress.pass !== undefined;
    await this.#check.advance(name, this.uptimeMs, budget).finally(() => this.#saveDamage());
    // An idle hub writes no point that would save the progress.
    const isUnsaved = (wasChecking || progress.pass !== undefined) && !this.isDamaged;
    if (!isUnsaved || this.uptimeMs - this.#savedAtMs < SAVE_CHECK_MS) return;
    this.#savedAtMs = this.uptimeMs;
    await this.#saveCursor();
  }

  /** Lists all objects, which finds lost ones and the leftovers of interrupted uploads. @throws GenerationEnded */
  async list(): Promise<void> {
    // An upload that ended during the listing would be missing from the inventory.
    await this.#packs.whenIdle();
    this.#inventory = await Inventory.list(this.#context.repository, this.id, await this.#listOwnPoints(''));
    const lost = lostPack(this.#inventory, this.#catalog);
    if (lost !== undefined)
      throw new GenerationEnded(`object ${packPrefix(this.id)}${lost} is missing or truncated`);
  }

  /** Checks that the newest point in the target is this hub's. @throws GenerationEnded */
  async confirmHead(): Promise<void> {
    await this.#listOwnPoints(this.#previousKey);
  }

  /** Removes expired points and the packs that only they need. Call {@link list} or {@link confirmHead} first. */
  prune(keepMs: number): Promise<void> {
    const inventory = this.#inventory;
    assert(
      inventory !== undefined && !this.isDamaged,
      'points are pruned only while the newest one is intact',
    );
    const expired = expiredPoints(inventory.points, this.uptimeMs, keepMs, this.#catalog.kept.entries);
    // A pending manifest may be listed although the server has only a part of it.
    const spared = [this.head?.name.sequence, this.head?.manifest.lastComplete];
    return prunePoints(
      inventory,
      this.#catalog,
      expired.filter(({ sequence }) => !spared.includes(sequence)),
    );
  }

  /** Without this, a restart before the repair would resume pruning. */
  async #saveDamage(): Promise<void> {
    if (this.isDamaged) await this.#saveCursor();
  }

  #saveCursor(): Promise<void> {
    return this.#context.source.saveCursor({
      generation: this.id,
      points: [this.head?.name.key ?? '', ...(this.#pending ? [this.#pending.name.key] : [])],
      check: structuredClone(this.#check.progress),
      ...(this.isDamaged && { damaged: [...this.#check.damaged.keys()].slice(0, SAVED_DAMAGE_MAX) }),
    });
  }

  async #repair(logs: Capture['logs']): Promise<void> {
    const { signal } = this.#context.repository;
    const parts = {
      catalog: this.#catalog,
      groups: this.#groups,
      packs: this.#packs,
      uploader: this.#uploader,
      signal,
    };
    for (const key of this.#check.damaged.keys()) {
      const name = key.slice(packPrefix(this.id).length);
      const pack = this.#catalog.packs.get(name);
      if (pack !== undefined) await repairGroup(parts, pack.group, logs);
      assert(this.#catalog.packs.get(name) === undefined, 'no new point needs a damaged pack');
    }
  }

  async #listOwnPoints(after: string): Promise<PointName[]> {
    const { target, signal } = this.#context.repository;
    const keys: string[] = [];
    for await (const { key } of target.list(pointPrefix(this.id), signal, after)) keys.push(key);
    this.#check.reports = keys.filter((key) => key.startsWith(reportKey(this.id, '')));
    const points = keys.flatMap((key) => parsePointKey(key) ?? []);
    const newest = points.at(-1)?.key;
    const isOwn =
      newest === this.head?.name.key || (newest !== undefined && newest === this.#pending?.name.key);
    if (isOwn && !isForked(points)) return points;
    // Only a full listing ends the generation, because servers differ in where a partial one starts.
    if (after !== '') return this.#listOwnPoints('');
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
    if (deadAt === 0 || this.isDamaged) baseline = 'empty';
    else if (deadAt > 0 || chain.length >= this.#limits.chainLength)
      baseline = catalog.changeCount('root') > catalog.changeCount('empty') / 2 ? 'empty' : 'root';
    const kept = chain.slice(0, { point: chain.length, root: 1, empty: 0 }[baseline]);
    const section = await this.#packs.closePoint(() => {
      catalog.assertRestorable();
      for (const { pack } of chain.slice(kept.length)) catalog.retired.set(pack, this.#packs.sequence);
      return encodeDocument({ parent: kept.at(-1), ...catalog.changesSince(baseline) });
    });
    catalog.markStored([...kept, section]);
    return section;
  }

  *#staleRanges(): Generator<Gap> {
    for (const { topic, partition, endOffset: offset, isStale } of this.#catalog.logs.entries.values())
      if (isStale)
        yield { topic, partition, offset, endOffset: offset + 1, reason: 'damaged', isOpenEnded: true };
  }

  *#damagedRanges(): Generator<Gap> {
    for (const { topic, partition, startOffset, damaged = [] } of this.#catalog.logs.entries.values()) {
      for (const [offset, endOffset] of damaged)
        if (endOffset > startOffset) yield { topic, partition, offset, endOffset, reason: 'damaged' };
    }
  }
}
