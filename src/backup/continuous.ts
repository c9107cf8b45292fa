// Continuous backup as the rest of the hub sees it. The code that takes points is loaded only if `backup.url` is set.
import { isDeepStrictEqual } from 'node:util';
import type { MetricSink } from '../../protocols/port/index.ts';
import { type BackupConfig, readBackupKey } from '../config/backup.ts';
import type { PointSource } from './point-source.ts';
import type { PointTaker, TakerEnvironment } from './point-taker.ts';
import type { BackupCounters, BackupStatus } from './status.ts';

export interface BackupEnvironment extends Omit<TakerEnvironment, 'source'> {
  openSource(): Promise<PointSource>;
}

/** The key is included so that a reload notices a change of the file's content. */
interface Settings {
  readonly config: BackupConfig;
  readonly key: Buffer | undefined;
}

export class ContinuousBackup {
  readonly #environment: BackupEnvironment;
  readonly #counters: BackupCounters = { points: 0, failures: 0, uploadedBytes: 0, missedOffsets: 0 };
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
      await this.#taker?.close();
      this.#taker = undefined;
      this.#applied = next;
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

  /** Takes a point of the present instant without waiting for the interval. The status shows the outcome. */
  async takePoint(): Promise<BackupStatus> {
    await this.#changing;
    await this.#taker?.takeNow();
    return this.status();
  }

  status(): BackupStatus {
    return { ...(this.#taker?.status() ?? { state: 'off', isOverdue: false }), ...this.#counters };
  }

  collect(sink: MetricSink): void {
    const status = this.status();
    if (status.ageMs === undefined) return;
    sink.add('backup_age_seconds', status.ageMs / 1000);
    sink.add('backup_overdue', Number(status.isOverdue));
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
