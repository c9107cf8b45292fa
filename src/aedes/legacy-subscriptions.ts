// Migrates legacy subscription records before any other write. If both formats coexisted, a legacy list could resurrect
// a removed subscription once compaction dropped its tombstone.
import type { StateRecord } from '../../protocols/port/index.ts';
import {
  type AedesSubscription,
  readClientKey,
  serializeSubscription,
  subscriptionKey,
} from './state-records.ts';

export interface SubscriptionMigration {
  readonly clientId: string;
  /** The new records and the legacy record's tombstone, which must be written in one batch. */
  readonly records: readonly StateRecord[];
}

export class LegacySubscriptions {
  readonly #values = new Map<string, Buffer>();

  apply(key: Buffer, value: Buffer | null): void {
    const name = key.toString('latin1');
    // Deleting first moves the key to the end of the map's order.
    this.#values.delete(name);
    if (value !== null) this.#values.set(name, value);
  }

  /** Returns the migrations in write order, so that the latest record for a filter wins. */
  migrations(): readonly SubscriptionMigration[] {
    return [...this.#values].map(([name, value]) => {
      const key = Buffer.from(name, 'latin1');
      const { clientId } = readClientKey(key);
      const stored = JSON.parse(value.toString('utf8')) as AedesSubscription | readonly AedesSubscription[];
      const subscriptions = [stored].flat();
      const records = subscriptions.map((subscription) => ({
        key: subscriptionKey(clientId, subscription.topic),
        value: Buffer.from(serializeSubscription(subscription)),
      }));
      return { clientId, records: [...records, { key, value: null }] };
    });
  }
}
