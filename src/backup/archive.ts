// Writes and verifies backup archives.
import { createHash, type Hash } from 'node:crypto';
import { json } from 'node:stream/consumers';
import { fileOf, isLogFilePath, type SnapshotFile } from '../../storage/backup/index.ts';
import { yieldIfDue } from '../../storage/base/scheduler.ts';
import {
  BACKUP_VERSION,
  type BackupDescription,
  BackupError,
  CHECKSUMS_FILE,
  DESCRIPTION_BYTES_MAX,
  DESCRIPTION_FILE,
  descriptionSchema,
} from './format.ts';
import { readTar, writeTar } from './tar.ts';

export function writeArchive(
  description: BackupDescription,
  files: AsyncIterable<SnapshotFile> | Iterable<SnapshotFile>,
): AsyncGenerator<Buffer> {
  async function* members(): AsyncGenerator<SnapshotFile> {
    let checksums = '';
    for (const group of [[fileOf(DESCRIPTION_FILE, JSON.stringify(description))], files]) {
      for await (const file of group) {
        const hash = createHash('sha256');
        yield { ...file, chunks: hashed(file, hash) };
        checksums += checksumLine(file, hash);
      }
    }
    yield fileOf(CHECKSUMS_FILE, checksums);
  }
  return writeTar(members(), Date.parse(description.createdAt));
}

/**
 * Reads a whole archive. The files passed to `onLogFile` have safe paths, but their contents are verified only once the
 * returned promise resolves.
 * @throws BackupError
 */
export async function readArchive(
  input: AsyncIterable<Uint8Array>,
  onLogFile?: (file: SnapshotFile) => Promise<void>,
  onDescription?: (description: BackupDescription) => void,
): Promise<BackupDescription> {
  // Hashing the expected list detects missing and renamed members in constant memory.
  const expectedChecksums = createHash('sha256');
  let description: BackupDescription | undefined;
  let isVerified = false;
  for await (const file of readTar(input, DESCRIPTION_FILE)) {
    const hash = createHash('sha256');
    const chunks = hashed(file, hash);
    if (description === undefined) {
      description = await readDescription(file.byteSize, chunks);
      onDescription?.(description);
    } else if (!isVerified && isLogFilePath(file.path)) await onLogFile?.({ ...file, chunks });
    else if (isVerified || file.path !== CHECKSUMS_FILE)
      throw new BackupError('damaged', `unexpected member ${JSON.stringify(file.path.slice(0, 400))}`);
    for await (const _unread of chunks);
    if (file.path !== CHECKSUMS_FILE) expectedChecksums.update(checksumLine(file, hash));
    else if (hash.digest().equals(expectedChecksums.digest())) isVerified = true;
    else throw new BackupError('damaged', `its contents do not match ${CHECKSUMS_FILE}`);
  }
  if (description === undefined || !isVerified)
    throw new BackupError('damaged', `${CHECKSUMS_FILE} is missing`);
  return description;
}

async function readDescription(byteSize: number, chunks: AsyncIterable<Buffer>): Promise<BackupDescription> {
  if (byteSize > DESCRIPTION_BYTES_MAX)
    throw new BackupError('format', `${DESCRIPTION_FILE} is larger than ${DESCRIPTION_BYTES_MAX} bytes`);
  const content = await json(chunks).catch((error: unknown) => {
    if (!(error instanceof SyntaxError)) throw error;
  });
  const version = (content as { formatVersion?: unknown } | undefined)?.formatVersion;
  if (typeof version === 'number' && version > BACKUP_VERSION) {
    throw new BackupError(
      'format',
      `the backup has format version ${version}, but this release supports up to ${BACKUP_VERSION}; upgrade to a newer release`,
    );
  }
  const { data } = descriptionSchema.safeParse(content);
  if (data === undefined) throw new BackupError('damaged', `${DESCRIPTION_FILE} is invalid`);
  return data;
}

async function* hashed({ chunks }: SnapshotFile, hash: Hash): AsyncGenerator<Buffer> {
  for await (const chunk of chunks) {
    await yieldIfDue('backup');
    hash.update(chunk);
    yield chunk;
  }
}

function checksumLine({ path }: SnapshotFile, hash: Hash): string {
  return `${hash.digest('hex')}  ${path}\n`;
}
