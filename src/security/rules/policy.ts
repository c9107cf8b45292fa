// Decides access from a snapshot of the rules and mappings. The order is: the admin role, deny rules, allow rules, the
// other roles, and denial by default.

import { customerOfUser } from '../../../protocols/access/customers.ts';
import { isBridgeStateTopic } from '../../../protocols/mapping/bridge-names.ts';
import type { Mappings } from '../../../protocols/mapping/mappings.ts';
import { OVERFLOW_TOPIC } from '../../../protocols/mapping/overflow-topic.ts';
import { kafkaTopicsOf, mayStore } from '../../../protocols/mapping/overlap.ts';
import { covers, intersection, intersects, type Pattern } from '../../../protocols/mapping/pattern.ts';
import { filterPattern } from '../../../protocols/mapping/reach.ts';
import { isSystemTopic } from '../../../protocols/mapping/topic-filter.ts';
import type {
  AccessRuleView,
  Operation,
  Principal,
  ReadableParts,
  ResourceKind,
  Role,
} from '../../../protocols/port/index.ts';
import { DELAY_TOPIC, DELAYED_PREFIX, parseDelayedName } from '../../../protocols/records/delay-topic.ts';
import { hasDeviceLevel } from '../../config/definitions/access-rule.ts';
import { isReservedTopicName } from '../../config/definitions/topic-names.ts';
import type { Arrival, DeviceOwners } from '../service.ts';
import { ClientIdRestrictions } from './client-ids.ts';
import { hasExceptions, holds, overrides, type RankedRule } from './login-rules.ts';
import { findReadableParts } from './readable-parts.ts';
import { type Query, RuleSet } from './rule-set.ts';

/** The rule or role that decides a request. Undefined means denial by default. */
export type Verdict = AccessRuleView | Role | undefined;

export function isAllowed(verdict: Verdict): boolean {
  return typeof verdict === 'object' ? verdict.effect === 'allow' : verdict !== undefined;
}

/** No rule contains this character, so a name that ends in it matches only wildcards and prefixes. */
const UNLISTED = '\0';

/** No erasure covers a record with this arrival. */
const LATEST: Arrival = { stamp: Number.POSITIVE_INFINITY, isReceipt: false };

export class Policy {
  readonly mappings: Mappings;
  readonly hasDeviceRules: boolean;
  readonly #ownerOf: DeviceOwners['ownerOf'] | undefined;
  readonly #rules: RuleSet;
  readonly #clientIds: ClientIdRestrictions;
  readonly #userRole: (user: string) => Role | undefined;
  readonly #hasDelayedPublish: boolean;

  constructor(
    rules: readonly AccessRuleView[],
    mappings: Mappings,
    roleOf: (user: string) => Role | undefined,
    hasDelayedPublish = false,
    isDevice: (name: string) => boolean = () => false,
    ownerOf?: DeviceOwners['ownerOf'],
  ) {
    this.mappings = mappings;
    this.hasDeviceRules = rules.some(hasDeviceLevel);
    this.#ownerOf = ownerOf;
    this.#rules = new RuleSet(rules, mappings.rules, isDevice, ownerOf);
    this.#clientIds = new ClientIdRestrictions(rules, isDevice);
    this.#userRole = roleOf;
    this.#hasDelayedPublish = hasDelayedPublish;
  }

  roleOf(principal: Principal): Role | undefined {
    if (principal.loginRules !== undefined) return undefined;
    return principal.inProcess === true ? 'admin' : this.#userRole(principal.name);
  }

  /** Whether a rule of the principal's login depends on the QoS, the retain flag or the spelling of a filter. */
  hasConditions({ loginRules }: Principal): boolean {
    return loginRules !== undefined && this.#rules.logins.get(loginRules).hasConditions;
  }

  resource(query: Query, kind: ResourceKind, name: string): Verdict {
    const verdict = this.#byName(query, kind, name);
    if (verdict === 'admin' || !isAllowed(verdict)) return verdict;
    const readsTopic = kind === 'topic' && query.operation === 'read';
    if (readsTopic && name === OVERFLOW_TOPIC) return this.#readOverflow(query);
    return (readsTopic ? this.overlappingDeny(query, name) : undefined) ?? verdict;
  }

  /** Returns `open` for a client ID that needs no rule. Of the roles, only `admin` counts. */
  clientId(principal: Principal, clientId: string): Verdict | 'open' {
    if (this.roleOf(principal) === 'admin') return 'admin';
    const query: Query = { principal, operation: 'write' };
    // A lone `*` does not open the client ID of a device to other users.
    const isForeign = (this.#clientIds.deviceOf(clientId) ?? principal.name) !== principal.name;
    return (
      this.#rules.byName(query, 'deny', 'client-id', clientId) ??
      (isForeign
        ? this.#rules.scan(query, 'allow', 'client-id', (name, { prefixed }) =>
            prefixed ? clientId.startsWith(name) : clientId === name,
          )
        : this.#rules.byName(query, 'allow', 'client-id', clientId)) ??
      (this.#clientIds.needsRule(principal, clientId) ? undefined : 'open')
    );
  }

  /** The overflow topic can hold the messages of any topic, so every deny rule applies and a prefix does not suffice. */
  #readOverflow(query: Query): Verdict {
    return (
      this.overlappingDeny(query, OVERFLOW_TOPIC) ??
      this.#rules.scan(query, 'deny', 'topic', () => true) ??
      this.#rules.byName(query, 'allow', 'topic', OVERFLOW_TOPIC, true) ??
      this.#byName(query, 'topic', UNLISTED)
    );
  }

  /**
   * Returns the Kafka topic whose rules apply to a message. Overflowing does not change who has access, and a rule for
   * the overflow topic grants nothing on the MQTT topics that share it.
   */
  #governingTopic(mqttTopic: string, storedIn: string | undefined): string | undefined {
    if (storedIn !== OVERFLOW_TOPIC) return storedIn;
    const { kafkaTopic } = this.mappings.map(mqttTopic);
    return kafkaTopic === OVERFLOW_TOPIC && mqttTopic.split('/', 1)[0] !== OVERFLOW_TOPIC
      ? undefined
      : kafkaTopic;
  }

  /** Returns the `storedIn` that the MQTT front end passes to {@link mqtt}. */
  storedIn(operation: Operation, mqttTopic: string): string {
    const isDelayed =
      this.#hasDelayedPublish && operation === 'write' && mqttTopic.startsWith(DELAYED_PREFIX);
    return isDelayed ? DELAY_TOPIC : this.mappings.map(mqttTopic).kafkaTopic;
  }

  mqtt(query: Query, mqttTopic: string, storedIn: string | undefined): Verdict {
    return this.#mqtt(query, mqttTopic, storedIn, this.roleOf(query.principal));
  }

  /** Whether {@link mqtt} allows it. A role only adds rights, so a device's own rule spares the lookup of its user. */
  allowsMqtt(query: Query, mqttTopic: string, storedIn: string | undefined): boolean {
    if (isAllowed(this.#mqtt(query, mqttTopic, storedIn, undefined))) return true;
    const role = this.roleOf(query.principal);
    return role !== undefined && isAllowed(this.#mqtt(query, mqttTopic, storedIn, role));
  }

  #mqtt(query: Query, mqttTopic: string, storedIn: string | undefined, role: Role | undefined): Verdict {
    if (role === 'admin') return role;
    const isSystem = isSystemTopic(mqttTopic);
    if (isSystem && query.operation !== 'read' && !isBridgeStateTopic(mqttTopic)) return undefined;
    const denial = this.#rules.byTopic(query, 'deny', mqttTopic);
    if (denial !== undefined) return denial;
    if (storedIn === DELAY_TOPIC && query.operation === 'write') {
      const target = parseDelayedName(mqttTopic)?.target;
      return target === undefined
        ? undefined
        : this.#mqtt(query, target, this.mappings.map(target).kafkaTopic, role);
    }
    const kafkaTopic = this.#governingTopic(mqttTopic, storedIn);
    if (kafkaTopic !== undefined && !isSystem) {
      const verdict = this.#byNameAs(role, query, 'topic', kafkaTopic);
      if (verdict !== undefined || isReservedTopicName(kafkaTopic)) return verdict;
    }
    return this.#rules.byTopic(query, 'allow', mqttTopic) ?? byRole(role, query.operation, 'topic');
  }

  /**
   * Finds an `mqtt` deny rule that may match a message stored in the Kafka topic. Any such rule applies to the internal
   * `__mqtt_` topics, because they hold messages of every MQTT topic.
   */
  overlappingDeny(query: Query, kafkaTopic: string): AccessRuleView | undefined {
    if (kafkaTopic === OVERFLOW_TOPIC)
      return this.#rules.scan(query, 'deny', 'mqtt', (filter) =>
        mayStore(kafkaTopic, filterPattern(filter), this.mappings.rules),
      );
    if (kafkaTopic.startsWith('__mqtt_')) return this.#rules.scan(query, 'deny', 'mqtt', () => true);
    return this.#rules.overlappingDeny(query, kafkaTopic);
  }

  /**
   * Decides whether the operation is allowed on at least one resource of this kind. An allow rule with a literal name
   * counts only if `isRelevant` accepts that name.
   */
  anyResource(query: Query, kind: ResourceKind, isRelevant = (_name: string) => true): Verdict {
    const unlisted = this.#byName(query, kind, UNLISTED);
    if (unlisted !== undefined) return unlisted;
    const allows = (name: string) => isAllowed(this.#byName(query, kind, name));
    return this.#rules.scan(query, 'allow', kind, (name, { prefixed }) =>
      prefixed ? allows(name + UNLISTED) : isRelevant(name) && allows(name),
    );
  }

  /**
   * Decides whether the principal may subscribe to a filter. A filter may be allowed even though several rules together
   * deny all its topics. That is safe, because each delivery is also checked.
   */
  subscription(principal: Principal, filter: string, qos?: number): Verdict {
    const role = this.roleOf(principal);
    if (role === 'admin') return role;
    const query: Query = {
      principal,
      operation: 'read',
      request: qos === undefined ? undefined : { qos, filter },
    };
    const pattern = filterPattern(filter);
    const denial = this.#coveringDeny(query, pattern);
    if (denial !== undefined) return denial;
    if (this.#overlapsCondition(query, filter)) return this.#coveringAllow(query, filter);
    const mqttRule = this.#rules.byFilter(query, 'allow', filter, (name) => {
      const part = intersection(filterPattern(name), pattern);
      return part !== undefined && this.#coveringDeny(query, part) === undefined;
    });
    const { rules } = this.mappings;
    if (filter.startsWith('$') && !rules.some((rule) => intersects(rule.pattern, pattern)))
      return mqttRule ?? role;

    const topics = kafkaTopicsOf(pattern, rules);
    if (topics === undefined)
      return mqttRule ?? this.anyResource(query, 'topic', (name) => mayStore(name, pattern, rules));
    const verdicts = topics.map((name) => this.#byName(query, 'topic', name) ?? mqttRule);
    return verdicts.find(isAllowed) ?? verdicts[0];
  }

  /** See `Access.confiningCustomer`. */
  confiningCustomer(principal: Principal, filter: string): string | undefined {
    const customer = customerOfUser(principal);
    if (customer === undefined || this.roleOf(principal) !== undefined) return undefined;
    const query: Query = { principal, operation: 'read' };
    const pattern = filterPattern(filter);
    const findAllow = (isByDevice: boolean) =>
      this.#rules.byFilter(
        query,
        'allow',
        filter,
        (name, rule) => hasDeviceLevel(rule) === isByDevice && intersects(filterPattern(name), pattern),
      );
    // Earlier mapping rules can have stored the filter's messages in any Kafka topic.
    const otherAllow = findAllow(false) ?? this.#rules.scan(query, 'allow', 'topic', () => true);
    return otherAllow === undefined && findAllow(true) !== undefined ? customer : undefined;
  }

  /** See `Access.customersIn`. */
  customersIn(mqttTopic: string): string[] {
    return mqttTopic.split('/').flatMap((level) => this.#ownerOf?.(level, LATEST) ?? []);
  }

  /** See `Access.readableParts`. */
  readableParts(principal: Principal, filter: string, kafkaTopic: string): ReadableParts | undefined {
    if (this.roleOf(principal) === 'admin') return undefined;
    if (!isAllowed(this.subscription(principal, filter))) return { filters: [filter], isExact: false };
    const query: Query = { principal, operation: 'read' };
    // There, the rules of other Kafka topics apply, or none.
    if (kafkaTopic === OVERFLOW_TOPIC || isSystemTopic(filter)) {
      const mayReadTopics =
        this.roleOf(principal) !== undefined ||
        this.#rules.scan(query, 'allow', 'topic', () => true) !== undefined;
      const parts = findReadableParts(this.#rules, query, filter, mayReadTopics);
      return { filters: parts?.filters ?? [filter], isExact: false };
    }
    const verdict = this.#byName(query, 'topic', kafkaTopic);
    if (verdict !== undefined && !isAllowed(verdict)) return { filters: [], isExact: true };
    return findReadableParts(this.#rules, query, filter, verdict !== undefined);
  }

  /**
   * Deliveries are checked without conditions. A subscription that is allowed only in part would therefore also receive
   * the messages of an allow rule whose condition it does not meet, or of a deny rule whose condition it meets.
   */
  #overlapsCondition(query: Query, filter: string): boolean {
    const { principal, operation, request } = query;
    if (request === undefined || !this.hasConditions(principal)) return false;
    const overlaps = (name: string, { condition }: RankedRule) =>
      condition !== undefined && intersects(filterPattern(name), filterPattern(filter));
    const isUnmet = (name: string, rule: RankedRule) => !holds(rule, request) && overlaps(name, rule);
    return (
      this.#rules.byFilter({ principal, operation }, 'allow', filter, isUnmet) !== undefined ||
      this.#rules.byFilter(query, 'deny', filter, overlaps) !== undefined
    );
  }

  /** Finds a rule that allows the whole filter. */
  #coveringAllow(query: Query, filter: string): Verdict {
    const pattern = filterPattern(filter);
    const mqttRule = this.#rules.byFilter(query, 'allow', filter, (name) =>
      covers(filterPattern(name), pattern),
    );
    const verdicts = kafkaTopicsOf(pattern, this.mappings.rules)?.map(
      (name) => this.#byName(query, 'topic', name) ?? mqttRule,
    );
    if (verdicts === undefined || verdicts.length === 0) return mqttRule;
    return verdicts.every(isAllowed) ? verdicts[0] : undefined;
  }

  #coveringDeny(query: Query, pattern: Pattern): AccessRuleView | undefined {
    const sample = sampleTopicOf(pattern);
    const isOverridden = (deny: AccessRuleView) =>
      hasExceptions(deny) &&
      this.#rules.scan(
        query,
        'allow',
        'mqtt',
        (name, allow) => overrides(allow, deny) && intersects(filterPattern(name), pattern),
      ) !== undefined;
    return this.#rules.byFilter(
      query,
      'deny',
      sample,
      (name, rule) => covers(filterPattern(name), pattern) && !isOverridden(rule),
    );
  }

  /** Decides access to a named resource from the user's role and the rules of that kind, ignoring `mqtt` rules. */
  #byName(query: Query, kind: ResourceKind, name: string): Verdict {
    return this.#byNameAs(this.roleOf(query.principal), query, kind, name);
  }

  #byNameAs(role: Role | undefined, query: Query, kind: ResourceKind, name: string): Verdict {
    if (role === 'admin') return role;
    const literalOnly = needsLiteralRule(query.operation, kind, name);
    return (
      this.#rules.byName(query, 'deny', kind, name) ??
      this.#rules.byName(query, 'allow', kind, name, literalOnly) ??
      (literalOnly ? undefined : byRole(role, query.operation, kind))
    );
  }
}

/**
 * Whether access requires a rule with the exact name. Internal topics hold every user's state, so wildcards, prefixes
 * and non-admin roles grant only the describe operations on them.
 */
export function needsLiteralRule(operation: Operation, kind: ResourceKind | 'mqtt', name: string): boolean {
  return kind === 'topic' && !isDescribe(operation) && isReservedTopicName(name);
}

function byRole(role: Role | undefined, operation: Operation, kind: ResourceKind): Verdict {
  if (role === 'operator') return kind === 'cluster' && operation === 'alter' ? undefined : role;
  return isDescribe(operation) || (kind === 'topic' && operation === 'read') ? role : undefined;
}

function isDescribe(operation: Operation): boolean {
  return operation === 'describe' || operation === 'describe-configs';
}

/** Returns a topic that matches the pattern, and therefore every filter that covers the pattern. */
function sampleTopicOf({ levels }: Pattern): string {
  return levels.map((level) => (level.kind === 'any' ? UNLISTED : level.text)).join('/');
}
