// `cluster.json` holds the highest etcd revision that a cluster member has seen, to detect a restored etcd.
import { join } from 'node:path';
import { StorageError } from '../errors.ts';
import type { FileSystem } from './file-system.ts';
import { asFields, isOffset, readJsonFile, writeJsonFile } from './metadata-file.ts';

export class MetadataRevisionFile {
  readonly #fileSystem: FileSystem;
  readonly #path: string;

  constructor(fileSystem: FileSystem, dataDirectory: string) {
    this.#fileSystem = fileSystem;
    this.#path = join(dataDirectory, 'cluster.json');
  }

  /** Returns 0 if the file does not exist. @throws StorageError format */
  async read(): Promise<number> {
    const content = await readJsonFile(this.#fileSystem, this.#path);
    if (content === undefined) return 0;
    const revision = asFields(content)?.['revision'];
    if (isOffset(revision)) return revision;
    throw new StorageError(
      'format',
      `${this.#path} is corrupt; remove it unless etcd was restored from a backup`,
    );
  }

  /** Durable. Calls must not overlap. */
  write(revision: number): Promise<void> {
    return writeJsonFile(this.#fileSystem, this.#path, { revision });
  }
}
