// Holds delivery to a persistent session while its user may read none of its subscriptions. A rule is then probably
// missing, and skipping the denied messages would discard the whole queue.

import { parseQueueFilter, QUEUE_PREFIX } from '../../../mapping/topic-filter.ts';
import type { Access, Logger, Principal } from '../../../port/index.ts';

interface HeldSession {
  readonly clientId: string;
  readonly principal: Principal;
  readonly subscriptions: ReadonlyMap<string, unknown>;
}

export class AccessHold {
  readonly #session: HeldSession;
  readonly #access: Access;
  readonly #onReleased: () => void;
  /** A readable filter, which saves a search for each denied message. */
  #readable: { readonly filter: string; readonly accessVersion: number } | undefined;
  #stopListening: (() => void) | undefined;

  constructor(session: HeldSession, access: Access, onReleased: () => void) {
    this.#session = session;
    this.#access = access;
    this.#onReleased = onReleased;
  }

  get isActive(): boolean {
    return this.#stopListening !== undefined;
  }

  /** Starts the hold if no subscription is readable. Returns whether it is active. */
  begin(log: Logger): boolean {
    if (this.isActive) return true;
    const { clientId, principal, subscriptions } = this.#session;
    if (subscriptions.size === 0 || this.#hasReadableFilter()) return false;
    this.#stopListening = this.#access.onChange(() => {
      if (this.#hasReadableFilter()) this.release();
    });
    log.warn('mqtt-delivery-held', { clientId, user: principal.name });
    return true;
  }

  release(): void {
    if (!this.isActive) return;
    this.close();
    this.#onReleased();
  }

  close(): void {
    this.#stopListening?.();
    this.#stopListening = undefined;
  }

  #hasReadableFilter(): boolean {
    const access = this.#access;
    const { principal, subscriptions } = this.#session;
    if (this.#readable?.accessVersion === access.version && subscriptions.has(this.#readable.filter))
      return true;
    for (const filter of subscriptions.keys()) {
      const queued = filter.startsWith(QUEUE_PREFIX) ? parseQueueFilter(filter)?.filter : undefined;
      if (!access.allowsSubscription(principal, queued ?? filter)) continue;
      this.#readable = { filter, accessVersion: access.version };
      return true;
    }
    return false;
  }
}
