// Access to share names. A member takes messages away from the other members, so a `group` rule for `$share/<name>` can
// restrict who may be one. A name without such a rule is open to every user. A rule covers the customers' groups of
// that name too.

import { SHARE_PREFIX } from '../../../mapping/topic-filter.ts';
import type { AccessRule, Hub, Principal } from '../../../port/index.ts';
import { hasQualifiedName } from '../../sessions/state-records/group-key.ts';

export class ShareNames {
  readonly #hub: Hub;
  #version = -1;
  #rules: readonly AccessRule[] = [];

  constructor(hub: Hub) {
    this.#hub = hub;
  }

  /** Returns the membership check for a `$share/…` filter. The check follows rule changes. */
  createMembershipCheck(filter: string): (principal: Principal) => boolean {
    const { access, rules } = this.#hub;
    const group = filter.slice(0, filter.indexOf('/', SHARE_PREFIX.length));
    const isReserved = hasQualifiedName(filter);
    let version = -1;
    let effects: ReadonlySet<AccessRule['effect']>;
    return (principal) => {
      if (!access.enforced) return true;
      if (isReserved) return false;
      if (version !== access.version) {
        version = access.version;
        effects = this.#effectsOn(group);
      }
      if (effects.size === 0 || access.allows(principal, 'read', 'group', group)) return true;
      // If any allow rule covers the share name, only its users may join. Otherwise, anyone not denied may.
      return (
        !effects.has('allow') && rules.explain(principal, 'read', 'group', group).rule?.effect !== 'deny'
      );
    };
  }

  #effectsOn(group: string): Set<AccessRule['effect']> {
    const { access, rules } = this.#hub;
    if (this.#version !== access.version) {
      this.#version = access.version;
      this.#rules = rules
        .list()
        .filter(({ kind, name }) => kind === 'group' && name.startsWith(SHARE_PREFIX));
    }
    return new Set(this.#rules.filter((rule) => ruleCoversGroup(rule, group)).map(({ effect }) => effect));
  }
}

/** A name with `{user}` covers every group that starts with the text before it. */
function ruleCoversGroup({ name, prefixed }: AccessRule, group: string): boolean {
  const prefix = name.split('{user}', 1)[0]!;
  return prefixed || prefix !== name ? group.startsWith(prefix) : group === name;
}
