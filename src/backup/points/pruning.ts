// Thins out and expires points, and removes the packs that no remaining point needs. Points go first, so an interruption
// leaves only unused packs. Ages are measured in uptime, so no wall clock can expire a point.
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { BackupError } from '../format.ts';
import type { Catalog } from './catalog.ts';
import { hubTagOf, type PointName, packPrefix, sequenceOfPack } from './object-names.ts';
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
const CONCURRENT_DELETES = 4;

/** Whether two hubs have written the same sequence number. Neither catalog then knows all the packs in use. */
export function isForked(points: readonly PointName[]): boolean {
  return points.some(({ sequence }, index) => sequence === points[index - 1]?.sequence);
}

/** A point ages from the moment that the next one replaces it, so an idle hub's last state outlives the next change. */
export function expiredPoints<Point extends PointName>(
  points: readonly Point[],
  uptimeMs: number,
  keepMs: number,
): Point[] {
  return points.filter((point, index) => {
    const next = points[index + 1];
    if (next === undefined) return false;
    const ageMs = uptimeMs - next.uptimeMs;
    if (ageMs > keepMs) return true;
    if (points.length - index <= UNTHINNED_POINTS) return false;
    const { periodMs } = THINNING.find((tier) => ageMs <= tier.ageMs)!;
    return Math.floor(point.uptimeMs / periodMs) === Math.floor(next.uptimeMs / periodMs);
  });
}

export function deletePoints(repository: Repository, points: readonly PointName[]): Promise<void> {
  return deleteObjects(
    repository,
    points.map(({ key }) => key),
  );
}

/**
 * Deletes the packs that none of `points` needs. Packs of the newest point and of later ones are left alone, because
 * their upload may be in progress.
 * @param catalog that of the newest point, or a later state
 * @returns the remaining size, and a pack of the newest point that is missing or short
 */
export async function collectPacks(
  repository: Repository,
  generation: string,
  catalog: Catalog,
  points: readonly PointName[],
): Promise<{ readonly storedBytes: number; readonly lost: string | undefined }> {
  const newest = points.at(-1)?.sequence ?? 0;
  const neededBytes = new Map(
    [...catalog.dataSections(), ...catalog.chain].map(({ pack, position, length }) => [
      pack,
      position + length,
    ]),
  );
  for (const [name, until] of catalog.retired.entries) {
    const from = sequenceOfPack(name);
    if (!points.some(({ sequence }) => from <= sequence && sequence < until))
      catalog.retired.set(name, undefined);
  }
  const prefix = packPrefix(generation);
  const unused: string[] = [];
  let storedBytes = 0;
  for await (const { key, size } of repository.target.list(prefix, repository.signal)) {
    const name = key.slice(prefix.length);
    const isNeeded = neededBytes.has(name) || catalog.retired.get(name) !== undefined;
    if (!isNeeded && sequenceOfPack(name) < newest) unused.push(key);
    else storedBytes += size;
    if (size >= (neededBytes.get(name) ?? 0)) neededBytes.delete(name);
  }
  await deleteObjects(repository, unused);
  return { storedBytes, lost: [...neededBytes.keys()].find((name) => sequenceOfPack(name) <= newest) };
}

/**
 * Reduces the hub's earlier generations to their newest points, once their own `keep` has passed both in the hub's uptime and
 * on the target's clock. The newest point stays, because an idle hub looks the same as one that no longer exists.
 * @param finished the keys of newest points whose generations need no more work; this function adds to it
 */
export async function pruneEarlierGenerations(
  repository: Repository,
  own: { readonly id: string; readonly uptimeMs: number },
  finished: Set<string>,
): Promise<void> {
  const generations = byGeneration(await repository.listPoints());
  const nowMs = generations.get(own.id)?.at(-1)?.modifiedMs;
  for (const [generation, points] of generations) {
    const newest = points.at(-1)!;
    if (nowMs === undefined || generation === own.id || hubTagOf(generation) !== hubTagOf(own.id)) continue;
    if (finished.has(newest.key)) continue;
    try {
      const manifest = await repository.readManifest(newest);
      if (Math.min(own.uptimeMs, nowMs - newest.modifiedMs) <= manifest.keepMs) continue;
      const catalog = await repository.readCatalog(generation, manifest.catalog);
      // Older points may be the only complete ones.
      if (
        !isForked(points) &&
        (await collectPacks(repository, generation, catalog, points)).lost === undefined
      ) {
        await deletePoints(repository, points.slice(0, -1));
        await collectPacks(repository, generation, catalog, [newest]);
      }
    } catch (error) {
      // A generation that is damaged or has another key is left to the operator.
      if (!(error instanceof BackupError)) throw error;
    }
    finished.add(newest.key);
  }
}

/** Returns the number of points and packs that it has deleted. */
export async function deleteGeneration(repository: Repository, generation: string): Promise<number> {
  const points = await repository.listPoints(generation);
  await deletePoints(repository, points);
  const packs: string[] = [];
  for await (const { key } of repository.target.list(packPrefix(generation), repository.signal))
    packs.push(key);
  await deleteObjects(repository, packs);
  return points.length + packs.length;
}

export function byGeneration(points: readonly ListedPoint[]): Map<string, ListedPoint[]> {
  const generations = new Map<string, ListedPoint[]>();
  for (const point of points) {
    if (!generations.has(point.generation)) generations.set(point.generation, []);
    generations.get(point.generation)!.push(point);
  }
  return generations;
}

async function deleteObjects({ target, signal }: Repository, keys: readonly string[]): Promise<void> {
  await mapConcurrently(keys, CONCURRENT_DELETES, (key) => target.delete(key, signal));
}
