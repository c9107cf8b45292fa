// The followers of one connection; see find-followers.ts. A follower is sent only if an older command on its topic was.
import type { DecodedRecord } from '../reader/decoded-record.ts';
import type { LogPosition } from '../state-records/log-positions.ts';
import { isSamePartition, isSamePosition } from '../state-records/stamped-position.ts';
import { positionOfOrigin } from '../subscriptions/log-source.ts';
import {
  FOLLOWED_TOPICS_MAX,
  type FollowerHost,
  findFollowers,
  type WaitingCommands,
} from './find-followers.ts';

/** Further owed topics are not stored, so their followers are lost if the connection ends first. */
const STORED_CHARACTERS_MAX = 8192;

export class Followers {
  /** By MQTT topic. With `all`, the search has failed, and every QoS 0 command counts as a follower. */
  #found: Map<string, LogPosition> | 'all' | undefined;
  #owedTopics: Set<string> | undefined;
  #resentTopics: Set<string> | undefined;

  constructor(owedTopics: readonly string[] = []) {
    if (owedTopics.length > 0) this.#owedTopics = new Set(owedTopics);
  }

  /** Makes the cursors stop at the followers. Call while they are paused. Never rejects. */
  async find(host: FollowerHost, waiting: Omit<WaitingCommands, 'owedTopics'>): Promise<void> {
    const owedTopics = this.#owedTopics ?? [];
    const resentTopics = this.#resentTopics;
    const found = await findFollowers(host, { ...waiting, owedTopics, resentTopics }).catch(
      (error: unknown) => {
        host.hub.log.warn('mqtt-queue-not-read', { clientId: waiting.clientId, error });
      },
    );
    if (found === undefined) {
      this.#found = 'all';
      for (const cursor of waiting.cursors) cursor.stops = 'all';
      return;
    }
    this.#owedTopics = undefined;
    if (found.size === 0) return;
    this.#found = found;
    for (const [topic, { isOwed }] of found) if (isOwed) this.#owe(topic);
    for (const cursor of waiting.cursors)
      cursor.stops = [...found.values()]
        .flatMap((each) => (isSamePartition(each, cursor.source.partition) ? each.offset : []))
        .sort((left, right) => left - right);
  }

  /** @param record a QoS 0 command that arrived while the device was offline */
  includes(record: DecodedRecord): boolean {
    if (this.#found === 'all') return true;
    const found = this.#found?.get(record.message.topicName);
    return found !== undefined && isSamePosition(found, positionOfOrigin(record));
  }

  isDue(record: DecodedRecord): boolean {
    return this.owes(record.message.topicName) && this.includes(record);
  }

  /** @param hasWaited whether the command is older than the connection or its subscription */
  noteSent(topic: string, hasWaited: boolean): void {
    if (hasWaited || (this.#found !== 'all' && this.#found?.has(topic))) this.#owe(topic);
  }

  noteResent(topic: string): void {
    this.#owe(topic);
    this.#resentTopics ??= new Set();
    this.#resentTopics.add(topic);
  }

  /** Whether the next connection could look for a follower on this topic. */
  owes(topic: string): boolean {
    return this.#owedTopics?.has(topic) === true;
  }

  /** Call when a command that was published at QoS 0 has been sent. */
  noteFollowed(record: DecodedRecord, wasOffline: boolean): void {
    if (wasOffline && (this.#found === 'all' || !this.includes(record))) return;
    if (this.#found !== 'all') this.#found?.delete(record.message.topicName);
    this.#owedTopics?.delete(record.message.topicName);
  }

  /** Call when no command waits any longer. */
  clear(): void {
    this.#found = this.#owedTopics = this.#resentTopics = undefined;
  }

  /** Those with a known follower come first. */
  toStored(): string[] {
    const rank = (topic: string) => (this.#found !== 'all' && this.#found?.has(topic) ? 0 : 1);
    let characters = 0;
    return [...(this.#owedTopics ?? [])]
      .sort((left, right) => rank(left) - rank(right))
      .filter(({ length }) => {
        characters += length;
        return characters <= STORED_CHARACTERS_MAX;
      });
  }

  #owe(topic: string): void {
    this.#owedTopics ??= new Set();
    const hasFollower = this.#found !== 'all' && this.#found?.has(topic);
    if (hasFollower || this.#owedTopics.size < 2 * FOLLOWED_TOPICS_MAX) this.#owedTopics.add(topic);
  }
}
