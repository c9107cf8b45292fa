// An immutable set of rules, grouped by user, effect and kind. A group is indexed when it is first searched.

import { isIP } from 'node:net';
import { ALL_DEVICES } from '../../../protocols/access/principals.ts';
import { kafkaTopicsOf, mayStore } from '../../../protocols/mapping/overlap.ts';
import { coversFilter, filterPattern } from '../../../protocols/mapping/reach.ts';
import type { CompiledRule } from '../../../protocols/mapping/rule.ts';
import { type AddressList, addressList } from '../../../protocols/net/address-list.ts';
import type {
  AccessRule,
  AccessRuleView,
  MqttRequest,
  Operation,
  Principal,
  ResourceKind,
} from '../../../protocols/port/index.ts';
import {
  coversOperation,
  expandName,
  hasDeviceLevel,
  isWildcardRule,
} from '../../config/definitions/access-rule.ts';
import type { Arrival, DeviceOwners } from '../service.ts';
import { FilterIndex, widestLevels } from './filter-index.ts';
import { LoginRuleCache } from './login-rule-cache.ts';
import { hasExceptions, holds, overrides, type RankedRule } from './login-rules.ts';
import { NameIndex } from './name-index.ts';
import { addToGroups, type Group, type RuleGroups, type RulesByTopic } from './rule-groups.ts';
import { subjectKey } from './subject-key.ts';
import { matchesTopic } from './topic-match.ts';

export interface Query {
  readonly principal: Principal;
  readonly operation: Operation;
  readonly request?: MqttRequest | undefined;
  readonly arrival?: Arrival | undefined;
}

type Effect = AccessRule['effect'];
type Found = AccessRuleView | undefined;
/** A further condition on a rule. `name` is the rule's name with its placeholders filled in. */
type Condition = (name: string, rule: RankedRule) => boolean;
/** Searches one group. It is given the query and the name, so that the check of a publish allocates no closure. */
type Find = (group: Group, query: Query, name: string) => Found;

export class RuleSet {
  readonly logins = new LoginRuleCache();
  readonly #users = new Map<string, RuleGroups>();
  /** The rules of users written as X.500 names, by {@link subjectKey}. */
  readonly #subjects = new Map<string, RuleGroups>();
  readonly #networks = new Map<string, AddressList>();
  readonly #mappings: readonly CompiledRule[];
  readonly #devices: RuleGroups = { allow: {}, deny: {} };
  /** The rules for `*`. */
  readonly #shared: RuleGroups | undefined;
  readonly #isDevice: (name: string) => boolean;
  readonly #ownerOf: DeviceOwners['ownerOf'] | undefined;

  constructor(
    rules: readonly AccessRuleView[],
    mappings: readonly CompiledRule[],
    isDevice: (name: string) => boolean,
    ownerOf?: DeviceOwners['ownerOf'],
  ) {
    this.#ownerOf = ownerOf;
    this.#isDevice = isDevice;
    this.#mappings = mappings;
    for (const rule of rules) {
      if (rule.user === ALL_DEVICES) addToGroups(this.#devices, rule);
      else addRule(this.#users, rule.user, rule);
      const subject = subjectKey(rule.user);
      if (subject !== undefined) addRule(this.#subjects, subject, rule);
    }
    this.#shared = this.#users.get('*');
  }

  /** Finds a rule that matches a resource name. */
  byName(
    query: Query,
    effect: Effect,
    kind: ResourceKind | 'client-id',
    name: string,
    literalOnly = false,
  ): Found {
    return this.#search(query, effect, kind, literalOnly ? this.#findLiteral : this.#findName, name);
  }

  readonly #findName: Find = (group, query, name) =>
    namesOf(group).find(
      name,
      this.#acceptor(
        query,
        (pattern, rule) =>
          isWildcardRule(rule) || (rule.prefixed ? name.startsWith(pattern) : name === pattern),
      ),
    );

  readonly #findLiteral: Find = (group, query, name) =>
    namesOf(group).find(
      name,
      this.#acceptor(query, (_pattern, rule) => !rule.prefixed && rule.name === name),
    );

  /** Finds an `mqtt` rule that matches a topic name, and that no allow rule overrides there. */
  byTopic(query: Query, effect: Effect, topic: string): Found {
    return this.#search(query, effect, 'mqtt', this.#findTopic, topic);
  }

  readonly #findTopic: Find = (group, query, topic) =>
    filtersOf(group).findByTopic(topic, this.#acceptsTopic, query);

  readonly #acceptsTopic = (rule: RankedRule, query: Query, topic: string): boolean =>
    coversOperation(rule, query.operation) &&
    holds(rule, query.request) &&
    matchesTopic(rule.name, query.principal, topic, this.#ownerOf, query.arrival) &&
    this.#coversAddress(rule, query.principal) &&
    !(hasExceptions(rule) && this.#isOverriddenAt(query, rule, topic));

  #isOverriddenAt(query: Query, deny: AccessRuleView, topic: string): boolean {
    return this.#isOverridden(query, deny, topic, (_name, allow) =>
      matchesTopic(allow.name, query.principal, topic, this.#ownerOf, query.arrival),
    );
  }

  /** Finds an `mqtt` rule that meets the condition, among those that may intersect a topic or filter. */
  byFilter(query: Query, effect: Effect, filter: string, condition: Condition): Found {
    // A leading wildcard does not match a topic that starts with $ [MQTT-4.7.2-1].
    const accept = this.#acceptor(
      query,
      (name, rule) => name.startsWith('$') === filter.startsWith('$') && condition(name, rule),
    );
    return this.#search(query, effect, 'mqtt', (group) => filtersOf(group).find(filter.split('/'), accept));
  }

  /** Finds an `mqtt` deny rule that may match a message stored in the Kafka topic. */
  overlappingDeny(query: Query, kafkaTopic: string): Found {
    const overlaps = (filter: string) => mayStore(kafkaTopic, filterPattern(filter), this.#mappings);
    const accept = this.#acceptor(query, overlaps);
    return this.#search(query, 'deny', 'mqtt', (group) => {
      group.topics ??= indexByTopic(group.rules, this.#mappings);
      return group.topics.get(kafkaTopic)?.find(accept) ?? group.topics.get(undefined)?.find(accept);
    });
  }

  /** Finds a rule that meets the condition by linear search. */
  scan(query: Query, effect: Effect, kind: AccessRule['kind'], condition: Condition): Found {
    const accept = this.#acceptor(query, condition);
    return this.#search(query, effect, kind, ({ rules }) => rules.find(accept));
  }

  #search(query: Query, effect: Effect, kind: AccessRule['kind'], find: Find, name = ''): Found {
    const { principal } = query;
    const own = this.#users.get(principal.name)?.[effect][kind];
    const devices = this.#devices[effect][kind];
    const shared = this.#shared?.[effect][kind];
    const subject = this.#subjects.size > 0 && principal.subject ? subjectKey(principal.subject) : undefined;
    const certified = subject === undefined ? undefined : this.#subjects.get(subject)?.[effect][kind];
    const login =
      principal.loginRules === undefined
        ? undefined
        : this.logins.get(principal.loginRules).groups[effect][kind];
    return (
      (own && find(own, query, name)) ??
      (certified && find(certified, query, name)) ??
      (login && find(login, query, name)) ??
      (devices && this.#isDevice(principal.name) ? find(devices, query, name) : undefined) ??
      (shared && find(shared, query, name))
    );
  }

  /** Whether an `mqtt` allow rule that takes precedence over the deny rule meets the condition. */
  #isOverridden(query: Query, deny: AccessRuleView, filter: string, condition: Condition): boolean {
    return (
      hasExceptions(deny) &&
      this.byFilter(
        query,
        'allow',
        filter,
        (name, allow) => overrides(allow, deny) && condition(name, allow),
      ) !== undefined
    );
  }

  #acceptor(query: Query, condition: Condition): (rule: AccessRuleView) => boolean {
    const { principal, operation, request } = query;
    return (rule) => {
      if (!coversOperation(rule, operation) || !holds(rule, request)) return false;
      const name = expandName(rule.name, principal);
      if (name === undefined || !condition(name, rule) || !this.#coversAddress(rule, principal)) return false;
      return !this.#isOverridden(
        query,
        rule,
        name,
        (own, allow) => !hasDeviceLevel(allow) && coversFilter(own, name),
      );
    };
  }

  #coversAddress({ from, effect }: AccessRule, { remoteAddress }: Principal): boolean {
    if (from === undefined) return true;
    // An unknown client address may be in any range, so it matches deny rules but not allow rules.
    if (isIP(remoteAddress) === 0) return effect === 'deny';
    const network = this.#networks.get(from) ?? addressList([from]);
    this.#networks.set(from, network);
    return network.has(remoteAddress);
  }
}

function namesOf(group: Group): NameIndex {
  group.names ??= new NameIndex(group.rules);
  return group.names;
}

function filtersOf(group: Group): FilterIndex {
  group.filters ??= new FilterIndex(group.rules);
  return group.filters;
}

function addRule(users: Map<string, RuleGroups>, key: string, rule: AccessRuleView): void {
  const groups = users.get(key) ?? { allow: {}, deny: {} };
  addToGroups(groups, rule);
  users.set(key, groups);
}

function indexByTopic(rules: readonly AccessRuleView[], mappings: readonly CompiledRule[]): RulesByTopic {
  const index: RulesByTopic = new Map();
  for (const rule of rules) {
    const filter = filterPattern(widestLevels(rule.name).join('/'));
    for (const topic of kafkaTopicsOf(filter, mappings) ?? [undefined]) {
      const siblings = index.get(topic) ?? [];
      siblings.push(rule);
      index.set(topic, siblings);
    }
  }
  return index;
}
