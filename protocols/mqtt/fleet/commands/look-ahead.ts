// Keeps the backlog of a connected device current. It reads only when a waiting command must be decided.
import type { Semaphore } from '../../../../storage/base/semaphore.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import type { Partition, Timer } from '../../../port/index.ts';
import type { DecodedRecord } from '../../delivery/backlog/decoded-record.ts';
import type { QueueCursor } from '../../delivery/backlog/queue-cursor.ts';
import type { Dispatchers } from '../../delivery/dispatch/dispatchers.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import { isSamePartition, type StampedPosition } from '../../sessions/state-records/stamped-position.ts';
import { sessionCursor } from '../../sessions/subscriptions/log-source.ts';
import { Backlog, type BacklogHost, type BacklogSource, type TopicState } from './backlog.ts';
import type { OwedTopics } from './owed-topics.ts';
import { currentCommandOf } from './retained-commands.ts';
import { type Command, hasLater } from './rules.ts';

/** A backlog with more topics waits for room in the node's {@link SHARED_TOPICS_MAX}. */
export const OWN_TOPICS_MAX = 256;
export const SHARED_TOPICS_MAX = 262_144;
/** No backlog counts for more, so that one device cannot keep the others waiting. */
const CHARGE_MAX = SHARED_TOPICS_MAX / 16;
/** While others wait, a backlog is evicted after this time, plus the time that reading it again would take. */
const TURN_MS = 1000;

export interface LookAheadHost extends BacklogHost {
  readonly dispatchers: Dispatchers;
  /** Its bytes are topics. */
  readonly sharedTopics: Semaphore;
}

export interface LookAheadOwner extends Pick<BacklogSource, 'commands' | 'kept' | 'possiblyOwed'> {
  readonly owed: OwedTopics;
  held(): readonly LogPosition[];
}

export class LookAhead {
  /** Set after {@link isReady} has returned false. `Lag.resume` follows. Never rejects. */
  pending: Promise<void> | undefined;
  readonly #session: Session;
  readonly #host: LookAheadHost;
  readonly #owner: LookAheadOwner;
  #backlog: Backlog | undefined;
  /** Nothing has been sent since the last read. Otherwise a steady stream of commands would stop the waiting ones. */
  #isFresh = false;
  /** False if a part of the queue was unreadable, so that any command may have later ones. */
  #isComplete = true;
  /** The backlog has given up its topics. The next waiting command reads it again, as after a reconnect. */
  #isEvicted = false;
  #charge = 0;
  #turnTimer: Timer | undefined;

  constructor(session: Session, host: LookAheadHost, owner: LookAheadOwner) {
    this.#session = session;
    this.#host = host;
    this.#owner = owner;
  }

  /** The partitions that store the session's commands. */
  get partitions(): readonly Partition[] {
    const filters = [...this.#session.subscriptions.keys()].flatMap((each) =>
      this.#owner.commands.partsOf(each),
    );
    return mappingOf(this.#host.hub).scopes.of(filters).partitions;
  }

  /** Whether the session's cursors have passed the commands that were read. */
  get isPassed(): boolean {
    if (this.#backlog === undefined) return this.#cursors.length === 0;
    return this.#positionsIn([...this.#backlog.ends.keys()]).every(
      ({ offset, log }) => offset >= this.#backlog!.ends.get(log)!,
    );
  }

  get #cursors(): readonly QueueCursor[] {
    return this.#host.queues.ofSession(this.#session).cursors;
  }

  /** Call before the cursors start. They visit the offline QoS 0 commands until it is known which of them matter. */
  begin(): void {
    const cursors = this.#cursors.filter((cursor) => this.#owner.kept && cursor.mayHaveOfflineQos0);
    const partitions = new Set(cursors.length > 0 ? this.partitions : []);
    for (const cursor of cursors) if (partitions.has(cursor.source.partition)) cursor.stops = 'all';
  }

  stateOf(topic: string): TopicState | undefined {
    return this.#backlog?.topics.get(topic);
  }

  hasLater(topic: string, position: StampedPosition): boolean {
    const state = this.stateOf(topic);
    return !this.#isComplete || (state ? hasLater(position, state.newest) : this.#isEvicted);
  }

  /** Call when the cursors pass a command that is not sent yet. */
  noteHeld(record: DecodedRecord): void {
    if (this.stateOf(record.message.topicName) === undefined) return;
    const command = currentCommandOf(this.#host, record);
    this.#backlog!.add(command).first ??= command;
  }

  /** @param isSending whether the commands that have arrived since the last read matter too */
  isReady(record: DecodedRecord, isSending: boolean): boolean {
    const { source, offset } = record;
    if (this.#isEvicted) void this.read(isSending);
    if (this.pending !== undefined) return false;
    const ends = this.#backlog?.ends;
    if (this.#isFresh || !this.#isComplete) {
      if (isSending) this.#isFresh = false;
      return true;
    }
    // No further command can change the fate of one that a plain command follows.
    if (hasLater(record, this.stateOf(record.message.topicName)?.newestPlain)) return true;
    const isUnread = ({ source, end }: QueueCursor) => end > (ends?.get(source.partition) ?? end);
    if (
      ends
        ? offset < (ends.get(source) ?? offset + 1) && !(isSending && this.#cursors.some(isUnread))
        : this.#isAlone()
    )
      return true;
    void this.read(isSending);
    return false;
  }

  /** Never rejects. */
  read(isForSending = false): Promise<void> {
    const session = this.#session;
    this.pending ??= this.#read().then(() => {
      this.pending = undefined;
      this.#isFresh = isForSending;
      if (this.#charge > 0 && (session.closed || this.#backlog!.topics.size <= OWN_TOPICS_MAX))
        this.#release();
      if (!session.closed) session.lag?.resume();
    });
    return this.pending;
  }

  clear(): void {
    if (this.pending !== undefined) return;
    this.#backlog = undefined;
    this.#isComplete = true;
    this.#isFresh = this.#isEvicted = false;
    if (this.#charge > 0) this.#release();
  }

  /** Most wake-ups find one command, which needs no second read. */
  #isAlone(): boolean {
    const { queues } = this.#host;
    const queue = queues.ofSession(this.#session);
    if (
      this.#owner.owed.size > 0 ||
      this.#owner.possiblyOwed ||
      queue.cursors.some((cursor) => cursor.mayHaveOfflineQos0)
    )
      return false;
    return queues.estimate(queue).count + this.#owner.held().length === 1;
  }

  async #read(): Promise<void> {
    const session = this.#session;
    const { hub, dispatchers, queues, sharedTopics } = this.#host;
    // A live record gets its cursor once it has been refused.
    await undefined;
    const startMs = hub.clock.monotonic();
    const isFirst = this.#backlog === undefined || this.#isEvicted;
    const backlog = isFirst ? new Backlog() : this.#backlog!;
    const { partitions } = this;
    const positions = this.#positionsIn(partitions);
    const source = {
      ...this.#owner,
      clientId: session.clientId,
      owner: session.principal,
      subscriptions: dispatchers.storedSubscriptions(session, [...session.subscriptions.keys()]),
      cursors: positions,
      passed: isFirst ? [...session.durable!.sentPositions.values(), ...this.#owner.held()] : [],
    };
    const isTooLarge = () => this.#charge === 0 && backlog.topics.size > OWN_TOPICS_MAX;
    const isComplete = await backlog.read(this.#host, source, (command, state, isPassed) => {
      if (isPassed) state.first ??= command;
      return !session.closed && !isTooLarge();
    });
    if (isTooLarge() && !session.closed) {
      this.#backlog = undefined;
      backlog.topics.clear();
      const countMax = queues.estimate(queues.ofSession(session)).count + this.#owner.held().length;
      this.#charge = Math.min(CHARGE_MAX, OWN_TOPICS_MAX + countMax);
      await sharedTopics.acquire(session.owner, this.#charge);
      return this.#read();
    }
    for (const { log, offset } of positions)
      backlog.ends.set(log, Math.max(offset, backlog.ends.get(log) ?? 0));
    this.#backlog = backlog;
    this.#isEvicted = false;
    this.#isComplete &&= isComplete;
    if (isFirst && this.#charge > 0) this.#endTurnAfter(TURN_MS + hub.clock.monotonic() - startMs);
    if (!isFirst || !isComplete || session.closed) return;
    this.#owner.owed.keepIf((topic) => this.stateOf(topic)?.newest !== undefined);
    this.#setStops(backlog);
  }

  /** A device that stops reading must not keep the others waiting. */
  #endTurnAfter(delayMs: number): void {
    this.#turnTimer = this.#host.hub.clock.setTimer(delayMs, () => {
      if (this.pending !== undefined || !this.#host.sharedTopics.hasWaiters)
        return this.#endTurnAfter(TURN_MS);
      const { topics } = this.#backlog!;
      // A resend cannot wait for a read, so the topics that are in flight stay.
      if (!this.#session.lag?.isResending) topics.clear();
      for (const [topic, { first }] of topics) if (first === undefined) topics.delete(topic);
      this.#isEvicted = true;
      this.#release();
    });
  }

  #setStops({ topics }: Backlog): void {
    const commands = [...topics.values()]
      .flatMap(({ newest, newestPlain, retained }) => [newest, newestPlain, retained])
      .filter((command): command is Command => command?.qos === 0)
      .sort((left, right) => right.offset - left.offset);
    for (const cursor of this.#cursors)
      cursor.stops = commands.flatMap((each) =>
        isSamePartition(each, cursor.source.partition) ? each.offset : [],
      );
  }

  #positionsIn(partitions: readonly Partition[]): (LogPosition & { readonly log: Partition })[] {
    return partitions.map((log) => {
      const source = this.#host.dispatchers.sourceOf(log);
      const offset = source ? sessionCursor(this.#session, source) : log.highWatermark;
      return { topicId: log.topicId, partition: log.partition, offset, log };
    });
  }

  #release(): void {
    this.#turnTimer?.cancel();
    this.#host.sharedTopics.release(this.#charge);
    this.#charge = 0;
  }
}
