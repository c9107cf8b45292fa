// In a cluster, runs a retained tailer for each partition that this node leads.
import { CoalescedWork } from '../../../../../storage/base/coalesced-work.ts';
import { mapConcurrently } from '../../../../../storage/base/concurrently.ts';
import { delay } from '../../../../../storage/base/timeout.ts';
import type { AppendRejected, Partition, RecordCursor, Timer } from '../../../../port/index.ts';
import {
  CHECKPOINT_BYTES,
  CHECKPOINT_INTERVAL_MS,
  checkpointRecord,
} from '../../../delivery/retained/indexing.ts';
import { RETAINED_TABLE } from '../../../delivery/retained/retained-table.ts';
import { RetainedTailer } from '../../../delivery/retained/tailer.ts';
import type { ForwardedWrites, ForwardingOptions } from './forwarded-writes.ts';

const TAKEOVER_RETRY_MS = 200;
const CONCURRENT_CHECKPOINTS_MAX = 64;

/** This node's leadership of one partition in one epoch. */
interface Term {
  readonly leaderEpoch: number;
  /** Undefined until the index has everything that earlier leaders wrote. */
  tailer: RetainedTailer | undefined;
}

type Checkpoint = CoalescedWork<undefined | AppendRejected>;

interface LeaderTailersOptions extends ForwardingOptions {
  readonly writes: ForwardedWrites;
}

export class LeaderTailers {
  readonly #options: LeaderTailersOptions;
  readonly #cursor: RecordCursor;
  readonly #terms = new Map<Partition, Term>();
  readonly #takeovers = new CoalescedWork(() => this.#fenceEarlierLeaders());
  readonly #dueCheckpoints = new Map<Partition, Checkpoint>();
  #bytesSinceCheckpoint = 0;
  #checkpointTimer: Timer | undefined;

  constructor(options: LeaderTailersOptions) {
    this.#options = options;
    this.#cursor = options.hub.cursor();
  }

  tailerOf(partition: Partition): RetainedTailer | undefined {
    return this.#terms.get(partition)?.tailer;
  }

  /** Call when this node's role in a partition may have changed. */
  update(partition: Partition): void {
    const leaderEpoch = partition.isEpochCommitted ? partition.leaderEpoch : undefined;
    const previous = this.#terms.get(partition);
    if (previous?.leaderEpoch === leaderEpoch) return;
    previous?.tailer?.close();
    this.#terms.delete(partition);
    this.#dueCheckpoints.delete(partition);
    if (leaderEpoch === undefined) return;
    const term: Term = { leaderEpoch, tailer: undefined };
    this.#terms.set(partition, term);
    void this.#takeOver(partition, term);
  }

  close(): void {
    this.#checkpointTimer?.cancel();
    for (const { tailer } of this.#terms.values()) tailer?.close();
    this.#terms.clear();
  }

  async #takeOver(partition: Partition, term: Term): Promise<void> {
    const isLeading = () => this.#terms.get(partition) === term;
    while (term.leaderEpoch > 0 && isLeading() && !(await this.#takeovers.run()))
      await delay(this.#options.hub.clock, TAKEOVER_RETRY_MS);
    if (isLeading()) term.tailer = this.#startTailer(partition);
  }

  /** Makes the table's leaders observe this node's elections, and indexes everything that they accepted before. */
  async #fenceEarlierLeaders(): Promise<boolean> {
    const { hub, multiNode, table } = this.#options;
    const results = await Promise.all(
      hub.topics.get(RETAINED_TABLE)!.partitions.map(async (handle) => {
        const endOffset = await multiNode.dataPlane.commitTail(handle);
        return endOffset !== undefined && table.whenApplied(handle.partition, endOffset);
      }),
    );
    return results.every(Boolean);
  }

  #startTailer(partition: Partition): RetainedTailer {
    const { hub, table, writes, rules } = this.#options;
    const source = table.internSource(partition.topicId, partition.partition);
    const writer = writes.writerFor({ ...source, leaderEpoch: partition.leaderEpoch });
    let position = Math.min(table.positions.get(source) ?? partition.logStartOffset, partition.highWatermark);
    const checkpoint = new CoalescedWork(() =>
      table.writeInternal([checkpointRecord(source, position)], writer),
    );
    return new RetainedTailer(partition, source, position, {
      ...rules,
      hub,
      cursor: this.#cursor,
      write: async (changes, nextPosition) => {
        const failure = await table.write(changes, writer);
        if (failure !== undefined || nextPosition === undefined) return failure;
        // A successor must not repeat an acknowledged change: an operator or another partition may have cleared it.
        position = nextPosition;
        return checkpoint.run();
      },
      onBehind: () => {},
      onMoved: (tailer, bytes) => {
        if (tailer.position <= position) return;
        position = tailer.position;
        this.#dueCheckpoints.set(partition, checkpoint);
        this.#scheduleCheckpoints(bytes);
      },
    });
  }

  #scheduleCheckpoints(bytes: number): void {
    this.#bytesSinceCheckpoint += bytes;
    if (this.#bytesSinceCheckpoint >= CHECKPOINT_BYTES) this.#writeCheckpoints();
    else
      this.#checkpointTimer ??= this.#options.hub.clock.setTimer(CHECKPOINT_INTERVAL_MS, () =>
        this.#writeCheckpoints(),
      );
  }

  /** A failure only makes a successor read more. */
  #writeCheckpoints(): void {
    this.#checkpointTimer?.cancel();
    this.#checkpointTimer = undefined;
    this.#bytesSinceCheckpoint = 0;
    void mapConcurrently([...this.#dueCheckpoints.values()], CONCURRENT_CHECKPOINTS_MAX, (checkpoint) =>
      checkpoint.run(),
    );
    this.#dueCheckpoints.clear();
  }
}
