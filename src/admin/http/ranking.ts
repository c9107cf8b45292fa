// Selects the largest items of a list, for orders that change too quickly to paginate.

/** Returns up to `limit` items, largest first. Ties keep their order. */
export function largest<T>(items: readonly T[], sizeOf: (item: T) => number, limit: number): T[] {
  return items.toSorted((left, right) => sizeOf(right) - sizeOf(left)).slice(0, limit);
}
