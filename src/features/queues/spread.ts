// Divides a few records among waiting workers, so that one does not take them all while the others idle.

export interface Taker {
  /** The records that it holds already. */
  readonly load: number;
  readonly room: number;
}

/** Returns each taker's share. Every record goes to the least loaded taker with room, and to the earlier of equal ones. */
export function spread(recordCount: number, takers: readonly Taker[]): number[] {
  const shares = takers.map(() => 0);
  const loadOf = (at: number): number => takers[at]!.load + shares[at]!;
  let open = [...takers.keys()];
  for (let left = recordCount; left > 0;) {
    open = open.filter((at) => shares[at]! < takers[at]!.room);
    if (open.length === 0) break;
    const lowest = Math.min(...open.map(loadOf));
    for (const at of open.filter((each) => loadOf(each) === lowest).slice(0, left)) {
      shares[at]!++;
      left--;
    }
  }
  return shares;
}
