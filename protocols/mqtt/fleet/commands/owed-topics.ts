// The topics on which a connection, or an earlier one, has sent a waiting command that had later ones. They are stored in
// chunks, so that a write costs the same for any number of them.
import { LazyMap } from '../../../../storage/base/lazy-map.ts';
import type { Session } from '../../sessions/live/session.ts';
import {
  OWED_CHUNKS_MAX,
  owedNotesOf,
  owedTopicsOf,
  type QueueNotes,
} from '../../sessions/state-records/held-record.ts';

/** A chunk is full when it reaches either limit. */
const TOPICS_MAX = 128;
const CHARACTERS_MAX = 8192;

export class OwedTopics {
  /** See {@link owedTopicsOf}. */
  readonly possible: ReadonlyMap<string, number> | undefined;
  readonly #session: Session | undefined;
  /** A change replaces the chunk, so that the session can tell which ones to write. */
  #chunks: (readonly string[])[];
  readonly #chunkByTopic = new LazyMap<string, number>();
  /** Why a topic may soon leave: it was listed ahead of a command, or its last command awaits an acknowledgement. */
  readonly #provisional = new LazyMap<string, 'announced' | { packetId: number; offset: number }>();

  /** @param session the connection that stores the changes */
  constructor(notes: QueueNotes | undefined, session?: Session) {
    const { chunks, possible } = owedTopicsOf(notes);
    this.possible = possible;
    this.#session = session;
    this.#chunks = chunks;
    for (const [index, topics] of chunks.entries())
      for (const topic of topics) this.#chunkByTopic.set(topic, index);
  }

  get isEmpty(): boolean {
    return this.#chunkByTopic.size === 0 && this.possible === undefined;
  }

  has(topic: string): boolean {
    return this.isListed(topic) && this.#provisional.get(topic) !== 'announced';
  }

  /** Whether the stored topics have it, or the next write adds it. */
  isListed(topic: string): boolean {
    return this.#chunkByTopic.has(topic);
  }

  add(topic: string): void {
    this.#provisional.delete(topic);
    if (this.isListed(topic)) return;
    const last = this.#chunks.at(-1);
    const characters = last?.reduce((sum, each) => sum + each.length, 0) ?? 0;
    const isFull = !last || last.length >= TOPICS_MAX || characters >= CHARACTERS_MAX;
    if (isFull && this.#chunks.length < OWED_CHUNKS_MAX) this.#chunks.push([]);
    const index = this.#chunks.length - 1;
    this.#chunks[index] = [...this.#chunks[index]!, topic];
    this.#chunkByTopic.set(topic, index);
    this.#session?.durable?.recordHeld();
  }

  announce(topic: string): void {
    if (this.isListed(topic)) return;
    this.add(topic);
    this.#provisional.set(topic, 'announced');
  }

  /** Call when the announced commands have been sent or dropped, or the connection ends. */
  takeBackAnnounced(): void {
    for (const [topic, reason] of this.#provisional) if (reason === 'announced') this.#delete(topic);
  }

  /** The topic's last command has been sent. @param packetId 0 if no acknowledgement follows */
  noteLastSent(topic: string, packetId: number): void {
    if (!this.has(topic)) return;
    const offset = this.#session!.durable!.sentPositions.get(packetId)?.offset;
    if (offset === undefined) this.#delete(topic);
    else if (!this.#provisional.has(topic)) this.#provisional.set(topic, { packetId, offset });
  }

  /** Forgets the topics on which nothing can be sent any longer. */
  keepIf(isWaiting: (topic: string) => boolean): void {
    for (const topic of this.#chunkByTopic.keys()) if (!isWaiting(topic)) this.#delete(topic);
  }

  toStored(): QueueNotes {
    const { sentPositions } = this.#session!.durable!;
    for (const [topic, last] of this.#provisional)
      if (last !== 'announced' && sentPositions.get(last.packetId)?.offset !== last.offset)
        this.#delete(topic);
    return owedNotesOf(this.#chunks, this.possible);
  }

  #delete(topic: string): void {
    const index = this.#chunkByTopic.get(topic)!;
    this.#chunks[index] = this.#chunks[index]!.filter((each) => each !== topic);
    for (const each of [this.#chunkByTopic, this.#provisional]) each.delete(topic);
    if (this.#chunkByTopic.size === 0) this.#chunks = [];
  }
}
