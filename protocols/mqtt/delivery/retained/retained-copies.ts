// Finds in-flight messages in the retained table, which keeps a message after its source record has been deleted.

import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import { isShared } from '../../../mapping/topic-filter.ts';
import type { Hub } from '../../../port/index.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { Routes } from '../../sessions/publish/routes.ts';
import { type LogPosition, topicPartitionKey } from '../../sessions/state-records/log-positions.ts';
import { type Origin, positionOfOrigin } from '../../sessions/subscriptions/log-source.ts';
import { MessageView } from '../../wire/records/message-view.ts';
import type { InFlightCopies } from '../durable/resumption.ts';
import type { RetainedMessages } from './retained-messages.ts';
import { encodeTopic } from './retained-record.ts';
import type { RetainedTopic } from './topic-index.ts';

const NODES_PER_CHECK = 1000;

interface RetainedCopiesOptions {
  readonly hub: Hub;
  readonly retained: RetainedMessages;
  readonly routes: Routes;
}

export class RetainedCopies implements InFlightCopies {
  readonly #session: Session;
  readonly #inFlight: readonly LogPosition[];
  readonly #options: RetainedCopiesOptions;
  #topics: Map<string, RetainedTopic> | undefined;

  constructor(session: Session, inFlight: readonly LogPosition[], options: RetainedCopiesOptions) {
    this.#session = session;
    this.#inFlight = inFlight;
    this.#options = options;
  }

  async read(position: LogPosition): Promise<{ message: MessageView; kafkaTopic: string } | undefined> {
    const { hub, retained, routes } = this.#options;
    this.#topics ??= await this.#search();
    const found = this.#topics.get(keyOf(position));
    const stored = found && (await retained.read(found));
    if (stored === undefined || keyOfOrigin(stored.message) !== keyOf(position)) return undefined;
    const { topic } = stored;
    const message = new MessageView();
    message.readStored(encodeTopic(topic), stored.message, hub.clock);
    // If the source topic was deleted, authorize against the topic that the name maps to now.
    const kafkaTopic =
      hub.topics.getById(position.topicId)?.name ?? routes.find(topic, 0, topic.length).kafkaTopic;
    return { message, kafkaTopic };
  }

  /** A session stores only the positions of its messages, so this walks the matches of its filters, once. */
  async #search(): Promise<Map<string, RetainedTopic>> {
    const { retained } = this.#options;
    const session = this.#session;
    const wanted = new Set(this.#inFlight.map(keyOf));
    const topics = new Map<string, RetainedTopic>();
    await retained.prepareSubscription(mappingOf(this.#options.hub).scopes.of(session.subscriptions.keys()));
    for (const filter of session.subscriptions.keys()) {
      if (isShared(filter)) continue;
      for (const walk = retained.walk(filter); !walk.ended && wanted.size > 0 && !session.closed;) {
        const topic = walk.next(NODES_PER_CHECK);
        const key = topic?.entry && keyOfOrigin(topic.entry);
        if (key !== undefined && wanted.delete(key)) topics.set(key, topic!);
        await yieldIfDue('retained', session.owner);
      }
    }
    return topics;
  }
}

const keyOf = (position: LogPosition): string => `${position.offset}/${topicPartitionKey(position)}`;
const keyOfOrigin = (origin: Origin): string => keyOf(positionOfOrigin(origin));
