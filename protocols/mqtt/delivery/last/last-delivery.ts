// Sends the last values of one `$last/` subscription, a page at a time and under the client's flow control. It sends the
// values below the subscription's start offsets, while live messages wait in the log, so there is no gap and no repeat.
import { delay } from '../../../../storage/base/timeout.ts';
import { predecessorOf } from '../../../mapping/own-history.ts';
import type { Hub, LastValue, RecordCursor, RecordRange } from '../../../port/index.ts';
import type { MqttCounters } from '../../counters.ts';
import type { RetainedRequest, Session } from '../../sessions/live/session.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import { MessageView } from '../../wire/records/message-view.ts';
import type { Dispatchers } from '../dispatch/dispatchers.ts';
import type { LastValues, OpenCut } from './last-values.ts';
import { inLogOrder, readDirectly, readFirst, visitRange } from './value-reader.ts';

const PAGE_VALUES = 256;
/** How long delivery waits for unreadable partitions. The client's other messages wait with it. */
const UNAVAILABLE_WAIT_MS = 15_000;
const RETRY_DELAY_MS = 100;

export interface LastDeliveryContext {
  readonly hub: Hub;
  readonly lastValues: LastValues;
  readonly dispatchers: Dispatchers;
  readonly counters: MqttCounters;
}

export class LastDelivery {
  readonly #context: LastDeliveryContext;
  readonly #request: RetainedRequest;
  readonly #hasRetained: ((topic: string) => boolean) | undefined;
  /** Undefined while the client is offline. Its next connection continues with the values of that time. */
  #cut: OpenCut | undefined;
  /** The last topic of the completed pages, and the topics after it that have been sent. */
  #after: string | undefined;
  readonly #sent = new Set<string>();
  #giveUpAtMs: number | undefined;

  /**
   * Must be created synchronously with the subscription.
   * @param hasRetained restricts delivery to the values that are newer than a retained message. They get no retain flag.
   */
  constructor(
    context: LastDeliveryContext,
    session: Session,
    request: RetainedRequest,
    hasRetained?: (topic: string) => boolean,
  ) {
    this.#hasRetained = hasRetained;
    this.#context = context;
    this.#request = request;
    this.#cut = context.lastValues.openCut(session.owner, request.filter);
  }

  /** Continues for the session's next connection. */
  reopen({ owner }: Session): void {
    this.#cut ??= this.#context.lastValues.openCut(owner, this.#request.filter);
    this.#giveUpAtMs = undefined;
  }

  /** Makes the next {@link send} repeat the values that have been sent. */
  rewind(): void {
    this.#after = undefined;
    this.#sent.clear();
  }

  close(): void {
    this.#cut?.close();
    this.#cut = undefined;
  }

  /** Resolves when all values are sent or the subscription has ended. Omits those that `isDue` rejects. */
  async send(delivery: Delivery<Session>, isDue: (value: LastValue) => boolean): Promise<void> {
    const { subscriber: session } = delivery;
    while (this.#cut !== undefined && !(await this.#sendCut(this.#cut, delivery, isDue))) {
      if (!this.#isSubscribed(session)) return;
      // The new cut may have records that are also due as live messages, which `#deliver` leaves out.
      this.close();
      this.#cut = this.#context.lastValues.openCut(session.owner, this.#request.filter);
    }
  }

  #isSubscribed({ closed, subscriptions }: Session): boolean {
    return !closed && subscriptions.has(this.#request.filter);
  }

  /** Returns false if the subscription or the cut ended first. */
  async #sendCut(
    opened: OpenCut,
    delivery: Delivery<Session>,
    isDue: (value: LastValue) => boolean,
  ): Promise<boolean> {
    const { subscriber: session } = delivery;
    const { lastValues } = this.#context;
    const { filter } = this.#request;
    const isEnded = () => !this.#isSubscribed(session) || !opened.isCurrent();
    while (!isEnded() && !(await opened.reach()) && (await this.#waitForPartition(session)));
    const allows = (topic: string, kafkaTopic: string) =>
      this.#hasRetained?.(topic) !== false && session.mayRead(topic, kafkaTopic);
    const predecessor = predecessorOf(this.#context.hub, session.owner);
    for (let isLastPage = false; !isLastPage;) {
      const search = { filter, after: this.#after, limit: PAGE_VALUES, cut: opened.cut, allows, predecessor };
      const page = await lastValues.search(search, session.owner, isEnded);
      await this.#sendPage(page.filter(isDue), delivery, isEnded);
      if (isEnded()) return false;
      this.#after = search.after;
      for (const { topic } of page) this.#sent.delete(topic);
      isLastPage = page.length < PAGE_VALUES;
    }
    return true;
  }

  async #sendPage(
    page: readonly LastValue[],
    delivery: Delivery<Session>,
    isEnded: () => boolean,
  ): Promise<void> {
    const { subscriber: session } = delivery;
    let unsent = inLogOrder(page.filter(({ topic }) => !this.#sent.has(topic)));
    while (unsent.length > 0 && !isEnded()) {
      if (!session.hasCapacity) {
        await session.waitForCapacity();
        continue;
      }
      const range = await readFirst(unsent, readDirectly);
      if (typeof range === 'object') await this.#sendRange(unsent, range, delivery, isEnded);
      else if (range === 'gone') await this.#sendRetained(unsent, delivery, isEnded);
      else if (!(await this.#waitForPartition(session)))
        unsent = unsent.filter(({ partition }) => partition !== unsent[0]!.partition);
    }
  }

  /** Sends the retained message in place of the first value's record, and removes the value unless it must be retried. */
  async #sendRetained(
    unsent: LastValue[],
    delivery: Delivery<Session>,
    isEnded: () => boolean,
  ): Promise<void> {
    const { hub, lastValues } = this.#context;
    const { subscriber: session } = delivery;
    const value = unsent[0]!;
    // With `#hasRetained`, the retained messages have been sent already.
    const stored = this.#hasRetained === undefined ? await lastValues.retained.read(value) : undefined;
    if (stored === 'unavailable' && (await this.#waitForPartition(session))) return;
    await lastValues.inSlice(session.owner, () => {
      if (isEnded()) return;
      if (typeof stored === 'object' && session.mayRead(value.topic, value.partition.topic)) {
        const message = new MessageView();
        message.readStored(stored.topic, stored.message, hub.clock);
        if (this.#isWanted(message, session) && !session.deliver(message, delivery, stored.origin)) return;
      }
      this.#sent.add(unsent.shift()!.topic);
    });
  }

  #isWanted(message: MessageView, { clientIdBytes }: Session): boolean {
    if (message.remainingMs > 0) return !(this.#request.noLocal && message.isFrom(clientIdBytes));
    this.#context.counters.droppedExpired++;
    return false;
  }

  async #sendRange(
    unsent: LastValue[],
    range: RecordRange,
    delivery: Delivery<Session>,
    isEnded: () => boolean,
  ): Promise<void> {
    const { hub, lastValues } = this.#context;
    const { subscriber: session } = delivery;
    const cursor = hub.cursor();
    const message = new MessageView();
    message.beginRange(range.bytes, range.end);
    await lastValues.inSlice(session.owner, () => {
      if (isEnded()) return;
      visitRange(unsent, range, cursor, (value, isFound) => {
        const isHandled =
          session.hasCapacity && this.#deliver(value, isFound ? cursor : undefined, message, delivery);
        if (isHandled) this.#sent.add(value.topic);
        return isHandled;
      });
    });
    message.endRange(range);
  }

  /** Returns false if the client is blocked. */
  #deliver(
    value: LastValue,
    record: RecordCursor | undefined,
    message: MessageView,
    delivery: Delivery<Session>,
  ): boolean {
    const { hub, lastValues, dispatchers } = this.#context;
    const { subscriber: session } = delivery;
    const { partition, offset } = value;
    const match = lastValues.confirm(value, record);
    if (record === undefined || !match?.delivers || !session.mayRead(value.topic, partition.topic))
      return true;
    // A subscription that existed before may have the record in its backlog.
    if (dispatchers.isAhead(session, this.#request.filter, partition, record)) return true;
    message.read(record, match.encodedTopic, hub.clock, match.defaultQos);
    if (!this.#isWanted(message, session)) return true;
    if (this.#hasRetained === undefined) message.retain = true;
    else if (message.retain) return true;
    if (session.version === 5) message.buildProperties(record);
    return session.deliver(message, delivery, { source: partition, sourceOffset: offset, isReplay: true });
  }

  /** Waits before a retry. Returns false, and reports the omission, once the time for that is used up. */
  async #waitForPartition({ clientId }: Session): Promise<boolean> {
    const { clock, log } = this.#context.hub;
    this.#giveUpAtMs ??= clock.monotonic() + UNAVAILABLE_WAIT_MS;
    if (clock.monotonic() >= this.#giveUpAtMs) {
      log.warn('mqtt-last-values-not-sent', { clientId, filter: this.#request.filter });
      return false;
    }
    await delay(clock, RETRY_DELAY_MS);
    return true;
  }
}
