// The files of the journal, from replay at startup to their removal by checkpoints. Two invariants hold:
//
// - A file is removed only when each acknowledged entry is flushed in its segment, or copied to another journal file.
// - A segment is truncated, rewritten or created again only when no file has an entry for it (see `release`).
import { join } from 'node:path';
import { CoalescedWork } from '../base/coalesced-work.ts';
import { mapConcurrently } from '../base/concurrently.ts';
import type { Clock, Logger, Random, Timer } from '../base/environment.ts';
import { withDeadline } from '../base/timeout.ts';
import { ignoreMissing, StorageError, toStorageError } from '../errors.ts';
import { JOURNAL_DIRECTORY, journalFileName } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { makeDirectory } from '../files/metadata-file.ts';
import {
  JOURNAL_CHECKPOINT_INTERVAL_MS,
  JOURNAL_REPLAYS_MAX,
  JOURNAL_WRITE_BACK_WAIT_MS,
  JOURNAL_WRITE_BACKS_MAX,
} from '../limits.ts';
import type { StoreCounters } from '../store-counters.ts';
import { JournalFile } from './journal-file.ts';
import {
  type BlockWriter,
  blockOfPatch,
  mergeExtents,
  type PartitionId,
  type SegmentPatch,
} from './journal-format.ts';
import { applyPatch, type JournalContents, readJournal } from './replay.ts';
import { cutSetAside, readSetAside, removeSetAside, setAside } from './set-aside.ts';

interface JournalOptions {
  readonly fileSystem: FileSystem;
  readonly dataDirectory: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly counters: StoreCounters;
  /** The log directory that holds a partition. Rejects while it is offline, so that its entries are retained. */
  rootOf(partition: PartitionId): Promise<string>;
}

/** A log with journaled bytes that are not yet flushed in its segment. */
export interface DirtyLog {
  /** Resolves once those bytes are flushed, deleted or passed to {@link Journal.retain}. Never rejects. */
  writeBack(): Promise<unknown>;
  /** Returns a copy of those bytes. */
  toPatch(): SegmentPatch;
}

export class Journal {
  readonly dirtyLogs = new Set<DirtyLog>();
  /** Resolves when the block in flight has ended and its logs are in `dirtyLogs`. Set by the writer. */
  commitInFlight: { readonly promise: Promise<unknown> } | undefined;
  readonly #options: JournalOptions;
  readonly #directory: string;
  readonly #checkpoints = new CoalescedWork(() => this.#checkpoint());
  /** Every file that may exist on disk. */
  #files: JournalFile[] = [];
  #activeFile: JournalFile | undefined;
  /** A recycled file that becomes active next. Flushing an overwrite is much cheaper, because no metadata changes. */
  #spareFile: JournalFile | undefined;
  /** Whether the next checkpoint recycles the active file. */
  #isRecyclingDue = false;
  /** Overrides `#isRecyclingDue`. */
  #isPurgeDue = false;
  /** Acknowledged bytes that could not be written to their segments. They count against the journal's size. */
  readonly #retainedPatches = new Set<SegmentPatch>();
  /** The runs in `set-aside/journal/`, by topic id. */
  readonly #setAside = new Map<string, { partition: number; endOffset: number; path: string }[]>();
  #fileNumber = 0;
  #isDirectoryPrepared = false;
  #isCheckpointing = false;
  #isSuspended = false;
  #isClosed = false;
  #timer: Timer | undefined;

  constructor(options: JournalOptions) {
    this.#options = options;
    this.#directory = join(options.dataDirectory, JOURNAL_DIRECTORY);
  }

  /** False from a failure until a periodic checkpoint succeeds. */
  get isWritable(): boolean {
    return !this.#isSuspended && !this.#isClosed;
  }

  get byteSize(): number {
    let bytes = 0;
    for (const file of this.#files) bytes += file.byteSize;
    return bytes;
  }

  /** Bytes written since the last checkpoint began. */
  get activeBytes(): number {
    return this.#activeFile?.byteSize ?? 0;
  }

  /** The file for the next block. */
  get activeFile(): JournalFile {
    if (this.#activeFile === undefined) {
      this.#activeFile = this.#spareFile ?? this.#newFile();
      this.#spareFile = undefined;
      this.#startTimer();
    }
    return this.#activeFile;
  }

  /** Reads the files of the previous process. Must precede any write of `node.json`. */
  async load(): Promise<JournalContents | undefined> {
    const { fileSystem, dataDirectory } = this.#options;
    const contents = await readJournal(fileSystem, dataDirectory);
    if (contents === undefined) return undefined;
    // A killed process may have removed files without a sync, and a power loss would restore them.
    await fileSystem.syncDirectory(this.#directory);
    this.#files = contents.fileNames.map((name) => new JournalFile(fileSystem, this.#directory, name));
    for (const file of this.#files) for (const { target } of contents.patches) file.addTarget(target);
    return this.#files.length > 0 ? contents : undefined;
  }

  /** Replays the result of `load`, before any log opens. A segment that cannot be written affects only its own log. */
  async replay({ patches, corruptBlocks }: JournalContents): Promise<void> {
    const { log } = this.#options;
    for (const { path, position } of corruptBlocks) log.error('journal.damaged', { path, position });
    await mapConcurrently(patches, JOURNAL_REPLAYS_MAX, (patch) =>
      // Opening the log tries again and reports the error.
      this.#apply(patch, corruptBlocks.length > 0).catch(() => this.retain(patch)),
    );
    log.info('journal.replayed', { segments: patches.length - this.#retainedPatches.size });
    await this.#tryCheckpoint();
  }

  /** Replays the entries that were set aside, if their segments have returned. Call it before any log opens. */
  async replaySetAside(): Promise<void> {
    const { fileSystem, dataDirectory, rootOf, log } = this.#options;
    for await (const patch of readSetAside(fileSystem, dataDirectory)) {
      const { target, path, endOffset } = patch;
      try {
        const [run] = (await applyPatch(fileSystem, await rootOf(target), patch)).unplaced;
        if (run === undefined) await removeSetAside(fileSystem, path);
        else this.#noteSetAside(target, endOffset, path);
      } catch (error) {
        this.#noteSetAside(target, endOffset, path);
        log.warn('journal.set-aside', { keptAs: path, error });
      }
    }
  }

  /** The end of the partition's entries that are set aside, or 0. Readers may have seen them. */
  setAsideEndOffset({ topicId, partition }: PartitionId): number {
    const runs = this.#setAside.get(topicId) ?? [];
    return runs.reduce((end, run) => (run.partition === partition ? Math.max(end, run.endOffset) : end), 0);
  }

  /** Ends the replay of the set-aside entries above `offset`. Call it after {@link release}, before a truncation. */
  async cutSetAside(id: PartitionId, offset: number): Promise<void> {
    if (this.setAsideEndOffset(id) <= offset) return;
    await cutSetAside(this.#options.fileSystem, this.#options.dataDirectory, id, offset);
    const runs = this.#setAside.get(id.topicId) ?? [];
    this.#setAside.set(
      id.topicId,
      runs.filter((run) => run.partition !== id.partition || run.endOffset <= offset),
    );
  }

  append(file: JournalFile, block: BlockWriter): Promise<void> {
    return file.append(block, this.#prepareDirectory);
  }

  /** Stops journaling after an error. Logs flush their own segments in the meantime. */
  suspend(error: unknown): void {
    this.#options.log.error('journal.failed', { error });
    this.#isSuspended = true;
    this.#activeFile = undefined;
    this.#startTimer();
  }

  /** Keeps a copy of a failed log's journaled bytes until `release` or `discardTopic`. */
  retain({ target, extents }: SegmentPatch): void {
    this.#retainedPatches.add({ target, extents: mergeExtents(extents) });
  }

  /** Whether the partition's segments lack acknowledged bytes, which `release` restores. */
  isRetaining(id: PartitionId): boolean {
    return this.#retainedPatchesOf(id).length > 0;
  }

  /**
   * Completes the segments of a closed log and removes its entries, so that its files may be truncated or replaced.
   * The log must have no write in flight.
   * @throws StorageError io, disk-full
   */
  async release(id: PartitionId): Promise<void> {
    for (const patch of this.#retainedPatchesOf(id)) {
      await this.#apply(patch).catch((error: unknown) => {
        throw toStorageError(
          error,
          `replaying the journal into ${patch.target.topicDirectory}-${id.partition}`,
        );
      });
      this.#retainedPatches.delete(patch);
    }
    await this.releaseBelow(id, Number.POSITIVE_INFINITY);
  }

  /** Removes the entries of the closed segments that start below `offset`. @throws StorageError io, disk-full */
  async releaseBelow({ topicId, partition }: PartitionId, offset: number): Promise<void> {
    const hasEntries = (): boolean =>
      this.#files.some((file) => file.hasSegmentBelow(topicId, partition, offset));
    if (!hasEntries()) return;
    if (!this.#isClosed) await this.#checkpoints.run();
    if (hasEntries())
      throw new StorageError('io', `the journal still has entries of ${topicId}-${partition}`);
  }

  /** Removes the present files, including a recycled one with old contents. @throws StorageError io, disk-full */
  async purge(): Promise<void> {
    this.#isPurgeDue = true;
    if (!this.#isClosed) await this.#checkpoints.run();
  }

  /** Frees a deleted topic's entries, those in the journal's files in the background. */
  async discardTopic(topicId: string): Promise<void> {
    for (const patch of this.#retainedPatches) {
      if (patch.target.topicId === topicId) this.#retainedPatches.delete(patch);
    }
    if (!this.#isClosed && this.#files.some((file) => file.hasTopic(topicId))) void this.#tryCheckpoint();
    for (const { path } of this.#setAside.get(topicId) ?? [])
      await removeSetAside(this.#options.fileSystem, path);
    this.#setAside.delete(topicId);
  }

  /** Starts a checkpoint unless one is running. */
  startCheckpoint(): void {
    if (this.#isCheckpointing || this.#isClosed) return;
    void this.#tryRecyclingCheckpoint();
  }

  /** Empties the journal, apart from the entries of failed logs. All logs must be closed. Never rejects. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#tryCheckpoint();
    for (const file of this.#files) await file.close();
  }

  async #apply(patch: SegmentPatch, allowsHoles = false): Promise<void> {
    const { fileSystem, dataDirectory, rootOf, log } = this.#options;
    const { target } = patch;
    const { path, unplaced } = await applyPatch(fileSystem, await rootOf(target), patch, allowsHoles);
    // On a volume that was unmounted meanwhile, the segment would have looked missing.
    await rootOf(target);
    for (const run of unplaced) {
      const { offset, endOffset, reason } = run;
      const keptAs = await setAside(fileSystem, dataDirectory, target, run);
      this.#noteSetAside(target, endOffset, keptAs);
      log.warn('journal.set-aside', { path, offset, endOffset, reason, keptAs });
    }
  }

  #noteSetAside({ topicId, partition }: PartitionId, endOffset: number, path: string): void {
    this.#setAside.getOrInsert(topicId, []).push({ partition, endOffset, path });
  }

  #retainedPatchesOf({ topicId, partition }: PartitionId): SegmentPatch[] {
    return [...this.#retainedPatches].filter(
      ({ target }) => target.topicId === topicId && target.partition === partition,
    );
  }

  #newFile(): JournalFile {
    const { fileSystem, random } = this.#options;
    this.#fileNumber++;
    const file = new JournalFile(
      fileSystem,
      this.#directory,
      journalFileName(this.#fileNumber, random.uuid()),
    );
    this.#files.push(file);
    return file;
  }

  readonly #prepareDirectory = async (): Promise<void> => {
    if (this.#isDirectoryPrepared) return;
    await makeDirectory(this.#options.fileSystem, this.#directory);
    if (this.#isClosed && this.#files.length === 0) throw new StorageError('closed', 'the journal is closed');
    await this.#options.fileSystem.syncDirectory(this.#options.dataDirectory);
    this.#isDirectoryPrepared = true;
  };

  #startTimer(): void {
    if (this.#isClosed) return;
    this.#timer ??= this.#options.clock.setTimer(JOURNAL_CHECKPOINT_INTERVAL_MS, async () => {
      this.#timer = undefined;
      if (await this.#tryRecyclingCheckpoint()) this.#isSuspended = false;
    });
  }

  /** A routine checkpoint, which keeps the active file's disk space. Others free it, as a topic deletion should. */
  #tryRecyclingCheckpoint(): Promise<boolean> {
    this.#isRecyclingDue = true;
    return this.#tryCheckpoint();
  }

  /** Returns whether the checkpoint succeeded. A failure is already logged. */
  #tryCheckpoint(): Promise<boolean> {
    return this.#checkpoints.run().then(
      () => true,
      () => false,
    );
  }

  /** Flushes all journaled bytes in their segments and removes the existing files. Commits continue in a new file. */
  async #checkpoint(): Promise<void> {
    const recycled =
      this.#isRecyclingDue && !this.#isPurgeDue && !this.#isClosed ? this.#activeFile : undefined;
    this.#isRecyclingDue = false;
    this.#isPurgeDue = false;
    if (recycled === undefined) this.#spareFile = undefined;
    const files = this.#files.filter((file) => file !== this.#spareFile);
    if (files.length === 0) return;
    this.#activeFile = undefined;
    this.#isCheckpointing = true;
    try {
      await this.commitInFlight?.promise;
      await this.#carryOver(await this.#writeBack());
      await this.#remove(files, recycled);
      this.#options.counters.journalCheckpoints++;
    } catch (error) {
      this.suspend(error);
      throw toStorageError(error, 'checkpointing the journal');
    } finally {
      this.#isCheckpointing = false;
    }
  }

  /** Flushes the dirty logs, and returns those that stalled. If they fill every slot the disk is slow, and it waits. */
  async #writeBack(): Promise<DirtyLog[]> {
    const pendingLogs = new Set(this.dirtyLogs);
    // Start with the logs that were written back last, whose descriptors are still cached.
    const done = mapConcurrently([...pendingLogs].reverse(), JOURNAL_WRITE_BACKS_MAX, async (log) => {
      await log.writeBack();
      pendingLogs.delete(log);
    });
    do await withDeadline(this.#options.clock, JOURNAL_WRITE_BACK_WAIT_MS, done);
    while (pendingLogs.size >= JOURNAL_WRITE_BACKS_MAX);
    return [...pendingLogs];
  }

  /** Gives the bytes of failed and stalled logs a file of their own, so that they do not pin the other files. */
  async #carryOver(stalledLogs: readonly DirtyLog[]): Promise<void> {
    const stalledPatches = stalledLogs.filter((log) => this.dirtyLogs.has(log)).map((log) => log.toPatch());
    if (stalledPatches.length > 0) this.#startTimer();
    const patches = [...this.#retainedPatches, ...stalledPatches];
    if (patches.length === 0) return;
    const file = this.#newFile();
    for (const { target } of patches) file.addTarget(target);
    try {
      for (const patch of patches) await this.append(file, blockOfPatch(patch));
    } catch (error) {
      await this.#remove([file]);
      throw error;
    }
  }

  /** @param recycled one of `files`, which becomes the spare file if one is needed */
  async #remove(files: readonly JournalFile[], recycled?: JournalFile): Promise<void> {
    const { fileSystem } = this.#options;
    const spare = recycled?.isRecyclable && this.#spareFile === undefined ? this.#newFile() : undefined;
    for (const file of files) await (spare && file === recycled ? file.recycleAs(spare) : file.remove());
    // The directory is missing if its creation failed.
    await fileSystem.syncDirectory(this.#directory).catch(ignoreMissing);
    this.#files = this.#files.filter((file) => !files.includes(file));
    this.#spareFile ??= spare;
    // An idle journal's next checkpoint removes the spare file.
    if (this.#spareFile !== undefined) this.#startTimer();
  }
}
