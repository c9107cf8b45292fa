// Describes a log directory that is running out of space, or that stays above its size limit.
import type { DiskSpace, LogDirView } from '../../../protocols/port/index.ts';
import type { LocatedWriter } from '../../security/quotas/heaviest-writers.ts';
import { formatWait } from '../format-wait.ts';

const LOW_SPACE_RATIO = 0.1;
const FORECAST_WARNING_MS = 24 * 3_600_000;
/** A shorter history would turn every burst of writes into a warning. */
const FORECAST_OBSERVED_MIN_MS = 30 * 60_000;

/** The share of `retention_size` that must stay free when the logs have reached it. */
const SPARE_RATIO_MIN = 0.1;
/** With their indexes and the journal, the logs take at most this multiple of `retention_size`. */
const LOG_GROWTH_RATIO_MAX = 1.5;

/** @param label the directory's name in a sentence */
export function lowSpaceProblem(
  dir: LogDirView,
  space: DiskSpace | undefined,
  label: string,
): string | undefined {
  if (space === undefined) return undefined;
  const { reserveBytes, forecast, retentionBytes = Number.POSITIVE_INFINITY, logBytes, excessBytes } = dir;
  // Appends resume only somewhat above the reserve.
  const leftBytes = dir.isBelowReserve ? 0 : Math.max(0, space.usableBytes - reserveBytes);
  const isBounded = excessBytes === 0 && retentionBytes - logBytes < leftBytes;
  if (isBounded && leftBytes > 0 && retentionKeepsRoom(dir, retentionBytes, leftBytes)) return undefined;
  const fillsSoon =
    forecast !== undefined &&
    forecast.fullInMs < FORECAST_WARNING_MS &&
    forecast.observedMs >= FORECAST_OBSERVED_MIN_MS &&
    !isBounded;
  if (leftBytes >= space.totalBytes * LOW_SPACE_RATIO && !fillsSoon) return undefined;
  const estimate =
    forecast?.fullInMs && leftBytes > 0 ? `, about ${formatWait(forecast.fullInMs)} at the recent rate` : '';
  return `${label} has ${formatMib(leftBytes)} left for writes${estimate}; free up space or shorten the retention`;
}

/** Whether the logs stop growing with room to spare, and their growth explains the recent loss of space. */
function retentionKeepsRoom(
  { logBytes, forecast }: LogDirView,
  retentionBytes: number,
  leftBytes: number,
): boolean {
  // The forecast's rate is that of the newer half of its history.
  const lostBytes = forecast?.fullInMs ? (leftBytes / forecast.fullInMs) * (forecast.observedMs / 2) : 0;
  const spareBytes = leftBytes + logBytes - retentionBytes;
  return spareBytes >= retentionBytes * SPARE_RATIO_MIN && lostBytes <= retentionBytes * LOG_GROWTH_RATIO_MAX;
}

export function sizeFitProblem(
  { logBytes, reserveBytes, retentionBytes }: LogDirView,
  space: DiskSpace | undefined,
  label: string,
): string | undefined {
  if (space === undefined || retentionBytes === undefined) return undefined;
  const roomBytes = Math.max(0, logBytes + space.usableBytes - reserveBytes);
  if (retentionBytes <= roomBytes) return undefined;
  return (
    `${label} has room for ${formatMib(roomBytes)} of logs, so writes stop before they reach the retention_size of ` +
    `${formatMib(retentionBytes)}; lower it, or free up space`
  );
}

export function sizeLimitProblem(
  { excessBytes, logBytes, retentionBytes }: LogDirView,
  label: string,
): string | undefined {
  if (excessBytes === 0 || retentionBytes === undefined) return undefined;
  return (
    `the logs on ${label} take ${formatMib(logBytes)}, above the retention_size of ${formatMib(retentionBytes)}. ` +
    'A node cannot delete from partitions that it follows, or from compacted and internal topics; ' +
    "shorten the topics' retention, move partitions or raise the limit"
  );
}

export function withWriters(message: string, writers: readonly LocatedWriter[]): string {
  const described = writers.map(
    ({ label, nodeId, bytes, periodMs }) =>
      `${label}${nodeId === undefined ? '' : ` on node ${nodeId}`} (about ${formatMib(bytes)} in the last ${formatWait(periodMs)})`,
  );
  return writers.length === 0 ? message : `${message}. The heaviest writers: ${described.join(', ')}`;
}

export function formatMib(bytes: number): string {
  return `${(bytes / 2 ** 20).toFixed(1)} MiB`;
}
