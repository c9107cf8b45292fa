// A node's part of a cluster's backup: a snapshot of the partitions that it leads, kept for the coordinator to read.
import type { Peers, Timer } from '../../../protocols/port/index.ts';
import type { LogPosition, LogSlices, SnapshotFile, StoreSnapshot } from '../../../storage/backup/index.ts';
import { Histogram } from '../../../storage/base/histogram.ts';
import { type LogStore, type PartitionLog, StorageError, toStorageError } from '../../../storage/index.ts';
import type { LocalHub } from '../../hub/hub.ts';
import type { HubPartition } from '../../hub/partition.ts';
import type { NodeContext } from '../metadata/context.ts';
import { locationOf } from '../volume/move-records.ts';
import {
  type BackupKind,
  type FilePiece,
  LEASE_MS,
  methodOf,
  type NotedLog,
  type Refusal,
  type ReplyOf,
  type RequestOf,
  type Step,
} from './messages.ts';
import { type Pause, pauseAppends } from './pause.ts';

/** A restore point and an archive from each of a few nodes. */
const CAPTURES_MAX = 4;
const READ_BYTES = 1024 * 1024;
/** Longer than a stalled follower stays in the ISR by default. */
const COMMIT_TIMEOUT_MS = 45_000;

export interface NodeParts {
  readonly context: NodeContext;
  readonly hub: LocalHub;
  readonly store: LogStore;
  readonly peers: Peers;
}

export class LeaderCaptures {
  readonly pauseSeconds = new Histogram();
  readonly #parts: NodeParts;
  readonly #captures = new Map<string, { capture: LeaderCapture; timer: Timer; isOrphan(): boolean }>();
  readonly #releases = new Set<Promise<void>>();
  #slices: Promise<LogSlices> | undefined;
  readonly #stopSteps: (() => void)[];

  constructor(parts: NodeParts) {
    const { metadata, view } = parts.context;
    this.#parts = parts;
    const handle = <Name extends Step>(
      step: Name,
      handler: (request: RequestOf<Name>, isOrphan: () => boolean) => Promise<ReplyOf<Name>>,
    ) =>
      parts.peers.handle(methodOf(step), (request: RequestOf<Name>, from) =>
        handler(request, () => view.live.get(from.nodeId) !== from.brokerEpoch).catch(toRefusal),
      );
    this.#stopSteps = [
      handle('prepare', async ({ id, kind, isTolerant = false }, isOrphan) => {
        // A leader has one pause at a time, so the backups take turns.
        const turn = Promise.all(Array.from(this.#captures.values(), ({ capture }) => capture.whenDone()));
        return this.#open(id, isOrphan).prepare(kind, isTolerant, turn);
      }),
      handle('slice', async ({ id, index, offset }) => this.#renew(id).slice(index, offset)),
      handle('pause', async ({ id }) => this.#renew(id).pause()),
      handle('resume', async ({ id }) => this.#renew(id).resume()),
      handle('read', async ({ id }) => this.#renew(id).read()),
      handle('renew', async ({ id }) => this.#renew(id) && {}),
      handle('release', ({ id }) => this.#release(id).then(() => ({}))),
      metadata.onChange(() => {
        for (const [id, { isOrphan }] of this.#captures) if (isOrphan()) void this.#release(id);
      }),
    ];
  }

  async close(): Promise<void> {
    for (const stop of this.#stopSteps) stop();
    for (const id of this.#captures.keys()) void this.#release(id);
    await Promise.all(this.#releases);
  }

  #open(id: string, isOrphan: () => boolean): LeaderCapture {
    if (this.#captures.size >= CAPTURES_MAX)
      throw new StorageError('busy', `${CAPTURES_MAX} other backups are in progress`);
    const capture = new LeaderCapture(this.#parts, this.pauseSeconds, () => this.#openSlices());
    this.#captures.set(id, { capture, timer: this.#expire(id), isOrphan });
    return capture;
  }

  #openSlices(): Promise<LogSlices> {
    this.#slices ??= import('../../../storage/backup/index.ts').then(
      ({ LogSlices }) => new LogSlices(this.#parts.store.context),
    );
    return this.#slices;
  }

  #renew(id: string): LeaderCapture {
    const entry = this.#captures.get(id);
    if (entry === undefined) throw new StorageError('closed', 'it has lost contact with the coordinator');
    entry.timer.cancel();
    entry.timer = this.#expire(id);
    return entry.capture;
  }

  #expire(id: string): Timer {
    return this.#parts.context.clock.setTimer(LEASE_MS, () => void this.#release(id));
  }

  /** Never rejects. The next start removes links that remain. */
  async #release(id: string): Promise<void> {
    const entry = this.#captures.get(id);
    if (entry === undefined) return;
    this.#captures.delete(id);
    entry.timer.cancel();
    const release = entry.capture.release().catch(() => {});
    this.#releases.add(release);
    await release;
    this.#releases.delete(release);
  }
}

class LeaderCapture {
  readonly #parts: NodeParts;
  readonly #pauseSeconds: Histogram;
  readonly #releasing = new AbortController();
  readonly #released: Promise<never>;
  readonly #pauseRequested = Promise.withResolvers<void>();
  readonly #paused = Promise.withResolvers<NotedLog[]>();
  readonly #openSlices: () => Promise<LogSlices>;
  #noted: readonly { readonly log: PartitionLog; readonly position: LogPosition }[] = [];
  #snapshot: StoreSnapshot | undefined;
  #taken: Promise<unknown> = Promise.resolve();
  #sinceMs = 0;
  #isTolerant = false;
  readonly #uncommitted: number[] = [];
  #pause: Pause | undefined;
  #pieces: AsyncGenerator<FilePiece> | undefined;

  constructor(parts: NodeParts, pauseSeconds: Histogram, openSlices: () => Promise<LogSlices>) {
    this.#openSlices = openSlices;
    this.#parts = parts;
    this.#pauseSeconds = pauseSeconds;
    const { signal } = this.#releasing;
    this.#released = new Promise((_, reject) =>
      signal.addEventListener('abort', () => reject(signal.reason)),
    );
    this.#released.catch(() => {}); // reported by the step that waits
  }

  /** Resolves once it can no longer pause appends. Never rejects. */
  whenDone(): Promise<unknown> {
    return Promise.race([this.#released, this.#taken]).catch(() => {}); // reported to its own coordinator
  }

  async prepare(kind: BackupKind, isTolerant: boolean, turn: Promise<unknown>): Promise<object> {
    this.#isTolerant = isTolerant;
    const locked = Promise.withResolvers<void>();
    const whenRequested = async (): Promise<void> => {
      locked.resolve();
      await Promise.race([this.#released, this.#pauseRequested.promise]);
      this.#sinceMs = this.#parts.context.clock.monotonic();
    };
    this.#taken = Promise.race([this.#released, turn])
      .then(() =>
        kind === 'archive' ? this.#takeSnapshot(whenRequested) : this.#takePositions(whenRequested),
      )
      .finally(() => this.#pause?.end());
    await Promise.race([locked.promise, this.#taken]);
    return {};
  }

  async pause(): Promise<ReplyOf<'pause'>> {
    this.#pauseRequested.resolve();
    await Promise.race([this.#paused.promise, this.#taken]);
    return { logs: await this.#paused.promise };
  }

  async resume(): Promise<ReplyOf<'resume'>> {
    this.#pause?.end();
    await this.#taken;
    return {
      features: this.#snapshot?.features ?? [],
      positions: this.#noted.map(({ position }) => position),
      uncommitted: this.#uncommitted,
    };
  }

  /** The records are committed, so a replica that has since become a follower still has the same ones. */
  async slice(index: number, offset: number): Promise<ReplyOf<'slice'>> {
    const { log, position } = this.#noted[index]!;
    return (await this.#openSlices()).read(log, offset, position.endOffset);
  }

  async read(): Promise<ReplyOf<'read'>> {
    this.#pieces ??= piecesOf(this.#snapshot!.files());
    const pieces: FilePiece[] = [];
    for (let bytes = 0; bytes < READ_BYTES;) {
      const { done, value } = await this.#pieces.next();
      if (done) break;
      pieces.push(value);
      bytes += Buffer.isBuffer(value) ? value.length : value.path.length;
    }
    return { pieces };
  }

  async release(): Promise<void> {
    this.#releasing.abort(new StorageError('closed', 'the backup was abandoned'));
    this.#pause?.end();
    await this.#taken.catch(() => {}); // reported to the coordinator
    await this.#pieces?.return(undefined);
    await this.#snapshot?.release();
  }

  async #takeSnapshot(whenRequested: () => Promise<void>): Promise<void> {
    const { StoreSnapshot } = await import('../../../storage/backup/index.ts');
    this.#snapshot = new StoreSnapshot(this.#parts.store, this.#parts.context.random.uuid());
    await this.#snapshot.take(
      () => this.#ledPartitions().map(({ log }) => log!),
      () => this.#pauseAndCommit(),
      this.#releasing.signal,
      whenRequested,
    );
  }

  async #takePositions(whenRequested: () => Promise<void>): Promise<void> {
    const slices = await this.#openSlices();
    await whenRequested();
    this.#noted = this.#ledPartitions().map(({ log }) => ({ log: log!, position: slices.position(log!) }));
    await this.#pauseAndCommit();
  }

  #ledPartitions(): HubPartition[] {
    return this.#parts.hub.topics
      .list()
      .flatMap(({ partitions }) => partitions)
      .filter(({ leadership, log }) => leadership !== undefined && log !== undefined)
      .filter(({ log }) => !this.#isTolerant || (log!.isOpen && log!.failed === undefined));
  }

  #describe(handle: HubPartition): NotedLog {
    const { store, context } = this.#parts;
    const { topic, topicId, partition, leaderEpoch } = handle;
    const volume = context.view.isSharedVolume
      ? locationOf(context.view.partition(topic, partition)).volume
      : store.placement.file.volumeOf(handle);
    return { topic, topicId, partition, leaderEpoch, volume };
  }

  /** Starts in the tick of the cut. */
  async #pauseAndCommit(): Promise<void> {
    this.#releasing.signal.throwIfAborted();
    const handles = this.#ledPartitions();
    const ends = handles.map((handle) => ({
      handle,
      leadership: handle.leadership!,
      endOffset: handle.log!.logEndOffset,
    }));
    this.#pause = pauseAppends(ends, this.#parts.context.clock, this.#sinceMs, this.#pauseSeconds);
    this.#paused.resolve(handles.map((handle) => this.#describe(handle)));
    // Asked now, because after a failover other records can be committed at the same offsets.
    const commits = Promise.all(
      ends.map(({ leadership, endOffset }) => leadership.whenCommitted({}, endOffset, COMMIT_TIMEOUT_MS)),
    );
    if (!(await this.#pause.ended))
      throw new StorageError('busy', 'its pause of appends ended before all nodes had paused');
    for (const [index, commit] of (await Promise.race([this.#released, commits])).entries()) {
      if (commit.refused === undefined) continue;
      if (!this.#isTolerant) throw new StorageError('busy', commit.message);
      this.#uncommitted.push(index);
    }
  }
}

async function* piecesOf(files: AsyncIterable<SnapshotFile>): AsyncGenerator<FilePiece> {
  try {
    for await (const { chunks, ...file } of files) {
      yield file;
      yield* chunks;
    }
  } catch (error) {
    throw toStorageError(error, 'reading a snapshot');
  }
}

function toRefusal(error: unknown): Refusal {
  if (error instanceof StorageError) return { refusal: error.message };
  throw error;
}
