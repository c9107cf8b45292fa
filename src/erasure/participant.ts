// One node's part in the erasures: the calls that the coordinator makes. Each is safe to repeat, and rejects with the
// reason why the erasure has to wait.
import type { DelayedMessage, DelayedView, Partition } from '../../protocols/port/index.ts';
import { readRanges } from '../../protocols/records/read-ranges.ts';
import { sum } from '../../storage/base/sum.ts';
import { errorCodeOf, type LogErasure, type LogStore, uncheckedSegments } from '../../storage/index.ts';
import { mqttTopicOf } from '../features/delayed/kafka-target.ts';
import type { Cutoff } from '../hub/erasures/records.ts';
import { Selection, type Target } from '../hub/erasures/selection.ts';
import type { Tail } from '../hub/erasures/tails.ts';
import type { LocalHub } from '../hub/hub.ts';
import type { HubPartition } from '../hub/partition.ts';
import { selectorOf } from './record-selectors.ts';

const DELAYED_PAGE_SIZE = 1000;
const TAIL_READ_BYTES = 64 * 1024;
/** The pause after damage, an I/O error or a lack of space, because each attempt reads a segment. */
const FAILURE_RETRY_MS = 5000;

export type LogId = Pick<Partition, 'topicId' | 'partition'>;
export type LogEnd = LogId & { readonly endOffset: number };

export interface RewriteRequest {
  /** The progress of another job is discarded. */
  readonly jobId: string;
  readonly targets: readonly Target[];
  readonly logs: readonly LogEnd[];
}

export interface RewriteStatus {
  readonly isClean: boolean;
  /** The uncompressed size of the segments that have yet to be searched. */
  readonly remainingBytes: number;
  readonly obstacle: string | undefined;
}

interface LogWork {
  readonly cleanSegments: LogErasure['cleanSegments'];
  obstacle: string | undefined;
  retryAtMs: number;
}

interface LocalJob {
  readonly id: string;
  readonly selection: Selection;
  readonly work: Map<HubPartition, LogWork>;
}

export class Participant {
  readonly #hub: LocalHub;
  readonly #store: LogStore;
  #job: LocalJob | undefined;
  #rewriting: Promise<void> | undefined;
  #isClosed = false;

  constructor(hub: LocalHub, store: LogStore) {
    this.#hub = hub;
    this.#store = store;
  }

  /** Once this returns, the node hides the pending devices from their customers. */
  async cutoff(): Promise<Cutoff> {
    await this.#sync();
    return this.#hub.erasures.now();
  }

  /** Requires this node to lead the partitions. */
  async offsets(logs: readonly LogId[]): Promise<{ endOffset: number; stableOffset: number }[]> {
    return logs.map((id) => {
      const partition = this.#partitionOf(id);
      if (!partition.isLeader || !partition.isEpochCommitted)
        throw new Error(`${partition.name} is changing its leader`);
      return { endOffset: partition.logEndOffset, stableOffset: partition.lastStableOffset };
    });
  }

  /** Requires this node to lead the delay topic. */
  async cancelDelayed(targets: readonly Target[]): Promise<void> {
    const hub = this.#hub;
    const queue = hub.delays?.queue;
    if (queue?.summary() === undefined) throw new Error('the delayed messages are not loaded');
    const selection = new Selection(hub, targets);
    const matches = ({ acceptedAtMs }: DelayedView, message: DelayedMessage): boolean =>
      selection.includesDelayed(mqttTopicOf(hub, message), acceptedAtMs);
    let after: string | undefined;
    do {
      const page = await queue.list({ after, limit: DELAYED_PAGE_SIZE, matches });
      const outcomes = await Promise.all(page.items.map(({ id }) => queue.cancel(id)));
      if (outcomes.some((outcome) => outcome !== 'cancelled' && outcome !== 'not-found'))
        throw new Error('a delayed message cannot be cancelled now');
      after = page.next;
    } while (after !== undefined);
  }

  /** Starts or continues the rewrite of this node's logs in the background. */
  async rewrite({ jobId, targets, logs }: RewriteRequest): Promise<RewriteStatus> {
    if (this.#job?.id !== jobId)
      this.#job = { id: jobId, selection: new Selection(this.#hub, targets), work: new Map() };
    const job = this.#job;
    const unfinished: { readonly erasure: LogErasure; readonly work: LogWork }[] = [];
    const obstacles: (string | undefined)[] = [];
    for (const { endOffset, ...id } of logs) {
      const partition = this.#partitionOf(id);
      const { log, name } = partition;
      if (log === undefined || !log.isOpen) {
        obstacles.push(`${name} is not open`);
        continue;
      }
      const work = job.work.getOrInsertComputed(partition, () => ({
        cleanSegments: new WeakSet(),
        obstacle: undefined,
        retryAtMs: 0,
      }));
      const erasure: LogErasure = {
        log,
        endOffset,
        selects: selectorOf(this.#hub, partition, job.selection),
        cleanSegments: work.cleanSegments,
        stopped: () => this.#job !== job || this.#isClosed,
      };
      const isClean =
        log.highWatermark >= endOffset &&
        uncheckedSegments(erasure).length + log.compacted.obsoleteFiles.length === 0;
      if (isClean) continue;
      unfinished.push({ erasure, work });
      // During a pass, the reason from the previous one may be outdated.
      obstacles.push(this.#rewriting === undefined ? work.obstacle : undefined);
    }
    if (unfinished.length > 0)
      this.#rewriting ??= this.#erase(unfinished).finally(() => {
        this.#rewriting = undefined;
      });
    const segments = unfinished.flatMap(({ erasure }) => uncheckedSegments(erasure));
    return {
      isClean: obstacles.length === 0,
      remainingBytes: sum(segments, ({ byteSize }) => byteSize),
      obstacle: obstacles.find((obstacle) => obstacle !== undefined),
    };
  }

  /** Finds the offsets before each end that have no committed record. Requires this node to lead the partitions. */
  async tails(logs: readonly LogEnd[]): Promise<Tail[]> {
    const tails: Tail[] = [];
    for (const log of logs)
      tails.push({ ...log, offset: await this.#endOfRecords(this.#partitionOf(log), log.endOffset) });
    return tails;
  }

  /** Removes the copies outside the logs. */
  async dropCopies(request: { targets: readonly Target[]; topicIds: readonly string[] }): Promise<void> {
    await this.#sync();
    const { includes } = new Selection(this.#hub, request.targets);
    await this.#hub.erasures.notifyErased({ topicIds: request.topicIds, includes });
    await this.#store.context.journal.purge();
  }

  /** Stops the rewrite, and frees its memory. */
  forget(): void {
    this.#job = undefined;
  }

  close(): void {
    this.#isClosed = true;
  }

  async #erase(logs: readonly { readonly erasure: LogErasure; readonly work: LogWork }[]): Promise<void> {
    const { clock } = this.#hub;
    for (const { erasure, work } of logs) {
      if (erasure.stopped() || clock.monotonic() < work.retryAtMs) continue;
      try {
        await this.#store.eraser.erase(erasure);
        work.obstacle = undefined;
      } catch (error) {
        work.obstacle = (error as Error).message;
        const isBrief = errorCodeOf(error) === 'busy' || errorCodeOf(error) === 'closed';
        if (!isBrief) work.retryAtMs = clock.monotonic() + FAILURE_RETRY_MS;
      }
    }
  }

  /** The offset after the last committed record below `endOffset`. Searches backwards in windows of doubling size. */
  async #endOfRecords(partition: Partition, endOffset: number): Promise<number> {
    const cursor = this.#hub.cursor();
    let end = endOffset;
    for (let count = 1; end > partition.logStartOffset; count *= 2) {
      const start = Math.max(end - count, partition.logStartOffset);
      let found: number | undefined;
      for await (const range of readRanges(partition, start, end, { maxBytes: TAIL_READ_BYTES }))
        for (cursor.reset(range); cursor.nextBatch();)
          while (cursor.nextRecord()) if (cursor.offset < endOffset) found = cursor.offset + 1;
      if (found !== undefined) return found;
      end = start;
    }
    return end;
  }

  async #sync(): Promise<void> {
    if (!(await this.#hub.cluster.sync())) throw new Error('etcd is unreachable');
  }

  #partitionOf({ topicId, partition }: LogId): HubPartition {
    const found = this.#hub.topics.getById(topicId)?.partitions[partition];
    if (found === undefined) throw new Error('a topic is being created or deleted');
    return found;
  }
}
