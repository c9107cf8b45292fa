// A cluster member's record of etcd: `cluster.json` detects a restore from a backup, and `layout.json` repairs it.
import { dirname, join } from 'node:path';
import type { FileSystem } from './file-system.ts';
import {
  asFields,
  CorruptFileError,
  isOffset,
  readJsonFile,
  repairCommand,
  writeJsonFile,
} from './metadata-file.ts';

export const REVISION_FILE = 'cluster.json';
export const LAYOUT_FILE = 'layout.json';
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
  /** A stored copy can lack it. */
  readonly supplement?: LayoutSupplement;
}

/** The rest of what a recovery needs if etcd has no snapshot. */
export interface LayoutSupplement {
  /** etcd's revision at the time of the copy. */
  readonly revision: number;
  readonly name: string;
  readonly mode: string;
  readonly featureLevel: number;
  readonly isSecured: boolean;
  readonly brokerEpochs: readonly number[];
  readonly entries: LayoutCopy['entries'];
}

export class MetadataRevisionFile {
  readonly #fileSystem: FileSystem;
  readonly #layoutPath: string;
  readonly #path: string;

  constructor(fileSystem: FileSystem, dataDirectory: string) {
    this.#fileSystem = fileSystem;
    this.#layoutPath = join(dataDirectory, LAYOUT_FILE);
    this.#path = join(dataDirectory, REVISION_FILE);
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
    throw new CorruptFileError(
      `${this.#path} is corrupt; unless etcd was restored from a backup, run ${repairCommand(dirname(this.#path))}`,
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
    const { generation, revision, entries, supplement } = asFields(content) ?? {};
    if (isOffset(generation) && isOffset(revision) && Array.isArray(entries)) {
      if (supplement === undefined) return { generation, revision, entries };
      if (isSupplement(supplement)) return { generation, revision, entries, supplement };
    }
    throw new CorruptFileError(
      `${this.#layoutPath} is corrupt; to use another node's copy, run ${repairCommand(dirname(this.#path))}`,
    );
  }

  /** Durable. Calls must not overlap. */
  writeLayout(copy: LayoutCopy): Promise<void> {
    return writeJsonFile(this.#fileSystem, this.#layoutPath, { ...copy });
  }
}

function isSupplement(value: unknown): value is LayoutSupplement {
  const { revision, name, mode, featureLevel, isSecured, brokerEpochs, entries } = asFields(value) ?? {};
  return (
    [revision, featureLevel].every(isOffset) &&
    [name, mode].every((text) => typeof text === 'string') &&
    typeof isSecured === 'boolean' &&
    [brokerEpochs, entries].every(Array.isArray)
  );
}
