// One journal file, written sequentially from its start, and the segments that it may hold entries for.
import { dirname, join } from 'node:path';
import type { FileSystem, OpenFile } from '../files/file-system.ts';
import { removeIfExists } from '../files/metadata-file.ts';
import { type BlockWriter, checksumSeed, type JournalTarget } from './journal-format.ts';

export class JournalFile {
  readonly #fileSystem: FileSystem;
  readonly #path: string;
  readonly #seed: number;
  /** The lowest segment base offset with an entry, by topic id and partition. */
  readonly #baseOffsets = new Map<string, Map<number, number>>();
  #handle: OpenFile | undefined;
  #isAppending = false;
  #isClosed = false;
  /** False from the start of an append until it has succeeded. */
  #isIntact = false;
  #isRecycled = false;
  /** Includes the block being written. */
  byteSize = 0;

  constructor(fileSystem: FileSystem, directory: string, name: string) {
    this.#fileSystem = fileSystem;
    this.#path = join(directory, name);
    this.#seed = checksumSeed(name);
  }

  /** Must be called before an entry is written, because even a failed write may reach the disk. */
  addTarget({ topicId, partition, baseOffset }: JournalTarget): void {
    let partitions = this.#baseOffsets.get(topicId);
    if (partitions === undefined) {
      partitions = new Map();
      this.#baseOffsets.set(topicId, partitions);
    }
    if (baseOffset < (partitions.get(partition) ?? Number.POSITIVE_INFINITY))
      partitions.set(partition, baseOffset);
  }

  hasTopic(topicId: string): boolean {
    return this.#baseOffsets.has(topicId);
  }

  hasSegmentBelow(topicId: string, partition: number, offset: number): boolean {
    return (this.#baseOffsets.get(topicId)?.get(partition) ?? Number.POSITIVE_INFINITY) < offset;
  }

  /**
   * Appends a block durably. Calls must not overlap, and none may follow a failure.
   * @param prepareDirectory awaited before the file is created
   */
  async append(writer: BlockWriter, prepareDirectory: () => Promise<void>): Promise<void> {
    const block = writer.finish(this.#seed);
    const position = this.byteSize;
    this.byteSize += block.length;
    this.#isAppending = true;
    this.#isIntact = false;
    try {
      if (this.#isRecycled) this.#handle ??= await this.#fileSystem.open(this.#path, 'write', true);
      if (this.#handle === undefined) {
        await prepareDirectory();
        this.#handle = await this.#fileSystem.open(this.#path, 'create', true);
        await this.#fileSystem.syncDirectory(dirname(this.#path));
      }
      // A creation that timed out may complete after the removal. Such a file must stay empty.
      if (this.#isClosed) throw new Error(`${this.#path} is closed`);
      await this.#handle.write(block, 0, block.length, position);
      if (!this.#handle.isSynchronous) await this.#handle.datasync();
      this.#isIntact = true;
    } finally {
      this.#isAppending = false;
      if (this.#isClosed) await this.close();
    }
  }

  /** A failed write may still reach the disk, where it would overwrite the blocks of a successor. */
  get isRecyclable(): boolean {
    return this.#isIntact && !this.#isClosed;
  }

  /**
   * Replaces {@link remove} by giving the disk space to a new file. The old blocks fail their checksums under its name.
   * The successor must not be used before a sync of the directory.
   */
  async recycleAs(successor: JournalFile): Promise<void> {
    // Otherwise the records of a busier period would stay in the file indefinitely.
    await this.#handle!.truncate(this.byteSize);
    await this.close();
    await this.#fileSystem.rename(this.#path, successor.#path);
    successor.#isRecycled = true;
  }

  /** A hung append keeps its descriptor until it returns. Never rejects: every acknowledged block is flushed. */
  async close(): Promise<void> {
    this.#isClosed = true;
    if (this.#isAppending) return;
    const handle = this.#handle;
    this.#handle = undefined;
    await handle?.close().catch(() => {});
  }

  /** Durable after a sync of the directory. */
  async remove(): Promise<void> {
    await this.close();
    await removeIfExists(this.#fileSystem, this.#path);
  }
}
