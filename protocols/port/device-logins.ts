// The users that are devices.

/** @internal */
export interface DeviceMarks {
  /** The time at which each device was added, by user name. */
  readonly added: ReadonlyMap<string, number>;
  /** The time at which each removed device was locked out. These names are not users. */
  readonly removed: ReadonlyMap<string, number>;
  /**
   * Calls the listener on every node after the entries of these names have changed in either map. It must not throw.
   * Returns a function that unsubscribes.
   */
  onChange(listener: (names: readonly string[]) => void): () => void;
}
