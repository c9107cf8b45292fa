// Lets readers pass damage that no other replica can repair. A damaged range reads as batches without records
// (gap-batches.ts). The file is never changed, so restoring it brings the records back.

import { basename, dirname } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { OffsetRange, RecordRange } from '../base/log-types.ts';
import { errorCodeOf, StorageError } from '../errors.ts';
import { MANIFEST_FILE } from '../files/file-names.ts';
import { MARKER_BATCH_BYTES } from '../format/control-record.ts';
import { BATCH_FRAME_BYTES, batchByteLengthAt, viewOf } from '../format/frame.ts';
import type { AbortedTransactions } from '../indexes/aborted-transactions.ts';
import { findGapTransactions, type TransactionalLog } from '../indexes/gap-transactions.ts';
import { READ_ERROR_CONFIRM_MS } from '../limits.ts';
import { UnexpectedEofError } from '../segments/batch-scan.ts';
import type { DamageListener, Segment, SegmentRange } from '../segments/segment.ts';
import { SegmentCheck } from '../segments/segment-check.ts';
import type { StoreContext } from '../store-context.ts';
import { type GapMarker, gapBatches, gapMarkers } from './gap-batches.ts';

interface DamagedLog extends DamageListener, TransactionalLog {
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
  readonly #aborted: AbortedTransactions;
  #markers: WeakMap<SegmentRange, Promise<readonly GapMarker[]>> | undefined;
  /** The scans in progress, which all readers of a segment share. */
  #scans: Map<Segment, Promise<boolean>> | undefined;
  #suspicions: WeakMap<Segment, Suspicion> | undefined;

  constructor(store: StoreContext, log: DamagedLog, aborted: AbortedTransactions) {
    this.#aborted = aborted;
    this.#store = store;
    this.#log = log;
  }

  get arePassable(): boolean {
    return this.#log.isSoleCopy;
  }

  /** Returns the batches that stand for the rest of a gap. Undefined unless `offset` is in one that readers may pass. */
  read(segment: Segment, offset: number, upToOffset: number): Promise<RecordRange> | undefined {
    const first = Math.max(offset, segment.baseOffset);
    const gap = this.arePassable ? damageAt(segment, first) : undefined;
    if (gap === undefined) return undefined;
    this.#markers ??= new WeakMap();
    const finding = this.#markers.getOrInsertComputed(gap, () => this.#findMarkers(segment, gap, false));
    finding.catch(() => this.#markers?.delete(gap));
    return finding.then((markers) => {
      const nextOffset = Math.min(gap.endOffset, upToOffset);
      const bytes = gapBatches(segment, { offset: first, endOffset: nextOffset }, markers);
      return { bytes, start: 0, end: bytes.length, nextOffset };
    });
  }

  /** The batches with which a repair replaces offsets that no replica has. */
  async replacementFor(segment: Segment, gap: OffsetRange, isStateInDoubt: boolean): Promise<Buffer> {
    const mayHaveEnded = isStateInDoubt && (await this.#mayHoldMarker(segment, gap.offset));
    return gapBatches(segment, gap, await this.#findMarkers(segment, gap, mayHaveEnded));
  }

  /** The end of the damage at `offset`. Undefined if there is none, or if a passing read error may be its cause. */
  async confirmedEnd(segment: Segment, offset: number): Promise<number | undefined> {
    if (!segment.damage?.isConfirmed || !damageAt(segment, offset)) await this.#sharedScan(segment);
    return segment.damage?.isConfirmed && damageAt(segment, offset)?.endOffset;
  }

  /** Corrects a producer state that was replayed without the damage in these segments. Call it before any append. */
  async endTransactions(segments: readonly Segment[]): Promise<void> {
    for (const segment of segments) {
      await this.locateReported(segment);
      for (const gap of segment.damage?.ranges ?? []) {
        if (!(await this.#mayHoldMarker(segment, gap.offset))) continue;
        const found = await findGapTransactions(this.#store.fileSystem, this.#log, gap, true);
        for (const { producerId, nextOffset } of found?.ended ?? [])
          this.#log.producers?.endLostTransaction(producerId, gap.offset, nextOffset);
      }
    }
  }

  /** False if the damage at `offset` is a single batch of another size. */
  async #mayHoldMarker(segment: Segment, offset: number): Promise<boolean> {
    const { position = 0, endPosition = 0 } = damageAt(segment, offset) ?? {};
    const byteLength = endPosition - position;
    if (byteLength === MARKER_BATCH_BYTES || byteLength < BATCH_FRAME_BYTES) return true;
    const header = Buffer.alloc(BATCH_FRAME_BYTES);
    await this.#store.segmentFiles
      .read(segment, (file) => file.read(header, 0, header.length, position))
      .catch(() => header.fill(0));
    return batchByteLengthAt(viewOf(header), 0) !== byteLength;
  }

  async #findMarkers(segment: Segment, gap: OffsetRange, isStateInDoubt: boolean): Promise<GapMarker[]> {
    const found = await findGapTransactions(this.#store.fileSystem, this.#log, gap, isStateInDoubt);
    if (found === undefined) return [];
    // This span selects the transactions that began before the gap and had not ended.
    const span = { first: gap.offset, last: gap.offset - 1 };
    while (!segment.isRemoved) {
      const aborted = await this.#aborted.find(segment, span).catch((error: unknown) => {
        // A replica indexes no segment that awaits a repair.
        if (errorCodeOf(error) !== 'corrupt') throw error;
        return 'unknown' as const;
      });
      if (aborted === 'unknown')
        for (const { producerId, firstOffset } of found.ended)
          this.#store.log.warn('log.transaction-hidden', { log: this.#log.name, producerId, firstOffset });
      if (aborted !== 'segment-removed') return gapMarkers(gap, found, aborted ?? []);
    }
    throw new StorageError('closed', `${segment.path} was removed`);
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
    if (code === 'ENOENT') return this.locateMissing(segment);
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
    return scans.getOrInsertComputed(segment, () => this.#scan(segment).finally(() => scans.delete(segment)));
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
    segment.damage = { ranges, isConfirmed: true };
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
  async locateMissing(segment: Segment): Promise<boolean> {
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

function damageAt({ damage }: Segment, offset: number): SegmentRange | undefined {
  return damage?.ranges?.find((range) => range.offset <= offset && offset < range.endOffset);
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
