// Finds the MQTT client IDs that need a rule. An allow rule confines its user to the IDs that rules allow, and closes the
// IDs that it names to users without such a rule. Every other ID is open.

import { ALL_DEVICES } from '../../../protocols/access/principals.ts';
import type { AccessRule, Principal } from '../../../protocols/port/index.ts';
import { expandName, isWildcardRule } from '../../config/definitions/access-rule.ts';
import { USER_NAME_BYTES_MAX } from '../../config/definitions/user-names.ts';
import { subjectKey } from './subject-key.ts';

export class ClientIdRestrictions {
  readonly #confinedUsers = new Set<string>();
  readonly #confinedSubjects = new Set<string>();
  readonly #reservedIds = new Set<string>();
  readonly #reservedPrefixes = new Set<string>();
  readonly #prefixLengths = new Set<number>();
  /** The rules for all devices that give each its own IDs, by their text before `{user}`. */
  readonly #deviceRules: { readonly rule: AccessRule; readonly head: string }[] = [];
  readonly #isDevice: (name: string) => boolean;

  constructor(rules: readonly AccessRule[], isDevice: (name: string) => boolean) {
    this.#isDevice = isDevice;
    for (const rule of rules) {
      if (rule.kind !== 'client-id' || rule.effect !== 'allow') continue;
      this.#confinedUsers.add(rule.user);
      if (rule.user === ALL_DEVICES && rule.name.includes('{user}')) {
        this.#deviceRules.push({ rule, head: rule.name.split('{user}', 1)[0]! });
        continue;
      }
      const subject = subjectKey(rule.user);
      if (subject !== undefined) this.#confinedSubjects.add(subject);
      const name = expandName(rule.name, { name: rule.user, listener: '', remoteAddress: '' });
      if (name === undefined || isWildcardRule(rule)) continue;
      (rule.prefixed ? this.#reservedPrefixes : this.#reservedIds).add(name);
      if (rule.prefixed) this.#prefixLengths.add(name.length);
    }
  }

  /** The device for which a rule reserves the client ID, if any. */
  deviceOf(clientId: string): string | undefined {
    for (const { rule, head } of this.#deviceRules) {
      if (!clientId.startsWith(head)) continue;
      if (rule.name === '{user}' && !rule.prefixed) {
        if (this.#isDevice(clientId)) return clientId;
        continue;
      }
      for (let end = Math.min(clientId.length, head.length + USER_NAME_BYTES_MAX); end > head.length; end--) {
        const name = clientId.slice(head.length, end);
        const id = rule.name.replaceAll('{user}', () => name);
        if ((rule.prefixed ? clientId.startsWith(id) : clientId === id) && this.#isDevice(name)) return name;
      }
    }
    return undefined;
  }

  needsRule({ name, subject = '' }: Principal, clientId: string): boolean {
    if (this.#confinedUsers.has('*') || this.#confinedUsers.has(name) || this.#reservedIds.has(clientId))
      return true;
    if (this.#confinedUsers.has(ALL_DEVICES) && this.#isDevice(name)) return true;
    if (this.#confinedSubjects.has(subjectKey(subject) ?? '')) return true;
    for (const length of this.#prefixLengths)
      if (this.#reservedPrefixes.has(clientId.slice(0, length))) return true;
    return this.deviceOf(clientId) !== undefined;
  }
}
