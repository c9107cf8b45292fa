// Enforces the free space reserve. To avoid a system call, appends check an estimate: the last measurement minus the
// bytes appended since. It is refreshed every second under load, and whenever it has dropped halfway to the reserve.
//
// Below the reserve, appends are rejected. Internal logs may use nearly all of it, because consumers need them to
// connect and to record their progress. Appends resume somewhat above the reserve, so that the state does not flap.
import type { Clock, Logger, Timer } from '../base/environment.ts';
import { StorageError } from '../errors.ts';
import { DISK_CHECK_INTERVAL_MS, PREALLOCATION_FREE_BYTES_MIN } from '../limits.ts';
import type { FileSystem } from './file-system.ts';

/** Internal logs leave this much free, or a quarter of the reserve if that is less. Deleting data needs metadata writes. */
const INTERNAL_RESERVE_BYTES_MAX = 4 * 1024 * 1024;

interface DiskSpaceOptions {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly clock: Clock;
  readonly log: Logger;
  /** 0 disables the reserve and its measurements. */
  readonly reserveBytes: number;
  /** Appended bytes that may not have reached the file system. */
  unwrittenBytes(): number;
}

export class DiskSpace {
  readonly #options: DiskSpaceOptions;
  readonly #reserveBytes: number;
  /** A conservative estimate. Infinity if unknown. */
  #freeBytes = Number.POSITIVE_INFINITY;
  /** An estimate below this triggers a measurement. */
  #checkBelowBytes = Number.NEGATIVE_INFINITY;
  #appendedBytes = 0;
  #isLow = false;
  #isInUse = false;
  #measuring = false;
  #isUnknown = false;
  #timer: Timer | undefined;
  #closed = false;

  constructor(options: DiskSpaceOptions) {
    this.#options = options;
    this.#reserveBytes = options.reserveBytes;
  }

  /** Must complete before the first append. */
  async open(): Promise<void> {
    if (this.#reserveBytes > 0) await this.#measure();
  }

  /** Whether free space is below the reserve. */
  get isLow(): boolean {
    return this.#isLow;
  }

  /** Whether there is enough free space to preallocate. False if it is not measured. */
  get canPreallocate(): boolean {
    if (this.#reserveBytes === 0 || this.#isUnknown) return false;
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
    this.#markInUse();
    if (isInternal && this.#freeBytes >= Math.min(this.#reserveBytes / 4, INTERNAL_RESERVE_BYTES_MAX)) return;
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

  appended(bytes: number): void {
    if (this.#reserveBytes === 0) return;
    this.#appendedBytes += bytes;
    this.#freeBytes -= bytes;
    this.#markInUse();
    if (this.#freeBytes >= this.#checkBelowBytes) return;
    if (this.#freeBytes < this.#reserveBytes) this.#markLow();
    if (!this.#measuring) void this.#measure(); // never rejects
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  #markInUse(): void {
    this.#isInUse = true;
    if (this.#timer === undefined && !this.#measuring) this.#startTimer();
  }

  #startTimer(): void {
    this.#timer = this.#options.clock.setTimer(DISK_CHECK_INTERVAL_MS, () => void this.#measure());
  }

  /** Never rejects. */
  async #measure(): Promise<void> {
    this.#measuring = true;
    this.#isInUse = false;
    this.#timer?.cancel();
    this.#timer = undefined;
    const unwrittenBytes = this.#options.unwrittenBytes();
    const appendedBytes = this.#appendedBytes;
    const measured = await this.measure();
    this.#measuring = false;
    if (this.#closed) return;
    const isKnown = measured !== undefined;
    if (!isKnown && !this.#isUnknown) {
      const { log, directory } = this.#options;
      log.warn('disk-space-unknown', { directory });
    }
    this.#isUnknown = !isKnown;
    this.#updateEstimate(
      isKnown ? measured - unwrittenBytes - (this.#appendedBytes - appendedBytes) : Infinity,
    );
    if (this.#isLow || this.#isInUse) this.#startTimer();
  }

  #updateEstimate(freeBytes: number): void {
    const reserveBytes = this.#reserveBytes;
    this.#freeBytes = freeBytes;
    const halfWay = (freeBytes - reserveBytes) / 2;
    this.#checkBelowBytes = halfWay > reserveBytes / 64 ? reserveBytes + halfWay : reserveBytes;
    if (freeBytes < reserveBytes) this.#markLow();
    else if (this.#isLow && freeBytes >= reserveBytes + reserveBytes / 16) {
      this.#isLow = false;
      this.#options.log.info('disk-space-back', { freeBytes, reserveBytes });
    }
  }

  #markLow(): void {
    if (this.#isLow) return;
    this.#isLow = true;
    const { log } = this.#options;
    log.error('disk-space-short', { freeBytes: this.#freeBytes, reserveBytes: this.#reserveBytes });
  }
}
