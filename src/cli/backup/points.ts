// `polylog backups list`, `verify` and `delete`. They read the target directly, and need no hub.
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { BackupError } from '../../backup/format.ts';
import type { Gap } from '../../backup/points/documents.ts';
import { GENERATION_PATTERN, type PointName, pointId } from '../../backup/points/object-names.ts';
import { deleteGeneration } from '../../backup/points/pruning.ts';
import type { Repository } from '../../backup/points/repository.ts';
import { namedPoints, oldestFirst } from '../../backup/points/selection.ts';
import { CONCURRENT_DOWNLOADS, Verification } from '../../backup/points/verification.ts';
import { formatByteCount, print } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';
import { table } from '../terminal/table.ts';
import type { TargetFlags } from './target.ts';

export const isoTime = ({ timeMs }: PointName): string => new Date(timeMs).toISOString();

export function describeGap({ topic, partition, offset, endOffset, reason }: Gap): string {
  const cause = reason === 'deleted' ? 'were deleted before their upload' : 'were unreadable on the hub';
  return `offsets ${offset} to ${endOffset - 1} of ${topic}-${partition} ${cause}`;
}

export async function listPoints(repository: Repository, flags: TargetFlags, io: CliIo): Promise<number> {
  const listed = await repository.listPoints();
  const points = oldestFirst(flags.from === undefined ? listed : namedPoints(listed, flags.from));
  const progress = new Progress(io);
  let count = 0;
  const rows = await mapConcurrently(points, CONCURRENT_DOWNLOADS, async (point) => {
    const name = { id: pointId(point), createdAt: isoTime(point) };
    try {
      const { clusterId, nodeId, logBytes, gaps } = await repository.readManifest(point);
      return { ...name, clusterId, nodeId, logBytes, gaps };
    } catch (error) {
      if (!(error instanceof BackupError)) throw error;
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
  return items.some((item) => 'error' in item) ? EXIT.failed : EXIT.done;
}

export async function verifyPoints(repository: Repository, flags: TargetFlags, io: CliIo): Promise<number> {
  const points = oldestFirst(namedPoints(await repository.listPoints(), flags.from));
  const progress = new Progress(io);
  const items: { id: string; createdAt: string; error?: string }[] = [];
  const keyProblems: BackupError[] = [];
  let bytes = 0;
  const verification = new Verification(repository, (read) => {
    bytes += read;
    progress.update(() => `verified ${items.length} of ${points.length} points, ${formatByteCount(bytes)}`);
  });
  try {
    for (const point of points) {
      const problem = await verification.check(point);
      if (problem !== undefined && (await isPruned(repository, point, problem))) continue;
      if (problem?.code === 'key') keyProblems.push(problem);
      items.push({
        id: pointId(point),
        createdAt: isoTime(point),
        ...(problem && { error: problem.message }),
      });
    }
  } finally {
    progress.end();
  }
  // A wrong key says nothing about the state of the points.
  if (keyProblems.length > 0 && keyProblems.length === items.length) throw keyProblems.at(-1);
  const failed = items.filter(({ error }) => error !== undefined);
  const newest = items.findLast(({ error }) => !error);
  print(io, flags, { items, bytes }, () =>
    [
      ...failed.map(({ id, error }) => `${id}: ${error}`),
      `${items.length - failed.length} of ${items.length} restore points are complete (${formatByteCount(bytes)} read).`,
      ...(newest ? [`The newest complete point is ${newest.id}, from ${newest.createdAt}.`] : []),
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

/** A running hub may have removed the point since it was listed. */
async function isPruned(repository: Repository, point: PointName, problem: BackupError): Promise<boolean> {
  if (problem.code !== 'damaged') return false;
  return !(await repository.listPoints(point.generation)).some(({ key }) => key === point.key);
}
