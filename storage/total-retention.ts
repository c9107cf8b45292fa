// Limits the total size of all logs. The largest log loses its oldest segment first, so that a busy topic cannot push out
// the history of quiet ones.
import type { Logger } from './base/environment.ts';

interface SizedLog {
  readonly name: string;
  readonly diskBytes: number;
  /** Returns the bytes freed, or 0 if the log has no segment that retention may delete. */
  deleteOldestSegment(): Promise<number>;
}

/** Deletes segments until the logs fit in `bytesMax` or none can shrink. Never rejects. */
export async function limitTotalSize(
  logs: readonly SizedLog[],
  bytesMax: number,
  logger: Logger,
  stopped: () => boolean,
): Promise<void> {
  if (bytesMax === Number.POSITIVE_INFINITY) return;
  const candidates = logs.map((log) => ({ log, bytes: log.diskBytes }));
  let excessBytes = candidates.reduce((sum, { bytes }) => sum + bytes, -bytesMax);
  if (excessBytes <= 0) return;
  candidates.sort((a, b) => a.bytes - b.bytes);
  while (excessBytes > 0 && !stopped()) {
    const largest = candidates.pop();
    if (largest === undefined) return;
    const { log } = largest;
    const freedBytes = await log.deleteOldestSegment().catch((error: unknown) => {
      logger.warn('log.not-maintained', { log: log.name, error });
      return 0;
    });
    if (freedBytes === 0) continue;
    excessBytes -= freedBytes;
    largest.bytes -= freedBytes;
    candidates.splice(candidates.findLastIndex(({ bytes }) => bytes <= largest.bytes) + 1, 0, largest);
  }
}
