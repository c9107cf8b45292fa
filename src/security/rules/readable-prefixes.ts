// Remembers the prefixes under which a principal may read every MQTT topic. One decision for each subscriber and topic
// would overflow the decision cache when many subscribers follow many topics.
import type { Principal } from '../../../protocols/port/index.ts';
import type { Policy } from './policy.ts';

/** A device reads fewer MQTT topics than this, so no prefix is sought for it. */
const MISSES_PER_SEARCH = 16;
const PREFIXES_MAX = 8;
const LEVELS_MAX = 4;
/** A prefix can keep its whole topic in memory. */
const TOPIC_LENGTH_MAX = 256;

interface Prefix {
  /** Ends in a slash. */
  readonly text: string;
  readonly kafkaTopic: string;
}

/** Valid for one {@link Policy}. */
export class ReadablePrefixes {
  readonly #byPrincipal = new WeakMap<Principal, readonly Prefix[]>();
  readonly #missCounts = new WeakMap<Principal, number>();

  covers(principal: Principal, mqttTopic: string, kafkaTopic: string | undefined): boolean {
    const prefixes = this.#byPrincipal.get(principal);
    if (prefixes === undefined) return false;
    for (const prefix of prefixes)
      if (prefix.kafkaTopic === kafkaTopic && mqttTopic.startsWith(prefix.text)) return true;
    return false;
  }

  /** Counts a read that needed its own decision. Returns whether it is time to call {@link learn}. */
  countMiss(principal: Principal): boolean {
    const count = ((this.#missCounts.get(principal) ?? 0) + 1) % MISSES_PER_SEARCH;
    this.#missCounts.set(principal, count);
    return count === 0;
  }

  /** Adds the shortest wholly readable prefix, if any, of a topic that the principal may read. */
  learn(policy: Policy, principal: Principal, mqttTopic: string, kafkaTopic: string): void {
    const known = this.#byPrincipal.get(principal) ?? [];
    if (known.length === PREFIXES_MAX || mqttTopic.length > TOPIC_LENGTH_MAX || /^\$|[+#]/.test(mqttTopic))
      return;
    let end = 0;
    for (let levels = 0; levels < LEVELS_MAX; levels++) {
      end = mqttTopic.indexOf('/', end) + 1;
      if (end === 0) return;
      const text = mqttTopic.slice(0, end);
      if (policy.readableParts(principal, `${text}#`, kafkaTopic) !== undefined) continue;
      this.#byPrincipal.set(principal, [...known, { text, kafkaTopic }]);
      return;
    }
  }
}
