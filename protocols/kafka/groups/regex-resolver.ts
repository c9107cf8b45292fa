// Resolves subscription regexes to topic names, excluding internal topics. Matching is time-sliced so that an expensive
// regex does not block the event loop.

import type { Hub } from '../../port/index.ts';
import { compileTopicRegex, type TopicPattern } from './consumer/topic-regex.ts';

const SLICE_MS = 4;
/** After this long, the remaining topics are treated as not matching. */
const TOTAL_MS = 2_000;

export interface Matched {
  /** Sorted. */
  readonly topics: readonly string[];
  readonly problem?: undefined;
}

export interface Invalid {
  readonly problem: string;
}

export class RegexResolver {
  readonly #hub: Hub;
  /** Serializes the calls to `match`. */
  #tail: Promise<unknown> = Promise.resolve();

  constructor(hub: Hub) {
    this.#hub = hub;
  }

  /** Matches `names`, or all topics if omitted. Never rejects. */
  match(regex: string, names?: readonly string[]): Promise<Matched | Invalid> {
    const result = this.#tail.then(() => this.#match(regex, names));
    this.#tail = result;
    return result;
  }

  async #match(regex: string, names: readonly string[] | undefined): Promise<Matched | Invalid> {
    const pattern = compileTopicRegex(regex);
    if (typeof pattern !== 'function') return pattern;
    const { topics } = this.#hub;
    const candidates = names ?? topics.list().map(({ name }) => name);
    const matching = await this.#filter(regex, pattern, candidates);
    // Filter last, because topics may have been deleted during matching.
    return { topics: matching.filter((name) => topics.get(name)?.internal === false).sort() };
  }

  async #filter(regex: string, pattern: TopicPattern, names: readonly string[]): Promise<string[]> {
    const { clock, log } = this.#hub;
    const matching: string[] = [];
    const startMs = clock.monotonic();
    let sliceMs = startMs;
    for (const name of names) {
      if (pattern(name)) matching.push(name);
      if (clock.monotonic() - sliceMs < SLICE_MS) continue;
      if (clock.monotonic() - startMs > TOTAL_MS) {
        log.warn('topic-regex-too-slow', { regex, matched: matching.length });
        break;
      }
      await new Promise((resolve) => setImmediate(resolve));
      sliceMs = clock.monotonic();
    }
    return matching;
  }
}
