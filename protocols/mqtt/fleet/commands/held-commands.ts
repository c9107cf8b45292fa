// Sends the commands that a connected device's cursors have passed. README.md says why a command is held.

import { assert } from '../../../../storage/base/assert.ts';
import { backOffMs } from '../../../../storage/base/retry-timer.ts';
import type { Semaphore } from '../../../../storage/base/semaphore.ts';
import { delay } from '../../../../storage/base/timeout.ts';
import { recordCutoffMs } from '../../../../storage/base/wall-time.ts';
import { matchesFilter } from '../../../mapping/topic-filter.ts';
import type { DecodedRecord } from '../../delivery/backlog/decoded-record.ts';
import { deliveredQos } from '../../delivery/backlog/rule.ts';
import type { EndedSessions } from '../../delivery/durable/ended-sessions.ts';
import type { CommandPause } from '../../sessions/live/command-pause.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { SessionPersistence } from '../../sessions/live/session-persistence.ts';
import type { DropReason } from '../../sessions/outcomes/outcome.ts';
import type { Outcomes } from '../../sessions/outcomes/outcomes.ts';
import { HELD_MAX, type HeldCommand } from '../../sessions/state-records/held-record.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import { type Origin, positionOfOrigin } from '../../sessions/subscriptions/log-source.ts';
import { arrivalMs } from '../../wire/records/arrival-time.ts';
import type { CommandSender, SenderHost } from './command-sender.ts';

/** Each session can hold this many. The others need room in the node's {@link SHARED_MAX}. */
const OWN_MAX = 256;
const SHARED_MAX = 131_072;
/** A command that exceeds a device's buffer is never acknowledged, and may end each of its connections. */
export const CLEAN_SENDS_MAX = 5;
/** This many commands at QoS 0 share a write. A crash can lose as many. */
const BATCH_MAX = 32;
const RETRY = { minMs: 10, maxMs: 1000 };
/** After this many failed reads, or about 3 s, the other messages overtake the unreadable commands. */
const ORDERED_FAILURES_MAX = 9;

export interface HeldHost extends SenderHost {
  readonly outcomes: Outcomes;
  readonly ended: EndedSessions;
  /** Bounds the records that all devices have in memory. */
  readonly reads: Semaphore;
  /** The commands that all sessions hold beyond their own limit. */
  readonly sharedHeld: { count: number };
}

interface HeldOwner {
  readonly pause: CommandPause;
  /** Considers only the device's own subscriptions. */
  deliveryOf(topic: string): Delivery<Session> | undefined;
  readonly sender: CommandSender;
}

interface Entry {
  command: HeldCommand;
  /** Undefined until the record has been read on this connection. */
  topic: string | undefined;
  qos: number;
  stamp: number;
  /** It is older than the connection. */
  readonly wasOffline: boolean;
  /** It can be sent or dropped now. */
  isDue: boolean;
  /** It is stored as sent at QoS 0, although this connection has yet to send it. */
  isAnnounced: boolean;
}

export class HeldCommands {
  readonly #session: Session;
  readonly #host: HeldHost;
  readonly #owner: HeldOwner;
  /** In arrival order, once they have been read. */
  #entries: Entry[];
  #isStarted = false;
  #isStopped = false;
  #isRunning = false;
  #failureCount = 0;
  /** This session's part of `sharedHeld`. */
  #sharedCount = 0;

  constructor(session: Session, stored: readonly HeldCommand[], host: HeldHost, owner: HeldOwner) {
    this.#session = session;
    this.#host = host;
    this.#owner = owner;
    const unread = { topic: undefined, qos: 0, stamp: 0, wasOffline: true, isDue: false, isAnnounced: false };
    this.#entries = stored.map((command) => ({ command, ...unread }));
  }

  get count(): number {
    return this.#entries.length;
  }

  /** Whether a command from before the connection or a SUBSCRIBE is due, or may be once it has been read. */
  get hasOldDue(): boolean {
    return this.#entries.some(
      ({ command, topic, isDue, wasOffline }) =>
        (topic === undefined || isDue) && (wasOffline || this.#owner.sender.precedesClaim(command)),
    );
  }

  /** Whether later messages must wait. `Lag.resume` follows. */
  get blocksStream(): boolean {
    return this.#isRunning && this.#failureCount < ORDERED_FAILURES_MAX;
  }

  toStored(): HeldCommand[] {
    return this.#entries.map(({ command, isAnnounced }) =>
      isAnnounced && !this.#isStopped ? { ...command, wasSent: true, isUnrepeatable: true } : command,
    );
  }

  /** Call once the session's in-flight messages have been resent. */
  start(): void {
    this.#isStarted = true;
    this.#recount();
    this.#wake();
  }

  /** Nothing is sent afterwards, so the announced commands can be stored as unsent. */
  stop(): void {
    this.#isStopped = true;
    this.#owner.sender.owed.takeBackAnnounced();
    this.#recount();
  }

  /** Takes the record at the session's cursor. Returns false if there is no room. */
  add(record: DecodedRecord, isDue: boolean): boolean {
    if (this.#isStopped || !this.#hasRoom(isDue)) return false;
    const { stamp, wasOffline } = record;
    const { topicName: topic, qos } = record.message;
    const command = {
      ...positionOfOrigin(record),
      wasSent: false,
      isUnrepeatable: false,
      sends: 0,
      waits: 0,
      ...(qos === 0 && { isAtQos0: true }),
    };
    this.#entries.push({ command, topic, qos, stamp, wasOffline, isDue, isAnnounced: false });
    this.#recount();
    this.#owner.sender.lookAhead.noteHeld(record);
    this.#session.noteSkipped(record.logSource!);
    if (isDue) this.#wake();
    return true;
  }

  #hasRoom(isDue: boolean): boolean {
    const { length } = this.#entries;
    if (isDue) return this.#entries.filter((entry) => entry.isDue).length < BATCH_MAX;
    return length < OWN_MAX || (length < HELD_MAX && this.#host.sharedHeld.count < SHARED_MAX);
  }

  #recount(): void {
    const count = this.#isStopped ? 0 : Math.max(0, this.#entries.length - OWN_MAX);
    this.#host.sharedHeld.count += count - this.#sharedCount;
    this.#sharedCount = count;
  }

  /** Returns the topics of the commands that become due. */
  onSubscribed(filters: readonly string[]): Set<string> {
    const claimed = this.#unmatched.filter(({ topic }) =>
      filters.some((each) => matchesFilter(each, topic!)),
    );
    for (const entry of claimed) entry.isDue = true;
    this.#wake();
    return topicsOf(claimed);
  }

  get #unmatched(): Entry[] {
    return this.#entries.filter(({ topic, isDue }) => topic !== undefined && !isDue);
  }

  /**
   * Counts a connection for each command of this filter that has no subscription, and drops those that have waited for
   * more than `waitsMax`. Returns their topics.
   */
  dropUnmatched(waitsMax: number, filter?: string): Set<string> {
    const unmatched = this.#unmatched.filter(({ topic }) => !filter || matchesFilter(filter, topic!));
    for (const entry of unmatched) entry.command = { ...entry.command, waits: entry.command.waits + 1 };
    const dropped = new Set(unmatched.filter(({ command }) => command.waits > waitsMax));
    if (dropped.size === 0) return new Set();
    this.#entries = this.#entries.filter((entry) => !dropped.has(entry));
    this.#recount();
    const { queues, ended } = this.#host;
    const session = this.#session;
    const { receipts } = ended.dropUnsubscribed(session, {
      queue: queues.ofStored(session.clientId, { subscriptions: [], cursors: [] }),
      unacknowledged: [],
      held: [...dropped].map(({ command }) => command),
      replayEnds: undefined,
      isCurrent: true,
    });
    this.#durable.writeAfter(receipts);
    this.#durable.recordHeld();
    return topicsOf([...dropped]);
  }

  get #durable(): SessionPersistence {
    return this.#session.durable!;
  }

  get #hasWork(): boolean {
    return !this.#isStopped && this.#entries.some(({ topic, isDue }) => topic === undefined || isDue);
  }

  #wake(): void {
    if (!this.#isStarted || this.#isRunning || !this.#hasWork) return;
    this.#isRunning = true;
    // The caller's cursor has yet to pass the record, and its next records can join the batch.
    queueMicrotask(() => void this.#run());
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const { clock, log } = this.#host.hub;
    const session = this.#session;
    while (this.#hasWork) {
      const isRead = await this.#runRound().catch((error: unknown) => {
        log.error('mqtt-queue-not-read', { clientId: session.clientId, error });
        return false;
      });
      this.#failureCount = isRead ? 0 : this.#failureCount + 1;
      if (isRead) continue;
      if (!this.blocksStream) session.lag?.resume();
      await delay(clock, backOffMs(RETRY, this.#failureCount - 1));
    }
    this.#isRunning = false;
    this.#owner.sender.owed.takeBackAnnounced();
    if (!session.closed) session.lag?.resume();
  }

  /** Returns false if a record could not be read. */
  async #runRound(): Promise<boolean> {
    let isRead = await this.#load();
    if (!isRead && this.blocksStream) return false;
    await this.#awaitCapacity();
    const batch = this.#nextBatch();
    await this.#announce(batch);
    for (const entry of batch) {
      while (!this.#isStopped && this.#owner.pause.stops(entry.isAnnounced))
        await this.#owner.pause.whenEnded();
      await this.#awaitCapacity();
      if (await this.#read(entry, (record) => this.#settle(entry, record))) {
        // It was blocked, and the others must not overtake it.
        if (entry.isDue) break;
      } else {
        isRead = false;
        if (this.blocksStream) break;
      }
    }
    return isRead;
  }

  async #load(): Promise<boolean> {
    const unread = this.#entries.filter(({ topic }) => topic === undefined);
    if (unread.length === 0) return true;
    const { queues, reads } = this.#host;
    const describe = (entry: Entry, { message, stamp }: DecodedRecord): boolean => {
      entry.topic = message.topicName;
      entry.qos = message.qos;
      entry.stamp = stamp;
      entry.isDue =
        finalReasonOf(entry.command) !== undefined || this.#owner.deliveryOf(entry.topic) !== undefined;
      return !this.#isStopped;
    };
    // Neighbouring records share a read. Those that it does not find are then read one by one.
    const positions = unread
      .map((entry) => ({ ...entry.command, entry }))
      .sort((left, right) => left.partition - right.partition || left.offset - right.offset);
    const visit = () => queues.visitPositions(positions, ({ origin }, { entry }) => describe(entry, origin));
    if (positions.length > 1 && this.#failureCount === 0) await reads.run(visit, this.#session.owner);
    let isRead = true;
    for (const entry of unread)
      if (entry.topic === undefined && !(await this.#read(entry, (record) => describe(entry, record))))
        isRead = false;
    this.#entries.sort(
      (left, right) => left.stamp - right.stamp || left.command.offset - right.command.offset,
    );
    return isRead;
  }

  /**
   * A batch ends before a command at QoS 0 that follows a repeatable one on its topic. If both were announced together,
   * a crash would repeat only the older one.
   */
  #nextBatch(): Entry[] {
    const batch: Entry[] = [];
    const repeatableTopics = new Set<string | undefined>();
    for (const entry of this.#entries) {
      if (batch.length === BATCH_MAX) break;
      if (!entry.isDue) continue;
      if (!this.#goesAtQos0(entry)) repeatableTopics.add(entry.topic);
      else if (repeatableTopics.has(entry.topic)) break;
      batch.push(entry);
    }
    return batch;
  }

  #goesAtQos0({ topic, qos }: Entry): boolean {
    const grantedQos = this.#owner.deliveryOf(topic!)?.qos;
    return grantedQos !== undefined && Math.min(qos, grantedQos) === 0;
  }

  /** Stores that commands are being sent at QoS 0, so that no crash repeats them. */
  async #announce(batch: readonly Entry[]): Promise<void> {
    const announced = batch.filter(
      (entry) => !entry.isAnnounced && !entry.command.wasSent && this.#goesAtQos0(entry),
    );
    if (announced.length === 0 || this.#isStopped) return;
    for (const entry of announced) {
      entry.isAnnounced = true;
      this.#owner.sender.announce(entry.topic!, { ...entry.command, stamp: entry.stamp }, entry.wasOffline);
    }
    this.#durable.recordHeld();
    await this.#durable.whenStored();
  }

  /** A packet that waits for a write is lost if the connection ends, although it counts as sent. */
  async #awaitCapacity(): Promise<void> {
    const session = this.#session;
    const { sender } = this.#owner;
    while (!session.closed && !this.#isStopped) {
      if (this.#durable.isHolding) await this.#durable.whenStored();
      else if (!session.hasCapacity) await session.waitForCapacity();
      else if (sender.pending !== undefined) await sender.pending;
      else return;
    }
  }

  /** Returns false if the read must be repeated. A command whose record is gone is dropped. */
  async #read(entry: Entry, use: (record: DecodedRecord) => void): Promise<boolean> {
    if (this.#isStopped) return true;
    const { queues, reads } = this.#host;
    let isFound = false;
    const visit = () =>
      queues.visitPositions([entry.command], ({ origin }) => {
        isFound = true;
        if (!this.#isStopped) use(origin);
        return true;
      });
    const isRead = await reads.run(visit, this.#session.owner);
    if (isRead && !isFound && !this.#isStopped) {
      this.#session.lostToRetention++;
      this.#session.perClient.skippedOffsets++;
      this.#session.dropRange('retention', originOf(entry.command), 1);
      this.#remove(entry);
    }
    return isRead;
  }

  /** Sends or drops a command, unless the session is blocked. */
  #settle(entry: Entry, record: DecodedRecord): void {
    const { command } = entry;
    const { message } = record;
    const { sender } = this.#owner;
    const delivery = this.#owner.deliveryOf(message.topicName);
    const reason =
      finalReasonOf(command) ??
      this.#obstacleOf(record) ??
      (delivery && this.#refusalOf(entry, record, delivery));
    if (reason === 'wait') return;
    if (reason !== undefined) {
      if (command.sends >= CLEAN_SENDS_MAX) sender.noteGivenUp(record);
      this.#drop(entry, record, reason);
      return;
    }
    // The device may have changed its subscriptions during this round.
    if (delivery === undefined) {
      entry.isDue = entry.isAnnounced = false;
      this.#durable.recordHeld();
      return;
    }
    if (this.#durable.isHolding || (Math.min(message.qos, delivery.qos) === 0 && !entry.isAnnounced)) return;
    if (this.#owner.pause.stops(entry.isAnnounced)) return;
    // A write to the socket can end the connection, whose final state must then lack the command.
    const index = this.#entries.indexOf(entry);
    this.#remove(entry);
    if (sender.send(record, delivery, originOf(command), command.sends)) return;
    entry.isDue = true;
    this.#entries.splice(index, 0, entry);
  }

  /** Why a command is not sent to this subscription. */
  #refusalOf(
    { command, wasOffline }: Entry,
    record: DecodedRecord,
    delivery: Delivery<Session>,
  ): DropReason | 'wait' | undefined {
    const { sender } = this.#owner;
    const fate = sender.decide(record, delivery, wasOffline, true);
    if (fate !== 'send') return fate;
    if (command.wasSent && deliveredQos(this.#session, delivery, record.message) === 0) return 'disconnected';
    return sender.isOversized(record, command.sends) ? 'unacknowledged' : undefined;
  }

  #obstacleOf(record: DecodedRecord): DropReason | undefined {
    const { hub, queues } = this.#host;
    const { message, source } = record;
    if (!this.#session.mayRead(message.topicName, source.topic)) return 'not-authorized';
    if (message.remainingMs <= 0) return 'expired';
    const { queueAgeMaxMs } = queues.limitsOf(this.#session);
    const isTooOld = queueAgeMaxMs > 0 && arrivalMs(hub, record) < recordCutoffMs(hub.clock, queueAgeMaxMs);
    return isTooOld ? 'queue-limit' : undefined;
  }

  #drop(entry: Entry, { message }: DecodedRecord, reason: DropReason): void {
    const session = this.#session;
    const { outcomes } = this.#host;
    const origin = originOf(entry.command);
    if (reason === 'not-authorized' ? session.holdsDenied() : !outcomes.admits(session, message, origin))
      return;
    if (reason === 'queue-limit') session.perClient.skippedOffsets++;
    outcomes.record(session, reason, message, origin, 0, { alreadySent: entry.command.wasSent });
    this.#remove(entry);
  }

  #remove(entry: Entry): void {
    const index = this.#entries.indexOf(entry);
    assert(index >= 0, 'a held command has one outcome');
    this.#entries.splice(index, 1);
    entry.isDue = false;
    this.#recount();
    this.#durable.recordHeld();
  }
}

/** Why the command is dropped, whatever the device subscribes to. */
function finalReasonOf({ isUnrepeatable, sends }: HeldCommand): DropReason | undefined {
  if (isUnrepeatable) return 'disconnected';
  return sends >= CLEAN_SENDS_MAX ? 'unacknowledged' : undefined;
}

function topicsOf(entries: readonly Entry[]): Set<string> {
  return new Set(entries.map(({ topic }) => topic!));
}

/** It has no log source, because the session's cursor has already passed the record. */
function originOf(command: HeldCommand): Origin {
  return { source: command, sourceOffset: command.offset };
}
