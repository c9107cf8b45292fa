// Limits the requests in flight to one coordinator. A fleet acknowledges a broadcast, or disconnects, all at once. Without a
// limit, its requests would block the nodes' event loops for long enough to get them evicted, which causes more requests.
import { assert } from '../../../../../storage/base/assert.ts';

/** A connection, which has at most one request in a window. */
export interface Requester {
  /** `urgent` requests get every second free slot, so that none starves. `immediate` ones exceed the window. */
  readonly priority: 'background' | 'urgent' | 'immediate';
}

export class RequestWindow {
  readonly #size: number;
  /** In order of arrival. */
  readonly #waiting = new Map<Requester, (isAdmitted: boolean) => void>();
  /** A subset of `#waiting`. */
  readonly #urgent = new Set<Requester>();
  #prefersUrgent = false;
  #inFlightCount = 0;
  #replyCount = 0;

  constructor(size: number) {
    this.#size = size;
  }

  get waitingCount(): number {
    return this.#waiting.size;
  }

  /**
   * Sends the request in its turn. Returns undefined without sending if another request fails and none was answered while
   * that one was in flight. Every caller thus learns of an unavailable coordinator within two timeouts.
   */
  async run<Reply>(requester: Requester, send: () => Promise<Reply | undefined>): Promise<Reply | undefined> {
    if (this.#inFlightCount < this.#size) this.#inFlightCount++;
    else if (!(await this.#wait(requester))) return undefined;
    const replyCount = this.#replyCount;
    try {
      const reply = await send();
      if (reply !== undefined) this.#replyCount++;
      else if (this.#replyCount === replyCount)
        for (const waiter of this.#waiting.keys()) this.#resume(waiter, false);
      return reply;
    } finally {
      if (--this.#inFlightCount < this.#size) this.#admitNext();
    }
  }

  /** Call when the requester's priority has risen. */
  promote(requester: Requester): void {
    if (!this.#waiting.has(requester)) return;
    if (requester.priority === 'immediate') this.#resume(requester, true);
    else if (requester.priority === 'urgent') this.#urgent.add(requester);
  }

  #wait(requester: Requester): Promise<boolean> {
    assert(!this.#waiting.has(requester), 'a requester waits for one request at a time');
    return new Promise((resolve) => {
      this.#waiting.set(requester, resolve);
      this.promote(requester);
    });
  }

  #admitNext(): void {
    this.#prefersUrgent = !this.#prefersUrgent && this.#urgent.size > 0;
    const [next] = this.#prefersUrgent ? this.#urgent : this.#waiting.keys();
    if (next !== undefined) this.#resume(next, true);
  }

  #resume(requester: Requester, isAdmitted: boolean): void {
    if (isAdmitted) this.#inFlightCount++;
    this.#waiting.get(requester)!(isAdmitted);
    this.#waiting.delete(requester);
    this.#urgent.delete(requester);
  }
}
