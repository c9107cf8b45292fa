// Resolves subscription regexes to topic names, excluding internal topics. Matching is time-sliced so that an expensive
// regex does not block the event loop.

import { KeyedMutex } from '../../../storage/base/keyed-mutex.ts';
import { mayRun, nextSlice } from '../../../storage/base/scheduler.ts';
import type { Hub } from '../../port/index.ts';
import { compileTopicRegex, type TopicPattern } from './consumer/topic-regex.ts';

/** After this long, the remaining topics are treated as not matching. */
const MATCH_TIMEOUT_MS = 2_000;

export interface RegexMatches {
  /** Sorted. */
  readonly topics: readonly string[];
  readonly problem?: undefined;
}

export interface InvalidRegex {
  readonly problem: string;
}

export class RegexResolver {
  readonly #hub: Hub;
  /** Serializes each owner's calls to `match`, so that slow patterns delay only their owner. */
  readonly #owners = new KeyedMutex();

  constructor(hub: Hub) {
    this.#hub = hub;
  }

  /** Matches `names`, or all topics if omitted. Never rejects. */
  match(owner: string, regex: string, names?: readonly string[]): Promise<RegexMatches | InvalidRegex> {
    // Starts asynchronously, so that the change that caused the call finishes first.
    return this.#owners.run(owner, () => Promise.resolve().then(() => this.#match(regex, names)));
  }

  async #match(regex: string, names: readonly string[] | undefined): Promise<RegexMatches | InvalidRegex> {
    const pattern = compileTopicRegex(regex);
    if (typeof pattern !== 'function') return pattern;
    const { topics } = this.#hub;
    const candidates = names ?? topics.list().map(({ name }) => name);
    const matchingNames = await this.#filter(regex, pattern, candidates);
    // Filter last, because topics may have been deleted during matching.
    return { topics: matchingNames.filter((name) => topics.get(name)?.internal === false).sort() };
  }

  async #filter(regex: string, pattern: TopicPattern, names: readonly string[]): Promise<string[]> {
    const { clock, log } = this.#hub;
    const matchingNames: string[] = [];
    const startMs = clock.monotonic();
    for (const name of names) {
      if (pattern(name)) matchingNames.push(name);
      if (clock.monotonic() - startMs > MATCH_TIMEOUT_MS) {
        log.warn('topic-regex-too-slow', { regex, matched: matchingNames.length });
        break;
      }
      if (!mayRun('requests')) await nextSlice('requests');
    }
    return matchingNames;
  }
}
