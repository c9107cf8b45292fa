// The boundary between capturing one instant of a hub and uploading what is new. Logs are described by offsets and leader
// epochs, never by files, so any replica can serve them.
//
// A capture locks nothing. Retention and compaction continue, and the uploader tells from each slice whether they have
// overtaken the instant. It then keeps what it has uploaded, and captures again.
import type { LogPosition, LogSlice } from '../../storage/backup/index.ts';
import type { BackupDescription } from './format.ts';

/** Everything but the logs, as a single node stores it. */
export type HubDescription = Omit<BackupDescription, 'formatVersion'>;

export interface CapturedLog extends LogPosition {
  /**
   * Returns the next committed batches from `offset`, which is below `endOffset`.
   * @throws StorageError closed or deleted, or BackupError busy, to have the instant captured again at once
   */
  read(offset: number, signal: AbortSignal): Promise<LogSlice>;
}

export interface Capture {
  /** Must not change while the hub is idle, except for `createdAt` and `clock`. */
  readonly hub: HubDescription;
  readonly logs: readonly CapturedLog[];
  /** How long appends had to wait for the capture. */
  readonly pauseMs: number;
  /** Called after the last read. Rejecting abandons the point. */
  confirm?(signal: AbortSignal): Promise<void>;
  /** Called once, whatever the outcome. */
  release?(): Promise<void>;
}

export interface PointSource {
  /** Whether this node takes the points. Checked at every interval; a single node omits it. */
  isResponsible?(): boolean;
  capture(signal: AbortSignal): Promise<Capture>;
  /**
   * A small JSON value that names the hub's generation and newest point. It is saved durably before each point. It must be
   * in no backup, so that a restored hub starts a new generation. Undefined if there is none.
   */
  loadCursor(): Promise<unknown>;
  saveCursor(cursor: object): Promise<void>;
}
