// Sends a client the retained messages that match its new subscriptions. It works in small time-sliced batches under
// the client's flow control, so memory use does not depend on the number of matches.

import { mayRun, nextSlice, yieldIfDue } from '../../../../storage/base/scheduler.ts';
import { delay } from '../../../../storage/base/timeout.ts';
import { matchesFilter } from '../../../mapping/topic-filter.ts';
import type { Clock, LastValue, Logger, Topics } from '../../../port/index.ts';
import type { MqttCounters } from '../../counters.ts';
import { isStateClosed } from '../../errors.ts';
import type { RetainedRequest, RetainedSender, Session } from '../../sessions/live/session.ts';
import type { Routes } from '../../sessions/publish/routes.ts';
import type { StoredSubscription } from '../../sessions/state-records/subscription-record.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import type { LogSource } from '../../sessions/subscriptions/log-source.ts';
import { hasStarted } from '../../sessions/subscriptions/session-subscription.ts';
import { MessageView } from '../../wire/records/message-view.ts';
import { StreamPoint } from '../dispatch/stream-point.ts';
import { LastDelivery, type LastDeliveryContext } from '../last/last-delivery.ts';
import { EarlyValues } from './early-values.ts';
import type { RetainedFilterProgress, UnsentTopic } from './pending-retained.ts';
import { PointWait } from './point-wait.ts';
import type { RetainedMessages } from './retained-messages.ts';
import { encodeTopic } from './retained-record.ts';
import type { MatchedMessage, StoredMessage } from './retained-table.ts';
import { isScanCheaper, mayHaveMatch } from './scan-choice.ts';
import { SecondRound } from './second-round.ts';
import type { RetainedSnapshot } from './snapshots.ts';
import { TableScan } from './table-scan.ts';
import type { RetainedEntry, SourcePartition, TopicWalk } from './topic-index.ts';
import { hasExpired } from './topic-index.ts';

const READ_BATCH_SIZE = 16;
/** A batch may wait for its client outside the memory for output, so only a single message can exceed this size. */
const READ_BATCH_BYTES = 32 * 1024;
const SENDS_PER_TIME_CHECK = 8;
/** Index nodes visited between checks of the time slice. */
const STEPS_PER_TIME_CHECK = 64;
const STEPS_PER_SLICE = 2000;
/** How long a read waits for a partition of the table to get a leader. The client's other messages wait with it. */
const LEADER_WAIT_MS = 15_000;
const RETRY_DELAY_MS = 100;
/** Queued requests that are always kept, although they repeat a filter. */
const QUEUE_SLACK = 64;

export interface RetainedDeliveryOptions {
  readonly session: Session;
  readonly retained: RetainedMessages;
  readonly routes: Routes;
  readonly topics: Topics;
  readonly clock: Clock;
  readonly log: Logger;
  readonly counters: MqttCounters;
  readonly last: LastDeliveryContext;
}

export class RetainedDelivery implements RetainedSender {
  readonly #options: RetainedDeliveryOptions;
  /** Queue of filters. The first is in progress. */
  #filterQueue: RetainedFilterProgress[] = [];
  /** The QoS 1 and 2 filters in the queue. Built on demand, and dropped when the queue changes. */
  #pendingFilters: ReadonlyMap<string, RetainedRequest> | undefined;
  #sendLoop: Promise<void> | undefined;
  #wait: PointWait | undefined;
  #secondRound: SecondRound | undefined;
  #earlyValues: WeakMap<RetainedFilterProgress, EarlyValues> | undefined;

  constructor(options: RetainedDeliveryOptions) {
    this.#options = options;
  }

  get isSending(): boolean {
    return this.#sendLoop !== undefined;
  }

  get blocksStream(): boolean {
    return this.isSending && !this.#wait?.isActive;
  }

  admits(source: LogSource, offset: number, topic: string): boolean {
    if (this.#secondRound?.point.follows(source, offset)) this.#secondRound.add(topic);
    return !this.isSending || this.#wait?.admits(source, offset) === true;
  }

  /** The filters that have yet to start. */
  earlyValues(): EarlyValues[] {
    const { session, retained, topics } = this.#options;
    return this.#filterQueue.flatMap((progress) => {
      const isPending = () => progress.cursor === undefined && this.#isSubscribed(progress);
      if (progress.request.isLast || progress.round !== undefined || !isPending()) return [];
      this.#earlyValues ??= new WeakMap();
      const values =
        this.#earlyValues.get(progress) ??
        new EarlyValues(progress, {
          session,
          retained,
          isPending,
          mayRead: ({ topic, topicId }) => session.mayRead(topic, topics.getById(topicId)?.name),
          deliver: (stored, entry) => this.#deliver(new MessageView(), stored, entry, progress),
        });
      this.#earlyValues.set(progress, values);
      return values;
    });
  }

  noteResent(topic: string): void {
    this.#secondRound?.add(topic);
  }

  checkProgress(): void {
    this.#wait?.check();
    const round = this.#secondRound;
    if (round === undefined || this.isSending || this.#filterQueue.length > 0) return;
    if (this.#options.session.closed || !round.point.isPassed()) return;
    // The caller may be in the middle of a range.
    this.#sendLoop = Promise.resolve().then(() => {
      if (!this.#options.session.closed) this.#beginSecondRound(round);
      this.#onLoopEnded();
    });
  }

  #beginSecondRound(round: SecondRound): void {
    const requests = [...round.requests.values()].filter((request) => this.#isSubscribed({ request }));
    this.#secondRound = undefined;
    if (!round.isEmpty) this.add(requests, round);
    for (const request of requests) this.#recordProgress(request);
  }

  add(requests: readonly RetainedRequest[], round?: SecondRound): void {
    const point = this.#options.last.dispatchers.currentPoint(this.#options.session);
    for (const request of requests) {
      if (request.isLast || this.#mayMatch(request))
        this.#filterQueue.push(this.#open(request, point, round));
    }
    if (this.#filterQueue.length > QUEUE_SLACK + 2 * this.#options.session.subscriptions.size)
      this.#compactQueue();
    this.#pendingFilters = undefined;
    this.#start();
  }

  #open(request: RetainedRequest, point?: StreamPoint, round?: SecondRound): RetainedFilterProgress {
    const snapshot = this.#options.retained.snapshot(request.filter, request.indexVersion);
    return {
      request,
      point,
      round,
      cursor: undefined,
      snapshot,
      unsent: [],
      last: this.#openLastValues(request),
    };
  }

  #openLastValues(request: RetainedRequest): LastDelivery | undefined {
    const { last, session, retained } = this.#options;
    if (request.isLast) return new LastDelivery(last, session, request);
    if (!session.forwarder?.storeAndForward) return undefined;
    // The copy of a retained message would otherwise replace a newer reading as the remote hub's last value.
    return new LastDelivery(last, session, request, (topic) => retained.find(topic)?.entry !== undefined);
  }

  /** Keeps the request in progress and the latest one of each subscription, which bounds the queue of a stalled client. */
  #compactQueue(): void {
    const firstRounds = this.#filterQueue.filter(({ round }) => round === undefined);
    const latest = new Map(
      [...this.#filterQueue, ...firstRounds].map((progress) => [progress.request.filter, progress]),
    );
    this.#filterQueue = this.#filterQueue.filter((progress, index) => {
      const isKept =
        index === 0 || (latest.get(progress.request.filter) === progress && this.#isSubscribed(progress));
      if (!isKept) closeViews(progress);
      return isKept;
    });
  }

  /** Resumes the previous connection's work, ahead of any new filters. */
  resume(savedProgress: Promise<readonly RetainedFilterProgress[]>): void {
    const { session, retained, last } = this.#options;
    session.retained = this;
    this.#sendLoop = savedProgress.then((progress) => {
      const point = last.dispatchers.currentPoint(session);
      for (const filterProgress of progress) {
        const { filter, indexVersion } = filterProgress.request;
        const isInterrupted = filterProgress.cursor !== undefined;
        // The snapshot of an interrupted filter is newer than the resent messages, but older than the offline queue.
        filterProgress.point = isInterrupted ? new StreamPoint(session, new Map(), () => {}) : point;
        if (!isInterrupted) filterProgress.snapshot = retained.snapshot(filter, indexVersion);
        filterProgress.last?.reopen(session);
      }
      // The points in the queue must not go back.
      const added = this.#filterQueue;
      for (const each of added) closeViews(each);
      this.#filterQueue = [...progress, ...added.map(({ request }) => this.#open(request, point))];
      this.#pendingFilters = undefined;
      this.#onLoopEnded();
    });
  }

  pendingRequest(filter: string): RetainedRequest | undefined {
    this.#pendingFilters ??= new Map(
      this.#filterQueue.flatMap(({ request }) =>
        request.qos > 0 ? [[request.filter, request] as const] : [],
      ),
    );
    const repeated = this.#secondRound?.requests.get(filter);
    return this.#pendingFilters.get(filter) ?? (repeated?.qos ? repeated : undefined);
  }

  suspend(): void {
    const { retained, session } = this.#options;
    retained.pending.save(session.clientId, this.remainingWork());
  }

  /** Resolves with the remaining QoS 1 and 2 work. Call after the session has closed. */
  async remainingWork(): Promise<readonly RetainedFilterProgress[]> {
    await this.#sendLoop;
    // A filter that awaits a second round starts again.
    const repeated = this.#secondRound?.requests ?? new Map<string, RetainedRequest>();
    const remaining = [
      ...this.#filterQueue.filter(({ request }) => request !== repeated.get(request.filter)),
      ...[...repeated.values()].map((request) => this.#open(request)),
    ];
    for (const progress of remaining) {
      closeViews(progress);
      progress.point = progress.round = undefined;
    }
    return remaining.filter(({ request }) => request.qos > 0);
  }

  /** Returns false only if the filter certainly matches nothing. */
  #mayMatch({ filter }: RetainedRequest): boolean {
    const { retained } = this.#options;
    return !retained.isSettled(retained.scopeOf(filter)) || mayHaveMatch(filter, retained);
  }

  #start(): void {
    if (this.#sendLoop !== undefined || this.#filterQueue.length === 0) return;
    this.#options.session.retained = this;
    this.#sendLoop = this.#sendQueuedFilters().finally(() => this.#onLoopEnded());
  }

  #onLoopEnded(): void {
    const { session } = this.#options;
    this.#sendLoop = undefined;
    if (session.closed) for (const progress of this.#filterQueue) closeViews(progress);
    else if (this.#filterQueue.length > 0) this.#start();
    else {
      if (this.#secondRound === undefined) session.retained = undefined;
      this.checkProgress();
      session.lag?.resume();
    }
  }

  /** Sends the retained messages for each queued filter in turn. Never rejects. */
  async #sendQueuedFilters(): Promise<void> {
    const { session, log } = this.#options;
    const onError = (error: unknown) =>
      log.error('mqtt-retained-not-sent', { clientId: session.clientId, error });
    for (
      let progress = this.#filterQueue[0];
      progress !== undefined && !session.closed;
      progress = this.#filterQueue[0]
    ) {
      await this.#reachPoint(progress);
      if (!progress.request.isLast) await this.#sendMatches(progress).catch(onError);
      // Last values also follow a failure, because some older retained messages may have been sent.
      if (progress.last !== undefined) await this.#sendLastValues(progress, progress.last).catch(onError);
      if (session.closed) return;
      this.#filterQueue.shift();
      this.#pendingFilters = undefined;
      closeViews(progress);
      this.#recordProgress(progress.request);
    }
  }

  #recordProgress({ filter, qos }: RetainedRequest): void {
    const { session } = this.#options;
    if (qos > 0 && session.subscriptions.has(filter)) session.durable?.recordRetainedProgress(filter);
  }

  /** Lets the messages from before the SUBSCRIBE go first, and plans a second round if some of them cannot. */
  async #reachPoint(progress: RetainedFilterProgress): Promise<void> {
    const { session, retained, clock } = this.#options;
    const { point, request } = progress;
    if (point === undefined || !this.#isSubscribed(progress) || point.isPassed()) return;
    this.#wait = new PointWait(session, point, retained.scopeOf(request.filter), clock);
    this.#wait.check();
    if (this.#wait.isActive) session.lag?.resume();
    await this.#wait.ended;
    this.#wait = undefined;
    if (session.closed || progress.round !== undefined || point.isPassed()) return;
    this.#secondRound ??= new SecondRound(point);
    this.#secondRound.point = point;
    const { requests } = this.#secondRound;
    requests.set(request.filter, request);
    if (requests.size <= QUEUE_SLACK + 2 * session.subscriptions.size) return;
    for (const filter of requests.keys()) if (!session.subscriptions.has(filter)) requests.delete(filter);
  }

  /** Whether to send a topic's value in this round. A value that older messages may follow is left to the second round. */
  #isDue(
    { point, round }: RetainedFilterProgress,
    topic: string,
    partition: SourcePartition,
    offset: number,
  ): boolean {
    if (round === undefined && this.#secondRound === undefined) return true;
    if (round?.includes(topic) === false) return false;
    const { session, last } = this.#options;
    const source = last.dispatchers.sourceOf(partition);
    if (source === undefined) return true;
    const isQueued = point?.follows(source, offset) && wasSubscribed(session, topic, source, offset);
    // The topic of a postponed resend is unknown until its record can be read.
    if (!isQueued && !session.lag?.isHeld(source)) return true;
    this.#secondRound?.add(topic);
    return false;
  }

  #sendLastValues(progress: RetainedFilterProgress, last: LastDelivery): Promise<void> {
    const isDue = ({ topic, partition, offset }: LastValue) =>
      this.#isDue(progress, topic, partition, offset);
    return last.send(toDelivery(this.#options.session, progress.request), isDue);
  }

  async #sendMatches(progress: RetainedFilterProgress): Promise<void> {
    progress.unsent = progress.unsent.filter(({ topic, version }) => topic.version === version);
    const cursor = progress.cursor ?? (await this.#openCursor(progress));
    while ((progress.unsent.length > 0 || !cursor.ended) && this.#isSubscribed(progress)) {
      if (this.#mayReadNext(progress)) await this.#send(progress, await this.#readInSlice(cursor, progress));
      else await this.#options.session.waitForCapacity();
    }
  }

  /** A large message is read only when the client has room for it. */
  #mayReadNext({ unsent, snapshot }: RetainedFilterProgress): boolean {
    const { session } = this.#options;
    const bytes = unsent.length > 0 ? storedBytesOf(unsent[0]!, snapshot) : 0;
    return bytes <= READ_BATCH_BYTES || (session.hasCapacity && session.reserveForResend(bytes));
  }

  /** Repeats a read that a leader change interrupts. Other clients can use the slice between attempts. */
  async #readInSlice(
    cursor: TopicWalk | TableScan,
    progress: RetainedFilterProgress,
  ): Promise<readonly MatchedMessage[]> {
    const { clock, retained } = this.#options;
    let deadlineMs: number | undefined;
    while (this.#isSubscribed(progress)) {
      const { owner } = this.#options.session;
      await retained.deliveryReads.acquire(owner);
      try {
        await nextSlice('retained', owner);
        return await this.#readNext(cursor, progress);
      } catch (error) {
        deadlineMs ??= clock.monotonic() + LEADER_WAIT_MS;
        if (!isStateClosed(error) || clock.monotonic() >= deadlineMs) throw error;
      } finally {
        retained.deliveryReads.release();
      }
      await delay(clock, RETRY_DELAY_MS);
    }
    return [];
  }

  async #openCursor(progress: RetainedFilterProgress): Promise<TopicWalk | TableScan> {
    const { retained, session } = this.#options;
    const { filter } = progress.request;
    // Wait for the index to catch up: normal delivery skips records that predate the subscription.
    await progress.snapshot.ready;
    const useScan = await isScanCheaper(filter, retained, () => this.#isSubscribed(progress), session.owner);
    const cursor = (useScan ? await retained.scan() : undefined) ?? retained.walk(filter);
    // Without a cursor, the next connection starts the filter again, after the rest of its queue.
    if (!session.closed) progress.cursor = cursor;
    return cursor;
  }

  /** Reads the next batch. Its topics stay in `progress.unsent` until sent, in case the connection closes. */
  async #readNext(
    cursor: TopicWalk | TableScan,
    progress: RetainedFilterProgress,
  ): Promise<readonly MatchedMessage[]> {
    if (progress.unsent.length === 0) {
      if (cursor instanceof TableScan) {
        const batch = await this.#scanNext(cursor, progress);
        progress.unsent = batch.map(({ topic, version }) => ({ topic, version }));
        return batch;
      }
      progress.unsent = this.#nextTopics(cursor, progress.snapshot);
    }
    if (!this.#mayReadNext(progress)) return [];
    return this.#read(firstBatchOf(progress.unsent, progress.snapshot), progress.snapshot);
  }

  async #scanNext(
    scan: TableScan,
    { request: { filter }, snapshot }: RetainedFilterProgress,
  ): Promise<MatchedMessage[]> {
    // A failed read of an unavailable partition would end the filter before the other partitions.
    if (snapshot.isWithheld(scan.partition)) {
      scan.moveTo(Number.POSITIVE_INFINITY);
      return [];
    }
    const { clock } = this.#options;
    return this.#options.retained.scanNext(
      scan,
      (topic, name) => {
        const state = snapshot.stateOf(topic);
        return state !== undefined && !hasExpired(state.entry!, clock) && matchesFilter(filter, name)
          ? state
          : undefined;
      },
      filter,
    );
  }

  /** Returns the next unexpired topics of the snapshot. */
  #nextTopics(walk: TopicWalk, snapshot: RetainedSnapshot): UnsentTopic[] {
    const { clock, session } = this.#options;
    const topics: UnsentTopic[] = [];
    let bytes = 0;
    const stepsEnd = walk.steps + STEPS_PER_SLICE;
    for (
      let checkAtStep = walk.steps + STEPS_PER_TIME_CHECK;
      topics.length < READ_BATCH_SIZE && bytes < READ_BATCH_BYTES && walk.steps < stepsEnd;
    ) {
      const topic = walk.next(checkAtStep - walk.steps);
      const state = topic && snapshot.stateOf(topic);
      if (topic !== undefined && state?.entry !== undefined && !hasExpired(state.entry, clock)) {
        topics.push({ topic, version: state.version });
        bytes += state.entry.byteLength;
      }
      if (walk.ended) break;
      if (walk.steps < checkAtStep) continue;
      if (!mayRun('retained', session.owner)) break;
      checkAtStep = walk.steps + STEPS_PER_TIME_CHECK;
    }
    return topics;
  }

  #read(topics: readonly UnsentTopic[], snapshot: RetainedSnapshot): Promise<MatchedMessage[]> {
    const { retained } = this.#options;
    return Promise.all(
      topics.map(async ({ topic, version }) => {
        const state = snapshot.stateOf(topic);
        return { topic, version, stored: state && (await retained.read(state)) };
      }),
    );
  }

  /**
   * Leaves the rest of a batch with a large message to be read again, instead of waiting with it.
   * @param batch a prefix of `progress.unsent`
   */
  async #send(progress: RetainedFilterProgress, batch: readonly MatchedMessage[]): Promise<void> {
    if (batch.length === 0) return;
    const { session } = this.#options;
    // After a failed read, the previous connection may have sent last values that are newer than these messages.
    progress.last?.rewind();
    const message = new MessageView();
    let sentCount = 0;
    try {
      while (sentCount < batch.length && this.#isSubscribed(progress)) {
        const { topic, version, stored } = batch[sentCount]!;
        const state = progress.snapshot.stateOf(topic);
        // A message that was cleared or compacted away is skipped. Its replacement follows from the log.
        if (stored === undefined || state?.version !== version) sentCount++;
        else if (session.hasCapacity && this.#deliver(message, stored, state.entry!, progress)) sentCount++;
        else if (hasLargeMessage(batch, progress.snapshot)) return;
        else await session.waitForCapacity();
        if (sentCount % SENDS_PER_TIME_CHECK === 0) await yieldIfDue('retained', session.owner);
      }
    } finally {
      progress.unsent = progress.unsent.slice(sentCount);
    }
  }

  #isSubscribed({ request }: Pick<RetainedFilterProgress, 'request'>): boolean {
    const { session } = this.#options;
    return !session.closed && session.subscriptions.has(request.filter);
  }

  /** Returns false if the client is blocked. */
  #deliver(
    message: MessageView,
    stored: StoredMessage,
    entry: RetainedEntry,
    progress: RetainedFilterProgress,
  ): boolean {
    const { session, clock, topics, routes, counters } = this.#options;
    const { request } = progress;
    const name = stored.topic.toString('utf8');
    if (progress.sentEarly?.has(name) || session.commands?.sender.retained?.isOutdated(name, entry))
      return true;
    if (!this.#isDue(progress, name, entry.source, entry.sourceOffset)) return true;
    // If the source topic was deleted, authorize against the topic that the name maps to now.
    const { topic } = stored;
    const kafkaTopic =
      topics.getById(entry.source.topicId)?.name ?? routes.find(topic, 0, topic.length).kafkaTopic;
    if (!session.mayRead(name, kafkaTopic)) return !session.holdsDenied();
    message.readStored(encodeTopic(topic), stored.message, clock);
    if (message.remainingMs <= 0) {
      counters.droppedExpired++;
      return true;
    }
    // [MQTT-3.8.3-3]
    if (request.noLocal && message.isFrom(session.clientIdBytes)) return true;
    return session.deliver(message, toDelivery(session, request), entry);
  }
}

/** Returns the session's retained delivery in progress, or a new one. */
export function ensureRetainedDelivery(
  session: Session,
  context: Omit<RetainedDeliveryOptions, 'session'>,
): RetainedSender {
  return session.retained ?? new RetainedDelivery({ session, ...context });
}

export function earlyValuesOf({ retained }: Session): EarlyValues[] {
  return retained instanceof RetainedDelivery ? retained.earlyValues() : [];
}

/** Resumes the retained delivery that the session's previous connection did not finish. */
export function resumeRetained(
  session: Session,
  subscriptions: readonly StoredSubscription[],
  context: Omit<RetainedDeliveryOptions, 'session'>,
): void {
  const savedProgress = context.retained.pending.take(session.clientId);
  const pendingSubscriptions = subscriptions.filter(({ isRetainedPending }) => isRetainedPending === true);
  if (savedProgress === undefined && pendingSubscriptions.length === 0) return;
  const delivery = new RetainedDelivery({ session, ...context });
  if (savedProgress !== undefined) delivery.resume(savedProgress);
  else delivery.add(pendingSubscriptions);
}

/** Whether a present or ended subscription to the topic began at or before the record. */
function wasSubscribed(session: Session, topic: string, source: LogSource, offset: number): boolean {
  const ended = session.remainders.flatMap(({ subscriptions }) => subscriptions);
  return [...session.subscriptions.values(), ...ended].some(
    (each) => hasStarted(each, source, offset) && matchesFilter(each.filter, topic),
  );
}

function storedBytesOf({ topic }: UnsentTopic, snapshot: RetainedSnapshot): number {
  return snapshot.stateOf(topic)?.entry?.byteLength ?? 0;
}

function hasLargeMessage(batch: readonly UnsentTopic[], snapshot: RetainedSnapshot): boolean {
  return batch.some((each) => storedBytesOf(each, snapshot) > READ_BATCH_BYTES);
}

function firstBatchOf(unsent: readonly UnsentTopic[], snapshot: RetainedSnapshot): UnsentTopic[] {
  let bytes = 0;
  return unsent.slice(0, READ_BATCH_SIZE).filter((each, index) => {
    bytes += storedBytesOf(each, snapshot);
    return index === 0 || bytes <= READ_BATCH_BYTES;
  });
}

function closeViews({ snapshot, last }: RetainedFilterProgress): void {
  snapshot.close();
  last?.close();
}

/** RETAIN is always set on messages sent for a new subscription [MQTT-3.3.1-8]. */
function toDelivery(
  session: Session,
  { qos, identifier, isLast, isReplay }: RetainedRequest,
): Delivery<Session> {
  return {
    subscriber: session,
    qos,
    retainAsPublished: true,
    identifiers: identifier > 0 ? [identifier] : [],
    noLocalOverride: undefined,
    datesRetained: isLast === true || isReplay === true,
  };
}
