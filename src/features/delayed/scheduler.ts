// Waits for messages to become due, and routes each to its target partition or drops it. rounds.ts appends them.

import type { AppendRejected, DelayRefusal, DelayResolution, Timer } from '../../../protocols/port/index.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import { compareIds, DueIndex, type Entry } from './due-index.ts';
import { CorrectedTimes, correctedDueMs } from './due-times.ts';
import { FairIndex } from './fair-index.ts';
import { ROUND_BYTES_MAX, ROUND_COUNT_MAX } from './lane.ts';
import { CACHE_BYTES_MAX, type LoadedMessage } from './message-reader.ts';
import type { MessageId } from './records.ts';
import { Rounds, type Routed } from './rounds.ts';
import { type Term, tombstoneOf } from './term.ts';

/** The cursor runs this far ahead of each round, so that it soon reaches the messages behind another owner's burst. */
const CURSOR_STEP_COUNT = 25_000;
/** Timers do not follow the wall clock, so none is longer than this. */
const TICK_MS = 500;
const RETRY_MS = 1000;
/** How long all messages wait for the creation of a topic, which keeps those of that topic in order. */
const CREATION_WAIT_MS = 250;
/** A prefetch starts when an uncached message is due within the first time, and covers the second. */
const PREFETCH_LEAD_MS = 1500;
const PREFETCH_WINDOW_MS = 4000;
const PREFETCH_COUNT_MAX = 20_000;
const UNLIMITED = Number.POSITIVE_INFINITY;
const CREATING: DelayRefusal = { refused: 'unavailable', message: 'A target topic is being created.' };

export class Scheduler {
  readonly term: Term;
  readonly #rounds: Rounds;
  /** The last entry that was taken from the index. */
  #cursor: MessageId | undefined;
  /** Entries at or before the cursor that must be routed, or routed again. */
  #behind = new FairIndex();
  /** Entries that could not be routed. They move to `#behind` at `#retryAtMs`. */
  readonly #parked = new DueIndex();
  /** The target topics of parked messages. Later messages are parked too, so that they cannot overtake. */
  readonly #parkedTopics = new Set<string>();
  /** The entries from `#futureFromMs` on, until their corrected times are known. They may be due before all others. */
  readonly #unexamined = new DueIndex();
  /** Entries from this due time on may have been accepted by a clock that was ahead. They do not wait for the cursor. */
  #futureFromMs = UNLIMITED;
  readonly #stopListening: (() => void) | undefined;
  #retryAtMs = 0;
  #routingError: string | undefined;
  #timer: Timer | undefined;
  #wakeAtMs = UNLIMITED;
  #isRouting = false;
  #isPrefetching = false;
  #isDraining = false;

  constructor(term: Term) {
    this.term = term;
    term.pending.onAdded = (entry) => this.#schedule(entry);
    term.pending.onRemoved = (entry) => {
      term.reader.forget(entry.offset);
      term.times.delete(entry);
    };
    this.#rounds = new Rounds(term, {
      onMoved: (entry) => this.#schedule(entry),
      onStarted: () => {
        if (this.#behind.size > 0) this.#wakeBy(0);
      },
    });
    this.#stopListening = term.services.hub.clock.guard?.onChange(() => this.#restart());
    this.#restart();
  }

  /** Why some due messages cannot be appended now. */
  get error(): string | undefined {
    return this.#rounds.error ?? (this.#parked.size > 0 ? this.#routingError : undefined);
  }

  get nextDueMs(): number | undefined {
    const { pending, times } = this.term;
    const { first } = pending.index;
    const [next] = pending.index.range(this.#cursor, UNLIMITED, 1, UNLIMITED);
    return first && Math.ceil(Math.min(times.dueMsOf(first), times.dueMsOf(next ?? first), times.nextDueMs));
  }

  /** Deletes messages that are available. If that fails, they stay scheduled. */
  async remove(messages: readonly LoadedMessage[]): Promise<AppendRejected | undefined> {
    const entries = messages.map(({ entry }) => entry);
    this.term.hold(entries);
    const rejection = await this.term.write(messages.map(tombstoneOf));
    for (const entry of this.term.release(entries))
      if (this.#isBehind(entry)) this.#park(entry, rejection?.message ?? 'The message was not deleted.');
    return rejection;
  }

  /** Lets the lanes finish their rounds, so that the next leader has no intent to settle. */
  async drain(): Promise<void> {
    this.#isDraining = true;
    this.#timer?.cancel();
    await this.#rounds.drain();
  }

  stop(): void {
    this.term.isStopped = true;
    this.#stopListening?.();
    this.#timer?.cancel();
  }

  get #isActive(): boolean {
    return !this.term.isStopped && !this.#isDraining;
  }

  /** Examines all entries again, at the start and after the clock has been corrected. */
  #restart(): void {
    this.#cursor = undefined;
    this.#behind = new FairIndex();
    this.term.times = new CorrectedTimes();
    this.#futureFromMs = this.term.services.hub.clock.guard?.futureFromMs ?? UNLIMITED;
    const before = { dueMs: this.#futureFromMs - 1, sequence: UNLIMITED, instance: 0 };
    if (this.#futureFromMs !== UNLIMITED)
      for (const entry of this.term.pending.index.range(before, UNLIMITED, UNLIMITED, UNLIMITED))
        this.#unexamined.add(entry);
    this.#wakeAtMs = UNLIMITED;
    this.#wakeBy(0);
  }

  #isBehind(entry: Entry): boolean {
    if (entry.dueMs >= this.#futureFromMs || this.term.times.has(entry)) return true;
    return this.#cursor !== undefined && compareIds(entry, this.#cursor) <= 0;
  }

  #enqueue(entry: Entry): void {
    this.#behind.add(entry, this.term.times.dueMsOf(entry));
  }

  #schedule(entry: Entry): void {
    if (this.#isBehind(entry)) this.#enqueue(entry);
    this.#wakeBy(entry.dueMs);
  }

  #park(entry: Entry, reason: string): void {
    const { hub, statistics } = this.term.services;
    if (this.#parked.size === 0) {
      this.#retryAtMs = hub.clock.monotonic() + RETRY_MS;
      if (this.#isActive) statistics.onFailure(reason, this.#routingError);
      this.#routingError = reason;
    }
    this.#parked.add(entry);
    this.#wakeBy(UNLIMITED);
  }

  #wakeBy(dueMs: number): void {
    const { clock } = this.term.services.hub;
    const nowMs = clock.now();
    const atMs = Math.min(Math.max(dueMs, nowMs), nowMs + TICK_MS);
    if (this.#isRouting || !this.#isActive || atMs >= this.#wakeAtMs) return;
    this.#timer?.cancel();
    this.#wakeAtMs = atMs;
    this.#timer = clock.setTimer(atMs - nowMs, () => void this.#routeDue());
  }

  async #routeDue(): Promise<void> {
    this.#wakeAtMs = UNLIMITED;
    this.#isRouting = true;
    await this.#rounds.appended;
    if (!this.#isActive) return;
    const isExamining = this.#unexamined.size > 0;
    const entries = isExamining ? this.#unexamined.take(ROUND_COUNT_MAX, ROUND_BYTES_MAX) : this.#takeDue();
    try {
      if (entries.length > 0) await this.#route(entries, isExamining);
    } catch (error) {
      for (const entry of entries) this.#park(entry, (error as Error).message);
    }
    this.#isRouting = false;
    const [next] = this.term.pending.index.range(this.#cursor, UNLIMITED, 1, UNLIMITED);
    const nextDueMs = Math.min(next?.dueMs ?? UNLIMITED, this.term.times.nextDueMs);
    if (this.#behind.hasOwner(this.#rounds.accepts) || this.#unexamined.size > 0) this.#wakeBy(0);
    else if (nextDueMs !== UNLIMITED || this.#parked.size > 0) this.#wakeBy(nextDueMs);
    if (next !== undefined) void this.#prefetch();
  }

  #takeDue(): Entry[] {
    const { clock } = this.term.services.hub;
    const nowMs = clock.now();
    // The clock was set back, so entries behind the cursor may not be due.
    if (this.#cursor !== undefined && this.#cursor.dueMs > nowMs) {
      this.#restart();
      return [];
    }
    if (clock.monotonic() >= this.#retryAtMs) {
      for (const entry of this.#parked.take(UNLIMITED, UNLIMITED)) this.#enqueue(entry);
      this.#parkedTopics.clear();
    }
    // Both sources advance to the same time, so that neither overtakes the other.
    const { pending, times } = this.term;
    const horizonMs = times.horizonMs(nowMs, CURSOR_STEP_COUNT);
    const due = pending.index.range(this.#cursor, horizonMs, CURSOR_STEP_COUNT, UNLIMITED);
    this.#cursor = due.at(-1) ?? this.#cursor;
    for (const entry of due) if (!times.has(entry)) this.#enqueue(entry);
    const reachedMs = due[CURSOR_STEP_COUNT - 1]?.dueMs ?? horizonMs;
    for (const entry of times.takeDue(reachedMs, CURSOR_STEP_COUNT)) this.#enqueue(entry);
    return this.#behind.take(ROUND_COUNT_MAX, ROUND_BYTES_MAX, this.#rounds.accepts);
  }

  async #route(entries: readonly Entry[], isExamining: boolean): Promise<void> {
    const { term } = this;
    const { times } = term;
    const candidates = await term.reader.load(entries, { caches: true });
    // After a jump of the clock, all entries are taken again.
    if (times !== term.times) return;
    const messages = this.#selectDue(candidates, isExamining);
    let resolutions = messages.map((loaded) => term.resolve(loaded));
    if (resolutions.some((resolution) => resolution instanceof Promise))
      resolutions = await this.#afterCreations(messages, resolutions);
    if (!this.#isActive) return;
    const drops = new Map<LoadedMessage, DelayRefusal>();
    const routed: Routed[] = [];
    for (const [index, loaded] of messages.entries()) {
      const resolution = resolutions[index]!;
      const target = resolution instanceof Promise ? CREATING : resolution;
      if (!term.isAvailable(loaded.entry)) continue;
      const { topic } = loaded.message;
      if (this.#parkedTopics.has(topic)) this.#parked.add(loaded.entry);
      else if (target.refused === undefined) routed.push([loaded.entry, target.partition]);
      else if (target.refused === 'unavailable') {
        this.#park(loaded.entry, target.message);
        this.#parkedTopics.add(topic);
      } else drops.set(loaded, target);
    }
    this.#rounds.add(routed);
    if (drops.size > 0) void this.#drop(drops);
  }

  /** Returns the messages that may leave now, and schedules the others by their corrected times. */
  #selectDue(candidates: readonly LoadedMessage[], isExamining: boolean): LoadedMessage[] {
    const { pending, times, services } = this.term;
    const { clock } = services.hub;
    const due: LoadedMessage[] = [];
    let isInOrder = true;
    for (const loaded of candidates) {
      const { entry, message } = loaded;
      const sortedMs = times.dueMsOf(entry);
      const dueMs = times.has(entry) ? sortedMs : correctedDueMs(message, clock);
      const isDue = dueMs <= clock.now();
      if (isDue && dueMs === sortedMs && !isExamining) due.push(loaded);
      else if (pending.index.get(entry) !== undefined) {
        times.add(entry, dueMs);
        isInOrder &&= !isDue;
      }
    }
    // A message that has moved may now precede some of the others, but none that is due before every moved one.
    const firstMovedMs = isInOrder ? UNLIMITED : times.nextDueMs;
    return due.filter(({ entry }) => {
      const mayLeave = times.dueMsOf(entry) < firstMovedMs;
      if (!mayLeave) this.#enqueue(entry);
      return mayLeave;
    });
  }

  async #afterCreations(
    messages: readonly LoadedMessage[],
    resolutions: readonly DelayResolution[],
  ): Promise<DelayResolution[]> {
    const results = [...resolutions];
    const creations = resolutions.map(async (first, index) => {
      for (let resolution = first; resolution instanceof Promise && this.#isActive;) {
        resolution = (await resolution) ?? this.term.resolve(messages[index]!);
        results[index] = resolution;
      }
    });
    await withDeadline(this.term.services.hub.clock, CREATION_WAIT_MS, Promise.all(creations));
    return results;
  }

  async #drop(drops: ReadonlyMap<LoadedMessage, DelayRefusal>): Promise<void> {
    if ((await this.remove([...drops.keys()])) !== undefined) return;
    for (const drop of drops) this.term.services.statistics.onDropped(...drop);
  }

  async #prefetch(): Promise<void> {
    if (this.#isPrefetching || !this.#isActive) return;
    const { pending, reader, services } = this.term;
    const { clock } = services.hub;
    this.#isPrefetching = true;
    const nowMs = clock.now();
    const entries = pending.index
      .range(this.#cursor, nowMs + PREFETCH_WINDOW_MS, PREFETCH_COUNT_MAX, CACHE_BYTES_MAX / 2)
      .filter((entry) => entry.bytes <= CACHE_BYTES_MAX / 2 && !reader.isCached(entry));
    // A failure is reported when the messages are due.
    if ((entries[0]?.dueMs ?? UNLIMITED) <= nowMs + PREFETCH_LEAD_MS)
      await reader.prefetch(entries).catch(() => {});
    clock.setTimer(TICK_MS, () => {
      this.#isPrefetching = false;
    });
  }
}
