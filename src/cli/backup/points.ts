// `polylog backups list`, `verify` and `delete`. They read the target directly, and need no hub.
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { BackupError } from '../../backup/format.ts';
import { describeGap } from '../../backup/points/documents.ts';
import { GENERATION_PATTERN, type PointName, pointId } from '../../backup/points/object-names.ts';
import { byGeneration, deleteGeneration } from '../../backup/points/pruning.ts';
import type { ListedPoint, Repository } from '../../backup/points/repository.ts';
import { namedPoints, oldestFirst } from '../../backup/points/selection.ts';
import { CONCURRENT_DOWNLOADS, Verification } from '../../backup/points/verification.ts';
import { TargetError } from '../../backup/targets/index.ts';
import { formatByteCount, print } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';
import { table } from '../terminal/table.ts';
import type { TargetFlags } from './target.ts';

export const isoTime = ({ timeMs }: PointName): string => new Date(timeMs).toISOString();

export async function listPoints(repository: Repository, flags: TargetFlags, io: CliIo): Promise<number> {
  const listed = await repository.listPoints();
  const points = oldestFirst(flags.from === undefined ? listed : namedPoints(listed, flags.from));
  const progress = new Progress(io);
  let count = 0;
  const otherKey = new Set<PointName>();
  const rows = await mapConcurrently(points, CONCURRENT_DOWNLOADS, async (point) => {
    const name = { id: pointId(point), createdAt: isoTime(point) };
    try {
      const { clusterId, nodeId, logBytes, gaps } = await repository.readManifest(point);
      return { ...name, clusterId, nodeId, logBytes, gaps };
    } catch (error) {
      if (!(error instanceof BackupError)) throw error;
      if (error.code === 'key') otherKey.add(point);
      return (await isPruned(repository, point, error)) ? [] : { ...name, error: error.message };
    } finally {
      count++;
      progress.update(() => `read ${count} of ${points.length} points`);
    }
  }).finally(() => progress.end());
  const items = rows.flat();
  const cells = items.map((item) => {
    if ('error' in item) return [item.id, item.createdAt, null, item.error];
    const [gap, ...others] = item.gaps;
    const note = gap && describeGap(gap) + (others.length > 0 ? `, and ${others.length} more` : '');
    return [item.id, item.createdAt, formatByteCount(item.logBytes), note ?? null];
  });
  print(io, flags, { items }, () => table(['POINT', 'TIME', 'LOGS', 'NOTE'], cells));
  const rotated = rotatedPoints(points, otherKey);
  return items.some((item) => 'error' in item && !rotated.has(item.id)) ? EXIT.failed : EXIT.done;
}

export async function verifyPoints(repository: Repository, flags: TargetFlags, io: CliIo): Promise<number> {
  const points = oldestFirst(namedPoints(await repository.listPoints(), flags.from));
  const progress = new Progress(io);
  const items: { id: string; createdAt: string; error?: string }[] = [];
  const keyProblems = new Map<PointName, BackupError>();
  let bytes = 0;
  const verification = new Verification(repository, (read) => {
    bytes += read;
    progress.update(() => `verified ${items.length} of ${points.length} points, ${formatByteCount(bytes)}`);
  });
  try {
    for (const point of points) {
      const problem = await verification.check(point);
      if (problem !== undefined && (await isPruned(repository, point, problem))) continue;
      if (problem?.code === 'key') keyProblems.set(point, problem);
      items.push({
        id: pointId(point),
        createdAt: isoTime(point),
        ...(problem && { error: problem.message }),
      });
    }
  } finally {
    progress.end();
  }
  if (items.length === 0)
    throw new BackupError('no-point', 'every selected point was pruned during the check; verify a newer one');
  // A wrong key says nothing about the state of the points.
  if (keyProblems.size > 0 && keyProblems.size === items.length) throw [...keyProblems.values()].at(-1);
  const rotated = rotatedPoints(points, new Set(keyProblems.keys()));
  const failed = items.filter(({ id, error }) => error !== undefined && !rotated.has(id));
  const checked = items.length - rotated.size;
  for (const generation of byGeneration(points).values()) {
    const last = generation.at(-1)!;
    if (failed.some(({ id }) => id === pointId(last))) await reportDamage(verification, last, io);
  }
  const newest = items.findLast(({ error }) => !error);
  const newestPoint = points.find((point) => pointId(point) === newest?.id);
  const gaps = (newestPoint && verification.gaps.get(newestPoint)) ?? [];
  print(io, flags, { items, bytes, gaps, skipped: [...rotated] }, () =>
    [
      ...failed.map(({ id, error }) => `${id}: ${error}`),
      `${checked - failed.length} of ${checked} restore points are complete (${formatByteCount(bytes)} read).`,
      ...(rotated.size > 0
        ? [`Skipped ${rotated.size} points of earlier generations with another key; verify them with --from.`]
        : []),
      ...(newest ? [`The newest complete point is ${newest.id}, from ${newest.createdAt}.`] : []),
      ...gaps.map((gap) => `Note: ${describeGap(gap)}.`),
      '',
    ].join('\n'),
  );
  return failed.length > 0 ? EXIT.failed : EXIT.done;
}

export async function deletePoints(
  repository: Repository,
  generation: string,
  flags: TargetFlags,
  io: CliIo,
): Promise<number> {
  const objects = GENERATION_PATTERN.test(generation) ? await deleteGeneration(repository, generation) : 0;
  if (objects === 0)
    throw new BackupError(
      'no-point',
      `the target has no generation "${generation}"; give the part of a point's ID before "/"`,
    );
  print(io, flags, { generation, objects }, () => `Deleted generation ${generation} (${objects} objects).\n`);
  return EXIT.done;
}

/** The IDs of the points whose whole generation has another key, provided that the newest point has the given one. */
function rotatedPoints(points: readonly ListedPoint[], otherKey: ReadonlySet<PointName>): Set<string> {
  if (otherKey.has(points.at(-1)!)) return new Set();
  const rotated = [...byGeneration(points).values()].filter((all) =>
    all.every((point) => otherKey.has(point)),
  );
  return new Set(rotated.flat().map(pointId));
}

async function reportDamage(verification: Verification, point: PointName, io: CliIo): Promise<void> {
  try {
    if ((await verification.report(point)) > 0)
      io.err(
        `Left a report in the target. If a hub writes generation ${point.generation}, \`polylog backups now\` or its next point repairs the damage.\n`,
      );
  } catch (error) {
    if (!(error instanceof TargetError)) throw error;
    io.err(`warning: the damage could not be reported to the hub: ${error.message}\n`);
  }
}

/** A running hub may have removed the point since it was listed. */
async function isPruned(repository: Repository, point: PointName, problem: BackupError): Promise<boolean> {
  if (problem.code !== 'damaged') return false;
  return !(await repository.listPoints(point.generation)).some(({ key }) => key === point.key);
}
