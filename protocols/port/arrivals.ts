// The order in which records arrive, across partitions and protocols. See `RecordCursor.arrivalStamp`.

/** This node's source of arrival stamps. */
export interface Arrivals {
  /** No stamp issued or seen so far is higher, and no later one is lower. */
  readonly latest: number;
  /** Issues a stamp above all earlier ones, and below all later ones. */
  next(): number;
  /** Makes later stamps higher than all earlier ones. Publishes otherwise share a stamp until one of them is written. */
  advance(): void;
  /** Makes later stamps higher than a stored one. */
  observe(stamp: number): void;
  /**
   * The hub's time when a stamp was issued, for use with `ageMs`. It can be too late after a wrong clock. For an
   * `_order` stamp, it is the start of the process that issued it.
   */
  timeOf(stamp: number): number;
}

/** No record of the partition from `offset` on has a stamp below `stamp`. */
export interface ArrivalMark {
  readonly offset: number;
  readonly stamp: number;
}

/** Marks kept per partition. Forgetting one only makes a lower bound less exact. */
export const ARRIVAL_MARKS_MAX = 8;

/** The partitions that a subscriber can receive. `partitions` is a new array after each change. */
export interface ArrivalScope {
  readonly partitions: readonly { readonly topicId: string; readonly partition: number }[];
}

/** Reports the appends of a cluster. The default scope is every partition. */
export interface ArrivalSync {
  /**
   * For each record of the scope that is readable now and has at most this stamp, all records of the scope that must
   * precede it have been reported. The value can fall when more records arrive, so it is valid only until the next `await`.
   */
  reportedStamp(scope?: ArrivalScope): number;
  /**
   * Raises {@link reportedStamp} to {@link Arrivals.latest}, unless the scope or its leaders change meanwhile. A leader
   * that does not answer in time is left out. Never rejects. Calls may overlap.
   * @returns a stamp below which all records of the scope have been reported
   */
  run(scope?: ArrivalScope): Promise<number>;
}
