// Bounded concurrency.
import pMap from 'p-map';

/** Maps `items` in order with at most `max` calls in flight. The first failure rejects and stops further calls. */
export function mapConcurrently<T, R>(
  items: readonly T[],
  max: number,
  map: (item: T) => Promise<R>,
): Promise<R[]> {
  return pMap(items, (item) => map(item), { concurrency: max });
}
