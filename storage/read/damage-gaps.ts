// Lets readers pass damage that no other replica can repair. A damaged range reads as an empty batch, like one that
// compaction has emptied. The file is never changed, so restoring it brings the records back.

import { basename, dirname } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { RecordRange } from '../base/log-types.ts';
import { errorCodeOf, StorageError } from '../errors.ts';
import { MANIFEST_FILE } from '../files/file-names.ts';
import { emptyBatch } from '../format/empty-batch.ts';
import { READ_ERROR_CONFIRM_MS } from '../limits.ts';
import { UnexpectedEofError } from '../segments/batch-scan.ts';
import { epochAt } from '../segments/leader-epochs.ts';
import type { DamageListener, Segment, SegmentRange } from '../segments/segment.ts';
import { SegmentCheck } from '../segments/segment-check.ts';
import type { StoreContext } from '../store-context.ts';

interface DamagedLog extends DamageListener {
  flushSegments(): Promise<void>;
  probeDevice(): Promise<boolean>;
}

/** The result of a scan that met read errors. */
interface Suspicion {
  readonly atMs: number;
  /** Undefined if the whole device seemed to fail. */
  readonly ranges: readonly SegmentRange[] | undefined;
}

export class DamageGaps {
  readonly #store: StoreContext;
  readonly #log: DamagedLog;
  /** The scans in progress, which all readers of a segment share. */
  #scans: Map<Segment, Promise<boolean>> | undefined;
  #suspicions: WeakMap<Segment, Suspicion> | undefined;

  constructor(store: StoreContext, log: DamagedLog) {
    this.#store = store;
    this.#log = log;
  }

  get arePassable(): boolean {
    return this.#log.isSoleCopy;
  }

  /** Returns the error that it has reported. */
  report(segment: Segment, message: string): StorageError {
    const error = new StorageError('corrupt', message);
    this.#log.reportDamage(segment, error);
    return error;
  }

  /**
   * Scans the segment after a failed read and records its damaged ranges. Returns whether the read should be repeated.
   * @throws StorageError format; file system errors
   */
  async locate(segment: Segment, error: unknown): Promise<boolean> {
    const code = errorCodeOf(error);
    if (code === 'ENOENT') return this.#locateMissing(segment);
    if (code !== 'corrupt' && code !== 'EIO' && !(error instanceof UnexpectedEofError)) return false;
    return this.#sharedScan(segment);
  }

  /** Finds the offsets of damage that has just been reported, unless the reporter knows them. */
  async locateReported(segment: Segment): Promise<void> {
    await Promise.resolve();
    if (segment.damage?.ranges !== undefined) return;
    await this.#sharedScan(segment).catch((error: unknown) => {
      if (!segment.isRemoved) throw error;
    });
  }

  #sharedScan(segment: Segment): Promise<boolean> {
    this.#scans ??= new Map();
    const scans = this.#scans;
    let scan = scans.get(segment);
    if (scan === undefined) {
      scan = this.#scan(segment).finally(() => scans.delete(segment));
      scans.set(segment, scan);
    }
    return scan;
  }

  async #scan(segment: Segment): Promise<boolean> {
    const { clock, fileSystem, scans } = this.#store;
    const suspicion = this.#suspicions?.get(segment);
    if (suspicion !== undefined && clock.monotonic() - suspicion.atMs < READ_ERROR_CONFIRM_MS) return false;
    this.#suspicions?.delete(segment);
    // The next append rolls a damaged segment, so this makes its file final.
    if (segment.flushedBytes < segment.byteSize) await this.#log.flushSegments();
    const { path } = segment;
    const check = new SegmentCheck(fileSystem, segment);
    await scans.run(async () => {
      for await (const _ of check.run());
    });
    const { ranges, part } = check;
    if (ranges.length === 0) return false;
    if (check.hasReadErrors && !(await this.#isBadSector(segment, check, suspicion))) return false;
    await check.requireKnownSize();
    if (segment.isRemoved || segment.path !== path) return false;
    this.report(segment, `${path} has unreadable batches`);
    if (part.isPartial) return false;
    segment.damage = { ranges };
    return true;
  }

  /**
   * A device that is briefly gone looks like a bad sector, because the page cache still serves part of the file. So read
   * errors count only if two scans find the same ranges, and the device completes a durable write after each.
   */
  async #isBadSector(
    segment: Segment,
    check: SegmentCheck,
    earlier: Suspicion | undefined,
  ): Promise<boolean> {
    const isDeviceWorking = check.hasIntactBatches && (await this.#log.probeDevice());
    const ranges = isDeviceWorking ? check.ranges : undefined;
    if (ranges !== undefined && isDeepStrictEqual(ranges, earlier?.ranges)) return true;
    this.#suspicions ??= new WeakMap();
    this.#suspicions.set(segment, { atMs: this.#store.clock.monotonic(), ranges });
    return false;
  }

  /** The file is lost only if its directory is still there: a volume may be unmounted, or taken over by another node. */
  async #locateMissing(segment: Segment): Promise<boolean> {
    const { fileSystem, volume } = this.#store;
    const { path, baseOffset: offset, endOffset, byteSize } = segment;
    if (volume !== undefined || !path.endsWith('.log') || segment.flushedBytes < byteSize) return false;
    // One listing shows both files, so a volume that has just come back cannot seem to lack only the segment.
    const names = await fileSystem.readdir(dirname(path));
    if (names.includes(basename(path))) return true;
    if (!names.includes(MANIFEST_FILE) || segment.isRemoved) return false;
    this.report(segment, `${path} is missing`);
    segment.damage = { ranges: [{ offset, endOffset, position: 0, endPosition: byteSize }] };
    return true;
  }
}

/** Returns an empty batch that ends where the damage does, if `offset` is known to be damaged. */
export function gapAt(segment: Segment, offset: number, upToOffset: number): RecordRange | undefined {
  const first = Math.max(offset, segment.baseOffset);
  const range = segment.damage?.ranges?.find(
    (damaged) => damaged.offset <= first && first < damaged.endOffset,
  );
  if (range === undefined) return undefined;
  const nextOffset = Math.min(range.endOffset, upToOffset);
  const bytes = emptyBatch(nextOffset - 1, epochAt(segment, nextOffset - 1).leaderEpoch);
  return { bytes, start: 0, end: bytes.length, nextOffset };
}

/** The bytes from `position` up to the next known damage. A longer read could fail on a bad sector. */
export function intactBytesAt({ damage }: Segment, position: number): number {
  const next = damage?.ranges?.find((range) => range.position > position);
  return next === undefined ? Number.POSITIVE_INFINITY : next.position - position;
}

/** The position from which a scan for `offset` meets no damage that is known to precede it. */
export function intactPositionBefore({ damage }: Segment, offset: number): number {
  return damage?.ranges?.findLast(({ endOffset }) => endOffset <= offset)?.endPosition ?? 0;
}
