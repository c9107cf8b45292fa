// Skips the offsets of one partition that the topic index rules out for an MQTT filter.
import type { Candidates, Partition, TopicQuery } from '../../../protocols/port/index.ts';

/** A read is sized by the candidates among this many offsets, so that an isolated one costs a single batch. */
const NEARBY_OFFSETS = 256;
const BYTES_PER_CANDIDATE = 2048;

export class IndexedSeek {
  readonly #query: TopicQuery;
  readonly #partition: Partition;
  #window: Candidates | undefined;

  constructor(query: TopicQuery, partition: Partition) {
    this.#query = query;
    this.#partition = partition;
  }

  /** A read also has the records between its candidates. */
  rulesOut(offset: number): boolean {
    return this.#window !== undefined && this.#window.next(offset) !== offset;
  }

  /** Returns the next candidate and the size to read there. A size of 0 means that the search continues at that offset. */
  async next(from: number, end: number, bytesMax: number): Promise<{ offset: number; maxBytes: number }> {
    if (this.#window === undefined || from < this.#window.from || from >= this.#window.to)
      this.#window = await this.#query.find(this.#partition, from, end);
    const offset = this.#window.next(from);
    const nearby = this.#window.count(offset, offset + NEARBY_OFFSETS);
    return { offset, maxBytes: Math.min(bytesMax, nearby * BYTES_PER_CANDIDATE) };
  }
}
