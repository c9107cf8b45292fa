// Shares scopes between subscribers, and keeps them current.
import { SizedCache } from '../../storage/base/sized-cache.ts';
import type { Topics } from '../port/index.ts';
import { mayHaveForgotten } from './history.ts';
import type { Mappings } from './mappings.ts';
import { OVERFLOW_TOPIC } from './overflow-topic.ts';
import { ALL_TOPICS, type RedirectKind, type Redirects } from './redirects.ts';
import type { CompiledRule } from './rule.ts';
import { Scope, type ScopeInputs } from './scope.ts';
import { mayMatchFirstLevel, widenFilter } from './scope-filter.ts';
import { isShared, SLASH, stripSharePrefix } from './topic-filter.ts';

export type { Scope };

/** Filters that exceed these limits after widening have the scope of `#`. */
const FILTERS_MAX = 256;
const FILTER_CHARACTERS_MAX = 16_384;
/** An evicted scope stays valid, but is no longer shared. */
const CACHE_BYTES = 4 * 1024 * 1024;
const LATEST_FILTERS_MAX = 16;
const SCOPE_BYTES = 1024;
const BYTES_PER_CHARACTER = 16;

export class Scopes {
  /** Replaced in a cluster. While it returns false, every scope is everything. */
  hasCurrentRedirects = (): boolean => true;
  /** Called when scopes are wider than necessary, because older records have not been searched for redirects. */
  onUnindexed: (() => void) | undefined;
  readonly #topics: Topics;
  readonly #mappings: Mappings;
  readonly #redirects: Redirects;
  readonly #shared = new SizedCache<Scope>(CACHE_BYTES);
  /** The present and the earlier rules. */
  #rules: readonly CompiledRule[] | undefined;
  #inputs: ScopeInputs | undefined;
  /** One SUBSCRIBE asks for the same filters three times. */
  #latest: { readonly filters: readonly string[]; readonly scope: Scope } | undefined;
  #wasCurrent = true;
  #redirectsVersion = 0;
  #version = 0;

  constructor(topics: Topics, mappings: Mappings, redirects: Redirects) {
    this.#topics = topics;
    this.#mappings = mappings;
    this.#redirects = redirects;
    topics.onChange(() => this.#invalidate());
    mappings.onReplaced(() => this.#invalidate());
  }

  /** Increases whenever any scope may have changed. */
  get version(): number {
    this.#checkRedirects();
    return this.#version;
  }

  get inputs(): ScopeInputs {
    this.#checkRedirects();
    this.#inputs ??= this.#collectInputs();
    return this.#inputs;
  }

  /** The scope of valid filters. It follows later changes of topics, rules and redirects. */
  of(filters: Iterable<string>): Scope {
    const given = [...filters];
    const latest = this.#latest;
    if (latest?.filters.length === given.length && given.every((each, at) => each === latest.filters[at]))
      return latest.scope;
    const scope = this.#extend(new Set(), given);
    this.#latest = given.length <= LATEST_FILTERS_MAX ? { filters: given, scope } : undefined;
    return scope;
  }

  /** The union of a scope and that of further filters. */
  with(scope: Scope, filters: Iterable<string>): Scope {
    return this.#extend(new Set(scope.filters), filters);
  }

  #extend(widened: Set<string>, filters: Iterable<string>): Scope {
    const { rules, history } = this.#mappings;
    this.#rules ??= [...rules, ...history.flatMap((earlier) => earlier.rules)];
    for (const filter of filters) {
      widened.add(widenFilter(isShared(filter) ? stripSharePrefix(filter) : filter, this.#rules));
      if (widened.size > FILTERS_MAX) return this.of(['#']);
    }
    const sorted = widened.has('#') ? ['#'] : [...widened].sort();
    const key = sorted.join('\0');
    if (key.length > FILTER_CHARACTERS_MAX) return this.of(['#']);
    let scope = this.#shared.get(key);
    if (scope === undefined) {
      scope = new Scope(sorted, this);
      this.#shared.set(key, scope, SCOPE_BYTES + BYTES_PER_CHARACTER * key.length);
    }
    return scope;
  }

  /**
   * Widens the scopes for a stored record that they miss. That happens if a crash separated the record from its entry in the
   * index of redirects, or if another node wrote it under other rules.
   * @returns whether the rules alone assign the MQTT topic to the Kafka topic
   */
  observe(kafkaTopic: string, mqttTopic: string, kind: RedirectKind): boolean {
    const mappings = this.#mappings;
    const isNamed = mqttTopic.charCodeAt(kafkaTopic.length) === SLASH && mqttTopic.startsWith(kafkaTopic);
    if (isNamed && !mappings.rules.some((rule) => mayMatchFirstLevel(rule, kafkaTopic))) return true;
    if (mappings.belongsTo(mqttTopic, kafkaTopic)) return true;
    const topic = this.#topics.get(kafkaTopic);
    if (topic === undefined || topic.internal || mappings.isClientEvent(mqttTopic)) return false;
    // A scope that is wide only for now proves nothing.
    const { isKnown, unrestricted } = this.inputs;
    if (!isKnown || unrestricted.has(kafkaTopic) || !this.of([mqttTopic]).has({ topic: kafkaTopic }))
      void this.#redirects.add(topic.topicId, kind, mqttTopic);
    return false;
  }

  clearCache(): void {
    this.#shared.clear();
    this.#latest = undefined;
  }

  #checkRedirects(): void {
    const isCurrent = this.hasCurrentRedirects();
    if (isCurrent === this.#wasCurrent && this.#redirects.version === this.#redirectsVersion) return;
    this.#wasCurrent = isCurrent;
    this.#redirectsVersion = this.#redirects.version;
    this.#invalidate();
  }

  #invalidate(): void {
    this.#inputs = this.#rules = this.#latest = undefined;
    this.#version++;
  }

  #collectInputs(): ScopeInputs {
    const redirects = this.#redirects;
    const topics = this.#topics;
    const listed = [...redirects.topicIds()].flatMap((topicId) => topics.getById(topicId) ?? []);
    const unindexed = listed.filter(({ topicId }) => redirects.isUnindexed(topicId));
    const isListed = redirects.hasMark(ALL_TOPICS, 'listed');
    if (!isListed || unindexed.length > 0) this.onUnindexed?.();
    return {
      topics,
      redirects,
      mappings: this.#mappings,
      isKnown: isListed && this.#wasCurrent && !mayHaveForgotten(this.#mappings.settings.history),
      unrestricted: new Set([OVERFLOW_TOPIC, ...unindexed.map(({ name }) => name)]),
      withRedirects: listed.filter(({ topicId }) => redirects.hasAny(topicId)),
    };
  }
}
