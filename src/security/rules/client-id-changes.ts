// Finds the connected clients whose right to their client ID a change of the rules can affect.
import { ALL_DEVICES } from '../../../protocols/access/principals.ts';
import type { AccessRuleView, AffectedClients } from '../../../protocols/port/index.ts';
import { expandName, isWildcardRule } from '../../config/definitions/access-rule.ts';
import { subjectKey } from './subject-key.ts';

/** Bounds the comparisons for each connection. */
const PREFIXES_MAX = 64;

export class ClientIdChanges {
  #rules: ReadonlyMap<string, AccessRuleView>;

  constructor(rules: readonly AccessRuleView[]) {
    this.#rules = clientIdRules(rules);
  }

  /** Compares the current rules with those of the previous call. */
  update(rules: readonly AccessRuleView[]): AffectedClients {
    const [before, after] = [this.#rules, clientIdRules(rules)];
    this.#rules = after;
    const added = [...after.values()].filter(({ id }) => !before.has(id));
    const removed = [...before.values()].filter(({ id }) => !after.has(id));
    const users = [...new Set([...added, ...removed].map(({ user }) => user))];
    // An allow rule also closes its IDs to other users.
    const idPrefixes = added
      .filter((rule) => rule.effect === 'allow' && !isWildcardRule(rule))
      .flatMap(({ name, user }) => expandName(name, { name: user, listener: '', remoteAddress: '' }) ?? []);
    const hasSelector = users.some(
      (user) => user === '*' || user === ALL_DEVICES || subjectKey(user) !== undefined,
    );
    return hasSelector || idPrefixes.length > PREFIXES_MAX ? 'all' : { users, idPrefixes };
  }
}

function clientIdRules(rules: readonly AccessRuleView[]): Map<string, AccessRuleView> {
  return new Map(rules.filter(({ kind }) => kind === 'client-id').map((rule) => [rule.id, rule]));
}
