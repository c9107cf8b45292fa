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

/** A 0.2.0 node answers `unknown-method`, so it is no source. */
const READ_METHOD = 'repair.read';

interface ReadRequest extends WantedRange {
  /** The key of the partition's record. */
  readonly key: string;
}

/** `absent`: the log ends before the range, or has another leader epoch there. `lost`: its copy is damaged or deleted. */
type ReadReply = IntactBatches | 'absent' | 'lost' | 'unknown';

export function keyOf({ topicId, partition }: PartitionLog): string {
  return partitionKey(topicId, partition);
}

/** Returns a function that stops serving. */
export function serveRepairs(
  host: ReplicaHost,
  logOf: (key: string) => PartitionLog | undefined,
): () => void {
  return host.network.handle(READ_METHOD, async ({ key, ...wanted }: ReadRequest): Promise<ReadReply> => {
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
  });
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

  async #fetch(nodeId: number, wanted: WantedRange): Promise<IntactBatches | undefined> {
    if (this.#host.silenceMs(nodeId) >= SILENCE_MAX_MS) return undefined;
    const result = await this.#host.network.request<ReadRequest, ReadReply>(
      nodeId,
      READ_METHOD,
      { ...wanted, key: keyOf(this.#log) },
      REPAIR_REQUEST_TIMEOUT_MS,
    );
    const reply = result.failed === undefined ? result.reply : 'unknown';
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
