// Asks the other replicas for damaged ranges, and decides from their answers what to do if none can supply one.
import type { PartitionLog } from '../../../storage/index.ts';
import {
  type IntactBatches,
  type RepairSource,
  readIntactBatches,
  segmentWith,
  type WantedRange,
} from '../../../storage/replica/index.ts';
import { type PartitionRecord, partitionKey, unverifiedLogOf } from '../metadata/records.ts';
import { isCandidate } from './isr-changes.ts';
import { REPAIR_REQUEST_TIMEOUT_MS, SILENCE_MAX_MS } from './limits.ts';
import type { ReplicaHost } from './replica-host.ts';

const READ_METHOD = 'repair.read';
const LOSS_METHOD = 'repair.confirm-loss';

interface ReadRequest extends WantedRange {
  /** The key of the partition's record. */
  readonly key: string;
}

/** `absent`: the log ends before the range, or has another leader epoch there. `lost`: its copy is damaged or deleted. */
type ReadReply = IntactBatches | 'absent' | 'lost' | 'unknown';

/** The replica has no record from the wanted offset up to `endOffset`. Null if it has, or cannot be sure. */
type LossReply = { readonly endOffset: number; readonly isDamaged: boolean } | null;

async function confirmLoss(log: PartitionLog | undefined, wanted: WantedRange): Promise<LossReply> {
  if (!log?.isRepairable) return null;
  if (wanted.offset >= log.logEndOffset) return { endOffset: wanted.endOffset, isDamaged: false };
  const segment = segmentWith(log, wanted);
  const endOffset = segment && (await log.reads.gaps.confirmedEnd(segment, wanted.offset));
  return endOffset === undefined ? null : { endOffset, isDamaged: true };
}

export function keyOf({ topicId, partition }: PartitionLog): string {
  return partitionKey(topicId, partition);
}

/** Returns a function that stops serving. */
export function serveRepairs(
  host: ReplicaHost,
  logOf: (key: string) => PartitionLog | undefined,
): () => void {
  const stopConfirming = host.network.handle(LOSS_METHOD, ({ key, ...wanted }: ReadRequest) =>
    confirmLoss(logOf(key), wanted).catch(() => null),
  );
  const stopReading = host.network.handle(
    READ_METHOD,
    async ({ key, ...wanted }: ReadRequest): Promise<ReadReply> => {
      const log = logOf(key);
      if (log === undefined) return 'unknown';
      const hasOffset = segmentWith(log, wanted) !== undefined;
      const isAbsent = !hasOffset && wanted.offset >= log.logStartOffset && log.isRepairable;
      try {
        return (await readIntactBatches(host.store.context, log, wanted)) ?? (isAbsent ? 'absent' : 'lost');
      } catch (error) {
        if (log.isOpen) host.log.warn('replica-repair-failed', { partition: log.name, error });
        return 'unknown';
      }
    },
  );
  return () => {
    stopConfirming();
    stopReading();
  };
}

/** The sources of one attempt to repair a segment. */
export class RepairSources {
  readonly all: readonly RepairSource[];
  /** Whether only a new copy of the whole log can replace the range. */
  needsFullCopy = false;
  readonly #host: ReplicaHost;
  readonly #log: PartitionLog;
  readonly #record: PartitionRecord;
  readonly #peers: readonly number[];
  /** By node ID, the offset that it last reported as absent. */
  readonly #absent = new Map<number, number>();

  constructor(host: ReplicaHost, log: PartitionLog, record: PartitionRecord) {
    this.#host = host;
    this.#log = log;
    this.#record = record;
    this.#peers = record.replicas.filter((nodeId) => nodeId !== host.nodeId);
    this.all = this.#peers.map((nodeId) => ({
      fetch: (wanted) => this.#fetch(nodeId, wanted),
      // Damage stops this log's compaction, and the source may never compact again.
      onPurged: () => {
        this.needsFullCopy ||= record.isr.includes(nodeId);
      },
    }));
  }

  /** The offset of a damaged batch that was never committed: every other replica that could be elected ends before it. */
  get uncommittedOffset(): number | undefined {
    const witnesses = this.#witnesses();
    const [offset, ...others] = witnesses.map((id) => this.#absent.get(id));
    const isAgreed = offset !== undefined && others.every((other) => other === offset);
    return isAgreed && offset >= this.#log.highWatermark ? offset : undefined;
  }

  /** The offset up to which every other replica confirms that it lacks the range, if this node is to give it up. */
  async lostEndOf(wanted: WantedRange): Promise<number | undefined> {
    if (this.#peers.length === 0 || this.uncommittedOffset !== undefined) return undefined;
    let { endOffset } = wanted;
    let isDecider = true;
    for (const nodeId of this.#peers) {
      const reply = await this.#ask<LossReply>(nodeId, LOSS_METHOD, wanted);
      // A new replica that is down must not keep the readers waiting.
      const isNew = this.#record.adding.includes(nodeId) && !isCandidate(this.#record, nodeId);
      if (reply === 'unknown' && isNew) continue;
      if (reply === 'unknown' || reply === null || !(reply.endOffset > wanted.offset)) {
        isDecider = false;
        continue;
      }
      endOffset = Math.min(endOffset, reply.endOffset);
      // One replica decides the outcome of the transactions in the gap, and the others copy its batches.
      if (reply.isDamaged && nodeId < this.#host.nodeId) isDecider = false;
      // A new copy would have the same gap.
      if (reply.isDamaged && nodeId === this.#record.leader) this.needsFullCopy = false;
    }
    return isDecider ? endOffset : undefined;
  }

  #witnesses(): readonly number[] {
    const record = this.#record;
    const candidates = this.#peers.filter((nodeId) => isCandidate(record, nodeId));
    // The stored high watermark lags, and other replicas can lack committed records. They count only after a power failure
    // that has cost every replica its unflushed tail.
    if (candidates.length === 0)
      return record.uncertain?.some(({ isCurrent }) => isCurrent) ? this.#peers : [];
    // A restarted candidate may have lost the batch too, and a replica that is still down may have the last copy.
    return candidates.every((nodeId) => unverifiedLogOf(record, nodeId)) ? this.#peers : candidates;
  }

  async #ask<Reply>(nodeId: number, method: string, wanted: WantedRange): Promise<Reply | 'unknown'> {
    if (this.#host.silenceMs(nodeId) >= SILENCE_MAX_MS) return 'unknown';
    const result = await this.#host.network.request<ReadRequest, Reply>(
      nodeId,
      method,
      { ...wanted, key: keyOf(this.#log) },
      REPAIR_REQUEST_TIMEOUT_MS,
    );
    return result.failed === undefined ? result.reply : 'unknown';
  }

  async #fetch(nodeId: number, wanted: WantedRange): Promise<IntactBatches | undefined> {
    const reply = await this.#ask<ReadReply>(nodeId, READ_METHOD, wanted);
    if (typeof reply === 'object') return reply;
    if (reply === 'absent') {
      this.#absent.set(nodeId, wanted.offset);
      // A verified member of the ISR has every committed record, so the files of a whole leader epoch are missing here.
      const isComplete = this.#record.isr.includes(nodeId) && !unverifiedLogOf(this.#record, nodeId);
      this.needsFullCopy ||= isComplete && wanted.offset < this.#log.highWatermark;
    }
    // A failed log cannot follow, so it would never learn that the leader has other records there or has deleted them.
    this.needsFullCopy ||=
      reply !== 'unknown' && nodeId === this.#record.leader && this.#log.failed !== undefined;
    return undefined;
  }
}
