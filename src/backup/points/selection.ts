// Chooses the point to restore.
import { BackupError } from '../format.ts';
import { hubTagOf, pointId } from './object-names.ts';
import { byGeneration } from './pruning.ts';
import type { ListedPoint } from './repository.ts';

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

/**
 * Returns the matching points, best first. Within a generation, sequence numbers decide, because a clock can step back.
 * @throws BackupError no-point
 */
export function matchingPoints(points: readonly ListedPoint[], { from, atMs }: PointQuery): ListedPoint[] {
  const named = namedPoints(points, from);
  const generations = [
    ...byGeneration(named.filter(({ timeMs }) => timeMs <= (atMs ?? timeMs))).values(),
  ].sort((a, b) => b.at(-1)!.timeMs - a.at(-1)!.timeMs);
  if (generations.length === 0) {
    const oldestMs = named.reduce((oldest, { timeMs }) => Math.min(oldest, timeMs), Number.POSITIVE_INFINITY);
    throw new BackupError(
      'no-point',
      `no restore point is as old as ${new Date(atMs!).toISOString()}; the oldest is from ${new Date(oldestMs).toISOString()}`,
    );
  }
  const newest = generations.map((generation) => generation.at(-1)!);
  if (new Set(newest.map(({ generation }) => hubTagOf(generation))).size > 1) {
    const choices = newest.map(
      ({ generation, timeMs }) => `${generation} (${new Date(timeMs).toISOString()})`,
    );
    throw new BackupError(
      'no-point',
      `the target holds backups of several hubs; choose a generation with --from: ${choices.join(', ')}`,
    );
  }
  return generations.flatMap((generation) => generation.toReversed());
}
