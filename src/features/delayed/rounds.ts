// Forms ordered appends from routed messages. An owner's messages wait here while one of their lanes is still appending,
// so that a slow partition does not hold up the other owners.
import { assert } from '../../../storage/base/assert.ts';
import type { Entry } from './due-index.ts';
import { type Address, Lane, ROUND_BYTES_MAX, ROUND_COUNT_MAX } from './lane.ts';
import { OrderedAppend } from './ordered-append.ts';
import { laneName } from './records.ts';
import type { Term } from './term.ts';

/** Routing pauses while this many messages wait. No owner has more than one round of them. */
const WAITING_MAX = 16 * ROUND_COUNT_MAX;

export type Routed = readonly [Entry, Address];

interface Batch {
  readonly messages: Routed[];
  readonly laneNames: Set<string>;
  /** The lanes that have been busy ever since. Waiting until all are free at once could starve the owner. */
  awaited: string[] | undefined;
  bytes: number;
}

interface RoundEvents {
  onMoved(entry: Entry): void;
  /** Some owners no longer wait. */
  onStarted(): void;
}

export class Rounds {
  readonly #term: Term;
  readonly #events: RoundEvents;
  readonly #lanes = new Map<string, Lane>();
  /** By `Entry.ownerHash`, oldest first. */
  readonly #waiting = new Map<number, Batch>();
  #waitingCount = 0;
  #order: OrderedAppend;
  #isDraining = false;

  constructor(term: Term, events: RoundEvents) {
    this.#term = term;
    this.#events = events;
    const resumed = new Map(
      [...term.pending.intents.values()].map((intent) => [this.#laneOf(intent), intent]),
    );
    this.#order = this.#createOrder(resumed.keys());
    for (const [lane, intent] of resumed) lane.resume(intent, this.#order);
  }

  get error(): string | undefined {
    for (const { error } of this.#lanes.values()) if (error !== undefined) return error;
    return undefined;
  }

  /** Resolves when the appends of the current round have been started. */
  get appended(): Promise<void> {
    return this.#order.done;
  }

  readonly accepts = (ownerHash: number): boolean =>
    this.#waitingCount < WAITING_MAX && !this.#waiting.has(ownerHash);

  /** Takes at most one round of messages, from owners that it {@link accepts}. */
  add(messages: readonly Routed[]): void {
    for (const routed of messages) {
      const [{ ownerHash, bytes }, address] = routed;
      if (!this.#waiting.has(ownerHash))
        this.#waiting.set(ownerHash, { messages: [], laneNames: new Set(), awaited: undefined, bytes: 0 });
      const batch = this.#waiting.get(ownerHash)!;
      assert(batch.awaited === undefined, 'an owner has one waiting batch');
      batch.messages.push(routed);
      batch.laneNames.add(laneName(address));
      batch.bytes += bytes;
    }
    this.#waitingCount += messages.length;
    this.#start();
  }

  async drain(): Promise<void> {
    this.#isDraining = true;
    await Promise.all([...this.#lanes.values()].map((lane) => lane.drain()));
  }

  #start(): void {
    if (!this.#order.isDone || this.#isDraining || this.#term.isStopped) return;
    const byLane = new Map<Lane, Entry[]>();
    for (const [entry, address] of this.#takeReady()) {
      const lane = this.#laneOf(address);
      if (!byLane.has(lane)) byLane.set(lane, []);
      byLane.get(lane)!.push(entry);
    }
    if (byLane.size === 0) return;
    this.#order = this.#createOrder([...byLane.keys()].filter(({ isPrompt }) => isPrompt));
    for (const [lane, entries] of byLane) lane.add(entries, this.#order);
    this.#events.onStarted();
  }

  #takeReady(): Routed[] {
    const ready: Routed[] = [];
    let bytes = 0;
    for (const [owner, batch] of this.#waiting) {
      batch.awaited = (batch.awaited ?? [...batch.laneNames]).filter((name) => this.#lanes.get(name)?.isBusy);
      if (batch.awaited.length > 0) continue;
      const fits =
        ready.length + batch.messages.length <= ROUND_COUNT_MAX && bytes + batch.bytes <= ROUND_BYTES_MAX;
      if (fits || ready.length === 0) {
        this.#waiting.delete(owner);
        ready.push(...batch.messages);
        bytes += batch.bytes;
      } else {
        // This round may occupy its lanes again.
        batch.awaited = undefined;
        break;
      }
    }
    this.#waitingCount -= ready.length;
    return ready;
  }

  #createOrder(lanes: Iterable<Lane>): OrderedAppend {
    const order = new OrderedAppend(this.#term, lanes);
    void order.done.then(() => this.#start());
    return order;
  }

  #laneOf(address: Address): Lane {
    const name = laneName(address);
    const lane =
      this.#lanes.get(name) ??
      new Lane(this.#term, address, {
        onMoved: (entry) => this.#events.onMoved(entry),
        onFree: () => this.#start(),
        onIdle: () => this.#lanes.delete(name),
      });
    this.#lanes.set(name, lane);
    return lane;
  }
}
