// Finds the MQTT client IDs that need a rule. An allow rule confines its user to the IDs that rules allow, and closes the
// IDs that it names to users without such a rule. Every other ID is open.
import type { AccessRule, Principal } from '../../../protocols/port/index.ts';
import { expandName, isWildcardRule } from '../../config/definitions/access-rule.ts';
import { subjectKey } from './subject-key.ts';

export class ClientIdRestrictions {
  readonly #confinedUsers = new Set<string>();
  readonly #confinedSubjects = new Set<string>();
  readonly #reservedIds = new Set<string>();
  readonly #reservedPrefixes = new Set<string>();
  readonly #prefixLengths = new Set<number>();

  constructor(rules: readonly AccessRule[]) {
    for (const rule of rules) {
      if (rule.kind !== 'client-id' || rule.effect !== 'allow') continue;
      this.#confinedUsers.add(rule.user);
      const subject = subjectKey(rule.user);
      if (subject !== undefined) this.#confinedSubjects.add(subject);
      const name = expandName(rule.name, { name: rule.user, listener: '', remoteAddress: '' });
      if (name === undefined || isWildcardRule(rule)) continue;
      (rule.prefixed ? this.#reservedPrefixes : this.#reservedIds).add(name);
      if (rule.prefixed) this.#prefixLengths.add(name.length);
    }
  }

  needsRule({ name, subject = '' }: Principal, clientId: string): boolean {
    if (this.#confinedUsers.has('*') || this.#confinedUsers.has(name) || this.#reservedIds.has(clientId))
      return true;
    if (this.#confinedSubjects.has(subjectKey(subject) ?? '')) return true;
    for (const length of this.#prefixLengths)
      if (this.#reservedPrefixes.has(clientId.slice(0, length))) return true;
    return false;
  }
}
