// Brings the catalog's copy of each log up to a captured position, by uploading the batches that it lacks.
//
// The copy of a compacted log keeps the records that the hub has removed since. That is harmless as long as it also has
// every later tombstone and transaction marker. If the hub may have purged one before its upload, the copy starts again.
// It also does after an erasure.
import { describeBatch, fitGap, type LogSlice } from '../../../storage/backup/index.ts';
import { assert } from '../../../storage/base/assert.ts';
import { BackupError } from '../format.ts';
import type { CapturedLog, LogName } from '../point-source.ts';
import { encodeBlock } from './blocks.ts';
import type { Catalog } from './catalog.ts';
import type { Gap, Run, StoredLog } from './documents.ts';
import type { Groups } from './groups.ts';
import { RUN_BYTES_MAX } from './split-runs.ts';

const BLOCK_BYTES = 512 * 1024;
/** A compacted log is uploaded again once its copy is twice its size plus this. */
const SUPERSEDED_BYTES_MIN = 256 * 1024;
/** A leader epoch that only the copy still has counts as this size, because its runs cost memory and restored files. */
const SUPERSEDED_EPOCH_BYTES = 32 * 1024;
const DAMAGED_RANGES_MAX = 16;
/** The end of an unavailable log is unknown, and consumers' positions can lie beyond its copy. A restore skips this far. */
const UNKNOWN_OFFSETS = 1_000_000_000;

/** `retention` and `compaction` have removed records that belong to the instant. */
export type UploadOutcome = 'complete' | 'retention' | 'compaction';

export class LogUploader {
  /** The uncompressed size of all runs. */
  logBytes = 0;
  readonly #catalog: Catalog;
  readonly #groups: Groups;
  readonly #signal: AbortSignal;
  #runIds = new Map<string, number[]>();
  /** The logs whose copy ends before the offset of their producer snapshot. */
  readonly #unfinished = new Set<string>();

  constructor(catalog: Catalog, groups: Groups, signal: AbortSignal) {
    this.#catalog = catalog;
    this.#groups = groups;
    this.#signal = signal;
    this.reloadRuns();
  }

  /** Call after runs have been joined or replaced. */
  reloadRuns(): void {
    this.#runIds = this.#catalog.runIdsByLog();
    this.logBytes = 0;
    for (const { byteSize } of this.#catalog.runs.entries.values()) this.logBytes += byteSize;
  }

  /** The offsets that neither the last point nor the uploaded state of these logs has. */
  *deletedRanges(logs: readonly CapturedLog[]): Generator<Gap> {
    const { logs: table, chain } = this.#catalog;
    for (const log of logs) {
      const id = logIdOf(log);
      const endOffset = table.get(id)!.startOffset;
      // A log that the last point lacks was created since.
      const heldOffset = table.getStored(id)?.endOffset ?? (chain.length > 0 ? 0 : endOffset);
      const startOffset = Math.max(log.startOffset, table.getStored(id)?.startOffset ?? 0);
      const offset = heldOffset < endOffset ? heldOffset : startOffset;
      if (offset < endOffset)
        yield { topic: log.topic, partition: log.partition, offset, endOffset, reason: 'deleted' };
    }
  }

  /** Returns whether there were any. */
  removeOthers(logs: readonly LogName[]): boolean {
    const ids = new Set(logs.map(logIdOf));
    const others = [...this.#catalog.logs.entries.keys()].filter((id) => !ids.has(id));
    for (const id of others) {
      this.discardRuns(id);
      this.#runIds.delete(id);
      this.#unfinished.delete(id);
      this.#catalog.logs.set(id, undefined);
      this.#catalog.producers.set(id, undefined);
    }
    return others.length > 0;
  }

  /** The next upload of the log starts again. */
  discardRuns(id: string): void {
    const stored = this.#catalog.logs.get(id)!;
    this.#restart(stored, stored.startOffset);
  }

  /** Keeps the copy of an unavailable log as it is. Returns whether the log was available before. */
  markStale(log: LogName): boolean {
    const id = logIdOf(log);
    if (this.#catalog.logs.get(id) === undefined) this.#restart({ ...log, leaderEpoch: 0 }, 0);
    if (this.#unfinished.has(id)) this.#catalog.producers.set(id, undefined);
    const { isStale, endOffset, usedEndOffset = endOffset } = this.#catalog.logs.get(id)!;
    if (!isStale) this.#update(id, { isStale: true, usedEndOffset: usedEndOffset + UNKNOWN_OFFSETS });
    return !isStale;
  }

  /** @param erasures the topic's `Erasures.versionOf` at the instant */
  async upload(log: CapturedLog, volume: string | undefined, erasures?: number): Promise<UploadOutcome> {
    const id = logIdOf(log);
    const stored = this.#catalog.logs.get(id);
    if (stored !== undefined && (erasures ?? 0) !== (stored.erasures ?? 0)) {
      this.#groups.condemn((this.#runIds.get(id) ?? []).map((runId) => this.#catalog.runs.get(runId)!.group));
      this.discardRuns(id);
    }
    const { endOffset, leaderEpoch, usedEndOffset, producers } = log;
    const previous = this.#catalog.logs.get(id);
    const continues = previous !== undefined && (await this.#canContinue(log, previous));
    const startOffset = continues ? await this.#startOffsetOf(log, previous) : log.startOffset;
    if (!continues) this.#restart(log, startOffset);
    this.#removeRunsBelow(id, startOffset);
    this.#update(id, { startOffset, leaderEpoch, usedEndOffset, volume, erasures, isStale: undefined });
    // The copy has a tail that the hub has lost, and keeps the producer snapshot that belongs to it.
    if (continues && previous.endOffset > endOffset) return 'complete';
    this.#unfinished.add(id);
    this.#catalog.producers.set(id, producers);
    let outcome: UploadOutcome = 'complete';
    while (this.#catalog.logs.get(id)!.endOffset < endOffset) {
      const step = await this.#uploadBlock(log);
      if (step === 'compaction') return step;
      if (step === 'retention') outcome = step;
    }
    this.#unfinished.delete(id);
    return outcome;
  }

  async #canContinue(log: CapturedLog, stored: StoredLog): Promise<boolean> {
    const { runs } = this.#catalog;
    const runIds = this.#runIds.get(logIdOf(log)) ?? [];
    const last = runs.get(runIds.at(-1) ?? -1);
    if (last === undefined || stored.endOffset <= log.startOffset) return false;
    if (runs.get(runIds[0]!)!.baseOffset > (await this.#startOffsetOf(log, stored))) return false;
    if (await this.#isRewritten(log, last)) return false;
    for (const [offset, endOffset] of stored.damaged ?? []) {
      if (endOffset <= log.startOffset) continue;
      const isRepaired = !(await this.#isLost(log, Math.max(offset, log.startOffset)));
      if (isRepaired) return false;
    }
    if (!log.compacts || log.hasDamage) return true;
    const storedBytes = runIds.reduce((bytes, runId) => bytes + runs.get(runId)!.byteSize, 0);
    const epochCount = new Set(runIds.map((runId) => runs.get(runId)!.leaderEpoch)).size;
    const epochBytes = Math.max(0, epochCount - log.epochs.length) * SUPERSEDED_EPOCH_BYTES;
    return storedBytes + epochBytes <= 2 * log.byteSize + SUPERSEDED_BYTES_MIN;
  }

  /** Whether the copy's last offset has, or will get, another record. If the hub has only lost it, the copy is the better one. */
  async #isRewritten(log: CapturedLog, { endOffset, leaderEpoch }: Run): Promise<boolean> {
    const hasEpoch = log.epochs.findLast(([, start]) => start < endOffset)?.[0] === leaderEpoch;
    return !(hasEpoch && endOffset <= log.endOffset) && !(await this.#isLost(log, endOffset - 1));
  }

  /** A log that has lost its directory has also forgotten its start. */
  async #startOffsetOf(log: CapturedLog, { startOffset }: StoredLog): Promise<number> {
    return startOffset > log.startOffset && (await this.#isLost(log, startOffset))
      ? startOffset
      : log.startOffset;
  }

  async #isLost(log: CapturedLog, offset: number): Promise<boolean> {
    return (
      isInLostRange(log, offset) ||
      (offset < log.endOffset && (await log.read(offset, this.#signal)).isDamaged)
    );
  }

  /** Reads slices of one segment until they fill a block, and stores it. */
  async #uploadBlock(log: CapturedLog): Promise<UploadOutcome> {
    const id = logIdOf(log);
    const stored = this.#catalog.logs.get(id)!;
    const lastRun = this.#catalog.runs.get(this.#runIds.get(id)?.at(-1) ?? -1);
    const hasRuns = lastRun !== undefined;
    const slices: LogSlice[] = [];
    for (let offset = stored.endOffset, bytes = 0; offset < log.endOffset && bytes < BLOCK_BYTES;) {
      this.#signal.throwIfAborted();
      let slice = await log.read(offset, this.#signal);
      if (slice.offset > offset) {
        this.#restart(log, slice.offset);
        return 'retention';
      }
      const isOvertaken = slice.compactedOffset > log.endOffset;
      if (slice.bytes.length === 0) {
        if (isOvertaken) return 'compaction';
        throw new BackupError(
          'busy',
          `partition ${log.topic}-${log.partition} has no batch at offset ${offset}`,
        );
      }
      if (hasRuns && (slice.isDamaged || isInLostRange(log, offset))) {
        // The gap can begin within the copy, and the hub may have lost the leader epoch together with the records.
        const epoch = Math.max(describeBatch(slice.bytes).leaderEpoch, lastRun.leaderEpoch);
        slice = { ...slice, bytes: fitGap(slice.bytes, offset, slice.nextOffset, epoch) };
      }
      const [first] = slices;
      const cleanedOffset = hasRuns ? (stored.cleanedOffset ?? 0) : cleanedOffsetOf(first ?? slice);
      const { baseOffset, leaderEpoch } = describeBatch(slice.bytes);
      const followsData = hasRuns || first !== undefined;
      if (followsData && (slice.purgedOffset > Math.max(offset, cleanedOffset) || baseOffset < offset)) {
        this.#restart(log, stored.startOffset);
        return 'complete';
      }
      // Compaction has given the offsets of an uploaded epoch to an earlier one, and a restore needs ascending epochs.
      if (hasRuns && leaderEpoch < lastRun.leaderEpoch) {
        this.#restart(log, stored.startOffset);
        return 'compaction';
      }
      const isBoundary = slice.startsSegment || slice.isDamaged || first?.isDamaged;
      if (first !== undefined && (isBoundary || leaderEpoch !== describeBatch(first.bytes).leaderEpoch))
        break;
      slices.push(slice);
      // The batches are still valid for a later instant.
      if (isOvertaken) return this.#store(id, slices).then(() => 'compaction');
      offset = slice.nextOffset;
      bytes += slice.bytes.length;
    }
    await this.#store(id, slices);
    return 'complete';
  }

  async #store(id: string, slices: readonly LogSlice[]): Promise<void> {
    const { runs, logs } = this.#catalog;
    const [first, last] = [slices[0]!, slices.at(-1)!];
    const content = slices.length === 1 ? first.bytes : Buffer.concat(slices.map(({ bytes }) => bytes));
    const { baseOffset, leaderEpoch } = describeBatch(content);
    assert(first.offset === logs.get(id)?.endOffset, 'a block begins where the copy of its log ends');
    const group = await this.#groups.prepare();
    const runIds = this.#runIds.get(id) ?? [];
    const open = runs.get(runIds.at(-1) ?? -1);
    const isSameSegment =
      open?.leaderEpoch === leaderEpoch && open.byteSize < RUN_BYTES_MAX && !first.startsSegment;
    const continues = isSameSegment && open.group === group;
    const runId = continues ? runIds.at(-1)! : this.#groups.nextId++;
    const run: Omit<Run, 'endOffset' | 'appendedAtMs'> = continues
      ? open
      : {
          log: id,
          group,
          baseOffset: Math.min(baseOffset, first.offset),
          leaderEpoch,
          byteSize: 0,
          storedBytes: 0,
          ...(isSameSegment && { isSplit: true }),
        };
    const block = await encodeBlock(runId, run.byteSize, content);
    this.#groups.add(block);
    runs.set(runId, {
      ...run,
      endOffset: last.nextOffset,
      byteSize: run.byteSize + content.length,
      storedBytes: run.storedBytes + block.length,
      appendedAtMs: Math.ceil(last.appendedAtMs),
    });
    this.logBytes += content.length;
    if (!continues) runIds.push(runId);
    this.#runIds.set(id, runIds);
    const { damaged = [], cleanedOffset } = logs.get(id)!;
    // A replica that has copied a compacted log knows only its purged offset.
    const isCompacted = cleanedOffset !== undefined || last.compactedOffset > 0 || last.purgedOffset > 0;
    // The copy is only as clean as the least compacted replica that has served a part of it.
    const cleanedBefore = cleanedOffset ?? (open === undefined ? Number.POSITIVE_INFINITY : 0);
    this.#update(id, {
      endOffset: last.nextOffset,
      ...(isCompacted && { cleanedOffset: Math.min(cleanedBefore, cleanedOffsetOf(first)) }),
      ...(first.isDamaged && { damaged: withRange(damaged, first.offset, first.nextOffset) }),
    });
  }

  #restart(log: LogName & { readonly leaderEpoch: number }, offset: number): void {
    const id = logIdOf(log);
    this.#unfinished.add(id);
    const { topic, topicId, partition, leaderEpoch } = log;
    this.#removeRunsBelow(id, Number.POSITIVE_INFINITY);
    const emptied = { startOffset: offset, endOffset: offset, cleanedOffset: undefined, damaged: undefined };
    this.#update(id, { topic, topicId, partition, leaderEpoch, ...emptied });
  }

  /** Omits undefined fields, so that an entry equals its stored form. */
  #update(id: string, fields: Partial<StoredLog>): void {
    const entries = Object.entries({ ...this.#catalog.logs.get(id), ...fields });
    this.#catalog.logs.set(
      id,
      Object.fromEntries(entries.filter(([, value]) => value !== undefined)) as StoredLog,
    );
  }

  #removeRunsBelow(id: string, offset: number): void {
    const runIds = this.#runIds.get(id) ?? [];
    const count = runIds.findIndex((runId) => this.#catalog.runs.get(runId)!.endOffset > offset);
    for (const runId of runIds.splice(0, count < 0 ? runIds.length : count)) {
      this.logBytes -= this.#catalog.runs.get(runId)!.byteSize;
      this.#catalog.runs.set(runId, undefined);
      this.#groups.onRunRemoved();
    }
  }
}

export function logIdOf({ topicId, partition }: { topicId: string; partition: number }): string {
  return `${topicId}/${partition}`;
}

function isInLostRange({ lostRanges = [] }: CapturedLog, offset: number): boolean {
  return lostRanges.some((range) => range.offset <= offset && offset < range.endOffset);
}

/** Tombstones are purged only where the records that they delete are gone. */
function cleanedOffsetOf({ cleanedOffset, purgedOffset }: LogSlice): number {
  return Math.max(cleanedOffset, purgedOffset);
}

/** Beyond the limit, the last range grows to cover the new one. */
function withRange(ranges: [number, number][], offset: number, endOffset: number): [number, number][] {
  if (ranges.length < DAMAGED_RANGES_MAX) return [...ranges, [offset, endOffset]];
  return ranges.with(-1, [ranges.at(-1)![0], endOffset]);
}
