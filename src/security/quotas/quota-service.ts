// Manages the quotas from the configuration file and the MetaStore. Client ID quotas apply even if no listener has
// `auth`.

import * as z from 'zod';
import { customerOfUser } from '../../../protocols/access/customers.ts';
import type {
  CapKey,
  Clock,
  CustomerUse,
  DeviceMarks,
  HeavyWriter,
  MetricSink,
  Principal,
  Quota,
  QuotaChanges,
  QuotaEntity,
  QuotaKey,
  QuotaMeter,
  Quotas,
  QuotaView,
  Security,
  SecurityError,
  ThrottledWriter,
} from '../../../protocols/port/index.ts';
import { FairShare } from '../../../storage/base/fair-share.ts';
import type { BrokerConfig } from '../../config/broker-config.ts';
import {
  checkChanges,
  checkEntity,
  entityId,
  matchingUsers,
  needsAuthentication,
  QUOTA_KEYS,
  QUOTAS_MAX,
} from '../../config/definitions/quota-entities.ts';
import { UNLIMITED } from '../../hub/security-disabled.ts';
import { StoredMap } from '../../hub/stored-map.ts';
import type { Audit } from '../audit.ts';
import type { SecurityContext, SecurityService } from '../service.ts';
import { type Budget, Budgets } from './budgets.ts';
import { type KeyUsage, Meter, type MeterSource } from './meter.ts';
import { ThrottledWriters } from './throttled-writers.ts';
import { WriteSamples } from './write-samples.ts';

const QUOTAS_PREFIX = 'security/quota/';

const storedQuota = z.strictObject({
  user: z.string().optional(),
  clientId: z.string().optional(),
  rates: z.partialRecord(z.enum(QUOTA_KEYS), z.int().min(1)),
});

type QuotaConfig = Pick<BrokerConfig, 'quotas' | 'consumerQuotaScope'>;

const noUsage = (): KeyUsage => ({ budgets: new Budgets(), throttles: 0, throttledMs: 0 });

export class QuotaService implements Quotas, SecurityService, MeterSource {
  active = false;
  metersAllReads = false;
  version = 0;
  readonly clock: Clock;
  readonly connections = new FairShare(Number.POSITIVE_INFINITY);
  readonly usage = {
    producer_byte_rate: noUsage(),
    consumer_byte_rate: noUsage(),
    producer_message_rate: noUsage(),
  };
  /** A sender is charged for each of its records that asks for receipts, and a new meter must search the quotas. */
  #latestMeter: Meter | undefined;
  readonly #throttled = new ThrottledWriters();
  readonly #writes: WriteSamples;
  readonly #devices: DeviceMarks;
  readonly #customers: CustomerUse;
  readonly #audit: Audit;
  readonly #stored: StoredMap<Quota>;
  readonly #isSecured: boolean;
  #consumerScope: QuotaConfig['consumerQuotaScope'];
  /** Quotas from the configuration file, by entity ID. Each overrides a stored quota for the same entity. */
  #declared: ReadonlyMap<string, Quota> = new Map();
  /** All quotas by user and client ID, so that a connecting client's search builds no IDs. Undefined after a change. */
  #index: Map<string | undefined, Map<string | undefined, Quota>> | undefined;
  #capsByUser: ReadonlyMap<string | undefined, Quota['caps']> = new Map();

  private constructor(
    { clock, audit }: SecurityContext,
    stored: StoredMap<Quota>,
    isSecured: boolean,
    { users: { devices }, access: { customers } }: Pick<Security, 'users' | 'access'>,
  ) {
    this.clock = clock;
    this.#audit = audit;
    this.#stored = stored;
    this.#isSecured = isSecured;
    this.#writes = new WriteSamples(clock);
    this.#devices = devices;
    this.#customers = customers;
    devices.onChange(() => this.#changed());
    customers.onStart(() => this.#changed());
    stored.onChange(() => {
      this.#index = undefined;
      this.#changed();
    });
  }

  /** @throws StorageError if a stored quota is malformed */
  static async open(
    context: SecurityContext,
    config: QuotaConfig,
    isSecured: boolean,
    security: Pick<Security, 'users' | 'access'>,
  ): Promise<QuotaService> {
    const stored = await StoredMap.open<Quota>({
      metaStore: context.metaStore,
      prefix: QUOTAS_PREFIX,
      entriesMax: QUOTAS_MAX,
      parse: (value) => storedQuota.parse(value),
    });
    const service = new QuotaService(context, stored, isSecured, security);
    service.prepare(config)();
    return service;
  }

  meter(principal: Principal, clientId: string, account?: string): QuotaMeter {
    if (principal.inProcess === true) return UNLIMITED;
    const customer = customerOfUser(principal);
    if (this.#latestMeter?.isFor(principal.name, clientId, account, customer) !== true)
      this.#latestMeter = new Meter(this, principal.name, clientId, account, customer);
    return this.#latestMeter;
  }

  cap({ name, inProcess }: Principal, key: CapKey): number {
    if (this.#capsByUser.size === 0 || inProcess === true) return Number.POSITIVE_INFINITY;
    for (const user of matchingUsers(name, this.isDevice(name))) {
      const cap = this.#capsByUser.get(user)?.[key];
      if (cap !== undefined) return cap;
    }
    return Number.POSITIVE_INFINITY;
  }

  noteWrite(principal: Principal, clientId: string, bytes: number): void {
    this.#writes.add(principal, clientId, bytes);
  }

  heaviestWriters(): readonly HeavyWriter[] {
    return this.#writes.heaviest();
  }

  throttledWriters(): readonly ThrottledWriter[] {
    return this.#throttled.list(this.clock.monotonic());
  }

  noteThrottled(budget: Budget, user: string, clientId: string, key: QuotaKey, nowMs: number): void {
    this.#throttled.add(budget, user, clientId, key, nowMs);
  }

  get usesCustomers(): boolean {
    return this.#customers.isUsed;
  }

  isDevice(user: string): boolean {
    return this.#devices.added.has(user);
  }

  find(user: string | undefined, clientId: string | undefined): Quota | undefined {
    if (this.#index === undefined) {
      this.#index = new Map();
      for (const quota of [...this.#stored.entries.values(), ...this.#declared.values()])
        this.#index.getOrInsertComputed(quota.user, () => new Map()).set(quota.clientId, quota);
    }
    return this.#index.get(user)?.get(clientId);
  }

  list(): readonly QuotaView[] {
    return [...new Map([...this.#stored.entries, ...this.#declared])]
      .sort(([left], [right]) => (left < right ? -1 : 1))
      .map(([id, quota]) => this.#viewOf(id, quota));
  }

  get(entity: QuotaEntity): QuotaView | undefined {
    const id = entityId(entity);
    const quota = this.#declared.get(id) ?? this.#stored.entries.get(id);
    return quota && this.#viewOf(id, quota);
  }

  #viewOf(id: string, quota: Quota): QuotaView {
    return { ...quota, source: this.#declared.has(id) ? 'file' : 'runtime' };
  }

  async alter(
    actor: Principal,
    entity: QuotaEntity,
    changes: QuotaChanges,
    { validateOnly } = { validateOnly: false },
  ): Promise<SecurityError | undefined> {
    const rejection = this.#check(entity, changes);
    if (rejection !== undefined || validateOnly) return rejection;
    const id = entityId(entity);
    let quota: Quota = { ...entity, rates: {} };
    const failure = await this.#stored.update(() => {
      quota = withChanges(this.#stored.entries.get(id) ?? quota, changes);
      return new Map([[id, Object.keys(quota.rates).length > 0 ? quota : undefined]]);
    });
    if (failure === undefined) this.#audit.changed(actor, 'quota-changed', quota);
    return failure;
  }

  prepare({ quotas = [], consumerQuotaScope }: QuotaConfig): () => void {
    return () => {
      this.#consumerScope = consumerQuotaScope;
      this.#declared = new Map(quotas.map((quota) => [entityId(quota), quota]));
      this.#index = undefined;
      this.#capsByUser = new Map(quotas.flatMap(({ user, caps }) => (caps ? [[user, caps]] : [])));
      this.#changed();
    };
  }

  collect(sink: MetricSink): void {
    sink.add('quota_throttled_writers', this.throttledWriters().length);
    for (const quota of QUOTA_KEYS) {
      const { budgets, throttles, throttledMs } = this.usage[quota];
      sink.add('quota_throttles_total', throttles, { quota });
      sink.add('quota_throttle_seconds_total', throttledMs / 1000, { quota });
      sink.add('quota_budgets', budgets.size, { quota });
      sink.add('quota_budget_overflows_total', budgets.overflows, { quota });
    }
  }

  close(): void {
    this.#stored.close();
  }

  #check(entity: QuotaEntity, changes: QuotaChanges): SecurityError | undefined {
    const message = checkEntity(entity) ?? checkChanges(changes);
    if (message !== undefined) return { error: 'invalid', message };
    if (this.#declared.has(entityId(entity)))
      return {
        error: 'declared',
        message: 'This quota is declared in the configuration file. Change it there and reload.',
      };
    const setsRate = [...changes.values()].some((rate) => rate !== null);
    if (setsRate && !this.#isSecured && needsAuthentication(entity))
      return {
        error: 'invalid',
        message: `A quota for user "${entity.user}" cannot be enforced, because no listener has "auth". Use a client id.`,
      };
    return undefined;
  }

  #changed(): void {
    this.version++;
    this.active = this.#declared.size + this.#stored.entries.size > 0;
    this.metersAllReads = this.active && this.#consumerScope === 'all';
  }
}

function withChanges(quota: Quota, changes: QuotaChanges): Quota {
  const rates = Object.entries({ ...quota.rates, ...Object.fromEntries(changes) });
  return { ...quota, rates: Object.fromEntries(rates.filter(([, rate]) => rate !== null)) };
}
