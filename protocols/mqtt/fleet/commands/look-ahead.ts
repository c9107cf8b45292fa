// Keeps the backlog of a connected device current. It reads only when a waiting command must be decided.

import { mappingOf } from '../../../mapping/hub-mapping.ts';
import type { Partition, Timer } from '../../../port/index.ts';
import type { DecodedRecord } from '../../delivery/backlog/decoded-record.ts';
import type { QueueCursor } from '../../delivery/backlog/queue-cursor.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { QueueNotes } from '../../sessions/state-records/held-record.ts';
import { isSamePartition, type StampedPosition } from '../../sessions/state-records/stamped-position.ts';
import { sessionCursor } from '../../sessions/subscriptions/log-source.ts';
import { Backlog, type TopicState } from './backlog.ts';
import type { CommandContext } from './context.ts';
import { OwedTopics } from './owed-topics.ts';
import { currentCommandOf } from './retained-commands.ts';
import { type Command, hasLater } from './rules.ts';

/** A backlog with more topics waits for room in the node's {@link SHARED_TOPICS_MAX}. */
export const OWN_TOPICS_MAX = 256;
export const SHARED_TOPICS_MAX = 262_144;
/** No backlog counts for more, so that one device cannot keep the others waiting. */
const CHARGE_MAX = SHARED_TOPICS_MAX / 16;
/** While others wait, a backlog is evicted after this time, plus the time that reading it again would take. */
const TURN_MS = 1000;
/** A longer queue is read from its end, in parts that grow by {@link TAIL_GROWTH}, until one decides the first command. */
export const TAIL_ONLY_MIN = 1024;
const TAIL_GROWTH = 8;

/** The partitions that store the session's commands. */
export function commandPartitions({ host, session, commands }: CommandContext): readonly Partition[] {
  const filters = [...session.subscriptions.keys()].flatMap((filter) => commands.partsOf(filter));
  return mappingOf(host.hub).scopes.of(filters).partitions;
}

export function cursorsOf({ host, session }: CommandContext): readonly QueueCursor[] {
  return host.queues.ofSession(session).cursors;
}

/** Call before the cursors start. They visit the offline QoS 0 commands until it is known which of them matter. */
export function stopAtOfflineCommands(queue: CommandContext): void {
  const cursors = cursorsOf(queue).filter((cursor) => queue.kept && cursor.mayHaveOfflineQos0);
  if (cursors.length === 0) return;
  const partitions = new Set(commandPartitions(queue));
  for (const cursor of cursors) if (partitions.has(cursor.source.partition)) cursor.stops = 'all';
}

export class LookAhead {
  readonly owed: OwedTopics;
  /** Set after {@link isReady} has returned false. `Lag.resume` follows. Never rejects. */
  pending: Promise<void> | undefined;
  readonly #session: Session;
  readonly #context: CommandContext;
  #backlog: Backlog | undefined;
  /** Nothing has been sent since the last read. Otherwise a steady stream of commands would stop the waiting ones. */
  #isFresh = false;
  /** False if a part of the queue was unreadable, so that any command may have later ones. */
  #isComplete = true;
  /** Above 1, the backlog is only one of this many parts of the queue, or was evicted. */
  #parts = 1;
  /** The start offsets of a partial read. Once every cursor has reached them, the backlog covers the whole queue. */
  #partStarts: ReadonlyMap<Partition, number> | undefined;
  #charge = 0;
  #turnTimer: Timer | undefined;

  constructor(context: CommandContext, notes?: QueueNotes) {
    this.#session = context.session;
    this.#context = context;
    this.owed = new OwedTopics(notes, context.session);
  }

  /** Whether the session's cursors have passed the commands that were read. */
  get isPassed(): boolean {
    return this.#backlog ? this.#hasReached(this.#backlog.ends) : this.#cursors.length === 0;
  }

  get #cursors(): readonly QueueCursor[] {
    return cursorsOf(this.#context);
  }

  /** Reads the whole queue, because a resend cannot wait for a read. Never rejects. */
  prepareResends(): Promise<void> {
    return this.#start(false, 1);
  }

  stateOf(topic: string): TopicState | undefined {
    return this.#backlog?.topics.get(topic);
  }

  hasLater(topic: string, position: StampedPosition): boolean {
    const state = this.stateOf(topic);
    return !this.#isComplete || (state ? hasLater(position, state.newest) : this.#parts > 1);
  }

  /**
   * Call when the cursors pass a command that is not sent yet.
   * @param isDue false if it waits for a SUBSCRIBE. Its topic is then added, because a continued read starts at the cursors
   */
  noteHeld(record: DecodedRecord, isDue: boolean): void {
    if (this.#backlog === undefined || (isDue && !this.stateOf(record.message.topicName))) return;
    const command = currentCommandOf(this.#context.host, record);
    this.#backlog.add(command).first ??= command;
  }

  /** @param isSending whether the commands that have arrived since the last read matter too */
  isReady(record: DecodedRecord, isSending: boolean): boolean {
    if (this.pending !== undefined) return false;
    const wasFresh = this.#isFresh;
    if (isSending) this.#isFresh = false;
    // No further command can change the fate of one that a plain command follows.
    if (hasLater(record, this.stateOf(record.message.topicName)?.newestPlain)) return true;
    if (this.#parts > 1 && this.#partStarts && this.#hasReached(this.#partStarts)) this.#parts = 1;
    if (this.#parts === 1 && (wasFresh || !this.#isComplete || this.#covers(record, isSending))) return true;
    const parts = this.#backlog ? Math.ceil(this.#parts / TAIL_GROWTH) : TAIL_GROWTH ** 2;
    const isLong = this.#cursors.some(({ listedCount }) => listedCount > TAIL_ONLY_MIN);
    void this.#start(isSending, this.owed.isEmpty && isLong ? parts : 1);
    return false;
  }

  #hasReached(offsets: ReadonlyMap<Partition, number>): boolean {
    return [...offsets].every(([log, offset]) => this.#positionIn(log) >= offset);
  }

  #covers({ source, offset }: DecodedRecord, isSending: boolean): boolean {
    const ends = this.#backlog?.ends;
    if (ends === undefined) return this.#isAlone();
    const isUnread = ({ source, end }: QueueCursor) => end > (ends.get(source.partition) ?? end);
    return offset < (ends.get(source) ?? offset + 1) && !(isSending && this.#cursors.some(isUnread));
  }

  #start(isForSending: boolean, parts: number): Promise<void> {
    const session = this.#session;
    this.pending ??= this.#read(parts).then(() => {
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
    this.#isFresh = false;
    this.#parts = 1;
    if (this.#charge > 0) this.#release();
  }

  /** An upper bound on the unfinished commands. */
  get #count(): number {
    const { queues } = this.#context.host;
    return queues.estimate(queues.ofSession(this.#session)).count + (this.#context.held?.count ?? 0);
  }

  /** Most wake-ups find one command, which needs no second read. */
  #isAlone(): boolean {
    return this.owed.isEmpty && !this.#cursors.some((each) => each.mayHaveOfflineQos0) && this.#count === 1;
  }

  async #read(parts: number): Promise<void> {
    const { host, session, commands, kept } = this.#context;
    const { hub, dispatchers, sharedTopics } = host;
    // A live record gets its cursor once it has been refused.
    await undefined;
    const startMs = hub.clock.monotonic();
    const isFirst = this.#backlog === undefined || this.#parts > 1;
    const backlog = isFirst ? new Backlog() : this.#backlog!;
    const cursors = new Map(this.#cursors.map((cursor) => [cursor.source.partition, cursor]));
    const partStartIn = (log: Partition) => (parts > 1 ? cursors.get(log)?.lastPartStart(parts) : undefined);
    const starts = new Map(
      commandPartitions(this.#context).map((log) => [log, partStartIn(log) ?? this.#positionIn(log)]),
    );
    const source = {
      commands,
      kept,
      owed: this.owed,
      offlineEnds: new Map([...cursors].map(([log, { offlineEnd }]) => [log, offlineEnd])),
      clientId: session.clientId,
      owner: session.principal,
      subscriptions: dispatchers.storedSubscriptions(session, [...session.subscriptions.keys()]),
      cursors: [...starts].map(([{ topicId, partition }, offset]) => ({ topicId, partition, offset })),
      passed: isFirst
        ? [...session.durable!.sentPositions.values(), ...(this.#context.held?.toStored() ?? [])]
        : [],
    };
    const isTooLarge = () => this.#charge === 0 && backlog.topics.size > OWN_TOPICS_MAX;
    const isComplete = await backlog.read(host, source, (command, state, isPassed) => {
      if (isPassed) state.first ??= command;
      return !session.closed && !isTooLarge();
    });
    if (isTooLarge() && !session.closed) {
      this.#backlog = undefined;
      backlog.topics.clear();
      this.#charge = Math.min(CHARGE_MAX, OWN_TOPICS_MAX + this.#count);
      await sharedTopics.acquire(session.owner, this.#charge);
      return this.#read(parts);
    }
    for (const [log, offset] of starts) backlog.ends.set(log, Math.max(offset, backlog.ends.get(log) ?? 0));
    this.#backlog = backlog;
    this.#parts = parts;
    this.#partStarts = parts > 1 ? starts : undefined;
    this.#isComplete &&= isComplete;
    if (isFirst && this.#charge > 0) this.#endTurnAfter(TURN_MS + hub.clock.monotonic() - startMs);
    if (!isFirst || parts > 1 || !isComplete || session.closed) return;
    this.owed.keepIf((topic) => this.stateOf(topic)?.newest !== undefined);
    this.#setStops(backlog);
  }

  /** A device that stops reading must not keep the others waiting. */
  #endTurnAfter(delayMs: number): void {
    this.#turnTimer?.cancel();
    this.#turnTimer = this.#context.host.hub.clock.setTimer(delayMs, () => {
      if (this.pending !== undefined || !this.#context.host.sharedTopics.hasWaiters)
        return this.#endTurnAfter(TURN_MS);
      const { topics } = this.#backlog!;
      // A resend cannot wait for a read, so the topics that are in flight stay.
      if (!this.#session.lag?.isResending) topics.clear();
      for (const [topic, { first }] of topics) if (first === undefined) topics.delete(topic);
      this.#parts = TAIL_GROWTH;
      this.#partStarts = undefined;
      this.#release();
    });
  }

  #setStops({ topics }: Backlog): void {
    const commands = [...topics.values()]
      .flatMap(({ newest, newestPlain, retained }) => [newest, newestPlain, retained])
      .filter((command): command is Command => command?.qos === 0)
      .sort((left, right) => right.offset - left.offset);
    for (const cursor of this.#cursors) {
      const own = commands.filter((command) => isSamePartition(command, cursor.source.partition));
      cursor.stops = own.map(({ offset }) => offset);
    }
  }

  #positionIn(log: Partition): number {
    const source = this.#context.host.dispatchers.sourceOf(log);
    return source ? sessionCursor(this.#session, source) : log.highWatermark;
  }

  #release(): void {
    this.#turnTimer?.cancel();
    this.#context.host.sharedTopics.release(this.#charge);
    this.#charge = 0;
  }
}
