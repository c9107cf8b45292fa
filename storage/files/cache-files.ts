// Files in the data directory whose content can be derived from the logs again. They are not backed up.
// Each ends with the CRC-32C of its content, big-endian.
import { join } from 'node:path';
import { crc32c } from '../base/crc32c.ts';
import type { FileSystem } from './file-system.ts';
import { readWholeFile, writeWholeFile } from './metadata-file.ts';

const CHECKSUM_BYTES = 4;
const FILE_BYTES_MAX = 2 ** 31 - 1;

export class CacheFiles {
  readonly #fileSystem: FileSystem;
  readonly #directory: string;
  #writing: Promise<unknown> | undefined;

  constructor(fileSystem: FileSystem, directory: string) {
    this.#fileSystem = fileSystem;
    this.#directory = directory;
  }

  /** Undefined if the file is missing or damaged. */
  async read(name: string, onDamaged?: () => void): Promise<Buffer | undefined> {
    const bytes = await readWholeFile(this.#fileSystem, this.#pathOf(name), FILE_BYTES_MAX);
    if (bytes === undefined) return undefined;
    const content = bytes.subarray(0, -CHECKSUM_BYTES);
    if (checksumOf([content]).equals(bytes.subarray(-CHECKSUM_BYTES))) return content;
    onDamaged?.();
    return undefined;
  }

  /** Replaces the file with the concatenated pieces, which must not change meanwhile. Writes run in call order. */
  write(
    name: string,
    pieces: readonly Buffer[],
    durability: 'unsynced' | 'durable' = 'unsynced',
  ): Promise<void> {
    const content = [...pieces, checksumOf(pieces)];
    const write = () => writeWholeFile(this.#fileSystem, this.#pathOf(name), content, durability);
    const writing = Promise.resolve(this.#writing).then(write, write);
    this.#writing = writing;
    return writing;
  }

  #pathOf(name: string): string {
    return join(this.#directory, `${name}.cache`);
  }
}

function checksumOf(pieces: readonly Buffer[]): Buffer {
  const checksum = Buffer.alloc(CHECKSUM_BYTES);
  checksum.writeUInt32BE(
    pieces.reduce((seed, piece) => crc32c(piece, undefined, 0, piece.length, seed), 0) >>> 0,
  );
  return checksum;
}
