import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import type { Call } from '../api.ts';

/** Each description may be a request to another node. */
const CONCURRENCY = 16;

/** Describes several items at a time. The results keep the order of `items`. */
export function describeConcurrently<Item, Result>(
  call: Call,
  items: Iterable<Item>,
  describe: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  return mapConcurrently([...items], CONCURRENCY, async (item) => {
    await call.resources.yieldIfDue();
    return describe(item);
  });
}

/** Answers a repeated name again, as Kafka does, but with the same object, so that repeating it costs no memory. */
export function describeEach<Result>(names: readonly string[], describe: (name: string) => Result): Result[] {
  const results = new Map([...new Set(names)].map((name) => [name, describe(name)]));
  return names.map((name) => results.get(name)!);
}
