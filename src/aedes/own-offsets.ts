// Tracks the offset ranges that this emitter wrote, so that its tailers can skip them.

interface OffsetRange {
  readonly from: number;
  to: number;
}

export class OwnOffsets {
  /** Sorted ranges by topic-partition. */
  readonly #ranges = new Map<string, OffsetRange[]>();

  add(topic: string, partition: number, offset: number): void {
    const key = `${topic}/${partition}`;
    const ranges = this.#ranges.get(key) ?? [];
    const last = ranges.at(-1);
    if (last !== undefined && last.to === offset) last.to++;
    else ranges.push({ from: offset, to: offset + 1 });
    this.#ranges.set(key, ranges);
  }

  /** Returns whether this emitter wrote the offset. Earlier ranges are discarded, so offsets must ascend. */
  take(topic: string, partition: number, offset: number): boolean {
    const key = `${topic}/${partition}`;
    const ranges = this.#ranges.get(key);
    if (ranges === undefined) return false;
    while (ranges.length > 0 && ranges[0]!.to <= offset) ranges.shift();
    if (ranges.length === 0) this.#ranges.delete(key);
    return ranges.length > 0 && ranges[0]!.from <= offset;
  }

  removeTopic(topic: string): void {
    for (const key of this.#ranges.keys()) if (key.startsWith(`${topic}/`)) this.#ranges.delete(key);
  }
}
