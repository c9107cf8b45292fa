// A scope is the set of Kafka topics that some MQTT filters can reach. It may be too wide, but never too narrow.
import type { Partition, Topics, TopicView } from '../port/index.ts';
import type { Mappings } from './mappings.ts';
import { kafkaTopicPrefixOf, kafkaTopicsOf, mapsTo } from './overlap.ts';
import { covers, type Pattern } from './pattern.ts';
import { filterPattern } from './reach.ts';
import type { Redirects } from './redirects.ts';
import type { CompiledRule } from './rule.ts';

/** A scope that needs more tests for each topic is everything. */
const TESTS_MAX = 64;
const REMEMBERED_RESULTS_MAX = 64;

/** The inputs of all scopes. The object is replaced when any of them changes. */
export interface ScopeInputs {
  readonly topics: Topics;
  readonly mappings: Mappings;
  readonly redirects: Redirects;
  /** False if any topic may hold redirects that this node does not know. */
  readonly isKnown: boolean;
  /** The names of the topics that can hold any MQTT topic. */
  readonly unrestricted: ReadonlySet<string>;
  readonly withRedirects: readonly TopicView[];
}

export class Scope {
  readonly filters: readonly string[];
  readonly #source: { readonly inputs: ScopeInputs };
  #reach: Reach | undefined;

  constructor(filters: readonly string[], source: { readonly inputs: ScopeInputs }) {
    this.filters = filters;
    this.#source = source;
  }

  get isEverything(): boolean {
    return this.#current().isEverything;
  }

  /** The same array until the scope may have changed. It omits internal topics. */
  get partitions(): readonly Partition[] {
    return this.#current().partitions;
  }

  has({ topic }: Pick<Partition, 'topic'>): boolean {
    return this.#current().has(topic);
  }

  #current(): Reach {
    const { inputs } = this.#source;
    if (this.#reach?.inputs !== inputs) this.#reach = new Reach(this.filters, inputs);
    return this.#reach;
  }
}

/** A scope for one state of its inputs. Building it does not visit every topic, because each device may have its own. */
class Reach {
  readonly inputs: ScopeInputs;
  isEverything: boolean;
  readonly #names = new Set<string>();
  /** For the Kafka topics whose names depend on a wildcard. */
  readonly #tests: ((name: string) => boolean)[] = [];
  #results: Map<string, boolean> | undefined;
  #partitions: readonly Partition[] | undefined;

  constructor(filters: readonly string[], inputs: ScopeInputs) {
    this.inputs = inputs;
    this.isEverything = !inputs.isKnown;
    for (const filter of filters) if (!this.isEverything) this.#add(filterPattern(filter));
  }

  has(name: string): boolean {
    if (this.isEverything || this.#names.has(name) || this.inputs.unrestricted.has(name)) return true;
    if (this.#tests.length === 0) return false;
    this.#results ??= new Map();
    let result = this.#results.get(name);
    if (result === undefined) {
      result = this.#tests.some((test) => test(name));
      if (this.#results.size === REMEMBERED_RESULTS_MAX) this.#results.clear();
      this.#results.set(name, result);
    }
    return result;
  }

  get partitions(): readonly Partition[] {
    this.#partitions ??= this.#topics().flatMap(({ internal, partitions }) => (internal ? [] : partitions));
    return this.#partitions;
  }

  #topics(): TopicView[] {
    const { topics, unrestricted } = this.inputs;
    if (this.isEverything || this.#tests.length > 0)
      return topics.list().filter(({ name }) => this.has(name));
    return [...new Set([...this.#names, ...unrestricted])].flatMap((name) => topics.get(name) ?? []);
  }

  #add(filter: Pattern): void {
    const { topics, mappings, redirects, withRedirects } = this.inputs;
    this.#addByName(filter);
    this.#addMapped(filter, mappings.rules, () => true);
    // Earlier rules also count after their records are deleted, because a subscriber must learn of that loss.
    for (const { rules, endOffsets } of mappings.history)
      this.#addMapped(filter, rules, (name) => Object.hasOwn(endOffsets, topics.get(name)?.topicId ?? ''));
    for (const { name, topicId } of withRedirects) {
      const hasCopies = !mappings.ignoresCopiedHeaders && redirects.mayMatch(topicId, 'copy', filter);
      if (hasCopies || redirects.mayMatch(topicId, 'record', filter)) this.#names.add(name);
    }
    this.isEverything ||= this.#tests.length > TESTS_MAX;
  }

  /** Whatever the rules say, a dead letter can take its Kafka topic's name, and the hub's events begin with theirs. */
  #addByName(filter: Pattern): void {
    const { rules, settings } = this.inputs.mappings;
    const [first] = filter.levels;
    const name = first?.kind === 'literal' ? first.text : undefined;
    for (const events of [settings.clientEventsTopic, settings.receiptsTopic])
      if (events !== undefined && (name ?? events) === events) this.#names.add(events);
    const matchesName = filter.levels.length <= 1;
    if (name === undefined)
      this.isEverything ||= matchesName || !rules.some(({ pattern }) => covers(pattern, filter));
    else if (matchesName) this.#names.add(name);
  }

  #addMapped(filter: Pattern, rules: readonly CompiledRule[], appliesTo: (name: string) => boolean): void {
    const test = (name: string): boolean => appliesTo(name) && mapsTo(name, filter, rules);
    const candidates = kafkaTopicsOf(filter, rules);
    if (candidates === undefined) {
      const prefix = kafkaTopicPrefixOf(filter, rules);
      this.#tests.push((name) => name.startsWith(prefix) && test(name));
    } else for (const name of candidates) if (test(name)) this.#names.add(name);
  }
}
