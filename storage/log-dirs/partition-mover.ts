// Moves partitions between a node's log directories, one at a time:
//
// 1. Record the target in `volumes.json`, so that a restart resumes the move.
// 2. Copy the files while the log is in use.
// 3. Close the log, copy what has changed, and flush the copy.
// 4. Record the new volume, which commits the move, and open the log there. The source is deleted in the background.
import type { Clock, Logger, Timer } from '../base/environment.ts';
import { KeyedMutex } from '../base/keyed-mutex.ts';
import { StorageError } from '../errors.ts';
import type { FileSystem } from '../files/file-system.ts';
import type { FormatFeatures } from '../files/format-features.ts';
import { MOVE_LIVE_PASSES_MAX, MOVE_REMAINDER_BYTES, MOVE_RETRY_MS } from '../limits.ts';
import { Throttle } from '../throttle.ts';
import { DirectoryCopy } from './directory-copy.ts';
import type { LocalPlacement } from './local-placement.ts';
import type { MoveStatus } from './log-dir.ts';
import type { LogDirs } from './log-dirs.ts';
import { keyOf, type PartitionName } from './placement-file.ts';

/** The owner of the open logs. */
export interface PartitionHost {
  /** Closes the partition's log, runs `work`, and opens the log again even if `work` rejects. */
  whileClosed(partition: PartitionName, work: () => Promise<void>): Promise<void>;
}

interface MoverOptions {
  readonly fileSystem: FileSystem;
  readonly dirs: LogDirs;
  readonly placement: LocalPlacement;
  readonly features: FormatFeatures;
  readonly clock: Clock;
  readonly log: Logger;
  readonly bytesPerSecond: number;
  /** Completes the files of a closed log, so that nothing refers to their paths. */
  settle(partition: PartitionName, directory: string): Promise<void>;
  onMoved(from: string, to: string): void;
}

interface Move {
  readonly name: PartitionName;
  readonly to: string;
  readonly copy: DirectoryCopy;
  /** Settles when the passes on the open log have ended. */
  copying: Promise<unknown> | undefined;
  isStopped: boolean;
  error: string | undefined;
  retryTimer: Timer | undefined;
}

export class PartitionMover {
  readonly #options: MoverOptions;
  /** In the order of their requests. */
  readonly #moves = new Map<string, Move>();
  /** By topic ID. Serializes requests, commits and deletions. */
  readonly #changes = new KeyedMutex();
  #host: PartitionHost | undefined;
  #current: Move | undefined;
  #isClosed = false;

  constructor(options: MoverOptions) {
    this.#options = options;
    for (const placement of options.placement.file.placements) {
      if (placement.target !== undefined) this.#add(placement, placement.target);
    }
  }

  get bytesPerSecond(): number {
    return this.#options.bytesPerSecond;
  }

  /** Resumes the recorded moves. Call it once the logs are open. */
  start(host: PartitionHost): void {
    this.#host = host;
    this.#runNext();
  }

  list(): MoveStatus[] {
    return Array.from(this.#moves.values(), ({ name, to, copy, error }) => ({
      topic: name.topic,
      partition: name.partition,
      from: this.#options.placement.file.volumeOf(name),
      to,
      copiedBytes: copy.copiedBytes,
      totalBytes: copy.totalBytes,
      error,
    }));
  }

  /** Durably starts a move, replacing an unfinished one. Naming the partition's own volume only cancels. */
  request(name: PartitionName, to: string): Promise<void> {
    const { placement, features, log } = this.#options;
    const { file } = placement;
    return this.#changes.run(name.topicId, async () => {
      const from = file.volumeOf(name);
      const previousTarget = file.placementOf(name)?.target;
      if (to === (previousTarget ?? from)) return file.save();
      await features.require('volumes');
      if (to !== from) await placement.sweep(to, name);
      await this.#stop(keyOf(name));
      if (previousTarget !== undefined) file.addLeftover(previousTarget, name);
      file.place(name, from, to === from ? undefined : to);
      if (to !== from) this.#add(name, to);
      this.#runNext();
      await file.save();
      placement.sweepInBackground();
      log.info('volume.move-requested', { partition: `${name.topic}-${name.partition}`, from, to });
    });
  }

  /** Stops the moves of a topic, or of one partition, and runs `deletion`, which must remove their placements. */
  deleting(topicId: string, partition: number | undefined, deletion: () => Promise<void>): Promise<void> {
    return this.#changes.run(topicId, async () => {
      for (const [key, { name }] of this.#moves) {
        if (name.topicId === topicId && (partition ?? name.partition) === name.partition)
          await this.#stop(key);
      }
      await deletion();
    });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const moves = [...this.#moves.values()];
    // A move leaves the list before its commit is written, and that write must not outlive the directory's lock.
    if (this.#current !== undefined) moves.push(this.#current);
    for (const move of moves) move.isStopped = true;
    for (const { name } of moves) await this.#changes.run(name.topicId, () => this.#stop(keyOf(name)));
  }

  #add({ topic, topicId, partition }: PartitionName, to: string): void {
    const name = { topic, topicId, partition };
    const copy = new DirectoryCopy(this.#options.fileSystem);
    const state = { copying: undefined, isStopped: false, error: undefined, retryTimer: undefined };
    this.#moves.set(keyOf(name), { name, to, copy, ...state });
  }

  async #stop(key: string): Promise<void> {
    const move = this.#moves.get(key);
    if (move === undefined) return;
    move.isStopped = true;
    move.retryTimer?.cancel();
    await move.copying;
    this.#moves.delete(key);
  }

  #runNext(): void {
    const host = this.#host;
    if (host === undefined || this.#current !== undefined || this.#isClosed) return;
    const move = [...this.#moves.values()].find(({ isStopped, retryTimer }) => !isStopped && !retryTimer);
    if (move === undefined) return;
    this.#current = move;
    void this.#attempt(move, host)
      .catch((error: unknown) => this.#retryLater(move, error))
      .then(() => {
        this.#current = undefined;
        this.#runNext();
      });
  }

  async #attempt(move: Move, host: PartitionHost): Promise<void> {
    const copying = this.#copyOpenLog(move);
    move.copying = copying.catch(() => {}); // reported below
    await copying;
    throwIfStopped(move);
    await host.whileClosed(move.name, () => this.#changes.run(move.name.topicId, () => this.#commit(move)));
    if (!move.isStopped) throw new StorageError('closed', 'the partition is not on this node');
  }

  async #copyOpenLog(move: Move): Promise<void> {
    const { clock, bytesPerSecond, placement } = this.#options;
    const throttle = new Throttle(clock, bytesPerSecond);
    const pace = async (bytes: number): Promise<void> => {
      throttle.spend(bytes);
      while (throttle.isOverdrawn && !move.isStopped) await throttle.pause();
      throwIfStopped(move);
    };
    await placement.file.save();
    for (let pass = 0; pass < MOVE_LIVE_PASSES_MAX; pass++) {
      const writtenBytes = await move.copy.run({ ...(await this.#directoriesOf(move)), pace }, true);
      move.error = undefined;
      if (writtenBytes <= MOVE_REMAINDER_BYTES) return;
    }
  }

  async #commit(move: Move): Promise<void> {
    const { placement, dirs, log, settle, onMoved } = this.#options;
    const { name, to } = move;
    throwIfStopped(move);
    const from = placement.file.volumeOf(name);
    const directories = await this.#directoriesOf(move);
    await settle(name, directories.source);
    await move.copy.run({ ...directories, pace: async () => throwIfStopped(move) }, false);
    // A source that was unmounted meanwhile could have looked empty.
    for (const volume of [from, to]) await dirs.verified(volume);
    // If the write fails, either version of the file may be on disk. The log does not open until one succeeds.
    placement.file.place(name, to);
    placement.file.addLeftover(from, name);
    onMoved(directories.source, directories.target);
    move.isStopped = true;
    this.#moves.delete(keyOf(name));
    await placement.file.save();
    const partition = `${name.topic}-${name.partition}`;
    log.info('volume.moved', { partition, from, to, bytes: move.copy.totalBytes });
    placement.sweepInBackground();
  }

  async #directoriesOf({ name, to }: Move) {
    const { placement, dirs } = this.#options;
    if (!(await placement.exists(name)))
      throw new StorageError('offline', `${placement.directoryOf(name)} is missing`);
    const target = await placement.createDirectory(name, to);
    return { source: placement.directoryOf(name), target, targetDisk: dirs.online(to).disk };
  }

  #retryLater(move: Move, error: unknown): void {
    if (move.isStopped) return;
    const { clock, log } = this.#options;
    const reason = error instanceof Error ? error.message : String(error);
    const partition = `${move.name.topic}-${move.name.partition}`;
    if (reason !== move.error) log.warn('volume.move-failed', { partition, to: move.to, reason });
    move.error = reason;
    move.retryTimer = clock.setTimer(MOVE_RETRY_MS, () => {
      move.retryTimer = undefined;
      this.#runNext();
    });
  }
}

function throwIfStopped({ isStopped }: Move): void {
  if (isStopped) throw new StorageError('closed', 'the move was stopped');
}
