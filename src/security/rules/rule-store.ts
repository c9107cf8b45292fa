// The rules of the configuration file, and the run-time rules in the MetaStore.
import type {
  AccessRule,
  AccessRuleView,
  Clock,
  Principal,
  SecurityError,
} from '../../../protocols/port/index.ts';
import { describeRule, RULES_MAX, ruleProblem, ruleView } from '../../config/definitions/access-rule.ts';
import { StoredMap } from '../../hub/stored-map.ts';
import type { Audit } from '../audit.ts';
import { RULES_PREFIX, type SecurityContext } from '../service.ts';

export class RuleStore {
  readonly #stored: StoredMap<AccessRuleView>;
  readonly #audit: Audit;
  readonly #clock: Clock;
  #declared = new Map<string, AccessRuleView>();

  private constructor(stored: StoredMap<AccessRuleView>, audit: Audit, clock: Clock) {
    this.#stored = stored;
    this.#audit = audit;
    this.#clock = clock;
  }

  /** @throws StorageError if a stored rule is malformed */
  static async open({ metaStore, audit, clock }: SecurityContext): Promise<RuleStore> {
    const options = { metaStore, prefix: RULES_PREFIX, entriesMax: RULES_MAX, parse: parseStoredRule };
    return new RuleStore(await StoredMap.open(options), audit, clock);
  }

  /** Replaces the rules of the configuration file. Returns the IDs of the old and the new ones. */
  declare(rules: readonly AccessRule[]): string[] {
    const before = this.#declared;
    this.#declared = new Map(rules.map((rule) => ruleView(rule, 'file')).map((view) => [view.id, view]));
    return [...before.keys(), ...this.#declared.keys()];
  }

  onStoredChange(listener: (ids: readonly string[]) => void): void {
    this.#stored.onChange(listener);
  }

  get(id: string): AccessRuleView | undefined {
    return this.#declared.get(id) ?? this.#stored.entries.get(id);
  }

  /** A stored rule that was later copied to the file is listed twice, because removing one copy leaves the other. */
  list(): AccessRuleView[] {
    return [...this.#declared.values(), ...this.#stored.entries.values()];
  }

  /** A rule that narrows a stored one keeps that one's `addedAtMs`. */
  async add(
    actor: Principal,
    rules: readonly (AccessRule & Pick<AccessRuleView, 'addedAtMs'>)[],
  ): Promise<AccessRuleView[] | SecurityError> {
    for (const [index, rule] of rules.entries()) {
      const problem = ruleProblem(rule);
      if (problem === undefined) continue;
      const subject = rules.length === 1 ? 'rule' : `rule ${index + 1}`;
      return {
        error: 'invalid',
        message: `Invalid ${subject}: "${problem.field}" ${problem.message}.`,
        field: `rules.${index}.${problem.field}`,
      };
    }
    const nowMs = Math.floor(this.#clock.now());
    const views = rules
      .map((rule): AccessRuleView => ({ ...ruleView(rule, 'runtime'), addedAtMs: rule.addedAtMs ?? nowMs }))
      .map((view) => this.#declared.get(view.id) ?? view);
    const error = await this.#change(actor, 'rule-added', () =>
      views.filter(({ id, source }) => source === 'runtime' && !this.#stored.entries.has(id)),
    );
    return error ?? views;
  }

  remove(actor: Principal, ids: readonly string[]): Promise<SecurityError | undefined> {
    return this.#change(actor, 'rule-removed', () => {
      const { entries } = this.#stored;
      const missing = ids.find((id) => !entries.has(id));
      if (missing === undefined) return ids.flatMap((id) => entries.get(id) ?? []);
      return this.#declared.has(missing)
        ? {
            error: 'declared',
            message: `Rule ${missing} is declared in the configuration file. Remove it there and reload.`,
          }
        : { error: 'not-found', message: `No rule has the id ${JSON.stringify(missing)}.` };
    });
  }

  close(): void {
    this.#stored.close();
  }

  async #change(
    actor: Principal,
    action: 'rule-added' | 'rule-removed',
    select: () => AccessRuleView[] | SecurityError,
  ): Promise<SecurityError | undefined> {
    const isAdding = action === 'rule-added';
    // A large change takes several transactions. Restrictions go first, so a partial change grants nothing extra.
    const rank = ({ effect }: AccessRule) => Number((effect === 'allow') === isAdding);
    const changed = new Map<string, AccessRuleView>();
    const error = await this.#stored.update(() => {
      const selected = select();
      if ('error' in selected) return selected;
      for (const rule of selected.sort((left, right) => rank(left) - rank(right))) changed.set(rule.id, rule);
      return isAdding ? changed : new Map([...changed.keys()].map((id) => [id, undefined]));
    });
    for (const [id, rule] of changed) {
      const isApplied = error === undefined || this.#stored.entries.has(id) === isAdding;
      if (isApplied) this.#audit.changed(actor, action, { id, rule: describeRule(rule) });
    }
    return error;
  }
}

function parseStoredRule(stored: unknown): AccessRuleView {
  const rule = stored as AccessRuleView;
  const view = ruleView(rule, 'runtime');
  // The id is a digest of all fields, so it also detects a rule with fields that this version would ignore.
  if (view.id !== rule.id || ruleProblem(view) !== undefined) throw new TypeError('Malformed access rule');
  return { ...view, addedAtMs: rule.addedAtMs ?? 0 };
}
