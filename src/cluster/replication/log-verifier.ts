// Keeps a partition's record informed about one replica's log: states its objection to a truncation, and reports when
// it agrees with the other replicas. It gets ticks only while one of these is outstanding.
import type { PartitionLog } from '../../../storage/index.ts';
import { NO_LEADER, type PartitionRecord, unverifiedLogOf } from '../metadata/records.ts';
import type { ReplicationContext } from './context.ts';
import type { Follower } from './follower.ts';
import { Leader } from './leader.ts';
import type { StoredRecord } from './record-writer.ts';
import {
  afterVerification,
  awaitsVerification,
  type FollowerLog,
  objectToTruncation,
} from './verification-changes.ts';

interface Objection {
  readonly leaderEpoch: number;
  readonly log: FollowerLog;
  readonly offset: number;
}

export class LogVerifier {
  readonly #context: ReplicationContext;
  readonly #reconcile: () => void;
  #stored: StoredRecord | undefined;
  #role: Leader | Follower | undefined;
  #objection: Objection | undefined;
  #isWriting = false;

  constructor(context: ReplicationContext, reconcile: () => void) {
    this.#context = context;
    this.#reconcile = reconcile;
  }

  /** Whether the follower may discard its records from `offset`. If not, it must stop following this leader. */
  permitsTruncation(record: PartitionRecord, partitionLog: PartitionLog, offset: number): boolean {
    const { nodeId, brokerEpoch = 0, log: logger } = this.#context.host;
    const { name, logEndOffset, highWatermark, topic, partition } = partitionLog;
    const log = {
      nodeId,
      brokerEpoch,
      lastEpoch: partitionLog.replica!.lastEpoch,
      logEndOffset,
      highWatermark,
    };
    if (objectToTruncation(record, log, offset) === undefined) return true;
    this.#objection = { leaderEpoch: record.leaderEpoch, log, offset };
    const fields = { partition: name, leader: record.leader, offset, highWatermark, logEndOffset };
    if (offset >= highWatermark) logger.warn('replica-ahead-of-leader', fields);
    else
      logger.error('replica-truncation-refused', {
        ...fields,
        remedy: `start all replicas; if the partition stays offline or under-replicated, see \`polylog partitions recover ${topic}:${partition} --dry-run\``,
      });
    return false;
  }

  objectsTo(record: PartitionRecord): boolean {
    const objection = this.#objection;
    return (
      objection?.leaderEpoch === record.leaderEpoch &&
      objectToTruncation(record, objection.log, objection.offset) !== undefined
    );
  }

  /** Call after each change of the record or the role. */
  update(stored: StoredRecord, role: Leader | Follower | undefined): void {
    const { ticking, host } = this.#context;
    this.#stored = stored;
    this.#role = role;
    if (role !== undefined) this.#objection = undefined;
    const isOutstanding =
      role === undefined ? this.#nextRecord() !== undefined : awaitsVerification(stored.value, host.nodeId);
    if (isOutstanding) ticking.add(this);
    else ticking.delete(this);
  }

  stop(): void {
    this.#context.ticking.delete(this);
  }

  tick(): void {
    const next = this.#isWriting ? undefined : this.#nextRecord();
    if (next === undefined) return;
    this.#isWriting = true;
    // Never rejects.
    void this.#context.records.replace(this.#stored!, next).then(() => {
      this.#isWriting = false;
      this.#reconcile();
    });
  }

  #nextRecord(): PartitionRecord | undefined {
    const record = this.#stored!.value;
    const [role, objection] = [this.#role, this.#objection];
    if (role !== undefined)
      return isVerified(record, role) ? afterVerification(record, this.#context.host.nodeId) : undefined;
    if (objection?.leaderEpoch !== record.leaderEpoch || record.leader === NO_LEADER) return undefined;
    const next = objectToTruncation(record, objection.log, objection.offset);
    return next === record ? undefined : next;
  }
}

function isVerified(record: PartitionRecord, role: Leader | Follower): boolean {
  if (!(role instanceof Leader))
    return role.hasReachedEpochStart && unverifiedLogOf(record, record.leader) === undefined;
  const { log, epochStartOffset, followers } = role;
  const successors = [...followers.values()].filter(({ nodeId }) => role.isSuccessor(nodeId));
  const isAgreed = successors.length > 0 && successors.every((other) => other.hasReached(epochStartOffset));
  return isAgreed || log.highWatermark > epochStartOffset;
}
