// The messages that bridges and sinks have lost. The counts are stored until an operator dismisses them.

export interface ForwarderName {
  readonly kind: 'bridge' | 'sink';
  readonly name: string;
}

/** A missing count is 0. */
export interface LossCounts {
  /** Spared offsets that were deleted because space was short. */
  readonly space?: number;
  /** Messages that were deleted from the log, including those of `space`. */
  readonly retention?: number;
  /** Unsent records of deleted topics. */
  readonly topicDeleted?: number;
  /** A sink's dead letters from deleted topics. */
  readonly deadLetters?: number;
  /** Deletions that may have included messages. */
  readonly unknown?: number;
  /** QoS 0 messages of outages. Negative if a dismissal included some that the bridge's session has yet to pass. */
  readonly offline?: number;
  /** QoS 0 messages that may have been forwarded before a crash. Can be negative, like `offline`. */
  readonly uncertain?: number;
  /** QoS 0 messages for which the link was too slow. */
  readonly congested?: number;
  readonly refused?: number;
  /** Queued messages that an edit of the bridge has excluded. */
  readonly unmatched?: number;
}

/** All nodes of a cluster share the counts. */
export interface Losses {
  /** Includes this node's changes that are not stored yet. */
  of(forwarder: ForwarderName): LossCounts;
  /** Stores the change in the background, and retries until that succeeds. */
  add(forwarder: ForwarderName, counts: LossCounts): void;
  /** The inverse of {@link add}. */
  dismiss(forwarder: ForwarderName, counts: LossCounts): void;
  /** Resolves when all changes so far are durable. Rejects if they cannot be stored now. */
  store(): Promise<void>;
}
