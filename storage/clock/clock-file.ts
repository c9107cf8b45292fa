// Reads and writes clock.json. Without a valid file, modification times tell when the hub last ran.
import { join } from 'node:path';
import type { Clock, Logger } from '../base/environment.ts';
import { EARLIEST_MS } from '../base/wall-time.ts';
import { errorCodeOf } from '../errors.ts';
import { CLOCK_FILE, INDEX_DIRECTORY, NODE_FILE } from '../files/file-names.ts';
import { type FileSystem, nodeFileSystem } from '../files/file-system.ts';
import { asFields, readJsonFile, UNREADABLE, writeJsonFile } from '../files/metadata-file.ts';
import { CORRECTIONS_MAX, type Correction } from './corrections.ts';
import { type ClockRecord, GuardedClock, LATEST_FIRST_MS } from './guarded-clock.ts';
import { LEAD_POINTS_MAX, type LeadPoint } from './stamp-leads.ts';

/** The range of a Date. */
const TIME_MAX_MS = 8.64e15;

interface LoadOptions {
  readonly clock: Clock;
  readonly directory: string;
  readonly log: Logger;
  readonly fileSystem?: FileSystem | undefined;
}

/** Returns the clock for a data directory, which need not exist. A store that is opened with it saves it. Never rejects. */
export async function loadGuardedClock(options: LoadOptions): Promise<GuardedClock> {
  const { clock, directory, log, fileSystem = nodeFileSystem } = options;
  const path = join(directory, CLOCK_FILE);
  const content = await readJsonFile(fileSystem, path).catch((error: unknown) =>
    errorCodeOf(error) === 'ENOTDIR' ? undefined : UNREADABLE,
  );
  const stored = parseClockRecord(content);
  if (stored !== undefined) return new GuardedClock(clock, stored);
  const isDamaged = content !== undefined;
  if (isDamaged) log.warn('clock.file-unreadable', { path });
  return new GuardedClock(
    clock,
    estimateRecord(await lastWriteMs(fileSystem, directory), clock.now(), isDamaged),
  );
}

export function writeClockRecord(
  fileSystem: FileSystem,
  directory: string,
  record: ClockRecord,
): Promise<void> {
  return writeJsonFile(fileSystem, join(directory, CLOCK_FILE), record);
}

/** Undefined if `content` is not a valid record. */
export function parseClockRecord(content: unknown): ClockRecord | undefined {
  const {
    timeMs,
    provisionalFromMs,
    lastBehind,
    corrections,
    messages,
    arrivalStamp,
    laggingStamps,
    stampLeads,
  } = asFields(content) ?? {};
  const { afterStamp, untilMs } = asFields(laggingStamps) ?? {};
  const { systemMs, stampMs } = asFields(lastBehind) ?? {};
  if (!isTime(timeMs) || !areCorrections(corrections)) return undefined;
  return {
    timeMs,
    provisionalFromMs: isTime(provisionalFromMs) ? provisionalFromMs : undefined,
    lastBehind: isTime(systemMs) && isTime(stampMs) ? { systemMs, stampMs } : undefined,
    corrections,
    messages: parseTimeline(messages),
    ...(typeof arrivalStamp === 'number' && { arrivalStamp }),
    ...(typeof afterStamp === 'number' && isTime(untilMs) && { laggingStamps: { afterStamp, untilMs } }),
    ...(areLeadPoints(stampLeads) && { stampLeads }),
  };
}

function parseTimeline(content: unknown): ClockRecord['messages'] {
  const { behindFromMs, corrections } = asFields(content) ?? {};
  if (!areCorrections(corrections)) return undefined;
  return { behindFromMs: isTime(behindFromMs) ? behindFromMs : undefined, corrections };
}

/** @param writtenAtMs undefined for a new directory */
function estimateRecord(writtenAtMs: number | undefined, systemMs: number, isDamaged: boolean): ClockRecord {
  if (writtenAtMs === undefined) {
    const isPlausible = systemMs >= EARLIEST_MS && systemMs <= LATEST_FIRST_MS;
    return isPlausible
      ? { timeMs: systemMs, corrections: [] }
      : { timeMs: 0, provisionalFromMs: 0, corrections: [] };
  }
  // Copying a directory changes these times, so they contradict only a clock that has never been set.
  const timeMs = systemMs < EARLIEST_MS ? writtenAtMs : Math.min(writtenAtMs, systemMs);
  if (!isDamaged && writtenAtMs >= EARLIEST_MS) return { timeMs, corrections: [] };
  // Any stamp may have been made while the clock was behind.
  return {
    timeMs,
    provisionalFromMs: 0,
    lastBehind: { systemMs: EARLIEST_MS, stampMs: timeMs },
    corrections: [],
    messages: { behindFromMs: writtenAtMs < EARLIEST_MS ? 0 : undefined, corrections: [] },
  };
}

/** `node.json` is written at each start and stop, and the index as the logs grow. */
async function lastWriteMs(fileSystem: FileSystem, directory: string): Promise<number | undefined> {
  const indexFiles = await fileSystem.readdir(join(directory, INDEX_DIRECTORY)).catch(() => []);
  let latestMs: number | undefined;
  for (const name of [NODE_FILE, ...indexFiles.map((file) => join(INDEX_DIRECTORY, file))]) {
    const status = await fileSystem.stat(join(directory, name)).catch(() => undefined);
    if (status !== undefined) latestMs = Math.max(latestMs ?? 0, Math.floor(status.mtimeMs));
  }
  return latestMs;
}

function isTime(value: unknown): value is number {
  return typeof value === 'number' && Math.abs(value) <= TIME_MAX_MS;
}

function areLeadPoints(value: unknown): value is LeadPoint[] {
  const isPoint = (point: unknown): boolean =>
    Array.isArray(point) && Number.isSafeInteger(point[0]) && isTime(point[1]) && point[1] >= 0;
  return Array.isArray(value) && value.length <= LEAD_POINTS_MAX && value.every(isPoint);
}

function areCorrections(value: unknown): value is Correction[] {
  return Array.isArray(value) && value.length <= CORRECTIONS_MAX && value.every(isCorrection);
}

function isCorrection(value: unknown): value is Correction {
  const { fromMs, toMs, shiftMs, atMs, isPending, acceptedFromMs = 0 } = asFields(value) ?? {};
  return [fromMs, toMs, shiftMs, atMs, acceptedFromMs].every(isTime) && typeof isPending === 'boolean';
}
