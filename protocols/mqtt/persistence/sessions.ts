// The declarations that the sessions of a single node and of a cluster share.
import type { BacklogIndexer } from '../delivery/backlog-indexer.ts';
import type { Session } from '../session/session.ts';
import type { LogPosition } from '../state-records/log-positions.ts';
import type { StoredWill } from '../state-records/session-records.ts';
import type { StoredSubscription } from '../state-records/subscription-record.ts';
import type { RestoreOptions } from './restore-session.ts';
import type { SessionLimitOptions } from './session-limits.ts';

export interface SessionsOptions extends RestoreOptions {
  /** Connected clients by client identifier. */
  readonly clients: ReadonlyMap<string, { readonly session: Session | undefined }>;
  readonly indexer: BacklogIndexer;
  readonly limits: SessionLimitOptions;
  /** Resolves when the will has been stored or has failed. Never rejects. */
  publishWill(clientId: string, will: StoredWill): Promise<void>;
  /** Called after a session's records have been deleted. */
  onEnded(clientId: string): void;
}

export interface SessionContents {
  readonly subscriptions: readonly StoredSubscription[];
  /** Partitions created since the last connection have no cursor. */
  readonly cursors: readonly LogPosition[];
  readonly lostToRetention: number;
}
