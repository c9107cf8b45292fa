// Finds the connected clients whose right to their client ID a change of the rules can affect.
import { ALL_DEVICES } from '../../../protocols/access/principals.ts';
import type { AccessRuleView, AffectedClients } from '../../../protocols/port/index.ts';
import { expandName, isWildcardRule } from '../../config/definitions/access-rule.ts';
import { subjectKey } from './subject-key.ts';

/** Bounds the comparisons for each connection. */
const PREFIXES_MAX = 64;

export class ClientIdChanges {
  readonly #rules: Map<string, AccessRuleView>;

  constructor(rules: readonly AccessRuleView[]) {
    this.#rules = new Map(rules.filter(({ kind }) => kind === 'client-id').map((rule) => [rule.id, rule]));
  }

  /** @param ids must include every rule that was added or removed since the previous call */
  update(ids: readonly string[], current: { get(id: string): AccessRuleView | undefined }): AffectedClients {
    const added: AccessRuleView[] = [];
    const removed: AccessRuleView[] = [];
    for (const id of ids) {
      const [before, after] = [this.#rules.get(id), current.get(id)];
      if (before === undefined && after?.kind === 'client-id') {
        this.#rules.set(id, after);
        added.push(after);
      } else if (before !== undefined && after === undefined) {
        this.#rules.delete(id);
        removed.push(before);
      }
    }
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
