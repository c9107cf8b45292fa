// One leader epoch of a partition on this node: the takeover, the leadership and the closing of the log.

import { assert } from '../../../storage/base/assert.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import {
  type PartitionLog,
  type PartitionOptions,
  readLastRecord,
  StorageError,
} from '../../../storage/index.ts';
import type { EpochDirectory } from '../../../storage/volume/index.ts';
import type { HubPartition } from '../../hub/partition.ts';
import type { PartitionRecord, VolumeMove } from '../metadata/records.ts';
import type { StoredRecord } from '../replication/record-writer.ts';
import type { VolumeContext } from './context.ts';
import { VolumeLeader } from './leader.ts';
import { locationOf, withMoveCommitted } from './move-records.ts';
import { Relocation } from './relocation.ts';

/** A node whose previous log of the partition is still open after this long is assumed to have a hung mount. */
const PREVIOUS_CLOSE_MS = 1000;

export interface TermOwner {
  readonly handle: HubPartition;
  readonly stored: StoredRecord | undefined;
  logOptions(): Omit<PartitionOptions, 'leaderEpoch'>;
  /** Called after the term has ended because of an error. */
  onTermFailed(): void;
}

export class Term {
  readonly leaderEpoch: number;
  /** Resolves when the node leads or has given up. */
  readonly started: Promise<void>;
  /** Resolves when this term and all earlier ones have no I/O in flight. */
  readonly closed: Promise<void>;
  error: unknown;
  /** Defined once the node leads. */
  relocation: Relocation | undefined;
  /** The move to another pool volume that this takeover completes. */
  readonly #move: VolumeMove | undefined;
  readonly #context: VolumeContext;
  readonly #owner: TermOwner;
  #recovery: Promise<void> | undefined;
  #directory: EpochDirectory | undefined;
  #log: PartitionLog | undefined;
  #leader: VolumeLeader | undefined;
  #hasEnded = false;
  #onEnded!: () => void;

  constructor(
    context: VolumeContext,
    owner: TermOwner,
    record: PartitionRecord,
    previousClosed = Promise.resolve(),
  ) {
    this.leaderEpoch = record.leaderEpoch;
    this.#move = record.move?.isCopied ? record.move : undefined;
    this.#context = context;
    this.#owner = owner;
    const ended = new Promise<void>((resolve) => {
      this.#onEnded = resolve;
    });
    this.closed = Promise.all([ended, previousClosed]).then(() => this.#close());
    const takeover = this.#takeOver(record, previousClosed).catch((error: unknown) => this.fail(error));
    this.started = Promise.race([takeover, ended]);
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /** @param mayWrite whether to write a final checkpoint, provided that the fence is still valid */
  end(mayWrite: boolean): void {
    if (!mayWrite || this.#leader === undefined) this.#directory?.markFenced();
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#leader?.stop();
    this.relocation?.stop();
    this.#owner.handle.assign(undefined, this.leaderEpoch, undefined);
    this.#onEnded();
  }

  fail(error: unknown): void {
    if (this.#hasEnded) return;
    this.error = error;
    this.end(false);
    this.#owner.onTermFailed();
  }

  async #takeOver(record: PartitionRecord, previousClosed: Promise<void>): Promise<void> {
    const { recoveries, counters } = this.#context;
    const { handle } = this.#owner;
    // The previous log could otherwise still write to the partition's index.
    if ((await withDeadline(this.#context.host.clock, PREVIOUS_CLOSE_MS, previousClosed)) === 'deadline')
      throw new StorageError('io', 'the log of an earlier epoch is still waiting for the shared volume');
    await this.#verifyVolumes(record);
    await recoveries.run(() => this.#recoverInTime(record));
    // A volume that was unmounted meanwhile could have looked empty.
    await this.#verifyVolumes(record);
    await this.#storeActiveEpoch();
    if (this.#hasEnded) return;
    const [directory, log] = [this.#directory, this.#log];
    assert(directory !== undefined && log !== undefined, '#recover() completes before activate()');
    directory.activate();
    log.setConfig(this.#owner.logOptions().config);
    this.#leader = new VolumeLeader(this.#context, log, directory, {
      onAdvance: () => handle.notifyAdvance(),
      onFailed: (error) => this.fail(error),
    });
    counters.takeovers++;
    handle.assign(log, this.leaderEpoch, this.#leader);
    if (this.#move !== undefined) {
      const [from, to] = [locationOf(record).volume, this.#move.volume];
      this.#context.host.log.info('volume.moved', { partition: handle.name, from, to, bytes: log.diskBytes });
    }
    this.relocation = new Relocation(this.#context, this.#owner, log, directory);
    this.relocation.update();
  }

  async #verifyVolumes(record: PartitionRecord): Promise<void> {
    const { logDirs } = this.#context.host.store;
    await logDirs.verified(locationOf(record).volume);
    if (this.#move !== undefined) await logDirs.verified(this.#move.volume);
  }

  /** After a timeout, the queued recoveries fail at once instead of timing out in turn. */
  async #recoverInTime(record: PartitionRecord): Promise<void> {
    const { host, hungRecoveries } = this.#context;
    if (this.#hasEnded) return;
    if (hungRecoveries.size > 0)
      throw new StorageError('io', 'an earlier takeover is still waiting for the shared volume');
    const { flushTimeoutMs } = host.store.context;
    const recovery: Promise<void> = this.#recover(record).finally(() => hungRecoveries.delete(recovery));
    this.#recovery = recovery;
    if ((await withDeadline(host.clock, flushTimeoutMs, recovery)) !== 'deadline') return;
    hungRecoveries.add(recovery);
    throw new StorageError('io', `the takeover timed out after ${flushTimeoutMs} ms`);
  }

  async #recover(record: PartitionRecord): Promise<void> {
    const { host, volume } = this.#context;
    const { leaderEpoch, activeEpoch } = record;
    const location = locationOf(record);
    const options = { ...this.#owner.logOptions(), leaderEpoch };
    const move = this.#move && {
      volume: volume.named(this.#move.volume),
      generation: this.#move.generation,
      onProgress: async () => {
        if (this.#hasEnded) throw new StorageError('closed', 'the term has ended');
      },
    };
    const { generation } = location;
    this.#directory = await volume
      .named(location.volume)
      .takeOver({ ...options, activeEpoch, generation }, move);
    if (this.#hasEnded) return;
    this.#log = await host.store.openPartition({ ...options, epochDirectory: this.#directory.path });
    // No replication has carried the previous leader's clock here.
    this.#log.arrivals.observe((await readLastRecord(this.#log)).stamp);
    await this.#directory.propose();
  }

  /** From this write on, a successor revokes this epoch's fence and starts from its manifest. */
  async #storeActiveEpoch(): Promise<void> {
    const activeEpoch = this.leaderEpoch;
    while (!this.#hasEnded) {
      const { stored } = this.#owner;
      if (stored?.value.leaderEpoch !== activeEpoch) return this.end(false);
      if (stored.value.activeEpoch === activeEpoch) return;
      if (this.#move !== undefined && stored.value.move?.generation !== this.#move.generation)
        throw new StorageError('closed', 'the move was cancelled');
      const record = this.#move === undefined ? stored.value : withMoveCommitted(stored.value);
      const outcome = await this.#context.records.replace(stored, { ...record, activeEpoch });
      if (outcome === 'unknown') this.end(false);
    }
  }

  /** Errors are ignored: the only loss is the final checkpoint. */
  async #close(): Promise<void> {
    const { host, volume } = this.#context;
    await this.#recovery?.catch(() => {});
    if (this.#log !== undefined) await host.store.closePartition(this.#log).catch(() => {});
    if (this.#directory !== undefined) await volume.release(this.#directory).catch(() => {});
    this.#log = undefined;
    this.#directory = undefined;
    this.#leader = undefined;
  }
}
