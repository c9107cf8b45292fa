// Consumer group and transaction administration, implemented by the Kafka front end.

/** What the admin API shows of consumer groups, and does to them; given by the front end that coordinates them. */
export interface GroupDirectory {
  list(): readonly GroupView[];
  get(groupId: string): GroupView | undefined;
  offsets(groupId: string): readonly GroupOffset[] | undefined;
  /** The group is gone, with its offsets, when it resolves. */
  delete(groupId: string): Promise<undefined | GroupError>;
  /** Offsets are gone when it resolves: those of what no member is subscribed to. */
  deleteOffsets(groupId: string, places: readonly GroupPlace[]): Promise<undefined | GroupError>;
  /** Offsets of a group without members are committed when it resolves; a group that is not there is made. */
  commitOffsets(
    groupId: string,
    offsets: readonly (GroupPlace & { readonly offset: number })[],
  ): Promise<undefined | GroupError>;
}

export interface GroupPlace {
  readonly topic: string;
  readonly partition: number;
}

export interface GroupError {
  readonly error: 'unknown-group' | 'not-empty' | 'subscribed' | 'unavailable' | 'limit' | 'storage';
  readonly message: string;
}

export interface GroupView {
  readonly groupId: string;
  /** A group of the classic protocol prepares and completes rounds, one of the consumer protocol assigns and reconciles. */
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

/** What the admin API shows of transactions; given by the front end that coordinates them. */
export interface TransactionDirectory {
  list(): readonly TransactionView[];
  get(transactionalId: string): TransactionView | undefined;
  /** Aborts what is open, and fences its producer: done when it resolves. */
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
  /** −1 = none is open. */
  readonly startedAtMs: number;
  readonly updatedAtMs: number;
  readonly partitions: readonly { readonly topic: string; readonly partition: number }[];
  /** Consumer groups whose offsets are part of it. */
  readonly groups: readonly string[];
}
