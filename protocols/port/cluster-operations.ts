// An operator's changes to a running cluster. Any node accepts them.

export interface PartitionName {
  readonly topic: string;
  readonly partition: number;
}

export interface OperationRefusal {
  /** After `unconfirmed`, the change may have been made. */
  readonly refused: 'not-found' | 'invalid' | 'unsafe' | 'not-needed' | 'no-candidate' | 'unconfirmed';
  readonly message: string;
}

export interface MoveRequest extends PartitionName {
  /** The first is the preferred leader. Null cancels the reassignment in progress. */
  readonly replicas: readonly number[] | null;
}

export interface Move extends PartitionName {
  readonly from: readonly number[];
  readonly to: readonly number[];
}

export interface Reassignment extends PartitionName {
  /** Includes `adding` and `removing`. */
  readonly replicas: readonly number[];
  readonly adding: readonly number[];
  readonly removing: readonly number[];
}

export interface Election extends PartitionName {
  readonly leader: number;
  /** The end of the winner's log, after an unclean election. */
  readonly logEnd?: number;
}

export interface RebalanceRequest {
  /** Default: all topics. */
  readonly topics?: readonly string[] | undefined;
  readonly replicationFactor?: number | undefined;
  /** Nodes that give up their replicas. */
  readonly exclude?: readonly number[] | undefined;
}

export interface DryRun {
  readonly dryRun?: boolean | undefined;
}

/** A method that takes a list returns one result per item, in order. */
export interface ClusterOperations {
  /** Whether an operator has drained this node. */
  readonly isDrained: boolean;
  /** Bytes per second that each node sends to replicas that are being added; 0 for no limit. */
  readonly moveRate: number;
  setMoveRate(bytesPerSecond: number): Promise<OperationRefusal | undefined>;
  /** From the cached metadata. */
  reassignments(): Reassignment[];
  /** Starts reassignments, which the controller completes. */
  move(requests: readonly MoveRequest[], options?: DryRun): Promise<(Move | OperationRefusal)[]>;
  planRebalance(request: RebalanceRequest): Promise<MoveRequest[] | OperationRefusal>;
  electPreferred(
    partitions: readonly PartitionName[],
    options?: DryRun,
  ): Promise<(Election | OperationRefusal)[]>;
  /** Elects the longest reachable log of each offline partition, which can lose committed records. */
  electUnclean(
    partitions: readonly PartitionName[],
    options?: DryRun,
  ): Promise<(Election | OperationRefusal)[]>;
  drain(
    nodeId: number,
    options?: DryRun & { readonly force?: boolean | undefined },
  ): Promise<OperationRefusal | undefined>;
  undrain(nodeId: number, options?: DryRun): Promise<OperationRefusal | undefined>;
  remove(nodeId: number, options?: DryRun): Promise<OperationRefusal | undefined>;
  /** Raises the cluster's feature level to the one that all nodes support. */
  upgrade(options?: DryRun): Promise<{ readonly from: number; readonly to: number } | OperationRefusal>;
}
