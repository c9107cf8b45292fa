// Paginates a large unordered set of names in one pass, with memory proportional to the page size.
import type { NamePage, NameQuery } from '../../port/index.ts';

export function pageOfNames(names: Iterable<string>, query: NameQuery): NamePage {
  const page = new SmallestNames(query.limit + 1);
  const matches = nameMatcher(query);
  for (const name of names) if (matches(name)) page.add(name);
  const sorted = page.sorted();
  return { names: sorted.slice(0, query.limit), hasMore: sorted.length > query.limit };
}

/** Returns a predicate for names that sort after the previous page and contain the search text. */
export function nameMatcher({ after, search }: NameQuery): (name: string) => boolean {
  const substring = search?.toLowerCase();
  return (name) =>
    (after === undefined || name > after) &&
    (substring === undefined || name.toLowerCase().includes(substring));
}

/** Keeps the `count` smallest distinct names. */
export class SmallestNames {
  readonly #count: number;
  readonly #names = new Set<string>();
  /** Names greater than this cannot be in the result. */
  #upperBound: string | undefined;

  constructor(count: number) {
    this.#count = count;
  }

  add(name: string): void {
    if (this.#upperBound !== undefined && name > this.#upperBound) return;
    this.#names.add(name);
    // Trimming only at twice the count amortises the cost of sorting.
    if (this.#names.size >= this.#count * 2) this.#trim();
  }

  sorted(): string[] {
    this.#trim();
    return [...this.#names];
  }

  #trim(): void {
    const sorted = [...this.#names].sort(byCodeUnits);
    this.#names.clear();
    for (const name of sorted.slice(0, this.#count)) this.#names.add(name);
    if (sorted.length >= this.#count) this.#upperBound = sorted[this.#count - 1];
  }
}

export function byCodeUnits(left: string, right: string): number {
  return left < right ? -1 : left > right ? 1 : 0;
}
