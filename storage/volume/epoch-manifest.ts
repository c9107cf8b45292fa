// The manifest of a leader epoch: the stored files that make up the log, and how much of each is valid.
import { join } from 'node:path';
import { StorageError } from '../errors.ts';
import type { FileOpener, FileSystem } from '../files/file-system.ts';
import { checkFormatVersion } from '../files/manifest.ts';
import { asFields, isOffset, readJsonFile, writeJsonFile } from '../files/metadata-file.ts';
import { epochManifestName, isTemporaryName, manifestEpochs, NO_EPOCH } from './names.ts';
import type { StoredFile } from './stored-file.ts';

export const VOLUME_FORMAT_VERSION = 1;
/** Keeps a manifest below the 16 MiB that a JSON file may have. */
export const MANIFEST_FILES_MAX = 100_000;

export interface EpochManifest {
  readonly topic: string;
  /** Whether the writer knew that its takeover was complete. Always set before an epoch stores records or deletes files. */
  readonly isActive: boolean;
  /** By the name that the file would have on a single node. */
  readonly files: Map<string, StoredFile>;
}

export function writeEpochManifest(
  fileSystem: FileSystem,
  directory: string,
  epoch: number,
  { topic, isActive, files }: EpochManifest,
): Promise<void> {
  return writeJsonFile(fileSystem, join(directory, epochManifestName(epoch)), {
    formatVersion: VOLUME_FORMAT_VERSION,
    topic,
    isActive,
    files: Object.fromEntries([...files].filter(([name]) => !isTemporaryName(name))),
  });
}

/** @throws StorageError corrupt, format; or a file system error */
export async function readEpochManifest(
  fileSystem: FileOpener,
  directory: string,
  epoch: number,
): Promise<EpochManifest> {
  const path = join(directory, epochManifestName(epoch));
  const content = await readJsonFile(fileSystem, path);
  const { formatVersion, topic, isActive, files } = asFields(content) ?? {};
  checkFormatVersion(formatVersion, path, VOLUME_FORMAT_VERSION);
  const entries = asFields(files) && Object.entries(files as object);
  if (typeof topic !== 'string' || typeof isActive !== 'boolean' || !entries?.every(isEntry))
    throw new StorageError(
      'corrupt',
      `${path} is ${content === undefined ? 'missing' : 'corrupt'}; see "Restore a partition of a shared volume" in docs/operations/repair.md`,
    );
  return { topic, isActive, files: new Map(entries) };
}

/** The newest epoch above `floor` whose manifest is active, or else `floor`. */
export async function findActiveEpoch(
  fileSystem: FileOpener,
  directory: string,
  names: readonly string[],
  floor = NO_EPOCH,
): Promise<number> {
  for (const epoch of manifestEpochs(names)) {
    if (epoch > floor && (await readEpochManifest(fileSystem, directory, epoch)).isActive) return epoch;
  }
  return floor;
}

function isEntry([name, value]: [string, unknown]): boolean {
  const { file, bytes } = asFields(value) ?? {};
  const isFileName = (text: unknown) => typeof text === 'string' && /^\w[\w.-]*$/.test(text);
  return isFileName(name) && isFileName(file) && (bytes === undefined || isOffset(bytes));
}
