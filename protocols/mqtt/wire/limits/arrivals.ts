// Admits authenticated clients to the start of their sessions. When many arrive together, they wait in a queue in which
// users take turns. Connected clients and the sessions that are already starting therefore keep most of the hub's time.
import { FairQueue } from '../../../../storage/base/fair-queue.ts';
import { LruList, type LruNode } from '../../../../storage/base/lru-list.ts';
import { mayRun, nextSlice, thread } from '../../../../storage/base/scheduler.ts';
import { timers } from '../../../../storage/base/timers.ts';
import type { Owner } from '../../../access/owners.ts';
import type { Clock, Timer } from '../../../port/index.ts';
import type { AdmissionProbe } from './admission-probe.ts';

/** Sessions that start concurrently on a fast machine: enough to share flushes. */
export const STARTS_MAX = 128;
/**
 * The limit on concurrent starts begins at STARTS_PER_TURN. It rises with each start that takes less than this time, and
 * falls with each other one. An overloaded cluster would otherwise work on requests that time out before they finish.
 */
export const SLOW_START_MS = 1000;
/** Clients that leave the queue per turn of the event loop. With fewer starts in progress, nobody is queued. */
export const STARTS_PER_TURN = 16;
/**
 * If no start finishes for this long, those in progress stop counting. They wait for an unavailable partition or
 * coordinator, and must not block the clients of the others.
 */
export const STALL_MS = 500;
/**
 * libuv accepts one connection per turn. If each started at once, it would pay for its own flushes, and make the turns
 * slow for the rest of the kernel's queue. So after this many consecutive turns with a new socket, clients gather.
 */
export const BURST_TURNS = 4;
export const GATHERING_TURNS_MAX = 64;
const GATHERING_MS_MAX = 250;
/**
 * In a queue that has lasted this long and has lost clients, the oldest are about to time out, and their starts may all be
 * wasted. Most starts then go to the newest client. One in {@link FAIR_INTERVAL} keeps the usual order, so nobody starves.
 */
const OVERLOAD_MS = 1000;
const FAIR_INTERVAL = 4;

type Start = () => Promise<void> | undefined;

export interface Arrival {
  /** False once the connection has closed. */
  readonly isAwaitingConnect: boolean;
  /** From this call on, the connection closes as soon as its client gives up. */
  onQueued(): void;
  pollInput(): Promise<void>;
}

interface Waiter extends LruNode<Waiter> {
  readonly owner: Owner;
  readonly client: Arrival;
  readonly start: Start;
  readonly resolve: (started: Promise<void> | undefined) => void;
}

export class Arrivals {
  /** The number of the newest CONNECT whose session is starting, by client ID and user. */
  readonly startingConnects = new Map<string, number>();
  readonly #clock: Clock;
  readonly #probe: AdmissionProbe | undefined;
  readonly #waiters = new FairQueue<Waiter>();
  readonly #byAge = new LruList<Waiter>();
  readonly #starts = new Set<Promise<void>>();
  #startsMax = STARTS_PER_TURN;
  #waitingCount = 0;
  #isScheduled = false;
  #hasAccepted = false;
  /** Consecutive turns in which a socket was accepted. */
  #acceptingTurns = 0;
  /** These count from when the queue was last empty. */
  #queuedTurns = 0;
  #queuedSinceMs = 0;
  #hasLostClients = false;
  #startCount = 0;
  #stallTimer: Timer | undefined;

  /** @param probe set in a cluster */
  constructor(clock: Clock, probe?: AdmissionProbe) {
    this.#clock = clock;
    this.#probe = probe;
  }

  get waitingCount(): number {
    return this.#waitingCount;
  }

  /** Call for every socket that a listener accepts. */
  noteAccepted(): void {
    thread.scheduler.noteAccepted();
    if (!this.#hasAccepted && this.#acceptingTurns === 0) timers.setImmediate(this.#countTurn);
    this.#hasAccepted = true;
  }

  readonly #countTurn = (): void => {
    this.#acceptingTurns = this.#hasAccepted ? this.#acceptingTurns + 1 : 0;
    if (this.#hasAccepted) timers.setImmediate(this.#countTurn);
    this.#hasAccepted = false;
  };

  /** Calls `start` now or in the client's turn, unless the client has given up by then. Returns its result. */
  admit(owner: Owner, client: Arrival, start: Start): Promise<void> | undefined {
    // A client whose socket is being polled still counts as waiting, so that nobody overtakes it.
    const isQuiet = this.#waitingCount === 0 && this.#acceptingTurns < BURST_TURNS;
    if (isQuiet && this.#starts.size < STARTS_PER_TURN) return this.#track(start());
    if (this.#waiters.isEmpty) {
      this.#queuedTurns = 0;
      this.#hasLostClients = false;
      this.#startCount = 0;
      this.#queuedSinceMs = this.#clock.monotonic();
    }
    this.#waitingCount++;
    const started = new Promise<void>((resolve) => {
      const waiter = { owner, client, start, resolve, older: undefined, newer: undefined };
      this.#waiters.add(owner, waiter);
      this.#byAge.add(waiter);
    });
    client.onQueued();
    this.#schedule();
    return started;
  }

  #track(started: Promise<void> | undefined): Promise<void> | undefined {
    if (started === undefined) return undefined;
    this.#starts.add(started);
    const startedAtMs = this.#clock.monotonic();
    const finish = (hasSucceeded: boolean): void => {
      const step = this.#clock.monotonic() - startedAtMs < SLOW_START_MS ? 1 : -1;
      this.#startsMax = Math.min(STARTS_MAX, Math.max(STARTS_PER_TURN, this.#startsMax + step));
      // A late success shows that the starts are slow, not stalled.
      if (this.#starts.delete(started) || hasSucceeded) this.#onRoom();
    };
    started.then(
      () => finish(true),
      () => finish(false),
    );
    return started;
  }

  #onRoom(): void {
    this.#stallTimer?.cancel();
    this.#stallTimer = undefined;
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiters.isEmpty) return;
    if (this.#starts.size < this.#startsMax) {
      this.#isScheduled = true;
      timers.setImmediate(() => this.#takeTurn());
      return;
    }
    this.#stallTimer ??= this.#clock.setTimer(STALL_MS, () => {
      this.#starts.clear();
      this.#onRoom();
    });
  }

  #takeTurn(): void {
    const pause = this.#probe?.check();
    if (pause !== undefined) {
      void pause.then(() => this.#takeTurn());
      return;
    }
    this.#isScheduled = false;
    const isGathering =
      ++this.#queuedTurns <= GATHERING_TURNS_MAX &&
      this.#acceptingTurns >= BURST_TURNS &&
      this.#clock.monotonic() - this.#queuedSinceMs < GATHERING_MS_MAX;
    const startsMax = isGathering ? 0 : Math.min(this.#startsMax, this.#starts.size + STARTS_PER_TURN);
    while (this.#starts.size < startsMax && !this.#waiters.isEmpty) {
      const waiter = this.#takeWaiter();
      const started = this.#startUnlessClosed(waiter);
      waiter.resolve(waiter.client.isAwaitingConnect ? this.#track(started) : started);
    }
    this.#schedule();
  }

  #takeWaiter(): Waiter {
    const isOverloaded = this.#hasLostClients && this.#clock.monotonic() - this.#queuedSinceMs >= OVERLOAD_MS;
    const takesNewest = isOverloaded && this.#startCount % FAIR_INTERVAL !== 0;
    const waiter = takesNewest ? this.#byAge.newest! : this.#waiters.shift()!;
    if (takesNewest) this.#waiters.delete(waiter.owner, waiter);
    this.#byAge.remove(waiter);
    if (waiter.client.isAwaitingConnect) this.#startCount++;
    else this.#hasLostClients = true;
    return waiter;
  }

  async #startUnlessClosed({ owner, client, start }: Waiter): Promise<void> {
    // A client that gave up in the kernel's accept queue has an unread EOF behind its CONNECT.
    if (client.isAwaitingConnect) await client.pollInput();
    if (!mayRun('connections', owner)) await nextSlice('connections', owner);
    this.#waitingCount--;
    if (client.isAwaitingConnect) await start();
  }
}
