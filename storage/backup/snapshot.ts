// A point-in-time view of a running store. Appends never wait for it.
//
// 1. Lock each log's segment list. Retention, compaction, compression and topic deletion wait for this lock before changing files.
// 2. Without yielding, record the end of every log and the metadata. A crash just after flushing everything would leave
//    the same state, so ordinary recovery makes transactions and state tables agree with the logs.
// 3. Flush each log and its journaled bytes, hard-link its segments and unlock it. Flushed bytes never change in place.
import { link } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { assert } from '../base/assert.ts';
import { ignoreMissing, StorageError, toStorageError } from '../errors.ts';
import {
  COMPACTION_CHECKPOINT_FILE,
  DELETED_DIRECTORY,
  TOPIC_FILE,
  TOPICS_DIRECTORY,
} from '../files/file-names.ts';
import type { FormatFeature } from '../files/format-features.ts';
import { encodeJsonFile, readWholeFile } from '../files/metadata-file.ts';
import { FORMAT_VERSION } from '../format/frame.ts';
import type { LogStore } from '../log-store.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import { hasMergedEpochs } from '../segments/leader-epochs.ts';
import type { Segment } from '../segments/segment.ts';
import { cutLog, type LogCut } from './log-cut.ts';

const READ_BYTES = 256 * 1024;
const CHECKPOINT_BYTES_MAX = 1024 * 1024;

export type SegmentFeature = Extract<FormatFeature, 'compression' | 'merged-epochs'>;

export interface SnapshotFile {
  /** Relative to the data directory, with forward slashes. */
  readonly path: string;
  readonly byteSize: number;
  readonly mtimeMs?: number;
  readonly chunks: AsyncIterable<Buffer> | Iterable<Buffer>;
}

export class StoreSnapshot {
  readonly #store: LogStore;
  readonly #uuid: string;
  /** Undefined for a missing file. */
  readonly #damagedSizes = new Map<Segment, number | undefined>();
  /** One per log directory, since hard links cannot cross file systems. */
  readonly #linkDirectories = new Set<string>();
  /** A shared volume keeps its links in the leader's memory. */
  readonly #volumeLinks: string[] = [];
  /** The logs that have not been read completely. */
  readonly #cuts = new Set<LogCut>();
  /** By topic. The archive has the layout of a data directory without a pool. */
  readonly #topicDirectories = new Map<string, string>();

  constructor(store: LogStore, uuid: string) {
    this.#store = store;
    this.#uuid = uuid;
  }

  /**
   * Takes the snapshot and returns the result of `atCut`, which runs at the instant of the cut. Call {@link release}
   * afterwards, even on failure.
   * @param currentLogs lists all logs that can receive appends
   * @param beforeCut awaited once the logs are locked, so that the cut can follow a signal without delay
   * @throws StorageError
   */
  async take<Result>(
    currentLogs: () => readonly PartitionLog[],
    atCut: () => Promise<Result>,
    signal: AbortSignal,
    beforeCut?: () => Promise<void>,
  ): Promise<Result> {
    const unlocks = new Map<PartitionLog, () => void>();
    try {
      // Read first, because a compaction checkpoint may be older than its segments but never newer.
      const checkpoints = await this.#readCompactionCheckpoints(currentLogs());
      for (const log of currentLogs()) unlocks.set(log, await lockSegments(log));
      await beforeCut?.();
      let logs = currentLogs();
      // Topics can be created while a lock is awaited.
      for (; logs.some((log) => !unlocks.has(log)); logs = currentLogs()) {
        for (const log of logs) if (!unlocks.has(log)) unlocks.set(log, await lockSegments(log));
      }
      for (const log of logs) {
        this.#cuts.add(cutLog(log));
        this.#topicDirectories.set(log.topic, this.#store.topicDirectoryName(log.topic));
      }
      const result = await atCut();
      for (const cut of this.#cuts) {
        signal.throwIfAborted();
        const checkpoint = checkpoints.get(cut.log);
        if (checkpoint !== undefined) cut.metadataFiles.set(COMPACTION_CHECKPOINT_FILE, checkpoint);
        await this.#linkSegments(cut);
        unlocks.get(cut.log)?.();
      }
      return result;
    } catch (error) {
      throw toStorageError(error, 'taking a snapshot');
    } finally {
      for (const unlock of unlocks.values()) unlock();
    }
  }

  /** The format features that the segments need. Valid in `atCut`. */
  get features(): SegmentFeature[] {
    const segments = [...this.#cuts].flatMap((cut) => cut.segments.map(({ segment }) => segment));
    const features: SegmentFeature[] = [];
    if (segments.some(({ compressed }) => compressed !== undefined)) features.push('compression');
    if (hasMergedEpochs(segments)) features.push('merged-epochs');
    return features;
  }

  /** Yields the files under `topics/`, once. Read each file before requesting the next. */
  async *files(): AsyncGenerator<SnapshotFile> {
    const { fileSystem } = this.#store.context;
    for (const cut of this.#cuts) {
      const { topic, topicId, partition } = cut.log;
      const topicPath = `${TOPICS_DIRECTORY}/${this.#topicDirectories.get(topic)}`;
      if (partition === 0)
        yield fileOf(
          `${topicPath}/${TOPIC_FILE}`,
          encodeJsonFile({ formatVersion: FORMAT_VERSION, topicId }),
        );
      for (const [name, content] of cut.metadataFiles)
        yield fileOf(`${topicPath}/${partition}/${name}`, content);
      for (const { segment, byteSize: cutSize } of cut.segments) {
        const byteSize = this.#damagedSizes.has(segment) ? this.#damagedSizes.get(segment) : cutSize;
        if (byteSize === undefined) continue;
        const linkPath = this.#linkPath(cut.log, segment.baseOffset);
        const { mtimeMs } = await fileSystem.stat(linkPath);
        const path = `${topicPath}/${partition}/${basename(segment.path)}`;
        yield { path, byteSize, mtimeMs, chunks: this.#read(linkPath, byteSize) };
        await fileSystem.unlink(linkPath);
      }
      this.#cuts.delete(cut);
    }
  }

  async release(): Promise<void> {
    // A link is gone if it was read, or if its leader epoch has ended.
    for (const path of this.#volumeLinks) await this.#store.context.fileSystem.unlink(path).catch(() => {});
    for (const directory of this.#linkDirectories) await this.#store.context.fileSystem.removeTree(directory);
  }

  async #readCompactionCheckpoints(
    logs: readonly PartitionLog[],
  ): Promise<Map<PartitionLog, Buffer | undefined>> {
    const checkpoints = new Map<PartitionLog, Buffer | undefined>();
    for (const log of logs) {
      const path = join(log.directory, COMPACTION_CHECKPOINT_FILE);
      checkpoints.set(log, await readWholeFile(this.#store.context.fileSystem, path, CHECKPOINT_BYTES_MAX));
    }
    return checkpoints;
  }

  async #linkSegments({ log, segments }: LogCut): Promise<void> {
    await log.flushSegments();
    if (log.failed !== undefined) throw log.failed;
    const { volume, fileSystem } = this.#store.context;
    const directory = this.#linkDirectory(log);
    if (volume === undefined && !this.#linkDirectories.has(directory)) {
      await fileSystem.mkdir(directory);
      this.#linkDirectories.add(directory);
    }
    for (const { segment, byteSize } of segments) {
      assert(segment.flushedBytes >= byteSize, `${segment.path} is flushed up to the cut`);
      if (segment.damage !== undefined) {
        // The file may be short or missing, which must not prevent a backup of everything else.
        const status = await this.#store.context.fileSystem.stat(segment.path).catch(ignoreMissing);
        this.#damagedSizes.set(segment, status && Math.min(status.size, byteSize));
        if (status === undefined) continue;
      } else if (
        segment.compressed &&
        (await this.#store.context.fileSystem.stat(segment.path)).size !== byteSize
      )
        throw new StorageError(
          'corrupt',
          `${segment.path} does not have the ${byteSize} bytes that its header states`,
        );
      const linkPath = this.#linkPath(log, segment.baseOffset);
      if (volume === undefined) await link(segment.path, linkPath);
      else {
        volume.link(segment.path, linkPath);
        this.#volumeLinks.push(linkPath);
      }
    }
  }

  /** Under `deleted/`, so that the next start removes the links after a crash. */
  #linkDirectory({ directory }: PartitionLog): string {
    if (this.#store.context.volume !== undefined) return directory;
    return join(directory, '..', '..', '..', DELETED_DIRECTORY, `backup-${this.#uuid}`);
  }

  #linkPath(log: PartitionLog, baseOffset: number): string {
    return join(this.#linkDirectory(log), `${this.#uuid}-${log.topicId}-${log.partition}-${baseOffset}`);
  }

  async *#read(path: string, byteSize: number): AsyncGenerator<Buffer> {
    const file = await this.#store.context.fileSystem.open(path, 'read');
    try {
      for (let position = 0; position < byteSize; position += READ_BYTES) {
        if (
          this.#store.logDirs.list().some(({ disk }) => disk.isLow) &&
          [...this.#cuts].some(holdsNeededSpace)
        )
          throw new StorageError('disk-full', 'disk space is low, and the backup holds deleted segments');
        const chunk = Buffer.allocUnsafe(Math.min(READ_BYTES, byteSize - position));
        if ((await file.read(chunk, 0, chunk.length, position)) < chunk.length)
          throw new StorageError('corrupt', `${path} is shorter than ${byteSize} bytes`);
        yield chunk;
      }
    } finally {
      await file.close();
    }
  }
}

export function fileOf(path: string, content: string | Buffer): SnapshotFile {
  const bytes = typeof content === 'string' ? Buffer.from(content) : content;
  return { path, byteSize: bytes.length, chunks: [bytes] };
}

/** Resolves to the function that releases the lock. */
function lockSegments(log: PartitionLog): Promise<() => void> {
  return new Promise((onLocked) => {
    void log.compacted.exclusively(() => new Promise<void>((unlock) => onLocked(unlock)));
  });
}

function holdsNeededSpace({ log, segments }: LogCut): boolean {
  if (!log.compacted.disk.isLow) return false;
  return (
    !log.compacted.state.isOpen ||
    segments.some(({ segment, byteSize }) => segment.isRemoved || segment.diskBytes < byteSize)
  );
}
