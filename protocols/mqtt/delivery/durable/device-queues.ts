// The sessions' view of the queues in which the commands of added devices wait; see fleet/commands/stored-queues.ts.
import type { Principal } from '../../../port/index.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { SessionLimits } from '../../sessions/persistence/session-limits.ts';
import type { ConnectFields } from '../../sessions/persistence/session-rules.ts';
import type {
  SessionChanges,
  SessionStore,
  StoredRecords,
} from '../../sessions/persistence/session-store.ts';
import type { EndReason } from './ended-sessions.ts';

/** See fleet/commands/deferred-queues.ts. Call within the client ID's queue of operations, while it has no connection. */
export interface DeferredQueues {
  /**
   * Creates the connecting device's queue if it was deferred. Another user's session is either extended or ended.
   * @throws MqttError
   */
  open(
    store: SessionStore,
    request: ConnectFields,
    endSession: () => Promise<void>,
    write: (changes: SessionChanges) => Promise<void>,
  ): Promise<void>;
  /**
   * Drops the commands, and returns the changes that start the queue after them. Returns undefined if there is no such
   * queue, or else why they must stay.
   */
  drop(
    store: SessionStore,
    name: string,
    reason: 'cancelled' | 'session-deleted',
  ): Promise<{ readonly count: number; readonly changes: SessionChanges } | string | undefined>;
}

export interface DeviceQueues {
  readonly deferred: DeferredQueues;
  /** Returns undefined if MQTT's own rules are all that the restored session needs. */
  attach(session: Session, stored: StoredRecords): Session['commands'];
  /**
   * Drops a session's other messages, and returns the changes that leave only its commands, or none after a deletion.
   * Returns undefined if the session must be deleted instead, or else why it cannot end yet. Rejects if it cannot be read.
   */
  reset(
    store: SessionStore,
    clientId: string,
    reason: EndReason,
  ): Promise<SessionChanges | string | undefined>;
  /**
   * Gives a connecting device the queue or the filters that it lacks, for example after `mqtt.keep_commands` was turned
   * on. If a limit or an unavailable partition prevents that, the device connects without them.
   * @param stored undefined, or a session that no client knows of
   * @returns whether it has written anything
   */
  complete(
    owner: Principal,
    stored: StoredRecords | undefined,
    limits: SessionLimits,
    write: (changes: SessionChanges) => Promise<void>,
  ): Promise<boolean>;
}
