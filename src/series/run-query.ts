// Runs one query over its partitions.
import type { Partition } from '../../protocols/port/index.ts';
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import type { SeriesEngine } from './engine.ts';
import { PartitionScan, type Piece, ScanError } from './partition-scan.ts';
import type { SeriesResult } from './result.ts';
import { type QueryOptions, RunningQuery } from './running-query.ts';

const PLANS_AT_ONCE = 8;
/** Threads share a gap in pieces of at least this many offsets. The first read of each piece is on the main thread. */
const PIECE_OFFSETS = 250_000;
const PIECES_MAX = 16;

/** Rejects if a scan thread fails. */
export async function runQuery(engine: SeriesEngine, options: QueryOptions): Promise<SeriesResult> {
  const query = new RunningQuery(engine, options);
  await engine.extracts.loaded;
  const scans = options.partitions.map((partition) => new PartitionScan(query, partition));
  const plans = await mapConcurrently(scans, PLANS_AT_ONCE, async (scan) => {
    await query.waitForTurn();
    const pieces = query.isStopped() ? [] : await guard(query, scan, scan.plan());
    return (pieces ?? [])
      .flatMap((piece) => (options.isOrdered ? piece : split(piece)))
      .map((piece) => ({ scan, piece }));
  });
  await mapConcurrently(plans.flat(), engine.threads.countMax, ({ scan, piece }) =>
    guard(query, scan, scan.scan(piece)),
  );
  for (const scan of scans) scan.requestExtracts();
  const unconfirmed = options.partitions.find((partition) => options.unconfirmed.has(partition));
  if (unconfirmed !== undefined)
    markUnavailable(query, unconfirmed, 'its leader has not reported its newest records');
  const { result } = query;
  if (options.mayLackRedirects)
    result.markPartial(
      'indexing',
      'older topics are still being searched for redirected records; retry later',
    );
  engine.counters[options.isAbandoned() ? 'abandoned' : result.partial ? 'partial' : 'complete']++;
  return result;
}

/** One unreadable partition makes the result partial instead of failing it. */
async function guard<Value>(
  query: RunningQuery,
  { partition }: PartitionScan,
  work: Promise<Value>,
): Promise<Value | undefined> {
  try {
    return await work;
  } catch (error) {
    if (!(error instanceof ScanError)) {
      query.hasFailed = true;
      throw error;
    }
    markUnavailable(query, partition, error.message);
    return undefined;
  }
}

function markUnavailable(
  { engine, options, result }: RunningQuery,
  partition: Partition,
  cause: string,
): void {
  const message = engine.hub.access.allows(options.principal, 'describe', 'topic', partition.topic)
    ? `${partition.topic}-${partition.partition} cannot be read: ${cause}`
    : 'a partition cannot be read';
  result.markPartial('unavailable', message);
}

/** Compaction can leave far more offsets than records, so the number of pieces is limited too. */
function split(piece: Piece): Piece[] {
  const length = Math.max(PIECE_OFFSETS, Math.ceil((piece.end - piece.start) / PIECES_MAX));
  return Array.from({ length: Math.ceil((piece.end - piece.start) / length) }, (_, index) => {
    const start = piece.start + index * length;
    return { ...piece, start, end: Math.min(piece.end, start + length) };
  });
}
