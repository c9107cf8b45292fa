// Resolves the quotas of one client and caches its budgets until the quotas change.
import { qualify, unqualify } from '../../../protocols/access/customers.ts';
import { ALL_DEVICES } from '../../../protocols/access/principals.ts';
import type { Clock, Quota, QuotaKey, QuotaMeter } from '../../../protocols/port/index.ts';
import {
  DEFAULT_NAME,
  entityId,
  matchingUsers,
  NAME_LENGTH_MAX,
} from '../../config/definitions/quota-entities.ts';
import { BURST_MS, type Budget, type Budgets, DEVICE_BURST_MS } from './budgets.ts';
import type { ThrottledWriters } from './throttled-writers.ts';

export interface KeyUsage {
  readonly budgets: Budgets;
  throttles: number;
  throttledMs: number;
}

export interface MeterSource {
  readonly clock: Clock;
  /** Increases when any quota changes, or the devices that one selects. */
  readonly version: number;
  readonly usage: Readonly<Record<QuotaKey, KeyUsage>>;
  readonly noteThrottled: ThrottledWriters['add'];
  readonly usesCustomers: boolean;
  isDevice(user: string): boolean;
  find(user: string | undefined, clientId: string | undefined): Quota | undefined;
}

export class Meter implements QuotaMeter {
  readonly #source: MeterSource;
  readonly #user: string;
  readonly #clientId: string;
  /** Prefix of the budget IDs. */
  readonly #account: string;
  readonly #customer: string | undefined;
  /** Null if no quota limits the rate, and undefined until it is resolved. A map would take twice this object's memory. */
  #producerBytes: Budget | null | undefined;
  #producerMessages: Budget | null | undefined;
  #consumerBytes: Budget | null | undefined;
  #version = -1;

  constructor(source: MeterSource, user: string, clientId: string, account = '', customer?: string) {
    this.#source = source;
    this.#customer = customer;
    this.#account = account;
    // Bounds the size of budget ids. The extra character keeps a truncated name from matching a quota's name.
    this.#user = user.slice(0, NAME_LENGTH_MAX + 1);
    this.#clientId = clientId.slice(0, NAME_LENGTH_MAX + 1);
  }

  isFor(user: string, clientId: string, account = '', customer?: string): boolean {
    return (
      user === this.#user &&
      clientId === this.#clientId &&
      account === this.#account &&
      customer === this.#customer
    );
  }

  rate(key: QuotaKey): number {
    return this.#budget(key)?.perSecond ?? Number.POSITIVE_INFINITY;
  }

  charge(key: QuotaKey, amount: number): void {
    this.#budget(key)?.charge(amount, this.#source.clock.monotonic());
  }

  throttle(keys: readonly QuotaKey[]): number {
    let longestMs = 0;
    for (const key of keys) {
      const budget = this.#budget(key);
      if (budget === null) continue;
      const nowMs = this.#source.clock.monotonic();
      const delayMs = budget.waitMs(nowMs);
      if (delayMs === 0) continue;
      if (key !== 'consumer_byte_rate' && this.#account === '')
        this.#source.noteThrottled(budget, this.#user, this.#clientId, key, nowMs);
      const usage = this.#source.usage[key];
      usage.throttles++;
      usage.throttledMs += delayMs;
      longestMs = Math.max(longestMs, delayMs);
    }
    return longestMs;
  }

  hasCredit(keys: readonly QuotaKey[]): boolean {
    return keys.every((key) => {
      const budget = this.#budget(key);
      return budget === null || budget.waitMs(this.#source.clock.monotonic()) <= budget.burstMs;
    });
  }

  #budget(key: QuotaKey): Budget | null {
    if (this.#version !== this.#source.version) {
      this.#version = this.#source.version;
      this.#producerBytes = this.#producerMessages = this.#consumerBytes = undefined;
    }
    switch (key) {
      case 'producer_byte_rate':
        this.#producerBytes = this.#current(key, this.#producerBytes);
        return this.#producerBytes;
      case 'producer_message_rate':
        this.#producerMessages = this.#current(key, this.#producerMessages);
        return this.#producerMessages;
      case 'consumer_byte_rate':
        this.#consumerBytes = this.#current(key, this.#consumerBytes);
        return this.#consumerBytes;
    }
  }

  #current(key: QuotaKey, cached: Budget | null | undefined): Budget | null {
    return cached === null || cached?.isEvicted === false ? cached : this.#resolve(key);
  }

  #resolve(key: QuotaKey): Budget | null {
    const source = this.#source;
    const isDevice = source.isDevice(this.#user);
    // A quota names the ID that a customer's client chose, but each customer has its own budget for it.
    const customer = source.usesCustomers ? this.#customer : undefined;
    const chosenId = customer === undefined ? this.#clientId : unqualify(this.#clientId);
    const quota = this.#findQuota(key, chosenId, isDevice || customer !== undefined);
    if (quota === undefined) return null;
    const ownId = customer === undefined ? chosenId : qualify(customer, chosenId);
    // A user quota has one budget per user, a client ID quota one per client ID, and a quota with both one per pair.
    const groupId = entityId({
      user: quota.user === undefined ? undefined : this.#user,
      clientId: quota.clientId === undefined ? undefined : ownId,
    });
    const isDeviceQuota = isDevice ? quota.user !== undefined : quota.user === ALL_DEVICES;
    const coversUploads = isDeviceQuota && key !== 'consumer_byte_rate' && this.#account === '';
    const burstMs = coversUploads ? DEVICE_BURST_MS : BURST_MS;
    const account = this.#account;
    const { budgets } = source.usage[key];
    return budgets.get(
      account + groupId,
      account + entityId(quota),
      quota.rates[key]!,
      source.clock.monotonic(),
      burstMs,
    );
  }

  /** The first quota that limits the rate, in Kafka's order of precedence. */
  #findQuota(key: QuotaKey, chosenId: string, hasDeviceQuota: boolean): Quota | undefined {
    const clientIds = [chosenId, DEFAULT_NAME, undefined];
    for (const user of [...matchingUsers(this.#user, hasDeviceQuota), undefined])
      for (const clientId of clientIds) {
        const quota = this.#source.find(user, clientId);
        if (quota?.rates[key] !== undefined) return quota;
      }
    return undefined;
  }
}
