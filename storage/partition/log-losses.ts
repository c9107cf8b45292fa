// Records the offsets whose records a log has lost for good, and keeps new records from using them again.

import { isDeepStrictEqual } from 'node:util';
import type { LogIdentity, OffsetRange } from '../base/log-types.ts';
import { ageMs } from '../base/wall-time.ts';
import { type Losses, type RecordedGap, SKIPPED_AT_MS } from '../files/manifest.ts';
import { GAP_REPORT_MS, RECORDED_GAPS_MAX, UNKNOWN_END_MARGIN } from '../limits.ts';
import type { RecoveredLog } from '../recovery/recovery.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';

interface LossyLog extends LogIdentity {
  readonly name: string;
  readonly logStartOffset: number;
  readonly logEndOffset: number;
  readonly flushedOffset: number;
  readonly isSoleCopy: boolean;
  readonly damagedSegments: readonly Segment[];
  onLossesChanged(): void;
}

const NO_LOSSES: Losses = {};

export class LogLosses {
  /** Replaced on every change. */
  stored = NO_LOSSES;
  /** The next record gets at least this offset. */
  usedEndOffset: number;
  /** Set once a segment has been found damaged. */
  mayHaveDamage = false;
  readonly #store: StoreContext;
  readonly #log: LossyLog;
  /** The bound in log-ends.json is raised when the log passes this offset. */
  #raiseAtOffset: number;

  constructor(store: StoreContext, log: LossyLog, recovered: RecoveredLog, isSoleCopy: boolean) {
    const { manifest, logStartOffset, logEndOffset, cutEndOffset = 0, damaged, incomplete } = recovered;
    this.#store = store;
    this.#log = log;
    this.#raiseAtOffset = logEndOffset;
    this.usedEndOffset =
      Math.max(logEndOffset, cutEndOffset, manifest?.usedEndOffset ?? 0) + (manifest?.unflushedMax ?? 0);
    // A truncation can have removed a gap.
    const gaps = (manifest?.gaps ?? []).filter(
      ({ endOffset }) => endOffset > logStartOffset && endOffset <= this.usedEndOffset,
    );
    if (cutEndOffset > logEndOffset)
      gaps.push(this.#newGap({ offset: logEndOffset, endOffset: cutEndOffset }));
    const damageEnds = isSoleCopy ? [damaged.at(-1)?.endOffset ?? 0, incomplete?.at(-1)?.endOffset ?? 0] : [];
    const lossOffset =
      this.usedEndOffset > logEndOffset ? logEndOffset : Math.max(manifest?.lossOffset ?? 0, ...damageEnds);
    this.stored = normalized(gaps, Math.min(lossOffset, logEndOffset));
  }

  get isEmpty(): boolean {
    return this.stored === NO_LOSSES;
  }

  /** The recorded gaps and the damage that readers skip. Ascending and disjoint. */
  get unreadable(): readonly OffsetRange[] | undefined {
    const { gaps } = this.stored;
    if (!this.mayHaveDamage || !this.#log.isSoleCopy) return gaps;
    const damaged = this.#log.damagedSegments.flatMap(({ damage }) => damage?.ranges ?? []);
    return joinGaps([...(gaps ?? []), ...damaged.map((range) => ({ ...range, atMs: SKIPPED_AT_MS }))]);
  }

  /** The gaps in which records were lost. */
  get lost(): readonly RecordedGap[] | undefined {
    return this.stored.gaps?.filter(({ atMs }) => atMs !== SKIPPED_AT_MS);
  }

  /** The gaps that are recent enough to be a problem. */
  get reported(): readonly RecordedGap[] {
    return (this.lost ?? []).filter(
      ({ endOffset, atMs }) =>
        endOffset > this.#log.logStartOffset && ageMs(this.#store.clock, atMs) < GAP_REPORT_MS,
    );
  }

  record(range: OffsetRange): void {
    this.merge({ gaps: [this.#newGap(range)], lossOffset: range.offset });
  }

  /** Keeps offsets that an empty batch covers out of lag and record counts. */
  recordSkip(range: OffsetRange): void {
    this.merge({ gaps: [{ ...range, atMs: SKIPPED_AT_MS }] });
  }

  /** Gives up the offsets from the log end to `endOffset`. The next append skips them. */
  loseTail(endOffset: number): void {
    if (endOffset <= Math.max(this.usedEndOffset, this.#log.logEndOffset)) return;
    this.usedEndOffset = endOffset;
    this.record({ offset: this.#log.logEndOffset, endOffset });
  }

  /** Adds the losses that another replica has recorded. */
  merge({ gaps = [], lossOffset = 0 }: Losses): void {
    const { stored } = this;
    const merged = normalized(
      [...(stored.gaps ?? []), ...gaps],
      Math.max(stored.lossOffset ?? 0, lossOffset),
    );
    if (isDeepStrictEqual(merged, stored)) return;
    this.stored = merged;
    this.#log.onLossesChanged();
  }

  onAcknowledged(offset: number): void {
    if (offset <= this.#raiseAtOffset) return;
    this.#raiseAtOffset = offset + UNKNOWN_END_MARGIN / 2;
    this.#store.logEnds?.set(this.#log, offset + UNKNOWN_END_MARGIN, this.#floor);
  }

  /** Call only before the first append, or after the last. */
  noteExactEnd(): void {
    const { logEnds } = this.#store;
    const endOffset = Math.max(this.#log.logEndOffset, this.usedEndOffset);
    // An older copy of a replica can be opened before it is known to be the only one.
    if (logEnds !== undefined && logEnds.get(this.#log).floor <= endOffset)
      logEnds.set(this.#log, endOffset, this.#floor);
  }

  /** A log with other replicas may be truncated, and gets a lost tail from them. */
  get #floor(): number {
    return this.#log.isSoleCopy ? this.#log.flushedOffset : 0;
  }

  #newGap({ offset, endOffset }: OffsetRange): RecordedGap {
    this.#store.log.error('log.records-lost', { log: this.#log.name, offset, endOffset });
    return { offset, endOffset, atMs: Math.floor(this.#store.clock.now()) };
  }
}

function joinGaps(gaps: readonly RecordedGap[]): RecordedGap[] {
  const joined: RecordedGap[] = [];
  for (const gap of gaps.toSorted((a, b) => a.offset - b.offset)) {
    const first = (joined.at(-1)?.endOffset ?? -1) >= gap.offset ? joined.pop()! : gap;
    joined.push({
      offset: first.offset,
      endOffset: Math.max(first.endOffset, gap.endOffset),
      atMs: Math.max(first.atMs, gap.atMs),
    });
  }
  return joined;
}

function normalized(gaps: readonly RecordedGap[], lossOffset: number): Losses {
  const joined = joinGaps(gaps);
  while (joined.length > RECORDED_GAPS_MAX) {
    const sizes = joined.slice(0, RECORDED_GAPS_MAX / 2).map(({ offset, endOffset }) => endOffset - offset);
    joined.splice(sizes.indexOf(Math.min(...sizes)), 1);
  }
  if (joined.length > 0) return { gaps: joined, lossOffset };
  return lossOffset > 0 ? { lossOffset } : NO_LOSSES;
}
