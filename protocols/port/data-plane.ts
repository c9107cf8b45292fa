// Reaching partitions that other nodes lead. No promise rejects.
import type { ArrivalMark, ArrivalSync } from './arrivals.ts';
import type { AppendRejected, Partition, Published } from './partition.ts';
import type { RecordCursor, RecordWriter } from './records.ts';

/** Whether a reader needs the cursor's current record. */
export type RecordTest = (record: RecordCursor) => boolean;

export interface DataPlane {
  /** Undefined while this node is not registered. When it changes, all pending writes fail as uncertain. */
  readonly brokerEpoch: number | undefined;
  /** A node's broker epoch in the cached metadata; undefined if it is not live. */
  brokerEpochOf(nodeId: number): number | undefined;
  /** Calls `listener` after any node's broker epoch has begun or ended. Returns a function that unsubscribes. */
  onBrokerEpochChange(listener: () => void): () => void;
  /** Whether only nodes may use this producer ID. A client's batch under it could make a forwarded one a duplicate. */
  isReservedProducerId(producerId: number): boolean;

  /** Like {@link Hub.publish} for one atomic batch. A write that is refused at once returns no promise. */
  append(
    partition: Partition,
    options: { readonly logAppendTime: boolean; readonly byteLengthHint: number },
    fill: (writer: RecordWriter) => void,
  ): Promise<Published | AppendRejected> | AppendRejected;

  /**
   * Makes the leader observe the metadata that this node has seen, commit its whole log and confirm that it still leads.
   * Afterwards, a write from a broker epoch that this node knew to have ended, or a write of this node that had failed,
   * is below the returned offset or will never commit. The handle's high watermark has reached that offset.
   * @returns undefined if no leader did so within a few seconds
   */
  commitTail(partition: Partition): Promise<number | undefined>;

  /**
   * Waits until `hub.topics` and the handles' offsets include every write that was acknowledged before the call.
   * Concurrent calls share their requests.
   * @param topic defaults to all topics except internal ones
   * @returns the partitions that are offline or whose leader did not answer within a few seconds
   */
  refreshOffsets(topic?: string): Promise<readonly Partition[]>;
  /** Like {@link refreshOffsets}, for the partitions that a scope has once the metadata is current. */
  refreshScope(scope: { readonly partitions: readonly Partition[] }): Promise<readonly Partition[]>;

  /**
   * Orders a publish to `target`, which must follow synchronously, after the connection's earlier ones.
   * @param previous the partition of the last one, unless all of them have completed
   */
  orderNext(connection: object, target: Partition, previous: Partition | undefined): void;
  createArrivalSync(listener: ArrivalListener): ArrivalSync;

  /**
   * Calls a method of {@link Peers} on the partition's leader. The call is repeated after a failure, a change of leader
   * or a reply of undefined, so the handler may run several times.
   * @param request called for each attempt
   * @returns undefined after `timeoutMs`, or at once if the topic is deleted or no live node can be elected
   */
  askLeader<Request, Reply>(
    partition: Partition,
    method: string,
    request: (leaderEpoch: number) => Request,
    timeoutMs: number,
  ): Promise<Reply | undefined>;
}

/** A leader's report of the records that it has appended, whether or not they are committed. */
export type ArrivalListener = (
  partition: Partition,
  report: {
    readonly leaderEpoch: number;
    readonly endOffset: number;
    readonly marks: readonly ArrivalMark[];
  },
) => void;
