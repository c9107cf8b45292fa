// Presents a held publish to a dispatcher in the way that a RecordReader presents a record.
import type { Partition } from '../../port/index.ts';
import type { HeldPublish } from '../records/held-publish.ts';
import { MessageView } from '../records/message-view.ts';
import type { Session } from '../session/session.ts';
import type { Delivery, Match } from '../subscriptions/deliveries.ts';
import type { LogSource, Origin } from '../subscriptions/log-source.ts';
import type { RecordTopics } from '../subscriptions/record-topic.ts';
import type { LiveReader } from './record-reader.ts';

export class HeldReader implements LiveReader, Origin {
  readonly message = new MessageView();
  readonly #topics: RecordTopics<Session>;
  #publish!: HeldPublish;
  logSource!: LogSource;

  constructor(topics: RecordTopics<Session>) {
    this.#topics = topics;
  }

  open(publish: HeldPublish, source: LogSource): this {
    this.#publish = publish;
    this.logSource = source;
    return this;
  }

  get offset(): number {
    return this.#publish.offset;
  }

  get stamp(): number {
    return this.#publish.stamp;
  }

  get source(): Partition {
    return this.logSource.partition;
  }

  get sourceOffset(): number {
    return this.#publish.offset;
  }

  match(): Match<Session> {
    const { topic } = this.#publish;
    return this.#topics.matchValidTopic(topic, 0, topic.length);
  }

  read({ encodedTopic }: Match<Session>): boolean {
    this.message.readHeld(encodedTopic, this.#publish);
    return true;
  }

  deliver(session: Session, delivery: Delivery<Session>): boolean {
    const { noLocalOverride } = delivery;
    const isOverridden =
      noLocalOverride !== undefined && this.#publish.clientId.equals(session.clientIdBytes);
    const effectiveDelivery = isOverridden ? noLocalOverride : delivery;
    if (effectiveDelivery === null) return true;
    return !session.retained?.isSending && session.deliver(this.message, effectiveDelivery, this);
  }
}
