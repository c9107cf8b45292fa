// Work queues: Kafka's share groups (KIP-932) and MQTT's `$queue/` subscriptions. One coordinator owns each queue. It
// hands out offsets, and the node of each worker reads the records. Every method works on every node and never rejects.
import type { RecordRange } from '../../storage/base/log-types.ts';
import type { RecordTest } from './data-plane.ts';
import type { MetricSink } from './metrics.ts';
import type { Partition } from './partition.ts';
import type { Principal } from './security.ts';

export interface QueueError {
  readonly error:
    | 'unavailable'
    | 'unknown-queue'
    | 'unknown-topic'
    | 'unknown-member'
    | 'fenced-member'
    | 'not-empty'
    | 'consumer-group'
    | 'filter-conflict'
    | 'limit'
    | 'member-limit'
    | 'invalid'
    | 'invalid-config'
    | 'forbidden'
    | 'not-held';
  readonly message: string;
}

export interface QueuePartitionId {
  readonly topicId: string;
  readonly partition: number;
}

/** Consecutive offsets, both ends included. */
export interface OffsetRun {
  readonly firstOffset: number;
  readonly lastOffset: number;
}

export interface AcquiredRun extends OffsetRun {
  /** 1 for the first delivery. */
  readonly deliveryCount: number;
}

/** Records that are locked for one worker, in ascending order. */
export interface Grant extends QueuePartitionId {
  readonly runs: readonly AcquiredRun[];
}

/**
 * - `gap`: there is no record to deliver.
 * - `return`: the record was not sent, so the delivery does not count.
 * - `decline`: like `return`, and this worker is not offered the record again.
 */
export type Outcome = 'accept' | 'release' | 'reject' | 'renew' | 'gap' | 'return' | 'decline';

export interface Acknowledgement extends OffsetRun {
  readonly outcome: Outcome;
}

export interface PartitionAcknowledgements extends QueuePartitionId {
  readonly acknowledgements: readonly Acknowledgement[];
}

export interface QueueClient {
  readonly clientId: string;
  readonly host: string;
  /** The user whose share of the limits a new queue uses. Undefined on a hub without logins. */
  readonly owner: string | undefined;
}

/** A worker that selects records by the queue's filter, and is a member for as long as it is open. */
export interface FilterMember extends QueueClient {
  readonly filter: string;
}

export interface AcquireRequest {
  /** Omitted by a {@link FilterMember}. */
  readonly partitions?: readonly QueuePartitionId[] | undefined;
  readonly recordsMax: number;
  readonly waitMs: number;
  /** A {@link FilterMember}'s window is full, and it has answered nothing for a lock duration. */
  readonly isStalled?: boolean | undefined;
}

export interface Acquired {
  readonly grants: readonly Grant[];
  readonly lockMs: number;
  /** The most records that a {@link FilterMember} may hold, if the queue sets that. */
  readonly window?: number | undefined;
  /** Aborted records must be skipped. A grant has them if they were first delivered under `read_uncommitted`. */
  readonly isReadCommitted?: boolean | undefined;
}

export interface Acknowledged {
  /** One per partition of the request; null once its acknowledgements are durable. */
  readonly errors: readonly (QueueError | null)[];
  readonly lockMs: number;
}

/** Encodes granted records for a client. All calls for one range are synchronous. */
export interface RecordOutlet {
  open(range: RecordRange, partition: Partition): void;
  /** Advances to the next record at or after `fromOffset`, and returns its offset; -1 at the end of the range. */
  next(fromOffset: number): number;
  /** Sends the current record. After `return`, the rest of the grant is returned too. */
  send(deliveryCount: number): 'sent' | 'gap' | 'return' | 'decline';
  /** Must release the range. */
  close(range: RecordRange): void;
}

/** Holds record locks on behalf of one client. */
export interface QueueWorker {
  /** With `recordsMax` 0, it only joins the queue or keeps the membership alive. One call at a time. */
  acquire(request: AcquireRequest): Promise<Acquired | QueueError>;
  /** Reads a grant into the outlet, and gives back the records that are not sent. False if the log was unreadable. */
  deliver(grant: Grant, outlet: RecordOutlet): Promise<boolean>;
  /** With `atomic`, a record that is not held fails its partition's acknowledgements. With `each`, it is ignored, except
   * that a {@link FilterMember} can still accept it. */
  acknowledge(
    partitions: readonly PartitionAcknowledgements[],
    mode: 'atomic' | 'each',
  ): Promise<Acknowledged | QueueError>;
  /** Releases the records held in these partitions. */
  release(partitions: readonly QueuePartitionId[]): Promise<void>;
  /** Ends a waiting `acquire` and releases all records, after the earlier acknowledgements. */
  close(): Promise<void>;
}

export interface QueueHeartbeat extends QueueClient {
  readonly memberId: string;
  /** 0 joins and -1 leaves. */
  readonly memberEpoch: number;
  /** Null if unchanged, as is `topics`. */
  readonly rack: string | null;
  readonly topics: readonly string[] | null;
}

export interface QueueAssignment {
  readonly topic: string;
  readonly topicId: string;
  readonly partitionCount: number;
}

export interface QueueMembership {
  readonly memberEpoch: number;
  readonly heartbeatIntervalMs: number;
  /** Null if unchanged. */
  readonly assignment: readonly QueueAssignment[] | null;
}

export interface QueueMemberView {
  readonly memberId: string;
  readonly protocol: 'kafka' | 'mqtt';
  readonly clientId: string;
  readonly host: string;
  readonly rack: string | null;
  readonly memberEpoch: number;
  readonly topics: readonly string[];
  readonly assignment: readonly QueueAssignment[];
  readonly inFlight: number;
}

export interface QueuePartitionView extends QueuePartitionId {
  readonly topic: string;
  /** The first unfinished offset. */
  readonly startOffset: number;
  /** Unfinished records, including those in flight. Offsets that have not been examined yet count as records. */
  readonly backlog: number;
  readonly inFlight: number;
  readonly oldestTimestampMs: number | null;
}

/** Record counts by outcome, since the coordinator loaded the queue. */
export type QueueCounts = Record<
  'accepted' | 'released' | 'expired' | 'deadLettered' | 'discarded' | 'removed' | 'forgotten',
  number
>;

export interface QueueSummary {
  readonly name: string;
  readonly filter: string | null;
  readonly backlog: number;
  readonly inFlight: number;
  /** Failed records that wait for their next attempt. They are part of the backlog. */
  readonly waiting: number;
  /** Records that were given up without a dead-letter topic, and can be redriven. */
  readonly givenUp: number;
  /** Records lost to retention or a limit since the last dismissal. */
  readonly lost: number;
  /** Dead letters that were neither redriven nor dismissed. */
  readonly deadLetters: number;
  readonly oldestTimestampMs: number | null;
  readonly kafkaMembers: number;
  readonly mqttMembers: number;
  readonly deadLetterTopic: string | null;
  readonly counts: Readonly<QueueCounts>;
  readonly countsSinceMs: number;
  /** Why the queue cannot make progress, if so. */
  readonly problem: string | null;
}

export interface QueueView extends QueueSummary {
  readonly epoch: number;
  readonly members: readonly QueueMemberView[];
  readonly partitions: readonly QueuePartitionView[];
  /** The answer to a {@link GivenUpQuery}. */
  readonly givenUpRecords?: readonly GivenUpView[];
  /** The answer to a {@link DeadLetterQuery}. A 0.12.0 coordinator omits it. */
  readonly deadLetterPage?: DeadLetterPage;
  /** Present if failures were requested. */
  readonly failedRecords?: readonly FailedRecord[];
  readonly deadLetterRange?: DeadLetterRange | undefined;
}

export interface RecordPosition {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
}

export interface FailedRecord extends RecordPosition {
  /** The attempts that have failed. */
  readonly attempts: number;
  readonly state: 'waiting' | 'in-flight' | 'dead-letter-pending' | 'dead-lettered';
}

/** A queue's waiting dead letters below an offset in each partition. */
export interface DeadLetterRange {
  readonly topic: string;
  readonly endOffsets: number[];
}

export interface QueueSelection {
  /** Given-up records. A redrive without `deadLetters` also finds those that have a dead letter. */
  readonly records: readonly RecordPosition[];
  readonly deadLetters?: DeadLetterRange | undefined;
}

export interface QueueDismissal extends QueueSelection {
  readonly lost: number;
}

export interface GivenUpQuery {
  readonly after?: (QueuePartitionId & { readonly offset: number }) | undefined;
  readonly countMax: number;
}

export interface DeadLetterQuery {
  /** A position in the dead-letter topic. */
  readonly from: { readonly partition: number; readonly offset: number };
  readonly countMax: number;
}

export interface DeadLetterPage {
  readonly records: readonly FailedRecord[];
  readonly next: DeadLetterQuery['from'] | null;
}

export interface GivenUpView extends QueuePartitionId {
  readonly topic: string;
  readonly offset: number;
  readonly deliveryCount: number;
  readonly cause: 'rejected' | 'exhausted';
}

export interface QueueSetting {
  readonly name: string;
  readonly value: string;
  readonly defaultValue: string;
  readonly isSet: boolean;
  readonly type: 'int' | 'boolean' | 'string';
  readonly documentation: string;
}

export interface QueueConfigChange {
  /** A null value restores the default. */
  readonly changes: readonly { readonly name: string; readonly value: string | null }[];
  readonly others: 'kept' | 'reset';
  readonly validateOnly: boolean;
  /** The user on whose behalf dead letters are written, if the change concerns them. */
  readonly principal?: Principal | undefined;
  readonly owner: string | undefined;
}

export interface Redriven {
  /** Records that are pending again. */
  readonly count: number;
  /** Dead letters whose record is no longer in its topic. */
  readonly missing: number;
  /** False if there are more dead letters, which a later call can redrive. */
  readonly isComplete: boolean;
}

type Done = Record<never, never>;

/** Request and reply of each operation on a queue. */
export interface QueueOperations {
  heartbeat: [QueueHeartbeat, QueueMembership];
  exists: [Done, Done];
  describe: [
    { readonly givenUp?: GivenUpQuery; readonly deadLetters?: DeadLetterQuery; readonly failures?: true },
    QueueView,
  ];
  /** Settings can be stored before the queue exists. */
  settings: [Done, { readonly settings: readonly QueueSetting[] }];
  configure: [QueueConfigChange, Done];
  /** Forgets all deliveries in these partitions. The queue must have no members, and is created if needed. */
  reset: [
    {
      readonly offsets: readonly (QueuePartitionId & { readonly offset: number })[];
      readonly owner: string | undefined;
    },
    Done,
  ];
  /** Deletes the progress in these topics, and returns those that had any. The queue must have no members. */
  forget: [{ readonly topicIds: readonly string[] }, { readonly topicIds: readonly string[] }];
  delete: [{ readonly keepsSettings: boolean }, Done];
  /** Makes given-up records and those of dead letters pending again, in this queue only, and each of them once. */
  redrive: [{ readonly countMax: number; readonly only?: QueueSelection }, Redriven];
  /** Forgets the given-up and lost records, or only what is named. */
  dismiss: [{ readonly only?: QueueDismissal }, { readonly count: number }];
}

/** Interprets queue filters. Implemented by the MQTT front end. */
export interface QueueFilters {
  /** Changes when the results below may change. */
  readonly version: number;
  /** Returns a test for the topics in which the rules store matching records. See `TopicSearch.currentOnly`. */
  topicTest(filter: string, currentOnly?: boolean): (topic: string) => boolean;
  recordTest(filter: string, topic: string, partition?: number): RecordTest;
  /** Equal fingerprints mean that {@link recordTest} selects the same records, on any node. It is stored. */
  fingerprint(filter: string, topic: string): string;
}

export interface Queues {
  /** False until the first queue or setting is stored. */
  readonly isInUse: boolean;
  ask<Name extends keyof QueueOperations>(
    operation: Name,
    queue: string,
    request: QueueOperations[Name][0],
  ): Promise<QueueOperations[Name][1] | QueueError>;
  /** @param member a filter member, or the ID that the client uses in its heartbeats */
  worker(queue: string, member: FilterMember | string): Promise<QueueWorker>;
  /** The queues that this node coordinates, or those of all nodes. */
  list(scope: 'node' | 'hub'): Promise<{ readonly queues: readonly QueueSummary[] } | QueueError>;
  serveFilters(filters: QueueFilters): void;
  /** Reports the consumer groups that this node coordinates, whose IDs no queue may take. */
  serveGroupIds(isConsumerGroup: (id: string) => boolean): void;
  collect(sink: MetricSink): void;
}
