// The commands of a connected device. Prepared subscriptions find them, but the device receives only what its own
// filters match. README.md has the rules.

import { NO_ENTRIES, NO_ITEMS, sharedIfEmpty } from '../../../../storage/base/empty.ts';
import { coversFilter } from '../../../mapping/reach.ts';
import { matchesAny, matchesFilter } from '../../../mapping/topic-filter.ts';
import type { Timer } from '../../../port/index.ts';
import type { DecodedRecord } from '../../delivery/backlog/decoded-record.ts';
import type { QueueCursor } from '../../delivery/backlog/queue-cursor.ts';
import { deliveredQos } from '../../delivery/backlog/rule.ts';
import type { CommandScope } from '../../sessions/live/command-listener.ts';
import { CommandPause } from '../../sessions/live/command-pause.ts';
import type { Session, SessionSubscription } from '../../sessions/live/session.ts';
import { isReplayed } from '../../sessions/outcomes/outcomes.ts';
import type { StoredRecords } from '../../sessions/persistence/session-store.ts';
import type { QueueNotes } from '../../sessions/state-records/held-record.ts';
import { toLogPosition } from '../../sessions/state-records/position-snapshot.ts';
import type { StoredSubscription } from '../../sessions/state-records/subscription-record.ts';
import { type Delivery, mergeSubscriptions } from '../../sessions/subscriptions/deliveries.ts';
import { type Origin, sessionCursor } from '../../sessions/subscriptions/log-source.ts';
import { PACKET_TYPE } from '../../wire/packets/framing.ts';
import type { MessageView } from '../../wire/records/message-view.ts';
import {
  allCommandTopics,
  baseFilters,
  CommandTopics,
  preparedSubscription,
  QUEUE_FILTERS_MAX,
} from './command-filters.ts';
import { CommandSender } from './command-sender.ts';
import type { CommandContext, CommandHost } from './context.ts';
import { HeldCommands } from './held-commands.ts';
import { cursorsOf } from './look-ahead.ts';

/** Firmware may send one SUBSCRIBE for each filter. Any other packet this long after the latest shows that it has finished. */
export const NEXT_SUBSCRIBE_WAIT_MS = 10_000;
/** A device that powers off looks like a link that is lost between two SUBSCRIBEs, so only this many such ends count as one. */
export const LOST_LINKS_MAX = 5;

export class CommandQueue implements CommandContext {
  readonly host: CommandHost;
  readonly session: Session;
  readonly commands: CommandScope;
  readonly kept: CommandScope | undefined;
  readonly isTransient: boolean;
  readonly isFirstConnection: boolean;
  readonly sender: CommandSender;
  held: HeldCommands | undefined;
  pause: CommandPause | undefined;
  stage: CommandContext['stage'] = 'resending';
  hasNewSubscriptions = false;
  /** Whether the session's commands have a lifetime. */
  readonly #expires: boolean;
  /** Whether `mqtt.keep_commands` applies. */
  readonly #isKept: boolean;
  /** Another program with the device's login may want the unmatched commands, so it never finishes subscribing. */
  readonly #isStandIn: boolean;
  /** The commands that wait at any QoS. */
  readonly #topics: CommandTopics;
  /** See `QueueNotes.declinedFilters`. */
  #declined: readonly string[];
  /** The declined filters that have filled the held commands. Their unmatched commands are dropped until the next SUBSCRIBE. */
  #overflowed: readonly string[] = NO_ITEMS;
  /** The prepared filters that stay, whatever the device subscribes to. */
  readonly #permanent: readonly string[];
  /** The stored filters of the queue, with their `waitCount`. In a persistent session, a claimed one leaves. */
  #filters: ReadonlyMap<string, number> = NO_ENTRIES;
  /** Those of them that the device has not subscribed to. */
  #unclaimed: readonly string[];
  /** `new`: the device has no subscription yet. `retiring`: it has finished, but unwanted filters still have a backlog. */
  #phase: 'new' | 'subscribing' | 'retiring' | 'finished' = 'new';
  #subscribedAtMs = 0;
  /** Set by UNSUBSCRIBE and DISCONNECT, which no device sends between the SUBSCRIBEs of its start. */
  #hasMovedOn = false;
  #fullTimer: Timer | undefined;
  /** Commands with the same `matched` match the same subscriptions. */
  #last: { matched: object; unclaimed: object; own: Delivery<Session> | undefined } | undefined;

  constructor(host: CommandHost, session: Session, stored: StoredRecords, isKept: boolean, expires: boolean) {
    const { isPrepared, isQueueOnly, hasConnected, wasPrepared } = stored.session;
    const prepared = wasPrepared ? stored.subscriptions.filter((each) => each.isPrepared) : [];
    this.host = host;
    this.session = session;
    this.#expires = expires;
    this.#isKept = isKept;
    this.#isStandIn = stored.session.hasOnlyStandIns === true;
    this.isTransient = isQueueOnly === true;
    this.isFirstConnection = isPrepared === true && !hasConnected;
    if (prepared.length > 0)
      this.#filters = new Map(prepared.map(({ filter, waitCount = 0 }) => [filter, waitCount]));
    this.#unclaimed = sharedIfEmpty([...this.#filters.keys()]);
    this.#topics = isKept ? allCommandTopics(host.hub) : new CommandTopics(this.#unclaimed);
    const startsClean = this.isTransient || (isKept && session.connectInfo?.clean === true);
    this.#permanent = startsClean ? baseFilters(host.hub, session.clientId) : NO_ITEMS;
    const { notes, held } = stored.delivery;
    this.#declined = notes?.declinedFilters ?? NO_ITEMS;
    this.commands = !isKept && expires ? allCommandTopics(host.hub) : this.#topics;
    this.kept = isKept || prepared.length > 0 ? this.#topics : undefined;
    this.sender = new CommandSender(this, notes, expires);
    if (held?.length) this.held = new HeldCommands(this, this.sender, held);
    if (isPrepared) return;
    const hasWaited = [...this.#filters.values()].some((count) => count > 0);
    if (this.#haveAllWaited(LOST_LINKS_MAX + 1)) this.#phase = 'retiring';
    else if (hasWaited || stored.subscriptions.length > prepared.length) this.#beginSubscribing();
  }

  get awaitsSubscription(): boolean {
    return this.#phase === 'new';
  }

  get isSending(): boolean {
    return this.held?.blocksStream === true || this.sender.pending !== undefined;
  }

  get hasOldBacklog(): boolean {
    const isOld = ({ source, offset, offlineEnd }: QueueCursor) =>
      offset < offlineEnd || this.sender.precedesClaim(toLogPosition(source, offset));
    return cursorsOf(this).some(isOld) || this.held?.hasOldDue === true;
  }

  get #hasHeld(): boolean {
    return this.held !== undefined && this.held.count > 0;
  }

  prepare(): Promise<void> | undefined {
    return this.sender.prepare();
  }

  start(): void {
    if (this.stage === 'resending') this.#enter('open');
  }

  #enter(stage: CommandContext['stage']): void {
    this.stage = stage;
    this.held?.onStage();
  }

  openPause(): CommandPause {
    this.pause ??= new CommandPause();
    return this.pause;
  }

  onStored(): void {
    if (this.held?.isIdle) this.held = undefined;
    if (this.pause?.isIdle) this.pause = undefined;
    this.#last = undefined;
    this.sender.onStored();
  }

  /** Takes the record at the session's cursor. Returns false if there is no room. */
  #hold(record: DecodedRecord, isDue: boolean): boolean {
    this.held ??= new HeldCommands(this, this.sender, NO_ITEMS);
    return this.held.add(record, isDue);
  }

  /** @param waitCount returns undefined to remove the filter */
  #setWaitCounts(filters: readonly string[], waitCount: (filter: string) => number | undefined): void {
    if (filters.every((filter) => this.#filters.get(filter) === waitCount(filter))) return;
    const counts = new Map(this.#filters);
    for (const filter of filters) {
      const count = waitCount(filter);
      if (count === undefined) counts.delete(filter);
      else counts.set(filter, count);
    }
    this.#filters = counts.size > 0 ? counts : NO_ENTRIES;
  }

  includes(message: Pick<MessageView, 'topicName'>): boolean {
    return this.#topics.includes(message);
  }

  partsOf(filter: string): readonly string[] {
    return this.#topics.partsOf(filter);
  }

  isUnclaimed(filter: string): boolean {
    return this.#unclaimed.includes(filter);
  }

  /** The subscriptions to a topic that the device has made itself. */
  ownSubscriptions(topic: string): SessionSubscription[] {
    const all = [...this.session.subscriptions.values()];
    return all.filter(({ filter }) => matchesFilter(filter, topic) && !this.isUnclaimed(filter));
  }

  notes(): QueueNotes | undefined {
    const hasPassed = this.#hasHeld || this.session.inFlight.size > 0;
    const senderNotes = this.sender.notesOrRelease(hasPassed, this.#phase === 'finished');
    if (senderNotes === undefined && this.#declined.length === 0) return undefined;
    const declinedFilters = this.#declined.filter((filter) => this.#filters.has(filter));
    const notes = { ...senderNotes, ...(declinedFilters.length > 0 && { declinedFilters }) };
    return Object.keys(notes).length > 0 ? notes : undefined;
  }

  keepsOffline(origin: Origin): boolean {
    const record = origin as DecodedRecord;
    return this.includes(record.message) && !isReplayed(this.session, record);
  }

  toStored(subscription: StoredSubscription): StoredSubscription {
    const { filter, starts } = subscription;
    const waitCount = this.#filters.get(filter);
    return waitCount === undefined ? subscription : { ...preparedSubscription(filter, starts), waitCount };
  }

  offer(origin: Origin, matched: Delivery<Session>): boolean {
    if (this.pause?.hasLeft) return false;
    const record = origin as DecodedRecord;
    const { message } = record;
    const own = this.#ownPartOf(matched, message.topicName);
    if (this.#isEcho(record)) {
      if (own === undefined || this.sender.hasWaited(record, own)) return true;
    } else if (own === undefined) return isReplayed(this.session, record) || this.#passOver(record);
    else if (this.commands.includes(message) && !isReplayed(this.session, record))
      return this.#offerCommand(record, own);
    return !this.isSending && record.send(this.session, own, record);
  }

  #offerCommand(record: DecodedRecord, delivery: Delivery<Session>): boolean {
    const session = this.session;
    const sender = this.sender;
    const { message, wasOffline } = record;
    // The held commands are stored as sent first, so that no crash repeats one.
    const isHeld =
      deliveredQos(session, delivery, message) === 0 &&
      this.includes(message) &&
      (message.qos > 0 || wasOffline || sender.waitsForWrite(message.topicName));
    if (!isHeld && this.isSending) return false;
    const fate = sender.decide(record, delivery, wasOffline, !isHeld);
    if (fate !== 'send') return fate !== 'wait' && record.drop(session, fate);
    return isHeld ? this.#hold(record, true) : sender.send(record, delivery, record, 0);
  }

  allowsRuns(topicName: string, hasQos: boolean): boolean {
    if ((hasQos && this.includes({ topicName })) || this.sender.isExposed(topicName)) return false;
    const own = this.ownSubscriptions(topicName);
    return own.length > 0 && !own.some(({ noLocal }) => noLocal);
  }

  claim(granted: readonly string[], added: readonly string[]): void {
    if (granted.length === 0) return;
    this.#unclaimed = without(this.#unclaimed, granted);
    if (this.isTransient) this.#learn(granted);
    else this.#setWaitCounts(granted, () => undefined);
    this.#hasMovedOn = false;
    this.hasNewSubscriptions = true;
    this.#beginSubscribing();
    this.#overflowed = NO_ITEMS;
    const wanted = this.#filtersOf(this.held?.onSubscribed(granted) ?? [], this.#declined);
    this.#declined = without(this.#declined, wanted);
    const hasWaiting = this.#hasHeld || !this.host.dispatchers.currentPoint(this.session).isPassed();
    this.sender.onSubscribed(hasWaiting ? added : []);
    this.session.lag?.resume();
  }

  release(filter: string): boolean | undefined {
    this.#hasMovedOn = true;
    this.sender.onUnsubscribed(filter);
    if (this.#phase !== 'subscribing') this.#beginSubscribing();
    this.session.lag?.resume();
    if (this.isUnclaimed(filter)) return false;
    const isQueued = this.#filters.has(filter) || this.#permanent.includes(filter);
    if (!isQueued || !this.session.subscriptions.has(filter)) return undefined;
    this.#prepare([filter]);
    return true;
  }

  onPacket(type: number): void {
    if (this.#phase === 'retiring') this.#retire(0);
    if (this.#phase !== 'subscribing' || type === PACKET_TYPE.SUBSCRIBE || this.#isStandIn) return;
    const nowMs = this.host.hub.clock.monotonic();
    // The device may still wait for its SUBACK.
    if (this.session.durable!.isHolding) this.#subscribedAtMs = Math.floor(nowMs);
    else if (nowMs - this.#subscribedAtMs >= NEXT_SUBSCRIBE_WAIT_MS) this.#finish();
  }

  onDisconnect(): void {
    this.#hasMovedOn = true;
    this.#enter('stopped');
  }

  end(): void {
    this.#fullTimer?.cancel();
    this.#enter('stopped');
    this.sender.lookAhead?.clear();
    this.pause?.end();
    if (this.#phase === 'new' || this.#isStandIn) return;
    // Newer unmatched commands must not keep the filters of a persistent session beyond their own count.
    const isLastWait = this.#permanent.length === 0 && this.#haveAllWaited(LOST_LINKS_MAX);
    const waitsMax = this.#phase === 'subscribing' && !this.#hasMovedOn && !isLastWait ? LOST_LINKS_MAX : 0;
    this.#dropUnmatched(waitsMax);
    this.#retire(waitsMax);
  }

  /** One filter that has used up its connections must not end the wait of the others. */
  #haveAllWaited(connections: number): boolean {
    return this.#filters.size > 0 && [...this.#filters.values()].every((count) => count >= connections);
  }

  /** Whether the device has itself published this message, as a Tasmota wall switch does. It never waits as a command. */
  #isEcho(record: DecodedRecord): boolean {
    return this.#isKept && record.message.isFrom(this.session.clientIdBytes) && this.keepsOffline(record);
  }

  #ownPartOf(matched: Delivery<Session>, topic: string): Delivery<Session> | undefined {
    const unclaimed = this.#unclaimed;
    if (unclaimed.length === 0) return matched;
    if (this.#last?.matched === matched && this.#last.unclaimed === unclaimed) return this.#last.own;
    const own = matchesAny(unclaimed, topic) ? mergeSubscriptions(this.ownSubscriptions(topic))[0] : matched;
    this.#last = { matched, unclaimed, own };
    return own;
  }

  /** Handles a command that none of the device's own filters matches. */
  #passOver(record: DecodedRecord): boolean {
    // A pending look-ahead read has already listed the held commands, so it would miss this one.
    if (this.#phase === 'new' || this.sender.pending !== undefined) return false;
    const fate = this.sender.decide(record, undefined, record.wasOffline, false);
    if (fate !== 'send') return fate !== 'wait' && record.drop(this.session, fate);
    const topics = [record.message.topicName];
    if (this.#phase !== 'subscribing' || this.#filtersOf(topics, this.#overflowed).length > 0)
      return record.drop(this.session, 'unsubscribed');
    if (this.#hold(record, false)) return true;
    if (this.isSending) return false;
    // Dropping the held ones too keeps a later SUBSCRIBE from ending on an old command.
    const [declined] = this.#filtersOf(topics, this.#declined);
    if (declined !== undefined) {
      this.#overflowed = [...this.#overflowed, declined];
      this.held?.dropUnmatched(0, declined);
      return record.drop(this.session, 'unsubscribed');
    }
    // A device without a Keep Alive may never send another packet.
    this.#fullTimer ??= this.host.hub.clock.setTimer(NEXT_SUBSCRIBE_WAIT_MS, () => this.#finish());
    return false;
  }

  #dropUnmatched(waitsMax: number): void {
    const declined = this.#filtersOf(this.held?.dropUnmatched(waitsMax) ?? [], this.#unclaimed);
    if (declined.length > 0) this.#declined = [...new Set([...this.#declined, ...declined])];
  }

  /** The filters that match one of the topics. */
  #filtersOf(topics: readonly string[], filters: readonly string[]): string[] {
    return filters.filter((filter) => topics.some((topic) => matchesFilter(filter, topic)));
  }

  #beginSubscribing(): void {
    this.#phase = 'subscribing';
    // V8 allocates a fraction separately.
    this.#subscribedAtMs = Math.floor(this.host.hub.clock.monotonic());
    this.#fullTimer?.cancel();
    this.#fullTimer = undefined;
  }

  #finish(): void {
    this.#fullTimer?.cancel();
    this.#phase = 'retiring';
    this.sender.retained?.forgetOutdated();
    this.#dropUnmatched(0);
    this.#retire(0);
    this.session.lag?.resume();
  }

  /** Adds the commands of these filters to the queue, so that they wait after the session has ended. */
  #learn(granted: readonly string[]): void {
    const parts = new Set(granted.flatMap((filter) => this.partsOf(filter)));
    const isNew = (part: string) => !this.#filters.has(part) && !this.#isInPermanent(part);
    const learned = [...parts].filter(isNew).slice(0, Math.max(0, QUEUE_FILTERS_MAX - this.#filters.size));
    const changed = [...learned, ...[...parts].filter((part) => this.#filters.get(part))];
    if (changed.length === 0) return;
    this.#setWaitCounts(changed, () => 0);
    this.#prepare(learned.filter((filter) => !this.session.subscriptions.has(filter)));
    this.session.durable!.recordPrepared(changed);
  }

  #isInPermanent(part: string): boolean {
    return this.#permanent.some((filter) => this.#filters.has(filter) && coversFilter(filter, part));
  }

  /** A subscription that this replaces keeps its position. */
  #prepare(filters: readonly string[]): void {
    const subscriber = this.session;
    this.host.dispatchers.subscribe(
      filters.map((filter) => ({ ...preparedSubscription(filter), subscriber })),
    );
    this.#unclaimed = [...this.#unclaimed, ...filters];
    this.#setWaitCounts(filters, () => 0);
    if (!this.isTransient) subscriber.durable!.recordPrepared(filters);
  }

  /** Counts a connection for each prepared filter that the device does not want, and removes those beyond `waitsMax`. */
  #retire(waitsMax: number): void {
    const session = this.session;
    const unwanted = this.#unclaimed.filter((filter) => !this.#isWanted(filter));
    const counted = unwanted.filter((filter) => this.#filters.get(filter)! <= LOST_LINKS_MAX);
    this.#setWaitCounts(
      counted,
      (filter) => (waitsMax > 0 ? this.#filters.get(filter)! : LOST_LINKS_MAX) + 1,
    );
    if (counted.length > 0) session.durable!.recordPrepared(counted);
    const due = unwanted.filter((filter) => this.#filters.get(filter)! > LOST_LINKS_MAX);
    if ((due.length > 0 || !this.#isKept) && this.#hasBacklog()) return;
    if (due.length > 0) {
      this.#setWaitCounts(due, () => undefined);
      this.#unclaimed = without(this.#unclaimed, due);
      this.host.dispatchers.remove(session, due);
      session.durable!.recordPrepared(due);
    }
    if (waitsMax > 0) return;
    this.#phase = 'finished';
    if (!this.#isKept && !this.#expires) session.commands = undefined;
  }

  #isWanted(filter: string): boolean {
    if (this.#permanent.includes(filter)) return true;
    if (!this.isTransient) return false;
    for (const own of this.session.subscriptions.keys())
      if (!this.isUnclaimed(own) && coversFilter(own, filter) && !this.#isInPermanent(filter)) return true;
    return false;
  }

  /** The device's own subscriptions start later than the prepared ones, and do not match the commands in between. */
  #hasBacklog(): boolean {
    const session = this.session;
    if (this.#hasHeld || session.lag?.queueCursors().length) return true;
    for (const { starts } of session.subscriptions.values())
      for (const [source, start] of starts) if (start > sessionCursor(session, source)) return true;
    return false;
  }
}

function without(filters: readonly string[], removed: readonly string[]): readonly string[] {
  // The result of `filter` has spare capacity.
  return sharedIfEmpty(filters.filter((filter) => !removed.includes(filter)).slice());
}
