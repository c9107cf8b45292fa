// `polylog restore URL`.
import { BackupError } from '../../backup/format.ts';
import { type PointName, pointId } from '../../backup/points/object-names.ts';
import type { Repository } from '../../backup/points/repository.ts';
import { matchingPoints } from '../../backup/points/selection.ts';
import { Verification } from '../../backup/points/verification.ts';
import type { RestoreOptions } from '../../backup/restore.ts';
import { restorePoint } from '../../backup/restore-point.ts';
import { formatByteCount } from '../subcommands.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import type { Progress } from '../terminal/progress.ts';
import { describeGap, isoTime } from './points.ts';

/** Only verifies the point if `directory` is undefined. Never falls back to an older point by itself. */
export async function restoreFromTarget(
  repository: Repository,
  directory: string | undefined,
  query: { readonly from?: string | undefined; readonly at?: number | undefined },
  options: RestoreOptions,
  { io, progress }: { readonly io: CliIo; readonly progress: Progress },
) {
  const listed = await repository.listPoints();
  const matching = matchingPoints(listed, { from: query.from, atMs: query.at });
  const [point, older] = [matching[0]!, matching.slice(1)];
  let readBytes = 0;
  const verification = new Verification(repository, (bytes) => {
    readBytes += bytes;
    progress.update(() => `verified ${formatByteCount(readBytes)}`);
  });
  try {
    const problem = directory === undefined ? await verification.check(point) : undefined;
    if (problem !== undefined) throw problem;
    const { clusterId, nodeId, nodeCount, createdAt, gaps } = await (directory === undefined
      ? repository.readManifest(point)
      : restorePoint(repository, point, directory, {
          ...options,
          onWritten: (bytes, totalBytes) =>
            progress.update(() => `restored ${formatByteCount(bytes)} of ${formatByteCount(totalBytes)}`),
        }));
    progress.end();
    for (const gap of gaps) io.err(`warning: ${describeGap(gap)}\n`);
    return { clusterId, nodeId, nodeCount, createdAt, point: pointId(point) };
  } catch (error) {
    if (!(error instanceof BackupError && error.code === 'damaged')) throw error;
    const candidates = query.from === pointId(point) ? olderInGeneration(listed, point) : older;
    error.message = `point ${pointId(point)}: ${error.message}. ${await advice(candidates, verification)}`;
    throw error;
  }
}

function olderInGeneration(points: readonly PointName[], point: PointName): PointName[] {
  return points
    .filter(({ generation, sequence }) => generation === point.generation && sequence < point.sequence)
    .reverse();
}

async function advice(candidates: readonly PointName[], verification: Verification): Promise<string> {
  for (const point of candidates) {
    if ((await verification.check(point)) === undefined)
      return `The newest complete point before it is from ${isoTime(point)}; restore it with --from ${pointId(point)}`;
  }
  return 'No earlier point is complete';
}
