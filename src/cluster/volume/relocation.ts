// A leader's part in moving its partition to another pool volume. It copies the flushed bytes while it serves clients, and
// then starts a new leader epoch, whose takeover copies the rest and commits the move (term.ts). It also deletes the
// directories that the partition has left.
import { basename } from 'node:path';
import type { Timer } from '../../../protocols/port/index.ts';
import { backOffMs } from '../../../storage/base/retry-timer.ts';
import {
  MOVE_LIVE_PASSES_MAX,
  MOVE_REMAINDER_BYTES,
  MOVE_RETRY_MS,
  type PartitionLog,
  StorageError,
  Throttle,
} from '../../../storage/index.ts';
import type { EpochDirectory } from '../../../storage/volume/index.ts';
import type { PartitionRecord, VolumeLocation, VolumeMove } from '../metadata/records.ts';
import type { StoredRecord } from '../replication/record-writer.ts';
import type { VolumeContext } from './context.ts';

/** Each failed takeover interrupts the partition, so the pause before the next one doubles. */
const BACK_OFF = { minMs: MOVE_RETRY_MS, maxMs: 10 * 60_000 };

export class Relocation {
  copiedBytes = 0;
  totalBytes = 0;
  error: string | undefined;
  readonly #context: VolumeContext;
  readonly #owner: { readonly stored: StoredRecord | undefined };
  readonly #log: PartitionLog;
  readonly #directory: EpochDirectory;
  #timer: Timer | undefined;
  #isRunning = false;
  #isStopped = false;

  constructor(
    context: VolumeContext,
    owner: { readonly stored: StoredRecord | undefined },
    log: PartitionLog,
    directory: EpochDirectory,
  ) {
    this.#context = context;
    this.#owner = owner;
    this.#log = log;
    this.#directory = directory;
    const failures = this.#record?.move?.failures ?? 0;
    if (failures > 0) this.#pause(backOffMs(BACK_OFF, failures - 1));
  }

  /** Starts the work that the partition's record asks for. */
  update(): void {
    const record = this.#record;
    if (this.#isRunning || this.#timer !== undefined || !(record?.move || record?.leftovers)) return;
    this.#isRunning = true;
    void this.#work(record).then((isDone) => {
      this.#isRunning = false;
      if (isDone) this.update();
      else this.#pause(MOVE_RETRY_MS);
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Undefined once the term is over. */
  get #record(): PartitionRecord | undefined {
    const record = this.#owner.stored?.value;
    return !this.#isStopped && record?.leaderEpoch === this.#log.leaderEpoch ? record : undefined;
  }

  #pause(delayMs: number): void {
    if (this.#isStopped) return;
    this.#timer = this.#context.host.clock.setTimer(delayMs, () => {
      this.#timer = undefined;
      this.update();
    });
  }

  /** Returns whether everything succeeded. Never rejects. */
  async #work({ leftovers = [], move }: PartitionRecord): Promise<boolean> {
    const { host, moves } = this.#context;
    let isDone = true;
    for (const location of leftovers) {
      await this.#remove(location).catch(() => {
        isDone = false; // the volume's state is logged and shown already
      });
    }
    if (move === undefined) return isDone;
    try {
      await moves.run(() => this.#copy(move));
      return isDone;
    } catch (error) {
      if (!this.#isWanted(move)) return true;
      const reason = error instanceof Error ? error.message : String(error);
      if (reason !== this.error)
        host.log.warn('volume.move-failed', { partition: this.#log.name, to: move.volume, reason });
      this.error = reason;
      return false;
    }
  }

  /** A directory's generation is never used again, so even a replaced leader may delete it. */
  async #remove({ volume: name, generation }: VolumeLocation): Promise<void> {
    const { host, volume } = this.#context;
    const { topicId, partition } = this.#log;
    await host.store.logDirs.verified(name);
    await volume.named(name).deletePartition({ topicId, partition, generation });
    await this.#change(({ leftovers = [], ...record }) => {
      const remaining = leftovers.filter((leftover) => leftover.generation !== generation);
      return remaining.length > 0 ? { ...record, leftovers: remaining } : record;
    });
  }

  async #copy(move: VolumeMove): Promise<void> {
    const { host, volume } = this.#context;
    const { topicId, partition } = this.#log;
    const throttle = new Throttle(host.clock, host.store.mover.bytesPerSecond);
    const throwIfUnwanted = (): void => {
      if (!this.#isWanted(move)) throw new StorageError('closed', 'the move was stopped');
    };
    for (
      let pass = 0, passBytes = Infinity;
      pass < MOVE_LIVE_PASSES_MAX && passBytes > MOVE_REMAINDER_BYTES;
      pass++
    ) {
      throwIfUnwanted();
      const { disk } = await host.store.logDirs.verified(move.volume);
      // Beyond its flushed bytes, a segment may have a hole that a concurrent write is about to fill.
      const lengths = new Map(
        this.#log.segments.map(({ path, flushedBytes }) => [basename(path), flushedBytes]),
      );
      const name = { topicId, partition, generation: move.generation };
      let startBytes: number | undefined;
      await volume.named(move.volume).copyFrom(this.#directory, name, lengths, {
        onProgress: async (copiedBytes, totalBytes) => {
          if (startBytes !== undefined) throttle.spend(copiedBytes - this.copiedBytes);
          else if (!(await disk.hasSpaceFor(totalBytes - copiedBytes)))
            throw new StorageError('disk-full', 'the copy would use the reserve of the target volume');
          startBytes ??= copiedBytes;
          Object.assign(this, { copiedBytes, totalBytes, error: undefined });
          while (throttle.isOverdrawn && this.#isWanted(move)) await throttle.pause();
          throwIfUnwanted();
        },
      });
      passBytes = this.copiedBytes - (startBytes ?? 0);
    }
    await this.#change((record) => {
      throwIfUnwanted();
      return { ...record, leaderEpoch: record.leaderEpoch + 1, move: { ...move, isCopied: true } };
    });
  }

  #isWanted({ generation }: VolumeMove): boolean {
    return this.#record?.move?.generation === generation;
  }

  async #change(change: (record: PartitionRecord) => PartitionRecord): Promise<void> {
    for (let record = this.#record; record !== undefined; record = this.#record) {
      const outcome = await this.#context.records.replace(this.#owner.stored!, change(record));
      if (outcome === 'applied') return;
      if (outcome === 'unknown') throw new StorageError('closed', 'the metadata store is closed');
    }
  }
}
