// Implements `Access` with the access rules. Caches topic decisions, and notifies listeners when permissions change.
import { isShared, stripSharePrefix } from '../../../protocols/mapping/topic-filter.ts';
import type {
  Access,
  AffectedClients,
  Operation,
  Principal,
  ReadableParts,
  RecordGuard,
  ResourceKind,
} from '../../../protocols/port/index.ts';
import { LruList, type LruNode } from '../../../storage/base/lru-list.ts';
import { sum } from '../../../storage/base/sum.ts';
import { DecisionCache } from './decision-cache.ts';
import { type MqttDecision, MqttDecisions } from './mqtt-decisions.ts';
import { isAllowed, type Policy } from './policy.ts';
import { ReadablePrefixes } from './readable-prefixes.ts';
import { createRecordGuard, RECORD_FLAGS } from './record-guard.ts';

const PART_BYTES = 64;
/** The heap size of a small map. */
const OPERATIONS_BYTES = 184;

interface RuleAccessOptions {
  /** Builds the policy from the current rules. Called on first use and on the first use after each change. */
  loadPolicy(): Policy;
  /** Whether an erasure is pending. */
  isErasing?(): boolean;
  readonly customers: Access['customers'];
  readonly denied: Access['denied'];
}

interface Listener extends LruNode<Listener> {
  readonly call: () => void;
}

interface TopicDecisions {
  readonly allowed: Map<Operation, boolean>;
  guard: RecordGuard | undefined;
}

export class RuleAccess implements Access {
  readonly enforced = true;
  readonly customers: Access['customers'];
  readonly denied: Access['denied'];
  readonly #options: RuleAccessOptions;
  /** Each waiting fetch listens. A long-lived `Set` would keep replacing its table in V8's old generation. */
  readonly #listeners = new LruList<Listener>();
  readonly #clientIdListeners = new Set<(clients: AffectedClients) => void>();
  readonly #topics = new DecisionCache<TopicDecisions>();
  readonly #mqttTopics = new DecisionCache<MqttDecision>();
  readonly #reads = new MqttDecisions(this.#mqttTopics);
  readonly #writes = new MqttDecisions(this.#mqttTopics);
  readonly #filters = new DecisionCache<{ readonly parts: ReadableParts | undefined }>();
  #prefixes = new ReadablePrefixes();
  #policy: Policy | undefined;
  #version = 1;

  constructor(options: RuleAccessOptions) {
    this.#options = options;
    this.customers = options.customers;
    this.denied = options.denied;
  }

  get version(): number {
    return this.#version;
  }

  get policy(): Policy {
    this.#policy ??= this.#options.loadPolicy();
    return this.#policy;
  }

  /**
   * Must be called after rules, roles or mappings have changed. Only a client ID needs a visit to its connection, because
   * every other right is checked when it is used.
   */
  invalidate(clients: AffectedClients = 'all'): void {
    this.#policy = undefined;
    this.forgetDecisions(clients);
  }

  /** Suffices after a change of assignments, because the policy looks those up for each decision. */
  forgetDecisions(clients?: AffectedClients): void {
    this.#topics.clear();
    this.#reads.clear();
    this.#writes.clear();
    this.#filters.clear();
    this.#prefixes = new ReadablePrefixes();
    this.#version++;
    if (clients !== undefined) for (const listener of this.#clientIdListeners) listener(clients);
    for (const { call } of [...this.#listeners]) call();
  }

  onChange(listener: () => void): () => void {
    let entry: Listener | undefined = { call: listener, older: undefined, newer: undefined };
    this.#listeners.add(entry);
    return () => {
      if (entry !== undefined) this.#listeners.remove(entry);
      entry = undefined;
    };
  }

  onClientIdChange(listener: (clients: AffectedClients) => void): () => void {
    this.#clientIdListeners.add(listener);
    return () => void this.#clientIdListeners.delete(listener);
  }

  allows(principal: Principal, operation: Operation, kind: ResourceKind, name: string): boolean {
    const decisions = kind === 'topic' ? this.#topicDecisions(principal, name).allowed : undefined;
    let allowed = decisions?.get(operation);
    if (allowed === undefined) {
      allowed = isAllowed(this.policy.resource({ principal, operation }, kind, name));
      decisions?.set(operation, allowed);
    }
    return allowed;
  }

  allowsAny(principal: Principal, operation: Operation, kind: ResourceKind): boolean {
    return isAllowed(this.policy.anyResource({ principal, operation }, kind));
  }

  allowsMqtt(
    principal: Principal,
    operation: 'read' | 'write',
    mqttTopic: string,
    kafkaTopic: string | undefined,
    stamp = 0,
  ): boolean {
    if (this.#allowsMqttTopic(principal, operation, mqttTopic, kafkaTopic)) return true;
    if (stamp === 0 || this.#options.isErasing?.() !== true) return false;
    const { policy } = this;
    const arrival = { stamp, isReceipt: policy.mappings.isReceipt(mqttTopic) };
    return isAllowed(policy.mqtt({ principal, operation, arrival }, mqttTopic, kafkaTopic));
  }

  #allowsMqttTopic(
    principal: Principal,
    operation: 'read' | 'write',
    mqttTopic: string,
    kafkaTopic: string | undefined,
  ): boolean {
    if (operation === 'write') {
      const decision = this.#writes.of(principal, mqttTopic, kafkaTopic);
      decision.write ??= this.policy.allowsMqtt({ principal, operation }, mqttTopic, kafkaTopic);
      return decision.write;
    }
    if (this.#prefixes.covers(principal, mqttTopic, kafkaTopic)) return true;
    const decision = this.#reads.of(principal, mqttTopic, kafkaTopic);
    decision.read ??= this.#decideRead(principal, mqttTopic, kafkaTopic);
    return decision.read;
  }

  #decideRead(principal: Principal, mqttTopic: string, kafkaTopic: string | undefined): boolean {
    if (!this.policy.allowsMqtt({ principal, operation: 'read' }, mqttTopic, kafkaTopic)) return false;
    if (kafkaTopic !== undefined && this.#prefixes.countMiss(principal))
      this.#prefixes.learn(this.policy, principal, mqttTopic, kafkaTopic);
    return true;
  }

  allowsPublishFlags(
    principal: Principal,
    mqttTopic: string,
    kafkaTopic: string | undefined,
    qos: number,
    retain: boolean,
  ): boolean {
    if (principal.loginRules === undefined) return true;
    const decision = this.#writes.of(principal, mqttTopic, kafkaTopic);
    const bit = 1 << (2 * qos + Number(retain));
    if ((decision.decidedFlags & bit) !== 0) return (decision.allowedFlags & bit) !== 0;
    const { policy } = this;
    const query = { principal, operation: 'write', request: { qos, retain } } as const;
    const allowed = !policy.hasConditions(principal) || isAllowed(policy.mqtt(query, mqttTopic, kafkaTopic));
    decision.decidedFlags |= bit;
    if (allowed) decision.allowedFlags |= bit;
    return allowed;
  }

  allowsSubscription(principal: Principal, filter: string, qos?: number): boolean {
    return isAllowed(
      this.policy.subscription(principal, isShared(filter) ? stripSharePrefix(filter) : filter, qos),
    );
  }

  readableParts(principal: Principal, filter: string, kafkaTopic: string): ReadableParts | undefined {
    const key = `${kafkaTopic} ${filter}`;
    const cached = this.#filters.get(principal, key);
    if (cached !== undefined) return cached.parts;
    const parts = this.policy.readableParts(principal, filter, kafkaTopic);
    const bytes = sum(parts?.filters ?? [], ({ length }) => PART_BYTES + 2 * length);
    return this.#filters.set(principal, key, { parts }, bytes).parts;
  }

  get hasDeviceRules(): boolean {
    return this.policy.hasDeviceRules;
  }

  confiningCustomer(principal: Principal, filter: string): string | undefined {
    return this.policy.confiningCustomer(principal, filter);
  }

  customersIn(mqttTopic: string): readonly string[] {
    return this.policy.customersIn(mqttTopic);
  }

  allowsClientId(principal: Principal, clientId: string): boolean {
    const verdict = this.policy.clientId(principal, clientId);
    return verdict === 'open' || isAllowed(verdict);
  }

  recordGuard(principal: Principal, kafkaTopic: string): RecordGuard | undefined {
    const { policy } = this;
    if (policy.roleOf(principal) === 'admin') return undefined;
    const decisions = this.#topicDecisions(principal, kafkaTopic);
    decisions.guard ??= createRecordGuard({
      policy,
      principal,
      kafkaTopic,
      mayPublish: (mqttTopic, storedIn) =>
        this.allowsMqtt(principal, 'write', mqttTopic, storedIn) &&
        this.allowsPublishFlags(principal, mqttTopic, storedIn, RECORD_FLAGS.qos, RECORD_FLAGS.retain),
    });
    return decisions.guard;
  }

  #topicDecisions(principal: Principal, name: string): TopicDecisions {
    return (
      this.#topics.get(principal, name) ??
      this.#topics.set(principal, name, { allowed: new Map(), guard: undefined }, OPERATIONS_BYTES)
    );
  }
}
