// Stores the fact that the hub uses customers, so that it outlasts its cause and reaches every node.
import { warnOfCustomers } from '../../protocols/access/customers.ts';
import type { CustomerUse, Timer } from '../../protocols/port/index.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import { StoredMap } from '../hub/stored-map.ts';
import type { SecurityContext, SecurityService } from './service.ts';

const PREFIX = 'security/customers/';
const KEY = 'used';
const RETRY_MS = 5000;

export class StoredCustomerUse implements CustomerUse, SecurityService {
  /** Lists the users that the start gives a customer. */
  listUsers: () => readonly string[] = () => [];
  readonly #context: SecurityContext;
  readonly #stored: StoredMap<unknown>;
  readonly #listeners = new Set<() => void>();
  #hasStarted: boolean;
  #retryTimer: Timer | undefined;
  #isClosed = false;

  private constructor(context: SecurityContext, stored: StoredMap<unknown>) {
    this.#context = context;
    this.#stored = stored;
    this.#hasStarted = stored.entries.has(KEY);
    stored.onChange(() => stored.entries.has(KEY) && this.#begin());
  }

  /** @throws StorageError */
  static async open(context: SecurityContext): Promise<StoredCustomerUse> {
    const options = { metaStore: context.metaStore, prefix: PREFIX, entriesMax: 1 };
    return new StoredCustomerUse(context, await StoredMap.open({ ...options, parse: (value) => value }));
  }

  get isUsed(): boolean {
    return this.#hasStarted || this.#context.allowsFeature?.('optional-customers') === false;
  }

  start(cause: Parameters<CustomerUse['start']>[0]): void {
    if (this.#hasStarted) return;
    void this.#store(cause);
    warnOfCustomers(this.#context.log, this.listUsers(), cause);
    this.#begin();
  }

  onStart(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  prepare({ authentication }: BrokerConfig): () => void {
    return () => {
      if (authentication.jwt?.customerClaim !== undefined) this.start('customer-claim');
    };
  }

  close(): void {
    this.#isClosed = true;
    this.#retryTimer?.cancel();
    this.#stored.close();
  }

  #begin(): void {
    if (this.#hasStarted) return;
    this.#hasStarted = true;
    for (const listener of this.#listeners) listener();
  }

  /** Never rejects. After a crash, the cause starts the use again. */
  async #store(cause: string): Promise<void> {
    const stored = this.#stored;
    const failure = await stored
      .update(() => new Map(stored.entries.has(KEY) ? [] : [[KEY, { cause }]]))
      .catch((error: unknown) => error);
    if (failure !== undefined && !this.#isClosed)
      this.#retryTimer = this.#context.clock.setTimer(RETRY_MS, () => void this.#store(cause));
  }
}
