// The listening sockets of one listener. They can be closed for a time, which leaves the accepted sockets open.
import type { BoundPort } from './socket-source.ts';

interface Address {
  readonly bind: () => Promise<BoundPort>;
  /** Undefined while the socket is closed. */
  bound: BoundPort | undefined;
}

export class ListeningPorts {
  /** Set from a failed {@link reopen} until one succeeds, or the ports are suspended again. */
  reopenError: Error | undefined;
  readonly #addresses: Address[] = [];
  /** Each resolves when the sockets that a closed port had accepted are gone. */
  readonly #closing = new Set<Promise<void>>();
  #reopening: Promise<void> | undefined;
  #isClosed = false;

  get isEmpty(): boolean {
    return this.#addresses.length === 0;
  }

  /** Returns the bound port. @param bind is called again by {@link reopen} */
  async add(bind: () => Promise<BoundPort>): Promise<number> {
    const bound = await bind();
    this.#addresses.push({ bind, bound });
    return bound.port;
  }

  /** The kernel then refuses new connections. */
  suspend(): void {
    this.reopenError = undefined;
    for (const address of this.#addresses) {
      const closing = address.bound?.close().finally(() => this.#closing.delete(closing!));
      if (closing !== undefined) this.#closing.add(closing);
      address.bound = undefined;
    }
  }

  /** Binds the closed sockets again. Can be repeated after a failure. */
  reopen(): Promise<void> {
    this.#reopening ??= this.#bindAll().finally(() => {
      this.#reopening = undefined;
    });
    return this.#reopening;
  }

  /** Resolves when the accepted sockets have closed. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.suspend();
    await this.#reopening?.catch(() => {}); // its caller reports the error
    this.suspend();
    await Promise.all(this.#closing);
  }

  async #bindAll(): Promise<void> {
    try {
      for (const address of this.#addresses) if (!this.#isClosed) address.bound ??= await address.bind();
      this.reopenError = undefined;
    } catch (error) {
      this.reopenError = error as Error;
      throw error;
    }
  }
}
