// A partition's manifest and recovery checkpoint. The segments are authoritative: a missing manifest is recreated, and
// a checkpoint that does not match them is ignored.
import { join } from 'node:path';
import type { OffsetRange } from '../base/log-types.ts';
import { StorageError } from '../errors.ts';
import { FORMAT_VERSION } from '../format/frame.ts';
import { CHECKPOINT_FILE, MANIFEST_FILE } from './file-names.ts';
import type { FileSystem } from './file-system.ts';
import { asFields, type Durability, isOffset, readJsonFile, writeJsonFile } from './metadata-file.ts';

/** The time of a gap in which no record is known to be lost. It is never reported. */
export const SKIPPED_AT_MS = 0;

/** Offsets whose records are lost. Empty batches cover them, or will at the next append. */
export interface RecordedGap extends OffsetRange {
  /** When the loss was found, or {@link SKIPPED_AT_MS}. */
  readonly atMs: number;
}

/** The facts about a log's lost records that its batches do not show. */
export interface Losses {
  /** Ascending and disjoint. */
  readonly gaps?: readonly RecordedGap[] | undefined;
  /** A producer whose newest batch is below this offset may have lost later ones, so its sequence may jump ahead. */
  readonly lossOffset?: number | undefined;
}

/** Ignores invalid fields. */
export function parseLosses(value: unknown): Losses {
  const { gaps, lossOffset } = asFields(value) ?? {};
  return {
    ...(Array.isArray(gaps) && { gaps: gaps.filter(isRecordedGap) }),
    ...(isOffset(lossOffset) && { lossOffset }),
  };
}

function isRecordedGap(value: unknown): value is RecordedGap {
  const { offset, endOffset, atMs } = asFields(value) ?? {};
  return isOffset(offset) && isOffset(endOffset) && offset < endOffset && Number.isFinite(atMs);
}

/** Written on open and close, and durably when the log start offset advances, before any segment is deleted. */
export interface Manifest extends Losses {
  readonly leaderEpoch: number;
  readonly highWatermark: number;
  readonly logStartOffset: number;
  /** Only for a replica: compaction may have removed tombstones and transaction markers below this offset. */
  readonly purgedOffset?: number | undefined;
  /** Set while the log is open and acknowledges records before their flush: at most this many are unflushed. */
  readonly unflushedMax?: number | undefined;
  /** Readers may have seen lost records below this offset, so the next record must not get a lower one. */
  readonly usedEndOffset?: number | undefined;
}

/** All data before `bytePosition`, including older segments, is flushed and was valid. */
export interface RecoveryCheckpoint {
  readonly segmentBase: number;
  readonly bytePosition: number;
  readonly logEndOffset: number;
  /** Whether a producer snapshot should exist. A stored file can lack it. */
  readonly producers?: boolean;
  /** All transactions that began below this offset had ended. Absent if unknown or if the log had no producer state. */
  readonly stableOffset?: number;
}

/** Undefined when missing or unreadable. @throws StorageError format when a newer version wrote it */
export async function readManifest(fileSystem: FileSystem, directory: string): Promise<Manifest | undefined> {
  const path = join(directory, MANIFEST_FILE);
  const fields = asFields(await readJsonFile(fileSystem, path));
  if (fields === undefined) return undefined;
  const { formatVersion, leaderEpoch, highWatermark, logStartOffset, purgedOffset } = fields;
  const { unflushedMax, usedEndOffset } = fields;
  checkFormatVersion(formatVersion, path);
  if (!isOffset(leaderEpoch) || !isOffset(highWatermark) || !isOffset(logStartOffset)) return undefined;
  return {
    leaderEpoch,
    highWatermark,
    logStartOffset,
    ...(isOffset(purgedOffset) && { purgedOffset }),
    ...(isOffset(unflushedMax) && { unflushedMax }),
    ...(isOffset(usedEndOffset) && { usedEndOffset }),
    ...parseLosses(fields),
  };
}

export function writeManifest(
  fileSystem: FileSystem,
  directory: string,
  manifest: Manifest,
  durability: Durability,
): Promise<void> {
  const content = {
    formatVersion: FORMAT_VERSION,
    leaderEpoch: manifest.leaderEpoch,
    highWatermark: manifest.highWatermark,
    logStartOffset: manifest.logStartOffset,
    purgedOffset: manifest.purgedOffset,
    unflushedMax: manifest.unflushedMax,
    usedEndOffset: manifest.usedEndOffset,
    gaps: manifest.gaps,
    lossOffset: manifest.lossOffset,
  };
  return writeJsonFile(fileSystem, join(directory, MANIFEST_FILE), content, durability);
}

/** Undefined when missing or invalid. */
export async function readCheckpoint(
  fileSystem: FileSystem,
  directory: string,
): Promise<RecoveryCheckpoint | undefined> {
  const fields = asFields(await readJsonFile(fileSystem, join(directory, CHECKPOINT_FILE)));
  if (fields === undefined) return undefined;
  const { segmentBase, bytePosition, logEndOffset, producers, stableOffset } = fields;
  if (!isOffset(segmentBase) || !isOffset(bytePosition) || !isOffset(logEndOffset)) return undefined;
  return {
    segmentBase,
    bytePosition,
    logEndOffset,
    ...(typeof producers === 'boolean' ? { producers } : {}),
    ...(isOffset(stableOffset) ? { stableOffset } : {}),
  };
}

export function writeCheckpoint(
  fileSystem: FileSystem,
  directory: string,
  checkpoint: RecoveryCheckpoint,
  durability: Durability,
): Promise<void> {
  return writeJsonFile(fileSystem, join(directory, CHECKPOINT_FILE), checkpoint, durability);
}

/** @throws StorageError format */
export function checkFormatVersion(
  formatVersion: unknown,
  path: string,
  supportedVersion = FORMAT_VERSION,
): void {
  if (typeof formatVersion !== 'number' || formatVersion <= supportedVersion) return;
  throw new StorageError(
    'format',
    `${path} has format version ${formatVersion}, but this release supports up to ${supportedVersion}; upgrade to a newer release`,
  );
}
