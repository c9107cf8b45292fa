// Keeps due messages in order across partitions. The lanes of one scheduler round store their intents independently.
// Their messages are then appended in one tick, in order of due time and arrival, which orders their arrival stamps.
import type { Partition, Timer } from '../../../protocols/port/index.ts';
import { compareIds, type Entry } from './due-index.ts';
import type { Term } from './term.ts';

/** A lane that is not ready after this time continues alone, so that its partition does not hold up the others. */
export const LANE_WAIT_MS = 1000;

export interface Participant {
  /** Whether it waits for the delay topic. Every lane needs that topic, so giving up the order would gain nothing. */
  readonly isStoring: boolean;
  onLate(): void;
}

/** The appends of one lane's intent. No method throws. */
export interface PreparedAppends {
  readonly partition: Partition;
  readonly steps: readonly { readonly entry: Entry; append(): void }[];
  /** Called in the tick of the appends, after the last. Resolves when they have ended. */
  finish(): Promise<unknown>;
}

export class OrderedAppend {
  /** Resolves when the appends have been started. */
  readonly done: Promise<void>;
  readonly #term: Term;
  readonly #awaited: Set<Participant>;
  readonly #prepared: PreparedAppends[] = [];
  #onDone!: () => void;
  #timer: Timer | undefined;

  constructor(term: Term, lanes: Iterable<Participant>) {
    this.#term = term;
    this.#awaited = new Set(lanes);
    this.done = new Promise((resolve) => {
      this.#onDone = resolve;
    });
    if (this.#awaited.size === 0) this.#onDone();
    else this.#startTimer();
  }

  get isDone(): boolean {
    return this.#awaited.size === 0;
  }

  awaits(lane: Participant): boolean {
    return this.#awaited.has(lane);
  }

  /** Returns false if the lane is late, and must append by itself. */
  offer(lane: Participant, appends: PreparedAppends): boolean {
    if (!this.awaits(lane)) return false;
    this.#prepared.push(appends);
    this.leave(lane);
    return true;
  }

  leave(lane: Participant): void {
    if (this.#awaited.delete(lane) && this.#awaited.size === 0) this.#appendAll();
  }

  #startTimer(): void {
    this.#timer = this.#term.services.hub.clock.setTimer(LANE_WAIT_MS, () => {
      this.#startTimer();
      const lanes = [...this.#awaited];
      if (!this.#term.isStopped && lanes.some(({ isStoring }) => isStoring)) return;
      for (const lane of lanes) {
        lane.onLate();
        this.leave(lane);
      }
    });
  }

  #appendAll(): void {
    const term = this.#term;
    const { arrivals, cluster } = term.services.hub;
    this.#timer?.cancel();
    const prepared = this.#prepared.splice(0);
    const steps = prepared.flatMap(({ partition, steps }) =>
      steps.map(({ entry, append }) => {
        const { sequence, instance, ownerHash } = entry;
        return { dueMs: term.times.dueMsOf(entry), sequence, instance, ownerHash, partition, append };
      }),
    );
    const { senders } = term;
    for (const { ownerHash, partition, append } of steps.sort(compareIds)) {
      const sender = senders.get(ownerHash) ?? { pendingCount: 0, lastPartition: undefined };
      senders.set(ownerHash, sender);
      arrivals.advance();
      cluster.multiNode?.dataPlane.orderNext(sender, partition, sender.lastPartition);
      append();
      sender.lastPartition = partition;
      sender.pendingCount++;
    }
    for (const { steps, finish } of prepared)
      void finish().then(() => {
        for (const { entry } of steps)
          if (--senders.get(entry.ownerHash)!.pendingCount === 0) senders.delete(entry.ownerHash);
      });
    this.#onDone();
  }
}
