// Atomically replaced metadata files. JSON objects end with a checksum field, because a single corrupt digit could move
// a log's start or end offset.
import { dirname } from 'node:path';
import { crc32c } from '../base/crc32c.ts';
import { FlushPacer } from '../base/flush-pacer.ts';
import { errorCodeOf, StorageError } from '../errors.ts';
import { viewOf } from '../format/frame.ts';
import type { FileOpener, FileSystem, OpenFile } from './file-system.ts';

const INITIAL_READ_BYTES = 4 * 1024;
const COALESCED_BYTES_MAX = 1024 * 1024;
const JSON_FILE_BYTES_MAX = 16 * 1024 * 1024;

/**
 * What a power failure just after the write can leave: the new file (`durable`), the old or new file (`atomic`), or
 * anything (`unsynced`, for files that can be rebuilt). Each sync costs about as much as the rest of the write.
 */
export type Durability = 'durable' | 'atomic' | 'unsynced';

export function writeJsonFile(
  fileSystem: FileSystem,
  path: string,
  value: unknown,
  durability: Durability = 'durable',
): Promise<void> {
  return writeWholeFile(fileSystem, path, Buffer.from(encodeJsonFile(value)), durability);
}

export function encodeJsonFile(value: unknown): string {
  const text = JSON.stringify(value);
  return asFields(value) === undefined ? `${text}\n` : withChecksum(text.slice(0, -1));
}

/** @param head the JSON text without its closing brace */
function withChecksum(head: string): string {
  const bytes = Buffer.from(head);
  const checksum = crc32c(bytes, viewOf(bytes), 0, bytes.length, 0);
  return `${head},"checksum":"${checksum.toString(16).padStart(8, '0')}"}\n`;
}

const CHECKSUM_FIELD = ',"checksum":"00000000"}\n';
/**
 * If the end of a file differs from CHECKSUM_FIELD in more characters than this, the file is assumed to predate
 * checksums.
 */
const CHECKSUM_FIELD_MISMATCHES_MAX = 8;

/** Whether the text ends in a recognisable checksum field that does not match. */
function isCorrupt(text: string): boolean {
  const head = text.slice(0, -CHECKSUM_FIELD.length);
  const field = text.slice(-CHECKSUM_FIELD.length);
  let mismatches = 0;
  for (const [at, character] of [...CHECKSUM_FIELD].entries()) {
    if (character !== '0' && field[at] !== character) mismatches++;
  }
  return mismatches <= CHECKSUM_FIELD_MISMATCHES_MAX && withChecksum(head) !== text;
}

/** Joins small pieces, because every write waits for the event loop. Each result overwrites the previous one. */
function* coalesce(pieces: readonly Buffer[]): Generator<Buffer> {
  const totalBytes = pieces.reduce((sum, { length }) => sum + length, 0);
  const chunk = Buffer.allocUnsafe(Math.min(totalBytes, COALESCED_BYTES_MAX));
  let end = 0;
  for (const piece of pieces) {
    if (end + piece.length > chunk.length) {
      yield chunk.subarray(0, end);
      end = 0;
    }
    if (piece.length > chunk.length) yield piece;
    else end += piece.copy(chunk, end);
  }
  yield chunk.subarray(0, end);
}

/** Writes a temporary file and renames it to `path`. */
export async function writeWholeFile(
  fileSystem: FileSystem,
  path: string,
  content: Buffer | readonly Buffer[],
  durability: Durability,
): Promise<void> {
  const temporaryPath = `${path}.new`;
  const file = await fileSystem.open(temporaryPath, 'create').catch(async (error: unknown) => {
    if (errorCodeOf(error) !== 'EEXIST') throw error;
    // An interrupted write left the file. It is not reused, because that write may still be in flight.
    await removeIfExists(fileSystem, temporaryPath);
    return fileSystem.open(temporaryPath, 'create');
  });
  try {
    const pacer = new FlushPacer();
    let position = 0;
    for (const piece of Buffer.isBuffer(content) ? [content] : coalesce(content)) {
      await pacer.write(file, piece, position);
      position += piece.length;
    }
    if (durability !== 'unsynced') await file.datasync();
  } finally {
    await file.close();
  }
  await fileSystem.rename(temporaryPath, path);
  if (durability === 'durable') await fileSystem.syncDirectory(dirname(path));
}

/** Returns undefined if the file is missing, and UNREADABLE for invalid JSON or a checksum mismatch. */
export async function readJsonFile(
  fileSystem: FileOpener,
  path: string,
  bytesMax = JSON_FILE_BYTES_MAX,
): Promise<unknown> {
  const file = await openIfExists(fileSystem, path);
  if (file === undefined) return undefined;
  // Parsed after the close, so that a large result does not wait for I/O and reach the old generation.
  const bytes = await readToEnd(file, bytesMax).finally(() => file.close());
  try {
    const text = bytes?.toString('utf8');
    return text === undefined || isCorrupt(text) ? UNREADABLE : JSON.parse(text);
  } catch (error) {
    if (error instanceof SyntaxError) return UNREADABLE;
    throw error;
  }
}

/** Returns undefined if the file is missing or larger than `bytesMax`. */
export async function readWholeFile(
  fileSystem: FileSystem,
  path: string,
  bytesMax: number,
): Promise<Buffer | undefined> {
  const file = await openIfExists(fileSystem, path);
  if (file === undefined) return undefined;
  try {
    const { size } = await fileSystem.stat(path);
    if (size > bytesMax) return undefined;
    const bytes = Buffer.allocUnsafeSlow(size);
    return bytes.subarray(0, await file.read(bytes, 0, size, 0));
  } finally {
    await file.close();
  }
}

export async function openIfExists(
  fileSystem: FileOpener,
  path: string,
  mode: 'read' | 'write' = 'read',
): Promise<OpenFile | undefined> {
  try {
    return await fileSystem.open(path, mode);
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
}

/** Returns undefined if the file is too large. */
async function readToEnd(file: OpenFile, bytesMax: number): Promise<Buffer | undefined> {
  for (let size = INITIAL_READ_BYTES; size <= bytesMax; size *= 16) {
    const bytes = Buffer.allocUnsafe(size);
    const count = await file.read(bytes, 0, size, 0);
    if (count < size) return bytes.subarray(0, count);
  }
  return undefined;
}

export const UNREADABLE: unique symbol = Symbol('unreadable');

/** A metadata file is unreadable, as opposed to written by a newer release. */
export class CorruptFileError extends StorageError {
  constructor(message: string) {
    super('format', message);
  }
}

/** The command that an error about a metadata file names. */
export function repairCommand(dataDirectory: string, options = ''): string {
  return `\`polylog log repair ${dataDirectory}${options}\``;
}

/** Narrows parsed JSON to an object. */
export function asFields(value: unknown): Readonly<Record<string, unknown>> | undefined {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return undefined;
  return value as Readonly<Record<string, unknown>>;
}

export function isOffset(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;
}

/** Returns false if the directory already exists. Durable after `syncDirectory` of its parent. */
export async function makeDirectory(fileSystem: FileSystem, path: string, mode?: number): Promise<boolean> {
  try {
    await fileSystem.mkdir(path, mode);
    return true;
  } catch (error) {
    if (errorCodeOf(error) === 'EEXIST') return false;
    throw error;
  }
}

export async function removeIfExists(fileSystem: FileSystem, path: string): Promise<void> {
  try {
    await fileSystem.unlink(path);
  } catch (error) {
    if (errorCodeOf(error) !== 'ENOENT') throw error;
  }
}

/** Frees a file's disk space and keeps its name. */
export async function emptyFile(fileSystem: FileSystem, path: string): Promise<void> {
  const file = await fileSystem.open(path, 'write');
  try {
    await file.truncate(0);
  } finally {
    await file.close();
  }
}
