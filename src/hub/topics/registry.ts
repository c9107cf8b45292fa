// The in-memory index of topics by name and ID, with change notification.
import type { Logger, TopicChangeKind, TopicView } from '../../../protocols/port/index.ts';
import { collisionKeyOf } from '../../config/definitions/topic-names.ts';
import type { HubTopic } from './topic.ts';

export type TopicChange = { readonly kind: TopicChangeKind; readonly topic: TopicView };

export class TopicRegistry {
  readonly #log: Logger;
  readonly #byName = new Map<string, HubTopic>();
  readonly #byId = new Map<string, HubTopic>();
  readonly #nameByCollisionKey = new Map<string, string>();
  readonly #listeners = new Set<(change: TopicChange) => void>();
  #sorted: readonly HubTopic[] | undefined;
  #partitionCount = 0;
  #userTopicCount = 0;

  constructor(loaded: readonly HubTopic[], log: Logger) {
    this.#log = log;
    for (const topic of loaded) this.#insert(topic);
  }

  get(name: string): HubTopic | undefined {
    return this.#byName.get(name);
  }

  getById(topicId: string): HubTopic | undefined {
    return this.#byId.get(topicId);
  }

  /** The existing topic name that equals or collides with `name`. */
  collidingName(name: string): string | undefined {
    return this.#nameByCollisionKey.get(collisionKeyOf(name));
  }

  list(): readonly HubTopic[] {
    this.#sorted ??= [...this.#byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
    return this.#sorted;
  }

  get partitionCount(): number {
    return this.#partitionCount;
  }

  /** Number of topics that are not internal. */
  get userTopicCount(): number {
    return this.#userTopicCount;
  }

  add(topic: HubTopic): void {
    this.#insert(topic);
    this.#notify({ kind: 'created', topic });
  }

  remove(topic: HubTopic): void {
    this.#byName.delete(topic.name);
    this.#byId.delete(topic.topicId);
    this.#nameByCollisionKey.delete(collisionKeyOf(topic.name));
    this.#sorted = undefined;
    this.#partitionCount -= topic.partitions.length;
    if (!topic.internal) this.#userTopicCount--;
    this.#notify({ kind: 'deleted', topic });
  }

  replace(before: HubTopic, topic: HubTopic, kind: 'configured' | 'extended'): void {
    this.#byName.set(topic.name, topic);
    this.#byId.set(topic.topicId, topic);
    this.#sorted = undefined;
    this.#partitionCount += topic.partitions.length - before.partitions.length;
    this.#notify({ kind, topic });
  }

  onChange(listener: (change: TopicChange) => void): () => void {
    // The wrapper lets the same function be registered more than once.
    const entry = (change: TopicChange) => listener(change);
    this.#listeners.add(entry);
    return () => this.#listeners.delete(entry);
  }

  #insert(topic: HubTopic): void {
    this.#byName.set(topic.name, topic);
    this.#byId.set(topic.topicId, topic);
    this.#nameByCollisionKey.set(collisionKeyOf(topic.name), topic.name);
    this.#sorted = undefined;
    this.#partitionCount += topic.partitions.length;
    if (!topic.internal) this.#userTopicCount++;
  }

  #notify(change: TopicChange): void {
    this.#log.info(EVENTS[change.kind], { topic: change.topic.name, topicId: change.topic.topicId });
    for (const listener of this.#listeners) {
      try {
        listener(change);
      } catch (error) {
        // A failing listener must not prevent the others from being notified.
        this.#log.error('listener-failed', { topic: change.topic.name, error });
      }
    }
  }
}

const EVENTS = {
  created: 'topic-created',
  extended: 'topic-extended',
  configured: 'topic-configured',
  deleted: 'topic-deleted',
} as const satisfies Record<TopicChangeKind, string>;
