// A worker on the node of its client. It asks the coordinator for offsets, and reads their records from the log.

import type {
  Acknowledged,
  Acknowledgement,
  Acquired,
  AcquiredRun,
  AcquireRequest,
  FilterMember,
  Grant,
  Hub,
  Outcome,
  Partition,
  PartitionAcknowledgements,
  QueueError,
  QueuePartitionId,
  QueueWorker,
  RecordOutlet,
  RecordRange,
} from '../../../protocols/port/index.ts';
import { nextAdvance } from '../../../protocols/records/advances.ts';
import { UNAVAILABLE } from './errors.ts';
import { withoutAborted } from './log-reads.ts';
import type { Ask, WorkerIdentity } from './messages.ts';

const READ_BYTES_MAX = 1024 * 1024;
const CATCH_UP_MS = 1000;

export class LocalWorker implements QueueWorker {
  readonly #hub: Hub;
  readonly #ask: Ask;
  readonly #queue: string;
  readonly #identity: WorkerIdentity;
  /** The grants of the latest `acquire` whose delivery has not ended. */
  readonly #undelivered = new Map<Grant, GrantProgress>();
  #sequence = 0;
  /** The sequence of the `acquire` that awaits its reply. */
  #acquiring: number | undefined;
  /** The last acknowledgement or release in progress. They are sent one at a time, so that retries keep their order. */
  #settling: Promise<unknown> | undefined;
  #closing: Promise<void> | undefined;
  /** The stored size of an offset in the last read. */
  #bytesPerOffset = 256;
  /** The queue's isolation level at the latest `acquire`. */
  #isReadCommitted = false;

  constructor(hub: Hub, ask: Ask, queue: string, member: FilterMember | string) {
    this.#hub = hub;
    this.#ask = ask;
    this.#queue = queue;
    this.#identity = { id: hub.random.uuid(), member };
  }

  async acquire(request: AcquireRequest): Promise<Acquired | QueueError> {
    if (this.#closing !== undefined) return UNAVAILABLE;
    const next = this.#nextRequest();
    this.#acquiring = next.sequence;
    const reply = await this.#ask('acquire', this.#queue, { ...request, ...next });
    if (this.#acquiring === next.sequence) this.#acquiring = undefined;
    if (this.#closing !== undefined) return 'error' in reply ? reply : { ...reply, grants: [] };
    this.#undelivered.clear();
    if (!('error' in reply)) this.#isReadCommitted = reply.isReadCommitted === true;
    for (const grant of 'error' in reply ? [] : reply.grants)
      this.#undelivered.set(grant, new GrantProgress(grant.runs));
    return reply;
  }

  async acknowledge(
    partitions: readonly PartitionAcknowledgements[],
    mode: 'atomic' | 'each',
  ): Promise<Acknowledged | QueueError> {
    if (this.#closing !== undefined) return UNAVAILABLE;
    return this.#settle(() =>
      this.#ask('acknowledge', this.#queue, { partitions, mode, ...this.#nextRequest() }),
    );
  }

  async release(partitions?: readonly QueuePartitionId[], abandoned?: number): Promise<void> {
    if (this.#sequence === 0 || this.#closing !== undefined) return;
    await this.#settle(() =>
      this.#ask('release', this.#queue, { partitions, abandoned, ...this.#nextRequest() }),
    );
  }

  close(): Promise<void> {
    // A record that was never sent must not be given up, or copied to a dead letter, for this worker.
    for (const [grant, progress] of this.#undelivered) this.#endDelivery(grant, progress);
    this.#closing ??= this.release(undefined, this.#acquiring);
    return this.#closing;
  }

  #nextRequest() {
    return { worker: this.#identity, sequence: ++this.#sequence };
  }

  #settle<Reply>(send: () => Promise<Reply>): Promise<Reply> {
    const settling = (this.#settling?.then(send) ?? send()).finally(() => {
      if (this.#settling === settling) this.#settling = undefined;
    });
    this.#settling = settling;
    return settling;
  }

  async deliver(grant: Grant, outlet: RecordOutlet): Promise<boolean> {
    const log = this.#hub.topics.getById(grant.topicId)?.partitions[grant.partition];
    const progress = this.#undelivered.get(grant) ?? new GrantProgress(grant.runs);
    let isReadable = log !== undefined;
    try {
      while (log !== undefined && isReadable && !progress.isDone && this.#closing === undefined)
        isReadable = await this.#read(log, progress, outlet);
    } catch (error) {
      this.#hub.log.error('queue-failed', { queue: this.#queue, error });
      isReadable = false;
    }
    this.#endDelivery(grant, progress);
    return isReadable;
  }

  #endDelivery(grant: Grant, progress: GrantProgress): void {
    const { topicId, partition } = grant;
    this.#undelivered.delete(grant);
    progress.settleBelow(Number.POSITIVE_INFINITY, 'return');
    const acknowledgements = progress.unsent;
    if (acknowledgements.length > 0)
      void this.acknowledge([{ topicId, partition, acknowledgements }], 'each');
  }

  #endOffset(log: Partition): number {
    return this.#isReadCommitted ? log.lastStableOffset : log.highWatermark;
  }

  async #read(log: Partition, progress: GrantProgress, outlet: RecordOutlet): Promise<boolean> {
    progress.settleBelow(log.logStartOffset, 'gap');
    if (progress.isDone) return true;
    const { offset } = progress;
    // The coordinator's node can learn of a commit before this one.
    if (offset >= this.#endOffset(log))
      await nextAdvance(this.#hub.clock, log, CATCH_UP_MS, { until: () => offset < this.#endOffset(log) });
    const maxBytes = Math.min(READ_BYTES_MAX, Math.ceil(progress.span * this.#bytesPerOffset));
    const upTo = this.#isReadCommitted ? 'lastStable' : 'highWatermark';
    const range = await log.read({ offset, maxBytes, upTo });
    if (range.refused !== undefined) return offset < log.logStartOffset;
    if (range.nextOffset <= offset || this.#closing !== undefined) {
      range.release?.();
      return false;
    }
    this.#bytesPerOffset = Math.max(16, (range.end - range.start) / (range.nextOffset - offset));
    outlet.open(range.aborted?.length ? withoutAborted(range) : range, log);
    try {
      sendRange(range, progress, outlet);
    } finally {
      outlet.close(range);
    }
    return true;
  }
}

function sendRange({ nextOffset }: RecordRange, progress: GrantProgress, outlet: RecordOutlet): void {
  while (!progress.isDone && progress.offset < nextOffset) {
    const offset = outlet.next(progress.offset);
    // Compaction may have removed records since the coordinator saw them. Aborted records are gaps too.
    progress.settleBelow(offset < 0 ? nextOffset : offset, 'gap');
    if (progress.isDone || progress.offset !== offset) continue;
    const result = outlet.send(progress.deliveryCount);
    if (result === 'sent') progress.advance(offset + 1);
    else progress.settleBelow(result === 'return' ? Number.POSITIVE_INFINITY : offset + 1, result);
  }
}

/** A position in the offsets of a grant. */
class GrantProgress {
  readonly unsent: Acknowledgement[] = [];
  offset: number;
  readonly #runs: readonly AcquiredRun[];
  #index = 0;

  constructor(runs: readonly AcquiredRun[]) {
    this.#runs = runs;
    this.offset = runs[0]?.firstOffset ?? 0;
  }

  get isDone(): boolean {
    return this.#index === this.#runs.length;
  }

  get deliveryCount(): number {
    return this.#runs[this.#index]!.deliveryCount;
  }

  /** The offsets from the position to the end of the grant, including those between its runs. */
  get span(): number {
    return this.#runs.at(-1)!.lastOffset - this.offset + 1;
  }

  /** Moves to an offset of the current run, or from its end to the next run. */
  advance(offset: number): void {
    const isInRun = offset <= this.#runs[this.#index]!.lastOffset;
    this.offset = isInRun ? offset : (this.#runs[++this.#index]?.firstOffset ?? offset);
  }

  settleBelow(endOffset: number, outcome: Outcome): void {
    while (!this.isDone && this.offset < endOffset) {
      const lastOffset = Math.min(endOffset - 1, this.#runs[this.#index]!.lastOffset);
      this.unsent.push({ firstOffset: this.offset, lastOffset, outcome });
      this.advance(lastOffset + 1);
    }
  }
}
