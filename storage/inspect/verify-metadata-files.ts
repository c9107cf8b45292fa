// Checks metadata files against the log. The segments are authoritative, so a missing metadata file is not a finding.
import { join } from 'node:path';
import { NOTHING_COMPACTED, readCompactionCheckpoint } from '../compaction/checkpoint.ts';
import { StorageError } from '../errors.ts';
import { LAYOUT_VERSION_MAX } from '../files/data-directory.ts';
import {
  CHECKPOINT_FILE,
  COMPACTION_CHECKPOINT_FILE,
  LEADER_EPOCHS_FILE,
  MANIFEST_FILE,
  NODE_FILE,
  TOPIC_FILE,
} from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import {
  checkFormatVersion,
  type Manifest,
  type RecoveryCheckpoint,
  readCheckpoint,
  readManifest,
} from '../files/manifest.ts';
import { asFields, readJsonFile } from '../files/metadata-file.ts';
import { FORMAT_VERSION } from '../format/frame.ts';
import { epochStarts, readLeaderEpochs } from '../segments/leader-epochs.ts';
import type { Findings } from './findings.ts';
import type { CheckedSegment } from './verify-segment.ts';

export interface LogBounds {
  readonly segments: readonly CheckedSegment[];
  /** The offset after the last valid batch, or undefined for an empty log. */
  readonly endOffset: number | undefined;
  /** The offset at the checkpoint's byte position, or undefined if that is not a batch boundary. */
  readonly checkpointOffset: number | undefined;
  readonly newestIsCorrupt: boolean;
  readonly isCorrupt: boolean;
}

export interface RecoveryFiles {
  readonly manifest: Manifest | undefined;
  readonly checkpoint: RecoveryCheckpoint | undefined;
}

/** Reads the manifest and the recovery checkpoint, and reports unreadable ones. */
export async function readRecoveryFiles(
  fileSystem: FileSystem,
  directory: string,
  names: readonly string[],
  findings: Findings,
): Promise<RecoveryFiles> {
  const manifest = names.includes(MANIFEST_FILE)
    ? await readOrReport(join(directory, MANIFEST_FILE), findings, () => readManifest(fileSystem, directory))
    : undefined;
  const checkpoint = names.includes(CHECKPOINT_FILE)
    ? await readOrReport(join(directory, CHECKPOINT_FILE), findings, () =>
        readCheckpoint(fileSystem, directory),
      )
    : undefined;
  return { manifest, checkpoint };
}

export function checkManifest(
  directory: string,
  { highWatermark, logStartOffset }: Manifest,
  { segments, endOffset }: LogBounds,
  findings: Findings,
): void {
  const path = join(directory, MANIFEST_FILE);
  const end = Math.max(endOffset ?? 0, logStartOffset);
  if (highWatermark > end) {
    const message = `the manifest has high watermark ${highWatermark}, but the log ends at ${end}; offsets ${end} to ${highWatermark - 1} are missing`;
    findings.error('records-missing', { path, offset: end }, message);
  }
  if (endOffset !== undefined && logStartOffset > endOffset) {
    // Records were deleted before they were flushed. Recovery removes the remaining segments.
    const message = `the log starts at ${logStartOffset}, but its last batch ends at ${endOffset}`;
    findings.warning('small-file', { path, offset: logStartOffset }, message);
  }
  const first = segments[0];
  if (first !== undefined && first.baseOffset > logStartOffset) {
    const message = `the log starts at ${logStartOffset}, but its first segment starts at ${first.baseOffset}; offsets ${logStartOffset} to ${first.baseOffset - 1} are missing`;
    findings.error('records-missing', { path, offset: logStartOffset }, message);
  }
}

export function checkCheckpoint(
  directory: string,
  { segmentBase, bytePosition, logEndOffset }: RecoveryCheckpoint,
  { segments, endOffset, checkpointOffset, newestIsCorrupt }: LogBounds,
  logStartOffset: number,
  findings: Findings,
): void {
  const path = join(directory, CHECKPOINT_FILE);
  const newest = segments.at(-1);
  if (newest === undefined || endOffset === undefined) return;
  if (logEndOffset > Math.max(endOffset, logStartOffset)) {
    const message = `the checkpoint has log end offset ${logEndOffset}, but the log ends at ${endOffset}`;
    findings.error('records-missing', { path, offset: endOffset }, message);
    return;
  }
  // Only a position in the newest segment can be checked: older segments may have been compacted since.
  const isInNewest = segmentBase === newest.baseOffset && logEndOffset >= segmentBase;
  if (isInNewest && checkpointOffset !== logEndOffset && !newestIsCorrupt) {
    const detail = `offset ${logEndOffset} at byte ${bytePosition} of segment ${segmentBase}`;
    findings.error('small-file', { path, offset: logEndOffset }, `the checkpoint wrongly puts ${detail}`);
  }
}

/** Returns the offset below which the log is compacted, or 0 without a compaction checkpoint. */
export async function readCleanedOffset(
  fileSystem: FileSystem,
  directory: string,
  names: readonly string[],
  findings: Findings,
): Promise<number> {
  if (!names.includes(COMPACTION_CHECKPOINT_FILE)) return 0;
  const checkpoint = await readCompactionCheckpoint(fileSystem, directory);
  if (checkpoint === NOTHING_COMPACTED) {
    const path = join(directory, COMPACTION_CHECKPOINT_FILE);
    findings.error('small-file', { path }, 'unreadable file; the whole log will be compacted again');
  }
  return checkpoint.cleanedOffset;
}

export function checkCleanedOffset(
  directory: string,
  cleanedOffset: number,
  endOffset: number,
  findings: Findings,
): void {
  if (cleanedOffset <= endOffset) return;
  const location = { path: join(directory, COMPACTION_CHECKPOINT_FILE), offset: cleanedOffset };
  findings.warning('small-file', location, `the checkpoint is past the log end ${endOffset} and is ignored`);
}

/** Compares the leader epoch file with the segment file names, which are authoritative. */
export async function checkLeaderEpochs(
  fileSystem: FileSystem,
  directory: string,
  names: readonly string[],
  { segments, endOffset }: LogBounds,
  findings: Findings,
): Promise<void> {
  if (!names.includes(LEADER_EPOCHS_FILE)) return;
  const path = join(directory, LEADER_EPOCHS_FILE);
  const stored = await readLeaderEpochs(fileSystem, directory);
  if (stored === undefined) {
    findings.error('small-file', { path }, 'expected an ascending list of epochs and start offsets');
    return;
  }
  const first = segments[0];
  // The epochs of merged segments are compared with their batches instead.
  if (first === undefined || stored.isMerged) return;
  const startOffsetByEpoch = new Map(epochStarts(segments));
  for (const [epoch, offset] of stored.starts) {
    const start = startOffsetByEpoch.get(epoch);
    const isValid =
      start === offset ||
      // The file may still list epochs whose segments were deleted by retention or were empty.
      (offset < first.baseOffset && (start === undefined || start === first.baseOffset)) ||
      (start === undefined && offset >= (endOffset ?? first.baseOffset));
    if (isValid) continue;
    const detail = start === undefined ? 'no segment has that epoch' : `its first segment starts at ${start}`;
    // Only a warning: the hub writes this file in the background and takes no epochs from it.
    findings.warning('small-file', { path, offset }, `epoch ${epoch} starts at ${offset}, but ${detail}`);
  }
}

export async function checkNodeFile(
  fileSystem: FileSystem,
  dataDirectory: string,
  findings: Findings,
): Promise<void> {
  const path = join(dataDirectory, NODE_FILE);
  await checkVersionedFile(fileSystem, path, LAYOUT_VERSION_MAX, findings, (fields) =>
    typeof fields['clusterId'] === 'string' &&
    typeof fields['diskId'] === 'string' &&
    typeof fields['nodeId'] === 'number' &&
    typeof fields['cleanStop'] === 'boolean'
      ? undefined
      : 'missing or invalid clusterId, diskId, nodeId or cleanStop',
  );
}

/** @param expectedId the topic ID in the MetaStore, if available */
export async function checkTopicFile(
  fileSystem: FileSystem,
  topicDirectory: string,
  expectedId: string | undefined,
  findings: Findings,
): Promise<void> {
  const path = join(topicDirectory, TOPIC_FILE);
  await checkVersionedFile(fileSystem, path, FORMAT_VERSION, findings, ({ topicId }) => {
    if (typeof topicId !== 'string') return 'missing or invalid topicId';
    if (expectedId === undefined || topicId === expectedId) return undefined;
    return `topic ID ${topicId} does not match ${expectedId} in meta/`;
  });
}

async function checkVersionedFile(
  fileSystem: FileSystem,
  path: string,
  supportedVersion: number,
  findings: Findings,
  validate: (fields: Readonly<Record<string, unknown>>) => string | undefined,
): Promise<void> {
  const content = await readJsonFile(fileSystem, path);
  if (content === undefined) return;
  await readOrReport(path, findings, async () => {
    const fields = asFields(content);
    checkFormatVersion(fields?.['formatVersion'], path, supportedVersion);
    if (fields === undefined) return undefined;
    const problem = validate(fields);
    if (problem !== undefined) findings.error('small-file', { path }, problem);
    return fields;
  });
}

/** Reports a finding and returns undefined if the file is unreadable or has a newer format. */
async function readOrReport<Content>(
  path: string,
  findings: Findings,
  read: () => Promise<Content | undefined>,
): Promise<Content | undefined> {
  try {
    const content = await read();
    // A power failure just after shutdown can leave an empty checkpoint, which recovery ignores.
    if (content === undefined) {
      const isOptional = path.endsWith(CHECKPOINT_FILE);
      if (isOptional) findings.warning('small-file', { path }, 'unreadable file; recovery ignores it');
      else findings.error('small-file', { path }, 'unreadable file');
    }
    return content;
  } catch (error) {
    if (!(error instanceof StorageError) || error.code !== 'format') throw error;
    findings.error('format', { path }, error.message);
    return undefined;
  }
}
