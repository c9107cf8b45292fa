// Restricts regex subscriptions to the topics that a subscriber may describe. A group resolves each regex once, so, as
// in Kafka, one member's permissions apply to all members that use it. Principals are not stored: after a restart, a
// regex gains no topics until the next heartbeat.

import type { Access, Principal } from '../../port/index.ts';
import type { ConsumerGroup } from './consumer/consumer-group.ts';

interface Subscriber {
  readonly memberId: string;
  readonly principal: Principal;
  readonly accessVersion: number;
}

export class RegexAccess {
  readonly #access: Access;
  readonly #subscribers = new WeakMap<ConsumerGroup, Map<string, Subscriber>>();

  constructor(access: Access) {
    this.#access = access;
  }

  /** Records a member's heartbeat. Returns its regex if that must be resolved again. */
  onHeartbeat(group: ConsumerGroup, memberId: string, principal: Principal): string | undefined {
    const regex = group.members.get(memberId)?.topicRegex ?? null;
    if (regex === null || !this.#access.enforced) return undefined;
    const byRegex = this.#subscribers.get(group) ?? new Map<string, Subscriber>();
    for (const [trackedRegex, subscriber] of byRegex) {
      if (group.members.get(subscriber.memberId)?.topicRegex !== trackedRegex) byRegex.delete(trackedRegex);
    }
    const accessVersion = this.#access.version;
    if (byRegex.get(regex)?.accessVersion === accessVersion) return undefined;
    this.#subscribers.set(group, byRegex.set(regex, { memberId, principal, accessVersion }));
    return regex;
  }

  visibleTo(principal: Principal, topics: readonly string[]): readonly string[] {
    return topics.filter((topic) => this.#access.allows(principal, 'describe', 'topic', topic));
  }

  visibleToGroup(group: ConsumerGroup, regex: string, topics: readonly string[]): readonly string[] {
    if (!this.#access.enforced) return topics;
    const subscriber = this.#subscribers.get(group)?.get(regex);
    if (subscriber !== undefined) return this.visibleTo(subscriber.principal, topics);
    const resolvedTopics = new Set(group.regexes.get(regex)?.topics);
    return topics.filter((topic) => resolvedTopics.has(topic));
  }
}
