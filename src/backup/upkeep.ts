// Decides when a generation is checked, listed and pruned. Downloads from a bucket are kept below the uploads.
import type { Clock } from '../../storage/index.ts';
import type { BackupConfig } from '../config/backup.ts';
import type { Generation } from './points/generation.ts';
import type { PointName } from './points/object-names.ts';
import { pruneEarlierGenerations } from './points/pruning.ts';
import type { Repository } from './points/repository.ts';
import { TargetError } from './targets/index.ts';

const HOUR_MS = 3_600_000;
const CHECK_BYTES_PER_DAY = 1024 * 1024 * 1024;
/** Ten times the size of an entry in an S3 listing. */
const UPLOADED_BYTES_PER_LISTED_OBJECT = 3000;

export class Upkeep {
  readonly #generation: Generation;
  readonly #repository: Repository;
  readonly #clock: Clock;
  readonly #finishedGenerations = new Set<string>();
  /** Monotonic times. */
  #prunedAtMs = Number.NEGATIVE_INFINITY;
  #listedAtMs = Number.NEGATIVE_INFINITY;
  #uploadedBytesAtListing = 0;
  /** The oldest point of each earlier generation. */
  #earlier: readonly PointName[] = [];

  constructor(generation: Generation, repository: Repository, clock: Clock) {
    this.#generation = generation;
    this.#repository = repository;
    this.#clock = clock;
  }

  /** Includes the hub's earlier generations. Undefined before the first listing. */
  get oldest(): PointName | undefined {
    const own = this.#generation.oldest;
    return own && this.#earlier.reduce((a, b) => (b.timeMs < a.timeMs ? b : a), own);
  }

  /** Takes at most half an interval, and ends early once `isPointWanted`. */
  check(config: BackupConfig, isPointWanted: () => boolean): Promise<void> {
    const { checkBytesPerDay, keepMs, intervalMs } = config;
    const endMs = this.#clock.monotonic() + intervalMs / 2;
    return this.#generation.scan({
      bytesPerDay: checkBytesPerDay ?? CHECK_BYTES_PER_DAY,
      followsUploads: checkBytesPerDay === undefined && isMetered(config),
      // A day, with the default settings.
      passMs: Math.min(keepMs / 7, 1440 * intervalMs),
      shouldYield: () => isPointWanted() || this.#clock.monotonic() > endMs,
    });
  }

  /** While the newest point is damaged, older ones may be the only intact ones. */
  isPruningDue({ keepMs, intervalMs }: BackupConfig): boolean {
    const periodMs = Math.min(keepMs / 10, 60 * intervalMs, HOUR_MS);
    return !this.#generation.isDamaged && this.#clock.monotonic() - this.#prunedAtMs >= periodMs;
  }

  /**
   * Resolves to the error of a deletion, if one fails.
   * @param uploadedBytes a running total
   * @throws GenerationEnded, or TargetError if the target cannot be listed
   */
  async prune(config: BackupConfig, uploadedBytes: number): Promise<TargetError | undefined> {
    const generation = this.#generation;
    const nowMs = this.#clock.monotonic();
    const listsAll =
      !isMetered(config) ||
      nowMs - this.#listedAtMs > config.keepMs ||
      uploadedBytes - this.#uploadedBytesAtListing >=
        UPLOADED_BYTES_PER_LISTED_OBJECT * (generation.stored?.objects ?? 0) ||
      (await this.#hasLostOldest());
    if (listsAll) {
      await generation.list();
      this.#listedAtMs = nowMs;
      this.#uploadedBytesAtListing = uploadedBytes;
    } else await generation.confirmHead();
    if (generation.hasUncheckedReports) return undefined;
    this.#prunedAtMs = nowMs;
    try {
      await generation.prune(config.keepMs).finally(async () => {
        if (listsAll)
          this.#earlier = await pruneEarlierGenerations(
            this.#repository,
            generation,
            this.#finishedGenerations,
          );
      });
      return undefined;
    } catch (error) {
      if (error instanceof TargetError) return error;
      throw error;
    }
  }

  /** As after `backups delete`. A listing can be days away. */
  async #hasLostOldest(): Promise<boolean> {
    const { oldest } = this;
    if (oldest === undefined) return false;
    const { target, signal } = this.#repository;
    return target.get(oldest.key, { offset: 0, length: 1 }, signal).then(
      () => false,
      (error: unknown) => error instanceof TargetError && error.code === 'missing',
    );
  }
}

function isMetered({ url }: BackupConfig): boolean {
  return /^s3:/i.test(url);
}
