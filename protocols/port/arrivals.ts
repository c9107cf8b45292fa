// The order in which records arrive, across partitions and protocols. See `RecordCursor.arrivalStamp`.

/** This node's source of arrival stamps. */
export interface Arrivals {
  /** No stamp issued or seen so far is higher, and no later one is lower. */
  readonly latest: number;
  /** Makes later stamps higher than all earlier ones. Publishes otherwise share a stamp until one of them is written. */
  advance(): void;
  /** Makes later stamps higher than a stored one. */
  observe(stamp: number): void;
  /**
   * The hub's time when a stamp was issued, for use with `ageMs`. It can be too late after a wrong clock. For an
   * MQTT publish that release 0.5.0 stored, it is the start of that process.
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

/** Collects the leaders' reports in a cluster. */
export interface ArrivalSync {
  /**
   * Resolves with a stamp above {@link Arrivals.latest}, once every record with a lower one has been reported. The records
   * of a node that does not answer in time, or that runs release 0.5.0, are left out. Never rejects. Calls must not overlap.
   */
  run(): Promise<number>;
}
