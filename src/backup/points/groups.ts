// Groups of packs, the unit in which space is reclaimed. The catalog knows how many bytes of a group are live, but not
// where they are, so its size does not depend on the number of blocks.

import { assert } from '../../../storage/base/assert.ts';
import { sum } from '../../../storage/base/sum.ts';
import { moveBlock, splitBlocks } from './blocks.ts';
import type { Catalog } from './catalog.ts';
import type { PackWriter } from './pack-writer.ts';
import type { Repository } from './repository.ts';
import { joinRuns } from './split-runs.ts';

const MIB = 1024 * 1024;
const GROUP_BYTES_MIN = 16 * MIB;
const GROUP_BYTES_MAX = 1024 * MIB;
/** A group is at most this fraction of the live bytes, within the bounds above. */
const GROUP_SHARE = 1 / 32;
/** Beyond `GroupLimits.packs`, a point's packs must be this full on average. */
const PACK_FILL_MIN = 1 / 4;

export interface GroupLimits {
  /** The number of small packs above which they are merged. */
  readonly packs: number;
  /** Dead bytes that are tolerated beyond half of the live bytes. */
  readonly deadBytes: number;
  /** The number of split runs per log above which consecutive groups are merged. */
  readonly splitsPerLog: number;
}

/** Merging uploads a block again, so the limit allows a day of one-minute points without it. */
export const GROUP_LIMITS: GroupLimits = { packs: 1500, deadBytes: MIB, splitsPerLog: 64 };

interface Group {
  readonly id: number;
  readonly packs: string[];
  bytes: number;
  liveBytes: number;
  splitRuns: number;
  /** Orders the groups by the age of their records. */
  firstRunId: number;
}

export class Groups {
  /** Runs and groups share one counter. An ID is never reused, because dead blocks still carry it. */
  nextId: number;
  readonly #catalog: Catalog;
  readonly #packs: PackWriter;
  readonly #limits: GroupLimits;
  #open: { readonly id: number; bytes: number; points: number } | undefined;
  #groupBytesMax = GROUP_BYTES_MIN;
  readonly #condemned = new Set<number>();
  #isReviewDue = true;

  constructor(catalog: Catalog, packs: PackWriter, nextId: number, limits: GroupLimits) {
    this.#catalog = catalog;
    this.#packs = packs;
    this.nextId = nextId;
    this.#limits = limits;
  }

  /** Makes room for a new block, and returns its group. */
  async prepare(): Promise<number> {
    if (this.#open !== undefined && this.#open.bytes >= this.#groupBytesMax) this.#close();
    if (this.#open === undefined) {
      this.#open = { id: this.nextId++, bytes: 0, points: 0 };
      this.#scaleGroups(sum(this.#catalog.runs.entries.values(), (run) => run.storedBytes));
    }
    await this.#packs.makeRoom(this.#open.id);
    return this.#open.id;
  }

  add(block: Buffer): void {
    this.#open!.bytes += block.length;
    this.#packs.add(block);
  }

  /** Keeps the next point from needing the packs of these groups, which hold erased records. */
  condemn(groups: readonly number[]): void {
    for (const id of groups) this.#condemned.add(id);
    if (this.#open !== undefined && this.#condemned.has(this.#open.id)) this.#close();
  }

  onRunRemoved(): void {
    this.#isReviewDue = true;
  }

  /**
   * Retires dead groups, and rewrites at most about one group's size of sparse or fragmented ones, or else all condemned
   * ones. Call once per point.
   * Resolves to whether it has rewritten any, which can join runs.
   */
  async consolidate(repository: Repository, generation: string): Promise<boolean> {
    if (this.#open !== undefined && ++this.#open.points >= this.#mergedPacks) this.#close();
    if (!this.#isReviewDue) return false;
    const groups = await this.retireDead();
    const condemned = groups.filter(({ id }) => this.#condemned.has(id));
    // One rewrite for all, so that a failure changes no run.
    const victims = condemned.length > 0 ? condemned : this.#chooseVictims(groups);
    if (victims.length > 0) await this.#rewrite(victims, repository, generation);
    else this.#isReviewDue = false;
    this.#condemned.clear();
    return victims.length > 0;
  }

  /** Reserves a group for copies of existing runs. It is retired like any other if no run moves to it. */
  reserve(): number {
    this.#close();
    return this.nextId++;
  }

  /** Retires the groups without runs, and returns the others. */
  async retireDead(): Promise<Group[]> {
    await this.#packs.closePack();
    await this.#packs.flush();
    const groups = this.#measure();
    for (const group of groups) if (group.liveBytes === 0) this.#retire(group);
    return groups.filter(({ liveBytes }) => liveBytes > 0);
  }

  get #mergedPacks(): number {
    return Math.max(2, Math.floor(this.#limits.packs / 6));
  }

  #close(): void {
    this.#open = undefined;
    this.#isReviewDue = true;
  }

  #scaleGroups(liveBytes: number): void {
    this.#groupBytesMax = Math.min(Math.max(liveBytes * GROUP_SHARE, GROUP_BYTES_MIN), GROUP_BYTES_MAX);
  }

  #measure(): Group[] {
    assert(this.#packs.isFlushed, 'no pack is divided while groups are measured');
    const groups = new Map<number, Group>();
    for (const [name, { group: id, length }] of this.#catalog.packs.entries) {
      const group = groups.getOrInsertComputed(id, () => ({
        id,
        packs: [],
        bytes: 0,
        liveBytes: 0,
        splitRuns: 0,
        firstRunId: this.nextId,
      }));
      group.packs.push(name);
      group.bytes += length;
    }
    for (const [id, run] of this.#catalog.runs.entries) {
      const group = groups.get(run.group)!;
      group.liveBytes += run.storedBytes;
      group.firstRunId = Math.min(group.firstRunId, id);
      if (run.isSplit) group.splitRuns++;
    }
    return [...groups.values()];
  }

  #chooseVictims(groups: readonly Group[]): Group[] {
    const liveBytes = sum(groups, (group) => group.liveBytes);
    this.#scaleGroups(liveBytes);
    if (sum(groups, ({ bytes }) => bytes) - liveBytes > liveBytes / 2 + this.#limits.deadBytes) {
      const deadShare = (group: Group) => 1 - group.liveBytes / group.bytes;
      return groups.toSorted((a, b) => deadShare(b) - deadShare(a)).slice(0, 1);
    }
    const splitsMax = this.#limits.splitsPerLog * this.#catalog.logs.entries.size;
    if (sum(groups, ({ splitRuns }) => splitRuns) > splitsMax) {
      const series = this.#longestSeries(groups);
      if (series.length > 1) return series;
    }
    const packCount = sum(groups, ({ packs }) => packs.length);
    if (packCount <= this.#limits.packs + liveBytes / (PACK_FILL_MIN * this.#packs.packBytes)) return [];
    // Smallest packs first, so that a block is merged again only into a much larger pack.
    const packBytes = (group: Group) => group.liveBytes / group.packs.length;
    const victims: Group[] = [];
    for (const group of groups.toSorted((a, b) => packBytes(a) - packBytes(b))) {
      victims.push(group);
      const packs = sum(victims, ({ packs }) => packs.length);
      if (packs >= this.#mergedPacks || sum(victims, (victim) => victim.liveBytes) >= this.#groupBytesMax)
        break;
    }
    return victims;
  }

  /** The most consecutive groups that fit into one. */
  #longestSeries(groups: readonly Group[]): Group[] {
    const ordered = groups.toSorted((a, b) => a.firstRunId - b.firstRunId);
    let [longest, start, bytes] = [{ start: 0, end: 0 }, 0, 0];
    for (const [index, { liveBytes }] of ordered.entries()) {
      bytes += liveBytes;
      while (bytes > this.#groupBytesMax) bytes -= ordered[start++]!.liveBytes;
      if (index + 1 - start > longest.end - longest.start) longest = { start, end: index + 1 };
    }
    return ordered.slice(longest.start, longest.end);
  }

  /**
   * Copies the live blocks from the target, because the hub's own copy may have been compacted or damaged since. After a
   * failure, the new group has no runs, and is retired like any other.
   */
  async #rewrite(victims: readonly Group[], repository: Repository, generation: string): Promise<void> {
    const { runs, packs } = this.#catalog;
    const group = this.nextId++;
    const joined = joinRuns(this.#catalog, new Set(victims.map(({ id }) => id)), group);
    for (const pack of victims.flatMap((victim) => victim.packs)) {
      const section = await repository.readSection(generation, { ...packs.get(pack)!, pack, position: 0 });
      for (const block of splitBlocks(section)) {
        const place = joined.places.get(block.runId);
        if (place === undefined) continue;
        await this.#packs.makeRoom(group);
        this.#packs.add(moveBlock(block, place.runId, place.position + block.position));
      }
    }
    await this.#packs.closePack();
    for (const id of joined.places.keys()) runs.set(id, joined.runs.get(id));
    for (const victim of victims) this.#retire(victim);
  }

  #retire({ id, packs }: Group): void {
    if (id === this.#open?.id) this.#open = undefined;
    for (const name of packs) {
      this.#catalog.packs.set(name, undefined);
      this.#catalog.retired.set(name, this.#packs.sequence);
    }
  }
}
