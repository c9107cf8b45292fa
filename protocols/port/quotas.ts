// Quotas: rate limits per user and client id, shared by every protocol.
import type { FairShare } from '../../storage/base/fair-share.ts';
import type { Principal, SecurityError } from './security.ts';

/** The byte rates are Kafka's (KIP-13). The message rate counts records and MQTT publishes. */
export type QuotaKey = 'producer_byte_rate' | 'consumer_byte_rate' | 'producer_message_rate';

/** Rate limits in bytes or messages per second. Each is a positive integer. */
export type QuotaRates = { readonly [Key in QuotaKey]?: number | undefined };

/** Selects clients by user, client id or both (KIP-55). `*` is the default, which applies to each name separately. */
export interface QuotaEntity {
  readonly user?: string | undefined;
  readonly clientId?: string | undefined;
}

/** Limits on what one user holds at a time. */
export type CapKey = 'connections_max' | 'sessions_max' | 'subscriptions_max' | 'retained_bytes_max';

export interface Quota extends QuotaEntity {
  readonly rates: QuotaRates;
  /** Only in a quota of the configuration file that has no client ID. */
  readonly caps?: { readonly [Key in CapKey]?: number | undefined };
}

export interface QuotaView extends Quota {
  /** Entries from the configuration file cannot be changed at run time. */
  readonly source: 'file' | 'runtime';
}

/** New rates by key; null removes a rate. Keys and values are validated by `Quotas.alter`. */
export type QuotaChanges = ReadonlyMap<string, number | null>;

/** One client's usage. It follows changes to the quotas, so it can be kept for the life of a connection. */
export interface QuotaMeter {
  /** Infinity if no quota applies. */
  rate(key: QuotaKey): number;
  /** Records usage, which may exceed the quota. A negative amount is a refund. */
  charge(key: QuotaKey, amount: number): void;
  /** Returns the milliseconds until the client is within all of these quotas, and counts a delay in the metrics. */
  throttle(keys: readonly QuotaKey[]): number;
  /** Whether the client's debt is at most one full bucket of each of these quotas. */
  hasCredit(keys: readonly QuotaKey[]): boolean;
}

/** A user, or a client ID if the user is `ANONYMOUS`. */
export interface HeavyWriter {
  /** Such as `user "pump-7"`. */
  readonly label: string;
  /** An estimate for the last `periodMs`. */
  readonly bytes: number;
  readonly periodMs: number;
}

export interface ThrottledWriter {
  readonly user: string;
  readonly clientId: string;
  readonly key: QuotaKey;
  readonly rate: number;
  readonly durationMs: number;
}

export interface Quotas {
  /** False while no quota exists. Hot paths then skip metering. */
  readonly active: boolean;
  /** Whether a quota exists and `consumer_byte_rate` also covers MQTT deliveries and HTTP reads. */
  readonly metersAllReads: boolean;
  /** @param account names a kind of usage that has the same rates, but separate budgets */
  meter(principal: Principal, clientId: string, account?: 'client-events' | 'receipts'): QuotaMeter;
  /** Infinity if the user has no such cap. */
  cap(principal: Principal, key: CapKey): number;
  /** This node's connections by user name, over all listeners. */
  readonly connections: Pick<FairShare, 'heldBy' | 'take' | 'release'>;
  /** Counts an accepted write for {@link heaviestWriters}, even if no quota exists. */
  noteWrite(principal: Principal, clientId: string, bytes: number): void;
  /** The clients of this node that have recently written the most. */
  heaviestWriters(): readonly HeavyWriter[];
  /** The clients of this node that a producer quota has been delaying for a minute or more. */
  throttledWriters(): readonly ThrottledWriter[];
  list(): readonly QuotaView[];
  /** The quota of exactly this entity. */
  get(entity: QuotaEntity): QuotaView | undefined;
  /**
   * Changes some rates of an entity. Removing its last rate deletes the entity. The change is stored and in effect when
   * the promise resolves. `actor` is recorded in the audit log; the caller must check its permissions.
   */
  alter(
    actor: Principal,
    entity: QuotaEntity,
    changes: QuotaChanges,
    options?: { readonly validateOnly: boolean },
  ): Promise<SecurityError | undefined>;
}
