// A cluster member's record of etcd: `cluster.json` detects a restore from a backup, and `layout.json` repairs it.
import { join } from 'node:path';
import { StorageError } from '../errors.ts';
import type { FileSystem } from './file-system.ts';
import { asFields, isOffset, readJsonFile, writeJsonFile } from './metadata-file.ts';

const LAYOUT_BYTES_MAX = 256 * 1024 * 1024;

export interface SeenRevisions {
  /** etcd's revision. */
  readonly revision: number;
  /** The latest change to topics, partitions, nodes or counters. */
  readonly layoutRevision: number;
  /** The latest value of the node's own mark in etcd. */
  readonly markedRevision: number;
}

export interface LayoutCopy {
  readonly generation: number;
  readonly revision: number;
  readonly entries: readonly { readonly key: string; readonly value: unknown }[];
}

export class MetadataRevisionFile {
  readonly #fileSystem: FileSystem;
  readonly #layoutPath: string;
  readonly #path: string;

  constructor(fileSystem: FileSystem, dataDirectory: string) {
    this.#fileSystem = fileSystem;
    this.#layoutPath = join(dataDirectory, 'layout.json');
    this.#path = join(dataDirectory, 'cluster.json');
  }

  /** Returns zeros if the file does not exist. @throws StorageError format */
  async read(): Promise<SeenRevisions> {
    const content = await readJsonFile(this.#fileSystem, this.#path);
    const {
      revision,
      layoutRevision = 0,
      markedRevision = 0,
    } = asFields(content === undefined ? { revision: 0 } : content) ?? {};
    if (isOffset(revision) && isOffset(layoutRevision) && isOffset(markedRevision))
      return { revision, layoutRevision, markedRevision };
    throw new StorageError(
      'format',
      `${this.#path} is corrupt; remove it unless etcd was restored from a backup`,
    );
  }

  /** Durable. Calls must not overlap. */
  write(revisions: SeenRevisions): Promise<void> {
    return writeJsonFile(this.#fileSystem, this.#path, { ...revisions });
  }

  /** @throws StorageError format */
  async readLayout(): Promise<LayoutCopy | undefined> {
    const content = await readJsonFile(this.#fileSystem, this.#layoutPath, LAYOUT_BYTES_MAX);
    if (content === undefined) return undefined;
    const { generation, revision, entries } = asFields(content) ?? {};
    if (isOffset(generation) && isOffset(revision) && Array.isArray(entries))
      return { generation, revision, entries };
    throw new StorageError('format', `${this.#layoutPath} is corrupt; remove it to use another node's copy`);
  }

  /** Durable. Calls must not overlap. */
  writeLayout(copy: LayoutCopy): Promise<void> {
    return writeJsonFile(this.#fileSystem, this.#layoutPath, { ...copy });
  }
}
