// Limits the requests in flight to one coordinator. A fleet acknowledges a broadcast, or disconnects, all at once. Without a
// limit, its requests would block the nodes' event loops for long enough to get them evicted, which causes more requests.
import { Semaphore } from '../../../../storage/base/semaphore.ts';

export class RequestWindow {
  readonly #permits: Semaphore;
  #failureCount = 0;

  constructor(size: number) {
    this.#permits = new Semaphore(size);
  }

  /**
   * Sends the request in its turn. If another gets no reply first, returns undefined without sending, so that every caller
   * learns of an unavailable coordinator within one timeout.
   */
  run<Reply>(send: () => Promise<Reply | undefined>): Promise<Reply | undefined> {
    const failureCount = this.#failureCount;
    return this.#permits.run(async () => {
      if (this.#failureCount !== failureCount) return undefined;
      const reply = await send();
      if (reply === undefined) this.#failureCount++;
      return reply;
    });
  }
}
