// Takes a restore point at every interval, and prunes old ones. Only this loop ever waits for the target.
import { type Clock, type Logger, type Random, StorageError, type Timer } from '../../storage/index.ts';
import type { BackupConfig } from '../config/backup.ts';
import { BackupError } from './format.ts';
import { openRepository } from './open-repository.ts';
import type { CoordinatorStatus, PointSource } from './point-source.ts';
import { Encryption } from './points/encryption.ts';
import { Generation, GenerationEnded, lastPointTimeMs, type Point } from './points/generation.ts';
import { pointId } from './points/object-names.ts';
import { pruneEarlierGenerations } from './points/pruning.ts';
import type { Repository } from './points/repository.ts';
import type { BackupCounters, BackupStatus, TakerStatus } from './status.ts';
import { TargetError } from './targets/index.ts';

const OVERDUE_GRACE_MS = 5 * 60_000;
const RETRY_MS_MAX = 60_000;
const HOUR_MS = 3_600_000;
const WARNING_MS = 24 * HOUR_MS;
/** Captures per attempt, if retention, compaction or a topic's deletion keeps overtaking the upload. */
const CAPTURES_MAX = 5;
/** From this capture on, a point is written without the records that retention deletes during its upload. */
const TOLERANT_CAPTURE = 3;

export interface TakerEnvironment {
  readonly source: PointSource;
  readonly clusterId: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  /** The data directory and the pool's volumes. */
  localDirectories(): readonly string[];
}

export class PointTaker {
  readonly #environment: TakerEnvironment;
  readonly #config: BackupConfig;
  readonly #keyId: string | undefined;
  readonly #counters: BackupCounters;
  readonly #stopping = new AbortController();
  readonly #finishedGenerations = new Set<string>();
  #repository: Repository | undefined;
  #generation: Generation | undefined;
  /** Why the next generation must be a new one. */
  #endReason: string | undefined;
  #timer: Timer;
  #running: Promise<void> = Promise.resolve();
  #state: BackupStatus['state'] = 'starting';
  #error: string | undefined;
  #warning: { readonly text: string; readonly untilMs: number } | undefined;
  #sharedDiskWarning: string | undefined;
  /** This and the next two are monotonic times. */
  #coveredAtMs: number;
  #sealedAtMs: number | undefined;
  #pruneAtMs = Number.NEGATIVE_INFINITY;
  #storedBytes: number | undefined;
  #pauseMs: number | undefined;
  /** In a cluster, the outcome of the last election. */
  #term: number | undefined;
  #standby: { readonly coordinator: number; readonly warning: string | undefined } | undefined;

  constructor(
    environment: TakerEnvironment,
    config: BackupConfig,
    key: Buffer | undefined,
    counters: BackupCounters,
  ) {
    this.#environment = environment;
    this.#config = config;
    this.#keyId = key && new Encryption(key).keyId.toString('hex');
    this.#counters = counters;
    this.#coveredAtMs = environment.clock.monotonic();
    this.#timer = environment.clock.setTimer(0, () => void this.takeNow());
  }

  /** Never rejects. */
  takeNow(): Promise<void> {
    this.#running = this.#running.then(async () => {
      const { clock } = this.#environment;
      this.#timer.cancel();
      const startedAtMs = clock.monotonic();
      if (!this.#stopping.signal.aborted) await this.#attempt();
      if (this.#stopping.signal.aborted) return;
      const { intervalMs } = this.#config;
      const periodMs = this.#state === 'ok' ? intervalMs : Math.min(intervalMs, RETRY_MS_MAX);
      const delayMs = Math.max(periodMs / 10, startedAtMs + periodMs - clock.monotonic());
      this.#timer = clock.setTimer(delayMs, () => void this.takeNow());
    });
    return this.#running;
  }

  status(): TakerStatus {
    const { url, intervalMs, keepMs, keyFile } = this.#config;
    const settings = { state: this.#state, url, isEncrypted: keyFile !== undefined, intervalMs, keepMs };
    const nowMs = this.#environment.clock.monotonic();
    const ageMs = Math.round(nowMs - this.#coveredAtMs);
    const head = this.#generation?.head;
    const recentWarning = this.#warning && nowMs < this.#warning.untilMs ? this.#warning.text : undefined;
    return {
      ...settings,
      generation: this.#generation?.id,
      lastPoint: head && {
        id: pointId(head.name),
        timeMs: head.name.timeMs,
        logBytes: head.manifest.logBytes,
      },
      ageMs,
      isOverdue: ageMs > 3 * intervalMs + OVERDUE_GRACE_MS,
      error: this.#error,
      warning: [recentWarning, this.#sharedDiskWarning].filter(Boolean).join('; ') || undefined,
      storedBytes: this.#storedBytes,
      pauseMs: this.#pauseMs,
      ...(this.#state === 'standby' && this.#standby),
    };
  }

  async close(): Promise<void> {
    this.#stopping.abort();
    this.#timer.cancel();
    await this.#running;
    this.#environment.source.election?.resign();
    await this.#repository?.target.close();
  }

  async #attempt(): Promise<void> {
    const { log } = this.#environment;
    try {
      if (!(await this.#campaign())) return;
      await this.#takeAndPrune().catch((error: unknown) => {
        if (!(error instanceof GenerationEnded)) throw error;
        this.#generation = undefined;
        this.#endReason = error.message;
        return this.#takeAndPrune();
      });
      if (this.#state === 'failing') log.info('backup-resumed');
      this.#state = 'ok';
      this.#error = undefined;
    } catch (error) {
      if (this.#stopping.signal.aborted) return;
      const message = error instanceof Error ? error.message : String(error);
      if (message !== this.#error) log.warn('backup-point-failed', { error });
      if (this.#state === 'starting') await this.#backdate();
      this.#counters.failures++;
      this.#state = 'failing';
      this.#error = message;
    }
  }

  /** Resolves to whether this node takes the points. */
  async #campaign(): Promise<boolean> {
    const { source, log } = this.#environment;
    const role = await source.election?.campaign(() => ({ ...this.status(), keyId: this.#keyId }));
    if (role === undefined) return true;
    const term = 'term' in role ? role.term : undefined;
    if (term !== this.#term) {
      this.#term = term;
      this.#generation = this.#endReason = this.#storedBytes = this.#pauseMs = undefined;
      if (term !== undefined) log.info('backup-coordinator-elected');
    }
    if ('coordinator' in role) this.#standBy(role.coordinator, role.status);
    else if (this.#state === 'standby') {
      this.#state = 'starting';
      this.#error = undefined;
    }
    return term !== undefined;
  }

  /** Follows the coordinator's age, so that every node reports an overdue backup, and a failover does not hide one. */
  #standBy(coordinator: number, { state, ageMs = 0, error, url, keyId }: CoordinatorStatus): void {
    const coveredAtMs = this.#environment.clock.monotonic() - ageMs;
    // A coordinator that has not succeeded yet counts from its own start.
    this.#coveredAtMs = state === 'ok' ? coveredAtMs : Math.min(coveredAtMs, this.#coveredAtMs);
    this.#state = 'standby';
    this.#error = error && `node ${coordinator}: ${error}`;
    const isSame = url === this.#config.url && keyId === this.#keyId;
    const warning = `node ${coordinator} takes the points, and its backup.url or backup.key_file differs from this node's`;
    this.#standby = { coordinator, warning: isSame ? undefined : warning };
  }

  /** Counts the age from the last point, so that restarts cannot hide a target that has failed for long. */
  async #backdate(): Promise<void> {
    const { source, clock } = this.#environment;
    if (this.#sealedAtMs !== undefined) return;
    const timeMs = await lastPointTimeMs(source).catch(() => undefined);
    if (timeMs === undefined) return;
    this.#coveredAtMs = Math.min(this.#coveredAtMs, clock.monotonic() - (clock.now() - timeMs));
  }

  async #takeAndPrune(): Promise<void> {
    const generation = this.#generation ?? (await this.#openGeneration());
    try {
      await this.#take(generation);
    } catch (error) {
      // Expired points must go even if no new one fits.
      if (error instanceof TargetError && error.code === 'full') await this.#pruneIfDue(generation);
      throw error;
    }
    await this.#pruneIfDue(generation);
  }

  async #openGeneration(): Promise<Generation> {
    this.#repository ??= openRepository(this.#config, this.#stopping.signal, {
      localDirectories: this.#environment.localDirectories(),
      onSharedDisk: (directory) => {
        this.#sharedDiskWarning = `the backup target is on the same disk as ${directory}`;
        this.#environment.log.warn('backup-at-risk', { reason: this.#sharedDiskWarning });
      },
    });
    const context = {
      ...this.#environment,
      repository: this.#repository,
      onUploaded: (bytes: number) => {
        this.#counters.uploadedBytes += bytes;
        if (this.#storedBytes !== undefined) this.#storedBytes += bytes;
      },
    };
    const generation = await (this.#endReason
      ? Generation.start(context, this.#endReason)
      : Generation.open(context));
    if (this.#endReason) this.#warn(`a new backup generation was started, because ${this.#endReason}`);
    this.#generation = generation;
    this.#endReason = undefined;
    this.#sealedAtMs = undefined;
    this.#pruneAtMs = Number.NEGATIVE_INFINITY;
    return generation;
  }

  async #take(generation: Generation): Promise<void> {
    const { source, clock } = this.#environment;
    const { signal } = this.#stopping;
    await this.#publish(generation);
    for (let count = 1; ; count++) {
      const capturedAtMs = clock.monotonic();
      const capture = await source.capture(signal);
      this.#pauseMs = capture.pauseMs;
      try {
        const outcome = await generation.upload(capture, count >= TOLERANT_CAPTURE);
        if (outcome !== 'complete')
          throw new BackupError('busy', `${outcome} removes records faster than they are uploaded`);
        await capture.confirm?.(signal);
      } catch (error) {
        if (count < CAPTURES_MAX && isOvertaken(error)) continue;
        throw error;
      } finally {
        await capture.release?.();
      }
      await generation.seal(capture, this.#config.keepMs);
      this.#sealedAtMs = capturedAtMs;
      return this.#publish(generation);
    }
  }

  async #publish(generation: Generation): Promise<void> {
    const point = await generation.publish();
    this.#coveredAtMs = this.#sealedAtMs ?? this.#coveredAtMs;
    if (point !== undefined) this.#onPublished(point);
  }

  #onPublished({ name, manifest }: Point): void {
    this.#counters.points++;
    this.#environment.log.debug('backup-point-written', { point: pointId(name) });
    for (const { reason, offset, endOffset } of manifest.gaps)
      if (reason === 'deleted') this.#counters.missedOffsets += endOffset - offset;
    const [gap] = manifest.gaps;
    if (gap === undefined) return;
    const cause = gap.reason === 'deleted' ? 'deleted before their upload' : 'unreadable on the hub';
    const others = manifest.gaps.length > 1 ? `, and ${manifest.gaps.length - 1} more ranges` : '';
    this.#warn(
      `the backup lacks offsets ${gap.offset} to ${gap.endOffset - 1} of ${gap.topic}-${gap.partition} (${cause})${others}`,
    );
  }

  async #pruneIfDue(generation: Generation): Promise<void> {
    const { clock } = this.#environment;
    const { keepMs, intervalMs } = this.#config;
    if (clock.monotonic() < this.#pruneAtMs) return;
    this.#storedBytes = await generation.prune(keepMs);
    await pruneEarlierGenerations(this.#repository!, generation, this.#finishedGenerations);
    this.#pruneAtMs = clock.monotonic() + Math.min(keepMs / 10, 60 * intervalMs, HOUR_MS);
  }

  /** Logs at most one warning a minute. */
  #warn(text: string): void {
    const { clock, log } = this.#environment;
    const untilMs = clock.monotonic() + WARNING_MS;
    const last = this.#warning;
    if (last !== undefined && untilMs - last.untilMs < (text === last.text ? HOUR_MS : RETRY_MS_MAX)) return;
    this.#warning = { text, untilMs };
    log.warn('backup-at-risk', { reason: text });
  }
}

function isOvertaken(error: unknown): boolean {
  if (error instanceof BackupError) return error.code === 'busy';
  return error instanceof StorageError && (error.code === 'closed' || error.code === 'deleted');
}
