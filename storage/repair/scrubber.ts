// Verifies the flushed data of all open logs periodically and at a limited rate. It only reports damage to the log, whose
// owner repairs it if there is another replica.

import { basename } from 'node:path';
import type { Timer } from '../base/environment.ts';
import type { OffsetRange } from '../base/log-types.ts';
import { SCRUB_CHECK_INTERVAL_MS, SCRUB_SAVE_INTERVAL_MS } from '../limits.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import { Throttle } from '../throttle.ts';
import { outlastsRetention } from './damage-expiry.ts';
import { readScrubState, type ScrubPosition, type ScrubState, writeScrubState } from './scrub-state.ts';
import { verifySegment } from './verification.ts';

export interface ScrubOptions {
  /** Time between the starts of two passes. 0 disables scrubbing. */
  readonly scrubIntervalMs: number;
  readonly scrubBytesPerSecond: number;
}

/** The offsets span all damage in the segment, or the whole segment until it has been verified. */
export interface DamagedSegment extends OffsetRange {
  readonly topic: string;
  readonly partition: number;
  readonly file: string;
}

interface Gap extends OffsetRange {
  readonly topic: string;
  readonly partition: number;
}

interface UnreadableGap extends Gap {
  /** Set if no file has any bytes for these offsets. */
  readonly isMissing?: true;
  /** Set if the hub will give these offsets up, because retention would never delete them. */
  readonly outlastsRetention?: true;
}

export interface ScrubStatus {
  readonly state: 'off' | 'idle' | 'running';
  /** The share of the bytes that the current pass has verified, from 0 to 1. */
  readonly progress: number | undefined;
  readonly completedAtMs: number | undefined;
  /** Includes those that readers have found. */
  readonly damaged: readonly DamagedSegment[];
  /** The damaged offsets that readers skip, because no other replica can repair them. */
  readonly gaps: readonly UnreadableGap[];
  /** The offsets whose records were recently lost for good. */
  readonly lost: readonly Gap[];
}

export class Scrubber {
  readonly #store: StoreContext;
  readonly #directory: string;
  readonly #intervalMs: number;
  readonly #logs: () => readonly PartitionLog[];
  readonly #throttle: Throttle;
  /** Logs whose entries in `#state.damaged` have been verified since they were opened. */
  readonly #rechecked = new WeakSet<PartitionLog>();
  #state: ScrubState = { startedAtMs: undefined, completedAtMs: undefined, position: undefined, damaged: [] };
  #savedState = '';
  #savedAtMs = 0;
  #timer: Timer | undefined;
  #work: Promise<void> | undefined;
  #isStopped = false;

  constructor(
    store: StoreContext,
    directory: string,
    options: ScrubOptions,
    logs: () => readonly PartitionLog[],
  ) {
    this.#store = store;
    this.#directory = directory;
    this.#intervalMs = options.scrubIntervalMs;
    this.#logs = logs;
    this.#throttle = new Throttle(store.clock, options.scrubBytesPerSecond);
    if (this.#intervalMs > 0) this.#run(() => this.#load());
  }

  get status(): ScrubStatus {
    const { position, completedAtMs } = this.#state;
    const logs = this.#logs();
    const damaged = logs.flatMap((log) => log.damagedSegments.map((segment) => describe(log, segment)));
    const state = this.#intervalMs === 0 ? 'off' : position === undefined ? 'idle' : 'running';
    return {
      state,
      progress: position && progressAt(position, logs),
      completedAtMs,
      damaged,
      gaps: logs.flatMap(gapsOf),
      lost: logs.flatMap(({ topic, partition, losses }) =>
        losses.reported.map(({ offset, endOffset }) => ({ topic, partition, offset, endOffset })),
      ),
    };
  }

  /** Saves the progress. Never rejects. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#work;
  }

  #run(work: () => Promise<void>): void {
    const { clock, log } = this.#store;
    this.#work = work()
      .catch((error: unknown) => log.warn('scrub.failed', { error }))
      .then(() => {
        if (this.#isStopped) return;
        const delayMs = Math.min(this.#intervalMs, SCRUB_CHECK_INTERVAL_MS);
        this.#timer = clock.setTimer(delayMs, () => this.#run(() => this.#check()));
      });
  }

  async #load(): Promise<void> {
    this.#state = await readScrubState(this.#store.fileSystem, this.#directory);
    this.#savedState = JSON.stringify(this.#state);
  }

  async #check(): Promise<void> {
    const state = this.#state;
    await this.#recheckDamage();
    const nowMs = Math.floor(this.#store.clock.now());
    // The clock may have been set back.
    const isDue = state.startedAtMs === undefined || Math.abs(nowMs - state.startedAtMs) >= this.#intervalMs;
    if (state.position === undefined && isDue) {
      state.startedAtMs = nowMs;
      state.position = { log: '', offset: 0 };
    }
    if (state.position !== undefined) await this.#continuePass(state.position);
    await this.#save();
  }

  async #recheckDamage(): Promise<void> {
    for (const log of this.#logs()) {
      if (this.#rechecked.has(log)) continue;
      const offsets = this.#state.damaged.flatMap((entry) => (entry.log === keyOf(log) ? entry.offset : []));
      for (const segment of log.segments)
        if (offsets.includes(segment.baseOffset)) await this.#verify(log, segment);
      if (this.#isStopped) return;
      this.#rechecked.add(log);
    }
  }

  async #continuePass(start: ScrubPosition): Promise<void> {
    const { clock, log: logger } = this.#store;
    const state = this.#state;
    const keys = new Map(this.#logs().map((log) => [keyOf(log), log]));
    for (const key of [...keys.keys()].sort()) {
      let log = keys.get(key);
      // Records that arrive meanwhile are left to the next pass, which could otherwise never end.
      for (const segment of log?.segments ?? []) {
        if (isPassed(start, key, segment)) continue;
        if (!log?.isOpen) log = this.#logs().find((other) => keyOf(other) === key);
        const current = log?.segments.find(({ baseOffset }) => baseOffset === segment.baseOffset);
        if (log !== undefined && current !== undefined) await this.#verify(log, current);
        if (this.#isStopped) return;
        state.position = { log: key, offset: segment.endOffset };
        if (clock.monotonic() - this.#savedAtMs >= SCRUB_SAVE_INTERVAL_MS) await this.#save();
      }
    }
    state.position = undefined;
    state.completedAtMs = Math.floor(clock.now());
    state.damaged = state.damaged.filter(({ log }) => keys.has(log));
    const tookMs = state.completedAtMs - (state.startedAtMs ?? state.completedAtMs);
    logger.info('scrub.done', { tookMs, damagedSegments: this.status.damaged.length });
  }

  async #verify(log: PartitionLog, segment: Segment): Promise<void> {
    try {
      await verifySegment(this.#store, log, segment, this.#throttle, () => this.#isStopped);
    } catch (error) {
      this.#store.log.warn('scrub.failed', { path: segment.path, error });
    }
  }

  /** A full disk does not stop the pass. */
  async #save(): Promise<void> {
    const { fileSystem, clock, log: logger } = this.#store;
    const state = this.#state;
    const logs = this.#logs().filter((log) => this.#rechecked.has(log));
    const keys = new Set(logs.map(keyOf));
    state.damaged = [
      ...state.damaged.filter(({ log }) => !keys.has(log)),
      ...logs.flatMap((log) =>
        log.damagedSegments.map(({ baseOffset }) => ({ log: keyOf(log), offset: baseOffset })),
      ),
    ];
    const text = JSON.stringify(state);
    this.#savedAtMs = clock.monotonic();
    if (text === this.#savedState) return;
    try {
      await writeScrubState(fileSystem, this.#directory, state);
      this.#savedState = text;
    } catch (error) {
      logger.warn('scrub.failed', { error });
    }
  }
}

function keyOf({ topicId, partition }: PartitionLog): string {
  return `${topicId}/${partition}`;
}

function isPassed(position: ScrubPosition, key: string, segment: Segment): boolean {
  return key < position.log || (key === position.log && segment.endOffset <= position.offset);
}

function progressAt(position: ScrubPosition, logs: readonly PartitionLog[]): number {
  let [passedBytes, totalBytes] = [0, 0];
  for (const log of logs) {
    const key = keyOf(log);
    totalBytes += log.byteSize;
    for (const segment of log.segments) if (isPassed(position, key, segment)) passedBytes += segment.byteSize;
  }
  return totalBytes === 0 ? 0 : passedBytes / totalBytes;
}

function gapsOf({
  topic,
  partition,
  isSoleCopy,
  config,
  damagedSegments,
  logStartOffset,
}: PartitionLog): UnreadableGap[] {
  if (!isSoleCopy) return [];
  return damagedSegments
    .flatMap(({ damage }) => damage?.ranges ?? [])
    .filter(({ endOffset }) => endOffset > logStartOffset)
    .map(({ offset, endOffset, position, endPosition }) => ({
      topic,
      partition,
      offset: Math.max(offset, logStartOffset),
      endOffset,
      ...(outlastsRetention(config) && { outlastsRetention: true }),
      ...(position === endPosition && { isMissing: true }),
    }));
}

function describe({ topic, partition }: PartitionLog, segment: Segment): DamagedSegment {
  const ranges = segment.damage?.ranges;
  const offset = ranges?.[0]?.offset ?? segment.baseOffset;
  const endOffset = ranges?.at(-1)?.endOffset ?? segment.endOffset;
  return { topic, partition, file: basename(segment.path), offset, endOffset };
}
