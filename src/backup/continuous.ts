// Continuous backup as the rest of the hub sees it. The code that takes points is loaded only if `backup.url` is set.

import { isDeepStrictEqual } from 'node:util';
import type { MetricSink } from '../../protocols/port/index.ts';
import { withDeadline } from '../../storage/base/timeout.ts';
import { type BackupConfig, readBackupKey } from '../config/backup.ts';
import type { PointOutcome, PointSource } from './point-source.ts';
import type { PointTaker, TakerEnvironment } from './point-taker.ts';
import type { BackupCounters, BackupStatus } from './status.ts';

/** How long a stop or the deletion of a topic waits for its restore point. */
export const LAST_POINT_MS = 3000;

export interface BackupEnvironment extends Omit<TakerEnvironment, 'source'> {
  readonly isTrial: boolean;
  openSource(): Promise<PointSource>;
}

/** The key is included so that a reload notices a change of the file's content. */
interface Settings {
  readonly config: BackupConfig;
  readonly key: Buffer | undefined;
}

export class ContinuousBackup {
  readonly #environment: BackupEnvironment;
  readonly #counters: BackupCounters = {
    points: 0,
    failures: 0,
    uploadedBytes: 0,
    missedOffsets: 0,
    checkedBytes: 0,
    repairedObjects: 0,
  };
  #applied: Settings | undefined;
  #source: PointSource | undefined;
  #taker: PointTaker | undefined;
  #changing: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(environment: BackupEnvironment) {
    this.#environment = environment;
  }

  /**
   * Returns the function that starts, changes or stops the backups. That function does not wait for the target.
   * @throws if the key file is unusable
   */
  prepare(config: BackupConfig | undefined): () => Promise<void> {
    const key = config?.keyFile === undefined ? undefined : readBackupKey(config.keyFile);
    return () => this.#apply(config && { config, key });
  }

  #apply(settings: Settings | undefined): Promise<void> {
    const change = this.#changing.then(async () => {
      const next = this.#isClosed ? undefined : settings;
      if (isDeepStrictEqual(next, this.#applied)) return;
      const continues = isDeepStrictEqual(identityOf(next), identityOf(this.#applied));
      this.#applied = next;
      if (continues && next !== undefined && this.#taker !== undefined)
        return this.#taker.reconfigure(next.config);
      await this.#taker?.close();
      this.#taker = undefined;
      if (next === undefined) return;
      const { PointTaker } = await import('./point-taker.ts');
      this.#source ??= await this.#environment.openSource();
      this.#taker = new PointTaker(
        { ...this.#environment, source: this.#source },
        next.config,
        next.key,
        this.#counters,
      );
    });
    this.#changing = change.catch(() => {}); // reported to the caller
    return change;
  }

  /** Resolves with false if the target lacks a change of the ledger. The upload is then repeated. Never rejects. */
  async storeLedger(): Promise<boolean> {
    await this.#changing;
    return this.#taker?.ledger.storeInTime() ?? true;
  }

  /** Takes a point of the present instant without waiting for the interval. The status shows the outcome. */
  async takePoint(): Promise<BackupStatus> {
    await this.#changing;
    await this.#taker?.takeNow();
    return this.status();
  }

  get isOn(): boolean {
    return this.#applied !== undefined;
  }

  /** Takes a point that thinning spares. After the deadline, the upload continues. Never rejects. */
  async keepPoint(deadlineMs: number): Promise<PointOutcome> {
    const { clock, isTrial } = this.#environment;
    const outcome = await withDeadline(
      clock,
      deadlineMs,
      this.#changing.then(() => this.#taker?.keepPoint()),
    );
    if (outcome === 'deadline') return { error: `the upload did not finish within ${deadlineMs / 1000} s` };
    return (
      outcome ?? { error: isTrial ? 'the hub was restored as a trial' : 'backup.url is not set on this node' }
    );
  }

  /** A failure is reported, but does not prevent the event. */
  async keepPointBefore(event: string): Promise<void> {
    if (!this.isOn) return;
    const outcome = await this.keepPoint(LAST_POINT_MS);
    if ('error' in outcome)
      this.#taker?.warnings.raise(
        'missed-point',
        `no restore point was taken before ${event}: ${outcome.error}`,
      );
  }

  status(): BackupStatus {
    const state = this.#environment.isTrial ? 'trial' : 'off';
    return { ...(this.#taker?.status() ?? { state, isOverdue: false }), ...this.#counters };
  }

  collect(sink: MetricSink): void {
    const status = this.status();
    sink.add('trial', Number(status.state === 'trial'));
    sink.add('backup_enabled', Number(this.isOn));
    if (status.ageMs === undefined) return;
    sink.add('backup_age_seconds', status.ageMs / 1000);
    sink.add('backup_overdue', Number(status.isOverdue));
    sink.add('backup_failing', Number(status.state === 'failing'));
    if (status.oldestPointTimeMs !== undefined)
      sink.add('backup_oldest_point_timestamp_seconds', status.oldestPointTimeMs / 1000);
    sink.add('backup_incomplete', Number(status.state === 'incomplete'));
    sink.add('backup_checked_bytes_total', this.#counters.checkedBytes);
    sink.add('backup_repaired_objects_total', this.#counters.repairedObjects);
    sink.add('backup_points_total', status.points);
    sink.add('backup_failures_total', status.failures);
    sink.add('backup_uploaded_bytes_total', status.uploadedBytes);
    sink.add('backup_missed_offsets_total', status.missedOffsets);
    sink.add('backup_stored_bytes', status.storedBytes ?? 0);
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.#apply(undefined);
  }
}

/** The settings that a generation cannot outlast. */
function identityOf(settings: Settings | undefined): unknown {
  return [settings?.config.url, settings?.config.endpoint, settings?.key];
}
