// Thins out and expires points, and removes the packs that no remaining point needs. Points go first, so an interruption
// leaves only unused packs. Ages are measured in uptime, so no wall clock can expire a point.
import { assert } from '../../../storage/base/assert.ts';
import { partitionPoint } from '../../../storage/base/binary-search.ts';
import { BackupError } from '../format.ts';
import type { Catalog } from './catalog.ts';
import { Inventory } from './inventory.ts';
import { hubTagOf, type PointName, pointPrefix, reportKey, sequenceOfPack } from './object-names.ts';
import type { ListedPoint, Repository } from './repository.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const UNTHINNED_POINTS = 60;
/** Up to each age, the last point of every period remains. Each period divides the next. */
const THINNING = [
  { ageMs: 6 * HOUR_MS, periodMs: 5 * MINUTE_MS },
  { ageMs: 7 * 24 * HOUR_MS, periodMs: HOUR_MS },
  { ageMs: Number.POSITIVE_INFINITY, periodMs: 24 * HOUR_MS },
];

/** Whether two hubs have written the same sequence number. Neither catalog then knows all the packs in use. */
export function isForked(points: readonly PointName[]): boolean {
  return points.some(({ sequence }, index) => sequence === points[index - 1]?.sequence);
}

/**
 * A point ages from the moment that the next one replaces it, so an idle hub's last state outlives the next change.
 * @param kept the sequence numbers of the points that thinning spares
 */
export function expiredPoints<Point extends PointName>(
  points: readonly Point[],
  uptimeMs: number,
  keepMs: number,
  kept: ReadonlyMap<number, true> = new Map(),
): Point[] {
  return points.filter((point, index) => {
    const next = points[index + 1];
    if (next === undefined) return false;
    const ageMs = uptimeMs - next.uptimeMs;
    if (ageMs > keepMs) return true;
    if (points.length - index <= UNTHINNED_POINTS || kept.has(point.sequence)) return false;
    const { periodMs } = THINNING.find((tier) => ageMs <= tier.ageMs)!;
    return Math.floor(point.uptimeMs / periodMs) === Math.floor(next.uptimeMs / periodMs);
  });
}

/** Returns a pack of the newest point that is missing or short. @param catalog that of the newest point, or a later state */
export function lostPack({ points, packs }: Inventory, catalog: Catalog): string | undefined {
  const newest = points.at(-1)?.sequence ?? 0;
  return [...catalog.dataSections(), ...catalog.chain].find(
    ({ pack, position, length }) =>
      sequenceOfPack(pack) <= newest && (packs.get(pack) ?? 0) < position + length,
  )?.pack;
}

/** Deletes `expired`, and then the packs that no point needs. A locked bucket may allow that only for the oldest ones. */
export async function prunePoints(
  inventory: Inventory,
  catalog: Catalog,
  expired: readonly PointName[],
): Promise<void> {
  const newest = inventory.points.at(-1);
  assert(
    expired.every(({ key }) => key !== newest?.key),
    'the newest point is never pruned',
  );
  await inventory.deletePoints(expired).finally(() => collectPacks(inventory, catalog));
}

/** Packs of the newest point and of later ones are left alone, because their upload may be in progress. */
function collectPacks(inventory: Inventory, catalog: Catalog): Promise<void> {
  const sequences = inventory.points.map(({ sequence }) => sequence);
  for (const [name, until] of catalog.retired.entries)
    if (firstFrom(sequences, sequenceOfPack(name)) >= until) catalog.retired.set(name, undefined);
  for (const sequence of catalog.kept.entries.keys())
    if (firstFrom(sequences, sequence) !== sequence) catalog.kept.set(sequence, undefined);
  const needed = new Set([
    ...catalog.packs.entries.keys(),
    ...catalog.retired.entries.keys(),
    ...catalog.chain.map(({ pack }) => pack),
  ]);
  const isUnused = (name: string) => !needed.has(name) && sequenceOfPack(name) < (sequences.at(-1) ?? 0);
  return inventory.deletePacks([...inventory.packs.keys()].filter(isUnused));
}

/** The first of the ascending numbers that is at least `min`, or infinity. */
function firstFrom(numbers: readonly number[], min: number): number {
  const count = partitionPoint(numbers.length, (index) => numbers[index]! < min);
  return numbers[count] ?? Number.POSITIVE_INFINITY;
}

/**
 * Reduces the hub's earlier generations to their newest points, once their own `keep` has passed both in the hub's uptime and
 * on the target's clock. The newest point stays, because an idle hub looks the same as one that no longer exists.
 * Returns the oldest remaining point of each.
 * @param finished the keys of newest points whose generations need no more work; this function adds to it
 */
export async function pruneEarlierGenerations(
  repository: Repository,
  own: { readonly id: string; readonly uptimeMs: number },
  finished: Set<string>,
): Promise<PointName[]> {
  const generations = byGeneration(await repository.listPoints());
  const nowMs = generations.get(own.id)?.at(-1)?.modifiedMs;
  const oldest = new Map<string, PointName>();
  for (const [generation, points] of generations) {
    const newest = points.at(-1)!;
    if (nowMs === undefined || generation === own.id || hubTagOf(generation) !== hubTagOf(own.id)) continue;
    oldest.set(generation, points[0]!);
    if (finished.has(newest.key)) continue;
    try {
      const manifest = await repository.readManifest(newest);
      if (Math.min(own.uptimeMs, nowMs - newest.modifiedMs) <= manifest.keepMs) continue;
      const catalog = await repository.readCatalog(generation, manifest.catalog);
      const inventory = await Inventory.list(repository, generation, points);
      // Older points may be the only complete ones.
      const isDamaged =
        lostPack(inventory, catalog) !== undefined || (await hasReport(repository, generation));
      const expired = points.slice(0, -1).filter(({ sequence }) => sequence !== manifest.lastComplete);
      if (!isForked(points) && !isDamaged) await prunePoints(inventory, catalog, expired);
      oldest.set(generation, inventory.oldest!);
    } catch (error) {
      // A generation that is damaged or has another key is left to the operator.
      if (!(error instanceof BackupError)) throw error;
    }
    finished.add(newest.key);
  }
  return [...oldest.values()];
}

/** Whether `backups verify` has reported damage that no hub has repaired. */
async function hasReport({ target, signal }: Repository, generation: string): Promise<boolean> {
  for await (const _report of target.list(reportKey(generation, ''), signal)) return true;
  return false;
}

/** Returns the number of points and packs that it has deleted. */
export async function deleteGeneration(repository: Repository, generation: string): Promise<number> {
  const { target, signal } = repository;
  const inventory = await Inventory.list(repository, generation, await repository.listPoints(generation));
  const { objectCount } = inventory;
  await inventory.deletePoints(inventory.points);
  // Reports of damage.
  for await (const { key } of target.list(pointPrefix(generation), signal)) await target.delete(key, signal);
  await inventory.deletePacks([...inventory.packs.keys()]);
  return objectCount;
}

export function byGeneration(points: readonly ListedPoint[]): Map<string, ListedPoint[]> {
  const generations = Map.groupBy(points, ({ generation }) => generation);
  return generations;
}
