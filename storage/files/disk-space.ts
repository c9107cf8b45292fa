// Enforces the free space reserve. To avoid a system call, appends check an estimate: the last measurement minus the
// bytes appended since. It is refreshed every second under load, and whenever it has dropped halfway to the reserve.
//
// Below the reserve, appends are rejected. Internal logs may use nearly all of it, because consumers need them to
// connect and to record their progress. So may compaction, merging and compression, whose copies replace the
// originals. Appends resume somewhat above the reserve, so that the state does not flap.
import type { Clock, Logger, Timer } from '../base/environment.ts';
import { StorageError } from '../errors.ts';
import { DISK_CHECK_INTERVAL_MS, PREALLOCATION_FREE_BYTES_MIN, SCARCE_SPACE_BYTES } from '../limits.ts';
import type { FileSystem } from './file-system.ts';
import { SpaceTrend } from './space-trend.ts';

/** Internal logs leave this much free, or a quarter of the reserve if that is less. Deleting data needs metadata writes. */
const INTERNAL_RESERVE_BYTES_MAX = 4 * 1024 * 1024;

/** A shortage that returns within this time is the same one: writes have used up what compression freed. */
const SHORTAGE_PAUSE_MAX_MS = 10_000;

interface DiskSpaceOptions {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly clock: Clock;
  readonly log: Logger;
  /** Free space below which appends are rejected. 0 disables both the check and the measurements. */
  readonly reserveBytes: number;
  /** Appended bytes that may not have reached the file system. */
  unwrittenBytes(): number;
  /** Called after each measurement that finds space scarce. */
  onScarce?(): void;
}

/** Background work lacks the space for a copy. The message states the total, which compares with the disk's free space. */
export class NoSpaceForCopy extends StorageError {
  readonly copyBytes: number;

  constructor(work: string, copyBytes: number, keptBytes: number) {
    const kept = keptBytes > 0 ? `, including ${formatMib(keptBytes)} that must stay free` : '';
    super('disk-full', `${work} needs ${formatMib(copyBytes + keptBytes)} of free disk space${kept}`);
    this.copyBytes = copyBytes;
  }
}

/** Rounds up, so that freeing the stated amount is enough. */
const formatMib = (bytes: number): string => `${(Math.ceil((10 * bytes) / 2 ** 20) / 10).toFixed(1)} MiB`;

export class DiskSpace {
  readonly trend = new SpaceTrend();
  readonly #options: DiskSpaceOptions;
  readonly #reserveBytes: number;
  /** The free space that even internal logs leave. Rewrites leave twice as much. */
  readonly #floorBytes: number;
  /** A conservative estimate of the free disk space. Infinity if unknown. */
  #freeBytes = Number.POSITIVE_INFINITY;
  /** An estimate below this triggers a measurement. */
  #checkBelowBytes = Number.NEGATIVE_INFINITY;
  #appendedBytes = 0;
  /** The bytes of temporary copies. Those that are repaid count until the next measurement. */
  #borrowedBytes = 0;
  #repaidBytes = 0;
  #isLow = false;
  #lowSinceMs = 0;
  #lowUntilMs = Number.NEGATIVE_INFINITY;
  #hasRecentAppends = false;
  #isMeasuring = false;
  #hasMeasurementFailed = false;
  #timer: Timer | undefined;
  #closed = false;
  readonly #scarceListeners = new Set<() => void>();

  constructor(options: DiskSpaceOptions) {
    this.#options = options;
    this.#reserveBytes = options.reserveBytes;
    this.#floorBytes = Math.min(options.reserveBytes / 4, INTERNAL_RESERVE_BYTES_MAX);
  }

  /** Takes the first measurement. Must complete before the first append. */
  async open(): Promise<void> {
    if (this.#reserveBytes > 0) await this.#refreshEstimate();
  }

  get reserveBytes(): number {
    return this.#reserveBytes;
  }

  /** Whether free space is below the reserve. */
  get isLow(): boolean {
    return this.#isLow;
  }

  /** How long free space has been below the reserve, apart from short pauses, or 0. */
  get lowForMs(): number {
    return this.#isLow ? this.#options.clock.monotonic() - this.#lowSinceMs : 0;
  }

  /** Whether free space is near or below the reserve. */
  get isScarce(): boolean {
    return this.#isLow || this.#freeBytes - this.#reserveBytes < SCARCE_SPACE_BYTES;
  }

  /** The listener runs before that of the options, so that caches free their space first. */
  onScarce(listener: () => void): () => void {
    this.#scarceListeners.add(listener);
    return () => this.#scarceListeners.delete(listener);
  }

  /** The free space that a rewritten copy must leave. */
  get rewriteFloorBytes(): number {
    return 2 * this.#floorBytes;
  }

  /** The estimated space for a segment's rewritten copy. Infinity if it is not measured. */
  get rewriteSpaceBytes(): number {
    return this.#freeBytes - this.rewriteFloorBytes;
  }

  /** Whether a copy that did not fit now has ample space, so that its failure is no longer a problem. */
  hasOvercome(shortage: { readonly copyBytes: number } | undefined): boolean {
    if (shortage === undefined || this.isScarce) return false;
    return Number.isFinite(this.#freeBytes) && this.rewriteSpaceBytes >= shortage.copyBytes;
  }

  /** Whether there is enough free space to preallocate. False if it is not measured. */
  get canPreallocate(): boolean {
    if (this.#reserveBytes === 0 || this.#hasMeasurementFailed) return false;
    return this.#freeBytes - this.#reserveBytes >= PREALLOCATION_FREE_BYTES_MIN;
  }

  /** Returns the free bytes, or undefined if the query fails. */
  async measure(): Promise<number | undefined> {
    const { fileSystem, directory } = this.#options;
    try {
      return await fileSystem.freeBytes(directory);
    } catch {
      return undefined;
    }
  }

  /** @throws StorageError disk-full */
  checkAppend(isInternal: boolean): void {
    if (!this.#isLow) return;
    this.#markRecentAppend();
    if (isInternal && this.#freeBytes >= this.#floorBytes) return;
    throw new StorageError(
      'disk-full',
      `low disk space: ${Math.max(0, this.#freeBytes)} bytes free, with a reserve of ${this.#reserveBytes} bytes; free up space to resume writes`,
    );
  }

  /** Whether background work can write `bytes` without using the reserve. Never rejects. */
  async hasSpaceFor(bytes: number): Promise<boolean> {
    if (this.#reserveBytes === 0) return true;
    const freeBytes = await this.measure();
    return freeBytes === undefined || freeBytes - bytes >= this.#reserveBytes;
  }

  /** Whether a rewritten copy of `bytes` fits, which may use most of the reserve. Never rejects. */
  async hasSpaceToRewrite(bytes: number): Promise<boolean> {
    const freeBytes = await this.measure();
    return freeBytes === undefined || freeBytes - bytes >= this.rewriteFloorBytes;
  }

  recordAppend(bytes: number): void {
    if (this.#reserveBytes === 0) return;
    this.#appendedBytes += bytes;
    this.#freeBytes -= bytes;
    this.#markRecentAppend();
    if (this.#freeBytes >= this.#checkBelowBytes) return;
    if (this.#isBelowReserve) this.#markLow();
    if (!this.#isMeasuring) void this.#refreshEstimate(); // never rejects
  }

  /** Records a write to a temporary copy. Such copies can take half of the reserve without stopping appends. */
  borrow(bytes: number): void {
    this.#borrowedBytes += bytes;
    this.recordAppend(bytes);
  }

  /** Call once a copy has been discarded, or has replaced its originals. */
  repay(bytes: number): void {
    this.#repaidBytes += bytes;
    this.keepMeasuring();
  }

  /** Schedules a measurement as an append does. Call it regularly to notice a disk that fills while the store is idle. */
  keepMeasuring(): void {
    if (this.#reserveBytes > 0 && !this.#closed) this.#markRecentAppend();
  }

  /** Notices a shortage while no append causes measurements. With enough space, it starts no timer or maintenance. Never rejects. */
  async checkWhileIdle(): Promise<void> {
    if (this.#reserveBytes === 0 || !this.#isIdle) return;
    const freeBytes = (await this.measure()) ?? Infinity;
    if (freeBytes < this.#reserveBytes && this.#isIdle) await this.#refreshEstimate();
  }

  /** Lets internal logs use freed space before the next measurement. */
  recordFreed(bytes: number): void {
    this.#freeBytes += bytes;
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  get #isIdle(): boolean {
    return this.#timer === undefined && !this.#isMeasuring && !this.#closed;
  }

  get #isBelowReserve(): boolean {
    return this.#freeBytes + Math.min(this.#borrowedBytes, this.#reserveBytes / 2) < this.#reserveBytes;
  }

  #markRecentAppend(): void {
    this.#hasRecentAppends = true;
    if (this.#timer === undefined && !this.#isMeasuring) this.#startTimer();
  }

  #startTimer(): void {
    this.#timer = this.#options.clock.setTimer(DISK_CHECK_INTERVAL_MS, () => void this.#refreshEstimate());
  }

  /** Measures free space and, under load or while space is low, schedules the next measurement. Never rejects. */
  async #refreshEstimate(): Promise<void> {
    this.#isMeasuring = true;
    this.#hasRecentAppends = false;
    this.#timer?.cancel();
    this.#timer = undefined;
    const unwrittenBytes = this.#options.unwrittenBytes();
    const appendedBytes = this.#appendedBytes;
    const repaidBytes = this.#repaidBytes;
    this.#repaidBytes = 0;
    const measuredBytes = await this.measure();
    this.#borrowedBytes -= repaidBytes;
    this.#isMeasuring = false;
    if (this.#closed) return;
    const isMeasured = measuredBytes !== undefined;
    if (!isMeasured && !this.#hasMeasurementFailed) {
      const { log, directory } = this.#options;
      log.warn('disk-space-unknown', { directory });
    }
    this.#hasMeasurementFailed = !isMeasured;
    if (isMeasured) this.trend.add(this.#options.clock.monotonic(), measuredBytes);
    this.#updateEstimate(
      isMeasured ? measuredBytes - unwrittenBytes - (this.#appendedBytes - appendedBytes) : Infinity,
    );
    if (this.#isLow || this.#hasRecentAppends) this.#startTimer();
    if (!this.isScarce) return;
    for (const listener of this.#scarceListeners) listener();
    this.#options.onScarce?.();
  }

  #updateEstimate(freeBytes: number): void {
    const reserveBytes = this.#reserveBytes;
    this.#freeBytes = freeBytes;
    // Measure again halfway to the reserve, unless that step is so small (1/64 of it) that measurements would pile up.
    const halfHeadroomBytes = (freeBytes - reserveBytes) / 2;
    this.#checkBelowBytes =
      halfHeadroomBytes > reserveBytes / 64 ? reserveBytes + halfHeadroomBytes : reserveBytes;
    // Appends resume only at 1/16 above the reserve, so that the state does not flap.
    if (this.#isBelowReserve) this.#markLow();
    else if (this.#isLow && freeBytes >= reserveBytes + reserveBytes / 16) {
      this.#isLow = false;
      this.#lowUntilMs = this.#options.clock.monotonic();
      this.#options.log.info('disk-space-back', {
        directory: this.#options.directory,
        freeBytes,
        reserveBytes,
      });
    }
  }

  #markLow(): void {
    if (this.#isLow) return;
    this.#isLow = true;
    const { log, directory, clock } = this.#options;
    if (clock.monotonic() - this.#lowUntilMs > SHORTAGE_PAUSE_MAX_MS) this.#lowSinceMs = clock.monotonic();
    log.error('disk-space-short', {
      directory,
      freeBytes: this.#freeBytes,
      reserveBytes: this.#reserveBytes,
    });
  }
}
