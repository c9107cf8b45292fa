// The topics on which a connection, or an earlier one, has sent a waiting command that had later ones. They are stored in
// chunks, so that a write costs the same for any number of them.
import { LazyMap } from '../../../../storage/base/lazy-map.ts';
import type { Session } from '../../sessions/live/session.ts';
import { OWED_CHUNKS_MAX } from '../../sessions/state-records/held-record.ts';

/** A chunk is full when it reaches either limit. */
const TOPICS_MAX = 128;
const CHARACTERS_MAX = 8192;

export class OwedTopics {
  readonly #session: Session;
  /** A change replaces the chunk, so that the session can tell which ones to write. */
  #chunks: (readonly string[])[];
  readonly #chunkByTopic = new LazyMap<string, number>();
  /** Stored as owed ahead of a command that has yet to be sent. */
  readonly #announced = new LazyMap<string, true>();
  /** The unacknowledged last command of an owed topic, by topic. */
  readonly #lastSent = new LazyMap<string, { readonly packetId: number; readonly offset: number }>();

  constructor(session: Session, chunks: readonly (readonly string[])[] = []) {
    this.#session = session;
    this.#chunks = [...chunks];
    for (const [index, topics] of chunks.entries())
      for (const topic of topics) this.#chunkByTopic.set(topic, index);
  }

  get size(): number {
    return this.#chunkByTopic.size;
  }

  has(topic: string): boolean {
    return this.isListed(topic) && !this.#announced.has(topic);
  }

  /** Whether the stored topics have it, or the next write adds it. */
  isListed(topic: string): boolean {
    return this.#chunkByTopic.has(topic);
  }

  add(topic: string): void {
    this.#announced.delete(topic);
    this.#lastSent.delete(topic);
    if (this.isListed(topic)) return;
    const last = this.#chunks.at(-1);
    const isFull = !last || last.length >= TOPICS_MAX || last.join('').length >= CHARACTERS_MAX;
    if (isFull && this.#chunks.length < OWED_CHUNKS_MAX) this.#chunks.push([]);
    const index = this.#chunks.length - 1;
    this.#chunks[index] = [...this.#chunks[index]!, topic];
    this.#chunkByTopic.set(topic, index);
    this.#session.durable!.recordHeld();
  }

  announce(topic: string): void {
    if (this.isListed(topic)) return;
    this.add(topic);
    this.#announced.set(topic, true);
  }

  /** Call when the announced commands have been sent or dropped, or the connection ends. */
  takeBackAnnounced(): void {
    for (const topic of this.#announced.keys()) this.#delete(topic);
  }

  /** The topic's last command has been sent. @param packetId 0 if no acknowledgement follows */
  noteLastSent(topic: string, packetId: number): void {
    if (!this.has(topic)) return;
    const offset = this.#session.durable!.sentPositions.get(packetId)?.offset;
    if (offset === undefined) this.#delete(topic);
    else if (!this.#lastSent.has(topic)) this.#lastSent.set(topic, { packetId, offset });
  }

  /** Forgets the topics on which nothing can be sent any longer. */
  keepIf(isWaiting: (topic: string) => boolean): void {
    for (const topic of this.#chunkByTopic.keys()) if (!isWaiting(topic)) this.#delete(topic);
  }

  clear(): void {
    this.#chunks = [];
    for (const each of [this.#chunkByTopic, this.#announced, this.#lastSent]) each.clear();
  }

  toStored(): (readonly string[])[] {
    const { sentPositions } = this.#session.durable!;
    for (const [topic, { packetId, offset }] of this.#lastSent)
      if (sentPositions.get(packetId)?.offset !== offset) this.#delete(topic);
    return [...this.#chunks];
  }

  #delete(topic: string): void {
    const index = this.#chunkByTopic.get(topic)!;
    this.#chunks[index] = this.#chunks[index]!.filter((each) => each !== topic);
    for (const each of [this.#chunkByTopic, this.#announced, this.#lastSent]) each.delete(topic);
    if (this.size === 0) this.#chunks = [];
  }
}
