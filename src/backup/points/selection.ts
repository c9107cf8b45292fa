// Chooses the point to restore.
import { BackupError } from '../format.ts';
import { hubTagOf, pointId } from './object-names.ts';
import { byGeneration } from './pruning.ts';
import type { ListedPoint } from './repository.ts';

/** Copying a target gives its manifests new times in any order, but hardly further apart than this. */
const COPY_SPREAD_MS = 3_600_000;

export interface PointQuery {
  /** A generation, or the ID of one point. */
  readonly from?: string | undefined;
  readonly atMs?: number | undefined;
}

/** @throws BackupError no-point */
export function namedPoints(points: readonly ListedPoint[], from: PointQuery['from']): ListedPoint[] {
  const named = points.filter(
    (point) => from === undefined || [point.generation, pointId(point)].includes(from),
  );
  if (named.length > 0) return named;
  throw new BackupError(
    'no-point',
    `the target has no restore point${from === undefined ? '' : ` in "${from}"`}`,
  );
}

/** Orders generations by their newest points. Within one, sequence numbers decide, because a clock can step back. */
export function oldestFirst(points: readonly ListedPoint[]): ListedPoint[] {
  return [...byGeneration(points).values()].sort((a, b) => a.at(-1)!.timeMs - b.at(-1)!.timeMs).flat();
}

/** Returns the matching points, best first. @throws BackupError no-point */
export function matchingPoints(points: readonly ListedPoint[], { from, atMs }: PointQuery): ListedPoint[] {
  const named = namedPoints(points, from);
  const matching = oldestFirst(named.filter(({ timeMs }) => timeMs <= (atMs ?? timeMs))).reverse();
  const [best] = matching;
  if (best === undefined) {
    const oldestMs = named.reduce((oldest, { timeMs }) => Math.min(oldest, timeMs), Number.POSITIVE_INFINITY);
    throw new BackupError(
      'no-point',
      `no restore point is as old as ${new Date(atMs!).toISOString()}; the oldest is from ${new Date(oldestMs).toISOString()}`,
    );
  }
  const newest = Array.from(byGeneration(matching).values(), ([point]) => point!);
  const ambiguity = (reason: string): BackupError => {
    const choices = newest.map(
      ({ generation, timeMs }) => `${generation} (${new Date(timeMs).toISOString()})`,
    );
    return new BackupError('no-point', `${reason}; choose a generation with --from: ${choices.join(', ')}`);
  };
  if (newest.some(({ generation }) => hubTagOf(generation) !== hubTagOf(best.generation)))
    throw ambiguity('the target holds backups of several hubs');
  if (newest.some(({ modifiedMs }) => modifiedMs > best.modifiedMs + COPY_SPREAD_MS))
    throw ambiguity("the hub's clock and the target's disagree about the newest generation");
  return matching;
}
