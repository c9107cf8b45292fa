// A session's view of its stored state; see delivery/durable/durable-session.ts.
import type { Partition } from '../../../port/index.ts';
import type { StoredInFlight } from '../state-records/delivery-record.ts';
import type { StoredWill } from '../state-records/session-records.ts';
import type { LogSource, Origin } from '../subscriptions/log-source.ts';

/** Follows a persistent session's inbound QoS 2 publishes into the log. */
export interface ReceivedTracker {
  /** Identifies the next record to a recovery scan: the session number, or in a cluster a number per publish. */
  readonly nextNumber: number;
  /** Call before each append. Returns a promise while a recovery scan would miss the record; call again afterwards. */
  prepare(partition: Partition): undefined | Promise<unknown>;
  stored(packetId: number): void;
  refused(packetId: number): void;
  /** In a cluster, the partition of a stored publish. Its topic may since map to another. */
  positionOf?(packetId: number): Pick<Partition, 'topicId' | 'partition'> | undefined;
}

export type SentPosition = Omit<StoredInFlight, 'packetId' | 'awaited'>;

/** Persists the changes of a session. Implemented and documented by `DurableSession`. */
export interface SessionPersistence {
  readonly sessionNumber: number;
  readonly interruptedStamp: number | undefined;
  expirySeconds: number;
  will: StoredWill | undefined;
  readonly received: ReceivedTracker;
  readonly isHolding: boolean;
  readonly isStored: boolean;
  readonly heldBytes: number;
  hold(packet: Buffer, payload?: Buffer): void;
  recordSent(packetId: number, origin: Origin, retain: boolean): void;
  readonly sentPositions: ReadonlyMap<number, SentPosition>;
  pubrecReceived(): void;
  recordOvertaken(packetId: number): void;
  recordCompleted(packetId: number): void;
  markCursorMoved(source: LogSource): void;
  recordSubscribed(filters: readonly string[]): void;
  recordRetainedProgress(filter: string): void;
  recordUnsubscribed(filters: readonly string[]): void;
  recordPrepared(filters: readonly string[]): void;
  recordHeld(): void;
  whenStored(): Promise<void>;
  writeAfter(drops: Promise<void>): void;
  recordQos2Append(packetId: number, partition: Partition, offset: number): void;
  recordPubrel(packetId: number): void;
}
