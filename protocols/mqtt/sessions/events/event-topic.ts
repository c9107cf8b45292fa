// The topic of the client events, or of the receipts. A record creates it if it is missing, even if `topics.auto_create` is off.

import type { AppendRejected, Hub, TopicError, TopicView } from '../../../port/index.ts';
import { topicRules } from '../../../writes/topic-rules.ts';
import { appendEvent, type EventRecord } from './event-record.ts';

type Setting = 'clientEventsTopic' | 'receiptsTopic';

export class EventTopic {
  readonly counts = { pending: 0, written: 0, dropped: 0, failures: 0 };
  readonly #hub: Hub;
  readonly #setting: Setting;
  #creation: Promise<TopicView | TopicError> | undefined;

  constructor(hub: Hub, setting: Setting) {
    this.#hub = hub;
    this.#setting = setting;
  }

  /** Undefined if the feature is off. */
  get name(): string | undefined {
    return this.#hub.settings[this.#setting];
  }

  /** Resolves with the failure, if any. @param isCancelled is checked directly before the append */
  async publish(
    record: EventRecord,
    isCancelled?: () => boolean,
  ): Promise<Pick<AppendRejected, 'message' | 'isUncertain'> | undefined> {
    const { name } = this;
    if (name === undefined) return undefined;
    const topic = this.#hub.topics.get(name) ?? (await this.#create(name));
    if ('error' in topic) return topic;
    if (isCancelled?.()) return { message: 'The writer has stopped' };
    const rules = topicRules(this.#hub.settings, topic, 'client-event');
    if (rules.closed !== undefined) return rules.closed;
    const result = await appendEvent(this.#hub, rules, record);
    if (result.refused !== undefined) return result;
    this.counts.written++;
    return undefined;
  }

  async #create(name: string): Promise<TopicView | TopicError> {
    const { topics } = this.#hub;
    this.#creation ??= topics
      .create({ name, partitions: -1, replicationFactor: -1, config: {} })
      .finally(() => {
        this.#creation = undefined;
      });
    const created = await this.#creation;
    return topics.get(name) ?? created;
  }
}
