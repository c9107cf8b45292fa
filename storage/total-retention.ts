// Limits the total size of all logs. The largest log loses its oldest segment first, so that a busy topic cannot push out
// the history of quiet ones.
import type { Logger } from './base/environment.ts';
import { sum } from './base/sum.ts';
import type { PartitionLog } from './partition/partition-log.ts';
import type { RetainedSize } from './partition/retained-sizes.ts';
import type { Segment } from './segments/segment.ts';

interface Candidate {
  readonly log: PartitionLog;
  readonly sizeOf: RetainedSize;
  /** The segments that have not been given up yet, newest first. */
  readonly segments: Segment[];
  bytes: number;
}

/** The segments of followers that a check has left to their leaders. They count as excess if the next one finds them. */
const leftToLeader = new WeakSet<Segment>();

/**
 * Deletes segments until the logs will fit in `bytesMax` once they are compressed, or none can shrink. Returns the excess
 * that neither this node nor the leaders delete. Never rejects.
 * @param giveUpSpared deletes records that are past their retention. If it finds any, the others wait for the next call.
 */
export async function limitTotalSize(
  logs: readonly PartitionLog[],
  bytesMax: number,
  logger: Logger,
  stopped: () => boolean,
  giveUpSpared?: (bytes: number) => Promise<boolean>,
): Promise<number> {
  if (sum(logs, ({ diskBytes }) => diskBytes) <= bytesMax) return 0;
  const sizes = new Map<PartitionLog, RetainedSize>();
  for (const log of logs) {
    if (stopped()) return 0;
    sizes.set(log, await log.sampleRetainedSizes());
  }
  const candidates = Array.from(sizes, ([log, sizeOf]) => ({
    log,
    sizeOf,
    segments: log.segments.toReversed(),
    bytes: log.isOpen ? sum(log.segments, sizeOf) : 0,
  }));
  const surplusBytes = sum(candidates, ({ bytes }) => bytes) - bytesMax;
  if (surplusBytes > 0 && (await giveUpSpared?.(surplusBytes))) return 0;
  const excessBytes = await shrinkLargest([...candidates], bytesMax, logger, stopped);
  await closeLargestSegments(candidates, bytesMax, stopped);
  return excessBytes;
}

async function shrinkLargest(
  candidates: Candidate[],
  bytesMax: number,
  logger: Logger,
  stopped: () => boolean,
): Promise<number> {
  let overdueBytes = 0;
  let excessBytes = sum(candidates, ({ bytes }) => bytes) - bytesMax;
  candidates.sort((a, b) => a.bytes - b.bytes);
  while (excessBytes > 0 && !stopped()) {
    const largest = candidates.pop();
    if (largest === undefined) break;
    const { log, sizeOf } = largest;
    const oldest = largest.segments.pop();
    if (oldest === undefined) continue;
    const freedBytes = sizeOf(oldest);
    const isGivenUp = await giveUp(log, oldest).catch((error: unknown) => {
      logger.warn('log.not-maintained', { log: log.name, error });
      return false;
    });
    if (!isGivenUp) continue;
    if (!oldest.isRemoved && leftToLeader.has(oldest)) overdueBytes += freedBytes;
    leftToLeader.add(oldest);
    excessBytes -= freedBytes;
    largest.bytes -= freedBytes;
    candidates.splice(candidates.findLastIndex(({ bytes }) => bytes <= largest.bytes) + 1, 0, largest);
  }
  return Math.max(0, Math.ceil(excessBytes + overdueBytes));
}

/** A follower's share of the excess is left to its leader. The logs that this node leads would otherwise pay for it. */
async function giveUp(log: PartitionLog, segment: Segment): Promise<boolean> {
  if (log.isInternal || !log.config.deletes) return false;
  return log.replica?.isLeader === false || log.deleteOldestSegment(segment);
}

/** An active segment counts at its expected size too, so it must close for compression if the limit needs the space. */
async function closeLargestSegments(
  candidates: readonly Candidate[],
  bytesMax: number,
  stopped: () => boolean,
): Promise<void> {
  const savings = candidates.map(({ log, sizeOf, segments: [newest] }) => ({
    log,
    bytes: newest === undefined || log.isClosed(newest) ? 0 : newest.diskBytes - sizeOf(newest),
  }));
  let excessBytes = sum([...candidates, ...savings], ({ bytes }) => bytes) - bytesMax;
  for (const { log, bytes } of savings.sort((a, b) => b.bytes - a.bytes)) {
    if (excessBytes <= 0 || bytes <= 0 || stopped()) return;
    if (log.isCompressing) await log.sealActiveSegment();
    excessBytes -= bytes;
  }
}
