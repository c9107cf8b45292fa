// Sends a subscription's retained messages ahead of its point, among the commands that waited for an added device.
// Those commands are older than the SUBSCRIBE, but some are newer than the retained messages.
import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import { matchesFilter } from '../../../mapping/topic-filter.ts';
import type { RetainedRequest, Session } from '../../sessions/live/session.ts';
import {
  precedes,
  type StampedPosition,
  stampedPositionOf,
} from '../../sessions/state-records/stamped-position.ts';
import type { RetainedFilterProgress } from './pending-retained.ts';
import type { RetainedMessages } from './retained-messages.ts';
import type { StoredMessage } from './retained-table.ts';
import type { RetainedEntry } from './topic-index.ts';

/** Further values are ordered only against the commands on their own topics. */
const SORTED_MAX = 1024;
const NODES_PER_CHECK = 256;

interface EarlyValuesOptions {
  readonly session: Session;
  readonly retained: RetainedMessages;
  /** Whether the ordinary delivery of the filter has yet to start. */
  isPending(): boolean;
  mayRead(value: EarlyValue): boolean;
  /** Returns false if the client is blocked. */
  deliver(stored: StoredMessage, entry: RetainedEntry): boolean;
}

export interface EarlyValue extends StampedPosition {
  readonly topic: string;
}

export class EarlyValues {
  readonly #progress: RetainedFilterProgress;
  readonly #options: EarlyValuesOptions;
  /** Newest first. Undefined until {@link load} has finished. */
  #sorted: EarlyValue[] | undefined;

  constructor(progress: RetainedFilterProgress, options: EarlyValuesOptions) {
    this.#progress = progress;
    this.#options = options;
  }

  get request(): RetainedRequest {
    return this.#progress.request;
  }

  get isLoaded(): boolean {
    return this.#sorted !== undefined;
  }

  /** Lists the values on command topics. The other methods need it. Never rejects. */
  async load(): Promise<void> {
    const { session, retained } = this.#options;
    await this.#progress.snapshot.ready;
    const values: EarlyValue[] = [];
    for (const part of session.commands?.partsOf(this.request.filter) ?? [])
      for (const walk = retained.walk(part); !walk.ended && values.length < SORTED_MAX && !session.closed;) {
        const node = walk.next(NODES_PER_CHECK);
        const topic = node?.entry && retained.nameOf(node);
        const value = topic === undefined ? undefined : this.valueOf(topic);
        if (value !== undefined && this.#options.mayRead(value)) values.push(value);
        const turn = yieldIfDue('retained', session.owner);
        if (turn !== undefined) await turn;
      }
    this.#sorted = values.sort((left, right) => right.stamp - left.stamp || right.offset - left.offset);
  }

  matches(topic: string): boolean {
    return matchesFilter(this.request.filter, topic);
  }

  /** The topic's retained message at the time of the SUBSCRIBE. */
  entryOf(topic: string): RetainedEntry | undefined {
    return this.#stateOf(topic)?.entry;
  }

  isSent(topic: string): boolean {
    return this.#progress.sentEarly?.has(topic) === true;
  }

  /** The ordinary delivery then omits the topic. */
  noteSent(topic: string): void {
    this.#progress.sentEarly ??= new Set();
    this.#progress.sentEarly.add(topic);
  }

  /** The oldest unsent value that must precede a command. */
  nextBefore(command: EarlyValue): EarlyValue | undefined {
    const sorted = this.#sorted!;
    while (sorted.length > 0 && this.isSent(sorted.at(-1)!.topic)) sorted.pop();
    const oldest = sorted.at(-1);
    if (oldest !== undefined && precedes(oldest, command)) return oldest;
    const own = this.matches(command.topic) && !this.isSent(command.topic) && this.valueOf(command.topic);
    return own && precedes(own, command) ? own : undefined;
  }

  /** Rejects if the value cannot be read. It counts as sent even then, because it must not follow the command. */
  async send(topic: string): Promise<void> {
    const { session, retained, isPending, deliver } = this.#options;
    try {
      while (isPending()) {
        const state = this.#stateOf(topic);
        const { entry } = state ?? {};
        const stored = state && (await retained.deliveryReads.run(() => retained.read(state), session.owner));
        // The index changes a topic's state in place.
        if (state?.entry !== entry) continue;
        if (stored === undefined || !isPending() || (session.hasCapacity && deliver(stored, entry!))) return;
        await session.waitForCapacity();
      }
    } finally {
      this.noteSent(topic);
    }
  }

  valueOf(topic: string): EarlyValue | undefined {
    const entry = this.entryOf(topic);
    return entry && { ...stampedPositionOf(entry), topic };
  }

  #stateOf(topic: string) {
    const node = this.#options.retained.find(topic);
    return node && this.#progress.snapshot.stateOf(node);
  }
}
