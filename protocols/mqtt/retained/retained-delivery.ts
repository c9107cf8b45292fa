// Sends a client the retained messages that match its new subscriptions. It works in small time-sliced batches under
// the client's flow control, so memory use does not depend on the number of matches.
import type { Clock, Logger, Topics } from '../../port/index.ts';
import type { MqttCounters } from '../counters.ts';
import type { Routes } from '../publish/routes.ts';
import { MessageView } from '../records/message-view.ts';
import type { RetainedRequest, RetainedSender, Session } from '../session/session.ts';
import type { StoredSubscription } from '../state-records/subscription-record.ts';
import type { Delivery } from '../subscriptions/deliveries.ts';
import { matchesFilter } from '../subscriptions/session-subscription.ts';
import type { RetainedWork, UnsentTopic } from './pending-retained.ts';
import type { RetainedMessages } from './retained-messages.ts';
import type { FoundMessage } from './retained-table.ts';
import { hasWildcard, isScanCheaper } from './scan-choice.ts';
import { TableScan } from './table-scan.ts';
import type { TopicWalk } from './topic-index.ts';

const READ_BATCH_SIZE = 16;
const SENDS_PER_TIME_CHECK = 8;
/** Index nodes visited between checks of the time slice. */
const STEPS_PER_TIME_CHECK = 64;
const STEPS_PER_SLICE = 2000;

export interface RetainedDeliveryOptions {
  readonly session: Session;
  readonly retained: RetainedMessages;
  readonly routes: Routes;
  readonly topics: Topics;
  readonly clock: Clock;
  readonly log: Logger;
  readonly counters: MqttCounters;
}

export class RetainedDelivery implements RetainedSender {
  readonly #options: RetainedDeliveryOptions;
  /** Queue of filters. The first is in progress. */
  #work: RetainedWork[] = [];
  readonly #message = new MessageView();
  #running: Promise<void> | undefined;

  constructor(options: RetainedDeliveryOptions) {
    this.#options = options;
  }

  add(requests: readonly RetainedRequest[]): void {
    for (const request of requests) {
      if (this.#mayMatch(request)) this.#work.push({ request, cursor: undefined, version: 0, unsent: [] });
    }
    this.#start();
  }

  /** Resumes the previous connection's work, ahead of any new filters. */
  resume(remaining: Promise<readonly RetainedWork[]>): void {
    this.#running = remaining.then((work) => {
      this.#work = [...work, ...this.#work];
      this.#running = undefined;
      this.#start();
    });
  }

  /** Whether a QoS 1 or 2 subscription still has retained messages to send. */
  isPending(filter: string): boolean {
    return this.#work.some(({ request }) => request.filter === filter && request.qos > 0);
  }

  suspend(): void {
    const { retained, session } = this.#options;
    retained.pending.keep(session.clientId, this.remainingWork());
  }

  /** Resolves with the remaining QoS 1 and 2 work. Call after the session has closed. */
  async remainingWork(): Promise<readonly RetainedWork[]> {
    await this.#running;
    return this.#work.filter(({ request }) => request.qos > 0);
  }

  /** Returns false only if the filter certainly matches nothing. */
  #mayMatch({ filter }: RetainedRequest): boolean {
    const { retained } = this.#options;
    if (retained.settled() !== undefined) return true;
    return hasWildcard(filter) ? retained.count > 0 : retained.find(filter) !== undefined;
  }

  #start(): void {
    if (this.#running !== undefined || this.#work.length === 0) return;
    this.#running = this.#run().finally(() => {
      this.#running = undefined;
    });
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const { session, log } = this.#options;
    for (let work = this.#work[0]; work !== undefined && !session.closed; work = this.#work[0]) {
      try {
        await this.#sendMatches(work);
      } catch (error) {
        // The table is unreadable. Skip the rest of this filter and continue with the next.
        log.error('mqtt-retained-not-sent', { clientId: session.clientId, error });
      }
      if (session.closed) return;
      this.#work.shift();
      const { filter, qos } = work.request;
      if (qos > 0 && session.subscriptions.has(filter)) session.durable?.retainedSent(filter);
    }
  }

  async #sendMatches(work: RetainedWork): Promise<void> {
    const { retained } = this.#options;
    const { slicer } = retained;
    work.unsent = work.unsent.filter(({ topic, version }) => topic.version === version);
    const cursor = work.cursor ?? (await this.#begin(work));
    while ((work.unsent.length > 0 || !cursor.ended) && this.#isSubscribed(work)) {
      await slicer.begin();
      let found: readonly FoundMessage[] = [];
      try {
        found = await this.#readNext(cursor, work);
      } finally {
        slicer.end();
      }
      if (found.length > 0) await this.#send(work, found);
    }
  }

  async #begin(work: RetainedWork): Promise<TopicWalk | TableScan> {
    const { retained } = this.#options;
    const { filter } = work.request;
    // Wait for the index to catch up: normal delivery skips records that predate the subscription.
    await retained.settled();
    work.version = retained.version;
    const useScan = await isScanCheaper(filter, retained, () => this.#isSubscribed(work));
    work.cursor = useScan ? retained.scan() : retained.walk(filter);
    return work.cursor;
  }

  /** Reads the next batch. Its topics stay in `work.unsent` until sent, in case the connection closes. */
  async #readNext(cursor: TopicWalk | TableScan, work: RetainedWork): Promise<readonly FoundMessage[]> {
    if (work.unsent.length === 0) {
      if (cursor instanceof TableScan) {
        const found = await this.#scanNext(cursor, work);
        work.unsent = found.map(({ topic, version }) => ({ topic, version }));
        return found;
      }
      work.unsent = this.#nextOf(cursor, work.version);
    }
    return this.#read(work.unsent.slice(0, READ_BATCH_SIZE));
  }

  #scanNext(scan: TableScan, { request: { filter }, version }: RetainedWork): Promise<FoundMessage[]> {
    const nowMs = this.#options.clock.now();
    return this.#options.retained.scanNext(
      scan,
      (topic, name) =>
        topic.version <= version && topic.entry!.expiresAtMs > nowMs && matchesFilter(filter, name),
    );
  }

  /** Returns the next unexpired topics that have not changed since `version`. */
  #nextOf(walk: TopicWalk, version: number): UnsentTopic[] {
    const { clock, retained } = this.#options;
    const { slicer } = retained;
    const nowMs = clock.now();
    const topics: UnsentTopic[] = [];
    const stepsEnd = walk.steps + STEPS_PER_SLICE;
    for (
      let checkAt = walk.steps + STEPS_PER_TIME_CHECK;
      topics.length < READ_BATCH_SIZE && walk.steps < stepsEnd;
    ) {
      const topic = walk.next(checkAt - walk.steps);
      if (topic !== undefined && topic.version <= version && topic.entry!.expiresAtMs > nowMs)
        topics.push({ topic, version: topic.version });
      if (walk.ended) break;
      if (walk.steps < checkAt) continue;
      if (slicer.isOver) break;
      checkAt = walk.steps + STEPS_PER_TIME_CHECK;
    }
    return topics;
  }

  #read(topics: readonly UnsentTopic[]): Promise<FoundMessage[]> {
    const { retained } = this.#options;
    return Promise.all(
      topics.map(async ({ topic, version }) => ({ topic, version, stored: await retained.read(topic) })),
    );
  }

  /** @param found a prefix of `work.unsent` */
  async #send(work: RetainedWork, found: readonly FoundMessage[]): Promise<void> {
    const { session } = this.#options;
    const { slicer } = this.#options.retained;
    let sent = 0;
    try {
      while (sent < found.length && this.#isSubscribed(work)) {
        const message = found[sent]!;
        const isCurrent = this.#isCurrent(message);
        if (typeof isCurrent !== 'boolean') {
          await isCurrent;
          continue;
        }
        // A superseded message is skipped. Its replacement goes through normal delivery.
        if (!isCurrent || (session.hasCapacity && this.#deliver(message, work.request))) sent++;
        else await session.waitForCapacity();
        if (sent % SENDS_PER_TIME_CHECK !== 0 || !slicer.isOver) continue;
        await slicer.begin();
        slicer.end();
      }
    } finally {
      work.unsent = work.unsent.slice(sent);
    }
  }

  #isSubscribed({ request }: RetainedWork): boolean {
    const { session } = this.#options;
    return !session.closed && session.subscriptions.has(request.filter);
  }

  /**
   * Returns false if subscribers may have received a newer message for the topic. If it returns a promise, await it and
   * call again. Send synchronously after the check, because the index lags normal delivery.
   */
  #isCurrent({ topic, version, stored }: FoundMessage): boolean | Promise<void> {
    if (stored === undefined || topic.entry === undefined || topic.version !== version) return false;
    const tailer = this.#options.retained.laggingTailer(topic.entry.source);
    const isNewer = tailer === undefined ? false : tailer.isNewer(stored.topic.toString());
    return isNewer === undefined ? tailer!.nextProgress() : !isNewer;
  }

  /** Sends a current message. Returns false if the client is blocked. */
  #deliver(found: FoundMessage, request: RetainedRequest): boolean {
    const { session, clock, topics, routes, counters } = this.#options;
    const stored = found.stored!;
    const entry = found.topic.entry!;
    // If the source topic was deleted, authorize against the topic that the name maps to now.
    const { topic } = stored;
    const kafkaTopic =
      topics.getById(entry.source.topicId)?.name ?? routes.find(topic, 0, topic.length).kafkaTopic;
    if (!session.mayRead(topic.toString('utf8'), kafkaTopic)) return true;
    const message = this.#message;
    message.readStored(encodedTopicOf(topic), stored.message, clock.now());
    if (message.remainingMs <= 0) {
      counters.droppedExpired++;
      return true;
    }
    // [MQTT-3.8.3-3]
    if (request.noLocal && message.isFrom(session.clientIdBytes)) return true;
    return session.deliver(message, deliveryOf(session, request), entry);
  }
}

/** Returns the session's retained delivery, creating it on first use. */
export function retainedDeliveryOf(
  session: Session,
  context: Omit<RetainedDeliveryOptions, 'session'>,
): RetainedSender {
  session.retained ??= new RetainedDelivery({ ...context, session });
  return session.retained;
}

/** Resumes the retained delivery that the session's previous connection did not finish. */
export function resumeRetained(
  session: Session,
  subscriptions: readonly StoredSubscription[],
  context: Omit<RetainedDeliveryOptions, 'session'>,
): void {
  const remaining = context.retained.pending.take(session.clientId);
  const pending = subscriptions.filter(({ isRetainedPending }) => isRetainedPending === true);
  if (remaining === undefined && pending.length === 0) return;
  const delivery = new RetainedDelivery({ ...context, session });
  session.retained = delivery;
  if (remaining !== undefined) delivery.resume(remaining);
  else delivery.add(pending);
}

/** RETAIN is always set on messages sent for a new subscription [MQTT-3.3.1-8]. */
function deliveryOf(session: Session, { qos, identifier }: RetainedRequest): Delivery<Session> {
  return {
    subscriber: session,
    qos,
    retainAsPublished: true,
    identifiers: identifier > 0 ? [identifier] : [],
    own: undefined,
  };
}

function encodedTopicOf(topic: Buffer): Buffer {
  const encoded = Buffer.allocUnsafe(2 + topic.length);
  encoded.writeUInt16BE(topic.length, 0);
  encoded.set(topic, 2);
  return encoded;
}
