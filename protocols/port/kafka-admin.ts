// Consumer group and transaction administration, implemented by the Kafka front end.

export interface GroupAdmin {
  list(): readonly GroupView[];
  get(groupId: string): GroupView | undefined;
  offsets(groupId: string): readonly GroupOffset[] | undefined;
  /** Deletes the group and its offsets. */
  delete(groupId: string): Promise<undefined | GroupError>;
  /** Deletes committed offsets. No member may be subscribed to their topics. */
  deleteOffsets(groupId: string, partitions: readonly GroupTopicPartition[]): Promise<undefined | GroupError>;
  /** Commits offsets for an empty group, creating the group if needed. */
  commitOffsets(
    groupId: string,
    offsets: readonly (GroupTopicPartition & { readonly offset: number })[],
    /** The user or address that a new group counts towards. */
    owner?: string,
  ): Promise<undefined | GroupError>;
}

export interface GroupTopicPartition {
  readonly topic: string;
  readonly partition: number;
}

export interface GroupError {
  readonly error: 'unknown-group' | 'not-empty' | 'subscribed' | 'unavailable' | 'limit' | 'storage';
  readonly message: string;
}

export interface GroupView {
  readonly groupId: string;
  /** The rebalance states belong to the classic protocol; `assigning` and `reconciling` to the consumer protocol. */
  readonly state:
    | 'empty'
    | 'preparing-rebalance'
    | 'completing-rebalance'
    | 'assigning'
    | 'reconciling'
    | 'stable'
    | 'dead';
  readonly protocolType: string;
  readonly protocol: string | null;
  readonly generation: number;
  readonly members: readonly GroupMemberView[];
}

export interface GroupMemberView {
  readonly memberId: string;
  readonly groupInstanceId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  readonly assignment: readonly { readonly topic: string; readonly partitions: readonly number[] }[];
}

export interface GroupOffset {
  readonly topic: string;
  readonly partition: number;
  readonly committed: number;
  readonly leaderEpoch: number;
  readonly metadata: string;
  readonly committedAtMs: number;
}

export interface TransactionAdmin {
  list(): readonly TransactionView[];
  get(transactionalId: string): TransactionView | undefined;
  /** Aborts the open transaction and fences its producer. */
  abort(transactionalId: string): Promise<undefined | TransactionError>;
}

export interface TransactionError {
  readonly error: 'unknown-transaction' | 'not-open' | 'unavailable';
  readonly message: string;
}

export interface TransactionView {
  readonly transactionalId: string;
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly state:
    | 'empty'
    | 'ongoing'
    | 'prepare-commit'
    | 'prepare-abort'
    | 'complete-commit'
    | 'complete-abort'
    | 'dead';
  readonly timeoutMs: number;
  /** -1 if no transaction is open. */
  readonly startedAtMs: number;
  readonly updatedAtMs: number;
  readonly partitions: readonly { readonly topic: string; readonly partition: number }[];
  /** Consumer groups with offsets in the transaction. */
  readonly groups: readonly string[];
}
