// Takes a restore point at every interval, and prunes old ones. It shares its connection to the target with the ledger.

import { levelOf } from '../../storage/base/assert.ts';
import { CoalescedWork } from '../../storage/base/coalesced-work.ts';
import type { MemoryBudget } from '../../storage/base/memory-budget.ts';
import {
  type Clock,
  type Logger,
  type MetaStore,
  type Random,
  StorageError,
  type Timer,
} from '../../storage/index.ts';
import type { BackupConfig } from '../config/backup.ts';
import { BackupError } from './format.ts';
import { LedgerWriter } from './ledger/writer.ts';
import { openRepository } from './open-repository.ts';
import { withOutputNames } from './outputs.ts';
import type { CoordinatorStatus, PointOutcome, PointSource } from './point-source.ts';
import { describeGap } from './points/documents.ts';
import { Encryption } from './points/encryption.ts';
import {
  Generation,
  type GenerationContext,
  GenerationEnded,
  lastPointTimeMs,
  type NewPoint,
} from './points/generation.ts';
import { pointId } from './points/object-names.ts';
import type { Repository } from './points/repository.ts';
import type { BackupCounters, BackupStatus, TakerStatus } from './status.ts';
import { TargetWatch } from './target-watch.ts';
import { Upkeep } from './upkeep.ts';
import { Warnings } from './warnings.ts';

const OVERDUE_GRACE_MS = 5 * 60_000;
const RETRY_MS_MAX = 60_000;
/** An election fails briefly while a node starts or stops. Repeating it does not contact the target. */
const ELECTION_RETRY_MS = 5000;
/** Captures per attempt, if retention, compaction or a topic's deletion keeps overtaking the upload. */
const CAPTURES_MAX = 5;
/** From this capture on, a point is written without the records that retention deletes during its upload. */
const TOLERANT_CAPTURE = 3;
const VERSIONS_WARNING =
  'the bucket keeps pruned objects as old versions; set backup.old_versions to "delete", or to "keep" if a lifecycle rule expires them';

export interface TakerEnvironment {
  readonly source: PointSource;
  readonly metaStore: MetaStore;
  readonly clusterId: string;
  readonly nodeId: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly memory?: MemoryBudget | undefined;
  /** The data directory and the pool's volumes. */
  localDirectories(): readonly string[];
  outputNames(): readonly string[];
}

/** Shared by all callers that wait for the next attempt. */
class PointRequest {
  resolve!: (outcome: PointOutcome | Promise<PointOutcome>) => void;
  readonly outcome = new Promise<PointOutcome>((resolve) => {
    this.resolve = resolve;
  });
}

export class PointTaker {
  readonly warnings: Warnings;
  readonly ledger: LedgerWriter;
  readonly #environment: TakerEnvironment;
  #config: BackupConfig;
  readonly #keyId: string | undefined;
  readonly #counters: BackupCounters;
  readonly #stopping = new AbortController();
  readonly #attempts = new CoalescedWork(() => this.#attemptAndSchedule());
  readonly #watch: TargetWatch;
  #request: PointRequest | undefined;
  #repository: Repository | undefined;
  #generation: Generation | undefined;
  #upkeep: Upkeep | undefined;
  /** The settings with which the target was opened. */
  #connectedWith: BackupConfig | undefined;
  /** Why the next generation must be a new one. */
  #endReason: string | undefined;
  #timer: Timer;
  #state: BackupStatus['state'] = 'starting';
  #error: string | undefined;
  /** This and the next are monotonic times. */
  #coveredAtMs: number;
  #sealedAtMs: number | undefined;
  #pauseMs: number | undefined;
  /** In a cluster, the outcome of the last election. */
  #term: number | undefined;
  #hasElectionFailed = false;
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
    this.warnings = new Warnings(environment.clock, environment.log);
    this.#watch = new TargetWatch(environment.clock, () => void this.takeNow());
    this.ledger = new LedgerWriter({
      ...environment,
      signal: this.#stopping.signal,
      repository: () => this.#repository ?? this.#open(),
      onOutcome: (warning) =>
        warning === undefined
          ? this.warnings.clear('ledger')
          : this.warnings.raise('ledger', warning, Number.POSITIVE_INFINITY),
    });
    this.#coveredAtMs = environment.clock.monotonic();
    this.#timer = environment.clock.setTimer(0, () => void this.takeNow());
  }

  /** Never rejects. */
  takeNow(): Promise<void> {
    return this.#attempts.run();
  }

  /** Has the coordinator take a point of the present state, which thinning spares. Never rejects. */
  keepPoint(): Promise<PointOutcome> {
    this.#request ??= new PointRequest();
    const { outcome } = this.#request;
    void this.takeNow();
    return outcome;
  }

  /** Applies settings for the same objects and key from the next attempt on, and keeps the progress of an upload. */
  reconfigure(config: BackupConfig): void {
    this.#config = config;
    this.warnings.clear('versions');
    void this.takeNow();
  }

  status(): TakerStatus {
    const { url, intervalMs, keepMs, keyFile } = this.#config;
    const state = this.#watch.error === undefined ? this.#state : 'failing';
    const settings = { state, url, isEncrypted: keyFile !== undefined, intervalMs, keepMs };
    const nowMs = this.#environment.clock.monotonic();
    const ageMs = Math.round(nowMs - this.#coveredAtMs);
    const head = this.#generation?.head;
    return {
      ...settings,
      generation: this.#generation?.id,
      lastPoint: head && {
        id: pointId(head.name),
        timeMs: head.name.timeMs,
        logBytes: head.manifest.logBytes,
      },
      oldestPointTimeMs: head && this.#upkeep?.oldest?.timeMs,
      ageMs,
      isOverdue: ageMs > 3 * intervalMs + OVERDUE_GRACE_MS,
      error: this.#watch.error ?? this.#error,
      warning: this.warnings.text,
      storedBytes: this.#generation?.stored?.bytes,
      pauseMs: this.#pauseMs,
      ...(this.#state === 'standby' && {
        coordinator: this.#standby?.coordinator,
        warning: this.warnings.textOf('ledger') ?? this.#standby?.warning,
      }),
    };
  }

  async close(): Promise<void> {
    this.#stopping.abort();
    this.#timer.cancel();
    await Promise.all([this.takeNow(), this.ledger.close()]);
    this.#watch.stop();
    this.#environment.source.election?.resign();
    await this.#repository?.target.close();
  }

  async #attemptAndSchedule(): Promise<void> {
    const { clock } = this.#environment;
    const request = this.#request;
    this.#request = undefined;
    this.#timer.cancel();
    const startedAtMs = clock.monotonic();
    if (!this.#stopping.signal.aborted) await this.#attempt(request);
    request?.resolve({ error: this.#error ?? 'continuous backup has stopped' });
    if (this.#stopping.signal.aborted) return;
    const { intervalMs } = this.#config;
    const isWriting = this.#state === 'ok' || this.#state === 'incomplete';
    const retryMs = this.#hasElectionFailed ? ELECTION_RETRY_MS : RETRY_MS_MAX;
    const periodMs = isWriting ? intervalMs : Math.min(intervalMs, retryMs);
    const delayMs = Math.max(periodMs / 10, startedAtMs + periodMs - clock.monotonic());
    this.#timer = clock.setTimer(delayMs, () => void this.takeNow());
  }

  async #attempt(request: PointRequest | undefined): Promise<void> {
    const { log, source } = this.#environment;
    this.#hasElectionFailed = false;
    try {
      // A node on standby needs new settings too, for its ledger.
      if (this.#repository !== undefined) await this.#connect();
      if (!(await this.#campaign()))
        return request?.resolve(source.election!.requestPoint(this.#standby!.coordinator));
      await this.#takeAndPrune(request).catch((error: unknown) => {
        if (!(error instanceof GenerationEnded)) throw error;
        this.#generation = undefined;
        this.#watch.stop();
        this.#endReason = error.message;
        return this.#takeAndPrune(request);
      });
      this.#onSuccess();
    } catch (error) {
      if (this.#stopping.signal.aborted) return;
      const message = error instanceof Error ? error.message : String(error);
      if (message !== this.#error) log[levelOf(error)]('backup-point-failed', { error: loggable(error) });
      if (this.#state === 'starting') await this.#backdate();
      this.#counters.failures++;
      this.#state = 'failing';
      this.#error = message;
    }
  }

  #onSuccess(): PointOutcome {
    const { log } = this.#environment;
    const { name, manifest } = this.#generation!.head!;
    const [gap, ...others] = manifest.gaps.filter(({ isOpenEnded }) => isOpenEnded);
    const error =
      gap &&
      `the newest restore point is ${describeGap(gap)}${others.length > 0 ? `; so are those of ${others.length} more partitions` : ''}`;
    if (error !== undefined && error !== this.#error) log.warn('backup-at-risk', { reason: error });
    if (error === undefined && this.#error !== undefined) log.info('backup-resumed');
    this.#state = error === undefined ? 'ok' : 'incomplete';
    this.#error = error;
    return { id: pointId(name), timeMs: name.timeMs, isComplete: error === undefined };
  }

  /** Resolves to whether this node takes the points. */
  async #campaign(): Promise<boolean> {
    const { source, log } = this.#environment;
    const role = await source.election
      ?.campaign({
        status: () => ({ ...this.status(), keyId: this.#keyId }),
        keepPoint: () => this.keepPoint(),
      })
      .catch((error: unknown) => {
        this.#hasElectionFailed = true;
        throw error;
      });
    if (role === undefined) return true;
    const term = 'term' in role ? role.term : undefined;
    if (term !== this.#term) {
      this.#term = term;
      this.#generation = this.#endReason = this.#pauseMs = undefined;
      this.#watch.stop();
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
    this.#coveredAtMs =
      state === 'ok' || state === 'incomplete' ? coveredAtMs : Math.min(coveredAtMs, this.#coveredAtMs);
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

  async #takeAndPrune(request: PointRequest | undefined): Promise<void> {
    const repository = await this.#connect();
    const generation = this.#generation ?? (await this.#openGeneration(repository));
    const isPointWanted = () => this.#request !== undefined;
    try {
      // An idle hub does not contact the target for a point.
      if (request !== undefined || this.status().state === 'failing') {
        await generation.confirmHead();
        this.#watchHead(generation);
      }
      await this.#take(generation);
      await generation.check();
      if (request === undefined) await this.#upkeep!.check(this.#config, isPointWanted);
      if (generation.isDamaged) await this.#take(generation);
    } catch (error) {
      // Expired points must go even if no new one fits, and servers report a full bucket in many ways.
      if (!(error instanceof GenerationEnded) && !this.#stopping.signal.aborted)
        await this.#checkAndPruneIfDue(isPointWanted).catch((other: unknown) => {
          if (other instanceof GenerationEnded) throw other;
        });
      throw error;
    }
    if (request !== undefined) generation.keepHead();
    request?.resolve(this.#onSuccess());
    await this.#pruneIfDue();
  }

  #watchHead({ head }: Generation): void {
    const repository = this.#repository!;
    if (head !== undefined)
      this.#watch.watch(() =>
        repository.target.get(head.name.key, { offset: 0, length: 1 }, repository.signal),
      );
  }

  async #connect(): Promise<Repository> {
    if (this.#repository !== undefined && this.#connectedWith === this.#config) return this.#repository;
    const replaced = this.#repository?.target;
    const repository = this.#open();
    await replaced?.close();
    return repository;
  }

  #open(): Repository {
    const config = this.#config;
    const opened = openRepository(config, this.#stopping.signal, {
      localDirectories: this.#environment.localDirectories(),
      onSharedDisk: (directory) =>
        this.warnings.raise(
          'shared-disk',
          `the backup target is on the same disk as ${directory}`,
          Number.POSITIVE_INFINITY,
        ),
      onVersionKept: () => {
        if (config.oldVersions === undefined) this.warnings.raise('versions', VERSIONS_WARNING);
      },
    });
    this.#repository ??= opened;
    this.#repository.target = opened.target;
    this.#connectedWith = config;
    return this.#repository;
  }

  async #openGeneration(repository: Repository): Promise<Generation> {
    const context: GenerationContext = {
      ...this.#environment,
      repository,
      onUploaded: (bytes) => {
        this.#counters.uploadedBytes += bytes;
      },
      onChecked: (bytes) => {
        this.#counters.checkedBytes += bytes;
      },
      onReplaced: ({ key }) => {
        this.#counters.repairedObjects++;
        this.warnings.raise(
          'damage',
          `object ${key} was damaged in the target; its content was uploaded again, but earlier points still need it`,
        );
      },
    };
    const generation = await (this.#endReason
      ? Generation.start(context, this.#endReason)
      : Generation.open(context));
    if (this.#endReason)
      this.warnings.raise('generation', `a new backup generation was started, because ${this.#endReason}`);
    this.#generation = generation;
    this.#endReason = undefined;
    this.#sealedAtMs = undefined;
    this.#upkeep = new Upkeep(generation, repository, this.#environment.clock);
    this.#watchHead(generation);
    return generation;
  }

  async #take(generation: Generation): Promise<void> {
    await this.#publish(generation);
    for (let count = 1; ; count++) {
      try {
        await this.#captureAndSeal(generation, count >= TOLERANT_CAPTURE);
        break;
      } catch (error) {
        if (count >= CAPTURES_MAX || !isOvertaken(error)) throw error;
      }
    }
    await this.#publish(generation);
  }

  async #captureAndSeal(generation: Generation, toleratesRetention: boolean): Promise<void> {
    const { source, clock, outputNames } = this.#environment;
    const capturedAtMs = clock.monotonic();
    const capture = await source.capture(this.#stopping.signal);
    this.#pauseMs = capture.pauseMs;
    const hub = withOutputNames(capture.hub, outputNames());
    const outcome = await generation
      .upload({ ...capture, hub }, toleratesRetention)
      .finally(() => capture.release?.());
    if (outcome !== 'complete')
      throw new BackupError('busy', `${outcome} removes records faster than they are uploaded`);
    await generation.seal(capture, this.#config.keepMs, await this.ledger.store());
    this.#sealedAtMs = capturedAtMs;
  }

  async #publish(generation: Generation): Promise<void> {
    const point = await generation.publish();
    this.#coveredAtMs = this.#sealedAtMs ?? this.#coveredAtMs;
    if (point === undefined) return;
    this.#watchHead(generation);
    this.#onPublished(point);
  }

  #onPublished({ name, gaps: missing }: NewPoint): void {
    this.#counters.points++;
    this.#environment.log.debug('backup-point-written', { point: pointId(name) });
    for (const { reason, offset, endOffset } of missing)
      if (reason === 'deleted') this.#counters.missedOffsets += endOffset - offset;
    const gaps = missing.filter(({ isOpenEnded }) => !isOpenEnded);
    const [gap] = gaps;
    if (gap === undefined) return;
    const cause = gap.reason === 'deleted' ? 'deleted before their upload' : 'unreadable on the hub';
    const others = gaps.length > 1 ? `, and ${gaps.length - 1} more ranges` : '';
    this.warnings.raise(
      'gap',
      `the backup lacks offsets ${gap.offset} to ${gap.endOffset - 1} of ${gap.topic}-${gap.partition} (${cause})${others}`,
    );
  }

  /** While uploads fail, pruning leaves only the newest point in the end, so the search for damage must go on. */
  async #checkAndPruneIfDue(isPointWanted: () => boolean): Promise<void> {
    if (this.#upkeep?.isPruningDue(this.#config)) await this.#upkeep.check(this.#config, isPointWanted);
    await this.#pruneIfDue();
  }

  async #pruneIfDue(): Promise<void> {
    if (!this.#upkeep?.isPruningDue(this.#config)) return;
    const refusal = await this.#upkeep.prune(this.#config, this.#counters.uploadedBytes);
    if (refusal === undefined) return this.warnings.clear('pruning');
    this.#counters.failures++;
    this.warnings.raise(
      'pruning',
      `old restore points cannot be deleted: ${refusal.message}`,
      Number.POSITIVE_INFINITY,
    );
  }
}

/** A stack trace suggests a defect, but a point also fails whenever too much of a cluster has stopped. */
function loggable(error: unknown): unknown {
  const isExpected = error instanceof BackupError || error instanceof StorageError;
  return isExpected ? { code: error.code, message: error.message } : error;
}

function isOvertaken(error: unknown): boolean {
  if (error instanceof BackupError) return error.code === 'busy';
  return error instanceof StorageError && (error.code === 'closed' || error.code === 'deleted');
}
