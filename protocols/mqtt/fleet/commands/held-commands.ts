// Sends the commands that a connected device's cursors have passed. README.md says why a command is held.

import { assert } from '../../../../storage/base/assert.ts';
import { backOffMs } from '../../../../storage/base/retry-timer.ts';
import { delay } from '../../../../storage/base/timeout.ts';
import { matchesAny, matchesFilter } from '../../../mapping/topic-filter.ts';
import type { DecodedRecord } from '../../delivery/backlog/decoded-record.ts';
import { deliveredQos } from '../../delivery/backlog/rule.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { DropReason } from '../../sessions/outcomes/outcome.ts';
import { HELD_MAX, type HeldCommand } from '../../sessions/state-records/held-record.ts';
import { byPosition } from '../../sessions/state-records/stamped-position.ts';
import { type Delivery, mergeSubscriptions } from '../../sessions/subscriptions/deliveries.ts';
import { originAt, positionOfOrigin } from '../../sessions/subscriptions/log-source.ts';
import type { CommandSender } from './command-sender.ts';
import type { CommandContext } from './context.ts';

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

type Refusal = DropReason | 'wait' | undefined;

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
  readonly #context: CommandContext;
  readonly #sender: CommandSender;
  /** In arrival order, once they have been read. */
  #entries: Entry[];
  #isRunning = false;
  #failureCount = 0;
  /** This session's part of `sharedHeld`. */
  #sharedCount = 0;

  constructor(context: CommandContext, sender: CommandSender, stored: readonly HeldCommand[]) {
    this.#session = context.session;
    this.#context = context;
    this.#sender = sender;
    const unread = { topic: undefined, qos: 0, stamp: 0, wasOffline: true, isDue: false, isAnnounced: false };
    this.#entries = stored.map((command) => ({ command, ...unread }));
  }

  get count(): number {
    return this.#entries.length;
  }

  get isIdle(): boolean {
    return this.#entries.length === 0 && !this.#isRunning;
  }

  get #isStopped(): boolean {
    return this.#context.stage === 'stopped';
  }

  /** Whether a command from before the connection or a SUBSCRIBE is due, or may be once it has been read. */
  get hasOldDue(): boolean {
    return this.#entries.some(
      ({ command, topic, isDue, wasOffline }) =>
        (topic === undefined || isDue) && (wasOffline || this.#sender.precedesClaim(command)),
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

  /** Call when the queue's stage has changed. Nothing is sent once it has stopped, so announced commands are stored as unsent. */
  onStage(): void {
    if (this.#isStopped) this.#sender.lookAhead?.owed.takeBackAnnounced();
    this.#recount();
    this.#wake();
  }

  /** Takes the record at the session's cursor. Returns false if there is no room. */
  add(record: DecodedRecord, isDue: boolean): boolean {
    if (this.#isStopped || !this.#hasRoom(isDue)) return false;
    const { stamp, wasOffline } = record;
    const { topicName: topic, qos } = record.message;
    const unsent = { wasSent: false, isUnrepeatable: false, sends: 0, waits: 0 };
    const command = { ...positionOfOrigin(record), ...unsent };
    this.#entries.push({ command, topic, qos, stamp, wasOffline, isDue, isAnnounced: false });
    this.#recount();
    this.#sender.lookAhead?.noteHeld(record, isDue);
    this.#session.noteSkipped(record.logSource!);
    if (isDue) this.#wake();
    return true;
  }

  #hasRoom(isDue: boolean): boolean {
    const { length } = this.#entries;
    if (isDue) return this.#entries.filter((entry) => entry.isDue).length < BATCH_MAX;
    return length < OWN_MAX || (length < HELD_MAX && this.#context.host.sharedHeld.count < SHARED_MAX);
  }

  #recount(): void {
    const count = this.#isStopped ? 0 : Math.max(0, this.#entries.length - OWN_MAX);
    this.#context.host.sharedHeld.count += count - this.#sharedCount;
    this.#sharedCount = count;
  }

  /** Returns the topics of the commands that become due. */
  onSubscribed(filters: readonly string[]): string[] {
    const claimed = this.#unmatched.filter(({ topic }) => matchesAny(filters, topic!));
    for (const entry of claimed) entry.isDue = true;
    this.#wake();
    return claimed.map(({ topic }) => topic!);
  }

  get #unmatched(): Entry[] {
    return this.#entries.filter(({ topic, isDue }) => topic !== undefined && !isDue);
  }

  /**
   * Counts a connection for each command of this filter that has no subscription, and drops those that have waited for
   * more than `waitsMax`. Returns their topics.
   */
  dropUnmatched(waitsMax: number, filter?: string): string[] {
    const unmatched = this.#unmatched.filter(({ topic }) => !filter || matchesFilter(filter, topic!));
    for (const entry of unmatched) entry.command = { ...entry.command, waits: entry.command.waits + 1 };
    const dropped = unmatched.filter(({ command }) => command.waits > waitsMax);
    if (dropped.length === 0) return [];
    const gone = new Set(dropped);
    this.#entries = this.#entries.filter((entry) => !gone.has(entry));
    this.#recount();
    const commands = dropped.map(({ command }) => command);
    this.#session.durable!.writeAfter(this.#context.host.ended.dropHeld(this.#session, commands));
    this.#session.durable!.recordHeld();
    return dropped.map(({ topic }) => topic!);
  }

  #deliveryOf(topic: string): Delivery<Session> | undefined {
    return mergeSubscriptions<Session>(this.#context.ownSubscriptions(topic))[0];
  }

  get #hasWork(): boolean {
    return !this.#isStopped && this.#entries.some(({ topic, isDue }) => topic === undefined || isDue);
  }

  #wake(): void {
    if (this.#context.stage !== 'open' || this.#isRunning || !this.#hasWork) return;
    this.#isRunning = true;
    // The caller's cursor has yet to pass the record, and its next records can join the batch.
    queueMicrotask(() => void this.#run());
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const { clock, log } = this.#context.host.hub;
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
    this.#sender.lookAhead?.owed.takeBackAnnounced();
    if (!session.closed) session.lag?.resume();
  }

  /** Returns false if a record could not be read. */
  async #runRound(): Promise<boolean> {
    let isRead = await this.#load();
    if (!isRead && this.blocksStream) return false;
    await this.#awaitCapacity();
    for (const entry of await this.#announceBatch()) {
      while (!this.#isStopped && this.#context.pause?.stops(entry.isAnnounced))
        await this.#context.pause.whenEnded();
      await this.#awaitCapacity();
      if (await this.#read([entry], (_, record) => this.#settle(entry, record))) {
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
    const describe = (entry: Entry, { message, stamp }: DecodedRecord): void => {
      entry.topic = message.topicName;
      entry.qos = message.qos;
      entry.stamp = stamp;
      entry.isDue = finalReasonOf(entry.command) !== undefined || this.#deliveryOf(entry.topic) !== undefined;
    };
    let isRead = true;
    // Neighbouring records share a read. After a failure, an unreadable one must not delay the others.
    for (const group of this.#failureCount === 0 ? [unread] : unread.map((entry) => [entry]))
      if (!(await this.#read(group, describe))) isRead = false;
    this.#entries.sort(
      (left, right) => left.stamp - right.stamp || left.command.offset - right.command.offset,
    );
    return isRead;
  }

  /**
   * Returns the next commands, once those at QoS 0 are stored as sent, so that no crash repeats them. The batch ends before
   * one of those that follows a repeatable command on its topic, because a crash would repeat only the older one.
   */
  async #announceBatch(): Promise<Entry[]> {
    const batch: Entry[] = [];
    const repeatableTopics = new Set<string | undefined>();
    let hasAnnounced = false;
    for (const entry of this.#entries) {
      if (batch.length === BATCH_MAX || this.#isStopped) break;
      if (!entry.isDue) continue;
      const { command, topic, qos, stamp } = entry;
      const grantedQos = this.#deliveryOf(topic!)?.qos;
      if (grantedQos === undefined || Math.min(qos, grantedQos) > 0) repeatableTopics.add(topic);
      else if (repeatableTopics.has(topic)) break;
      else if (!entry.isAnnounced && !command.wasSent) {
        entry.isAnnounced = hasAnnounced = true;
        this.#sender.announce(topic!, { ...command, stamp }, entry.wasOffline);
      }
      batch.push(entry);
    }
    if (!hasAnnounced) return batch;
    this.#session.durable!.recordHeld();
    await this.#session.durable!.whenStored();
    return batch;
  }

  /** A packet that waits for a write is lost if the connection ends, although it counts as sent. */
  async #awaitCapacity(): Promise<void> {
    const session = this.#session;
    while (!session.closed && !this.#isStopped) {
      if (this.#session.durable!.isHolding) await this.#session.durable!.whenStored();
      else if (!session.hasCapacity) await session.waitForCapacity();
      else if (this.#sender.pending !== undefined) await this.#sender.pending;
      else return;
    }
  }

  /** Returns false if the read must be repeated. A command whose record is gone is dropped. */
  async #read(
    entries: readonly Entry[],
    use: (entry: Entry, record: DecodedRecord) => void,
  ): Promise<boolean> {
    if (this.#isStopped) return true;
    const { queues, reads } = this.#context.host;
    const missing = new Map(entries.map((entry) => [entry.command, entry]));
    const visit = () =>
      queues.visitPositions([...missing.keys()].sort(byPosition), ({ origin }, command) => {
        if (!this.#isStopped) use(missing.get(command)!, origin);
        missing.delete(command);
        return !this.#isStopped;
      });
    const isRead = await reads.run(visit, this.#session.owner);
    if (!isRead || this.#isStopped) return this.#isStopped;
    for (const entry of missing.values()) {
      this.#session.lostToRetention++;
      this.#session.perClient.skippedOffsets++;
      this.#session.dropRange('retention', originAt(entry.command), 1);
      this.#remove(entry);
    }
    return true;
  }

  /** Sends or drops a command, unless the session is blocked. */
  #settle(entry: Entry, record: DecodedRecord): void {
    const { command } = entry;
    const { message } = record;
    const delivery = this.#deliveryOf(message.topicName);
    const reason = finalReasonOf(command) ?? this.#refusalOf(entry, record, delivery);
    if (reason === 'wait') return;
    if (reason !== undefined) {
      if (command.sends >= CLEAN_SENDS_MAX) this.#sender.noteGivenUp(record);
      this.#drop(entry, record, reason);
      return;
    }
    // The device may have changed its subscriptions during this round.
    if (delivery === undefined) {
      entry.isDue = entry.isAnnounced = false;
      this.#session.durable!.recordHeld();
      return;
    }
    if (this.#session.durable!.isHolding || (Math.min(message.qos, delivery.qos) === 0 && !entry.isAnnounced))
      return;
    if (this.#context.pause?.stops(entry.isAnnounced)) return;
    // A write to the socket can end the connection, whose final state must then lack the command.
    const index = this.#entries.indexOf(entry);
    this.#remove(entry);
    if (this.#sender.send(record, delivery, originAt(command), command.sends)) return;
    entry.isDue = true;
    this.#entries.splice(index, 0, entry);
  }

  /** Why a command is not sent. @param delivery undefined if the device has no subscription to it */
  #refusalOf(entry: Entry, record: DecodedRecord, delivery?: Delivery<Session>): Refusal {
    const { command, wasOffline } = entry;
    const { message, source } = record;
    if (!this.#session.mayRead(message.topicName, source.topic)) return 'not-authorized';
    if (message.remainingMs <= 0) return 'expired';
    if (this.#context.host.queues.isTooOld(this.#session, record)) return 'queue-limit';
    if (delivery === undefined) return undefined;
    const fate = this.#sender.decide(record, delivery, wasOffline, true);
    if (fate !== 'send') return fate;
    if (command.wasSent && deliveredQos(this.#session, delivery, message) === 0) return 'disconnected';
    return this.#sender.isOversized(record, command.sends) ? 'unacknowledged' : undefined;
  }

  #drop(entry: Entry, { message, stamp }: DecodedRecord, reason: DropReason): void {
    const session = this.#session;
    if (reason === 'not-authorized' && session.holdsDenied()) return;
    const origin = { ...originAt(entry.command), stamp };
    if (!session.drop(reason, message, origin, { alreadySent: entry.command.wasSent })) return;
    if (reason === 'queue-limit') session.perClient.skippedOffsets++;
    this.#remove(entry);
  }

  #remove(entry: Entry): void {
    const index = this.#entries.indexOf(entry);
    assert(index >= 0, 'a held command has one outcome');
    this.#entries.splice(index, 1);
    entry.isDue = false;
    this.#recount();
    this.#session.durable!.recordHeld();
  }
}

/** Why the command is dropped, whatever the device subscribes to. */
function finalReasonOf({ isUnrepeatable, sends }: HeldCommand): DropReason | undefined {
  if (isUnrepeatable) return 'disconnected';
  return sends >= CLEAN_SENDS_MAX ? 'unacknowledged' : undefined;
}
