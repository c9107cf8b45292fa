// Applies the rules to the commands of a connected device, and sends them. It serves the session's cursors, its held
// commands and its resends.
import { LazyMap } from '../../../../storage/base/lazy-map.ts';
import type { DecodedRecord } from '../../delivery/backlog/decoded-record.ts';
import { deliveredQos } from '../../delivery/backlog/rule.ts';
import type { Session } from '../../sessions/live/session.ts';
import { owedNotesOf, owedTopicsOf, type QueueNotes } from '../../sessions/state-records/held-record.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import type { StampedPosition } from '../../sessions/state-records/stamped-position.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import type { Origin } from '../../sessions/subscriptions/log-source.ts';
import type { RecentClients } from '../../wire/limits/recent-clients.ts';
import { packetLength } from '../../wire/packets/publish-writer.ts';
import { type Claim, claimOf, isBefore, readableEndsOf } from './claims.ts';
import type { Lifetime } from './lifetime.ts';
import { LookAhead, type LookAheadHost, type LookAheadOwner } from './look-ahead.ts';
import { OwedTopics } from './owed-topics.ts';
import { RepeatableCommands } from './repeatable-commands.ts';
import { commandOf, RetainedCommands } from './retained-commands.ts';
import { type Fate, fateOf } from './rules.ts';

const WRITE_INTERVAL_MS = 1000;
/** The receive buffer of small firmware, such as PubSubClient's default. */
const SMALL_PACKET_BYTES_MAX = 256;
const NO_PACKET = Buffer.alloc(0);

export interface SenderHost extends LookAheadHost {
  /** With the size of the payload. */
  readonly oversized: RecentClients<number>;
  readonly expiredByDefault: RecentClients;
}

export interface SenderOwner extends Pick<LookAheadOwner, 'commands' | 'kept' | 'held'> {
  /** Whether the device itself has subscribed to a filter of the session. */
  isOwn(filter: string): boolean;
  /** One that is measured now. Undefined if none applies to the session. */
  lifetime(): Lifetime | undefined;
}

export class CommandSender {
  readonly lookAhead: LookAhead;
  readonly owed: OwedTopics;
  readonly repeatable: RepeatableCommands;
  readonly retained: RetainedCommands;
  readonly #session: Session;
  readonly #host: SenderHost;
  readonly #owner: SenderOwner;
  /** That of the CONNECT, and that of the latest SUBSCRIBE. */
  readonly #lifetime: Lifetime | undefined;
  #latestLifetime: Lifetime | undefined;
  /** By filter, for those that found waiting commands. */
  readonly #claims = new LazyMap<string, Claim>();
  /** See {@link owedTopicsOf}. */
  #possiblyOwed: Map<string, number> | undefined;
  /** Set by {@link decide} for the following call of {@link send}. */
  #isClaimed = false;
  #hasWaited = false;
  #nextWriteAtMs = 0;
  #oversized: QueueNotes['oversized'];

  constructor(session: Session, notes: QueueNotes, host: SenderHost, owner: SenderOwner) {
    this.#session = session;
    this.#host = host;
    this.#owner = owner;
    this.#lifetime = this.#latestLifetime = owner.lifetime();
    for (const claim of notes.claims ?? []) this.#claims.set(claim.filter, claim);
    const { chunks, possible } = owedTopicsOf(notes);
    this.#possiblyOwed = possible;
    this.#oversized = notes.oversized;
    this.owed = new OwedTopics(session, chunks);
    this.lookAhead = new LookAhead(session, host, { ...owner, owed: this.owed, possiblyOwed: possible });
    this.repeatable = new RepeatableCommands(session);
    this.retained = new RetainedCommands(session, host);
  }

  /** Set after a method has returned `wait`. `Lag.resume` follows. Never rejects. */
  get pending(): Promise<void> | undefined {
    return this.lookAhead.pending ?? this.retained.pending;
  }

  /** @param added the device's new filters, if commands wait */
  onSubscribed(added: readonly string[]): void {
    this.retained.onSubscribed();
    const lifetime = this.#owner.lifetime();
    this.#latestLifetime = lifetime;
    const filters = added.filter((filter) => this.#owner.commands.partsOf(filter).length > 0);
    const ends = filters.length > 0 ? readableEndsOf(this.#host.hub, this.lookAhead.partitions) : [];
    for (const filter of filters) {
      this.#claims.delete(filter);
      this.#claims.set(filter, { filter, ends, lifetime });
    }
  }

  onUnsubscribed(filter: string): void {
    this.#claims.delete(filter);
    this.retained.forgetOutdated();
  }

  /** @param hasPassed whether commands behind the cursors have yet to be sent or acknowledged */
  toStored(hasPassed: boolean, hasSubscribed: boolean): QueueNotes {
    if (!hasPassed && this.pending === undefined && this.lookAhead.isPassed) {
      if (hasSubscribed) this.#claims.clear();
      this.#oversized = this.#possiblyOwed = undefined;
      this.owed.clear();
      this.lookAhead.clear();
      return {};
    }
    const claims = [...this.#claims.values()].flatMap(({ filter, ends }) =>
      !this.#session.commands?.isTransient && this.#owner.isOwn(filter) ? { filter, ends } : [],
    );
    return {
      ...owedNotesOf(this.owed.toStored(), this.#possiblyOwed),
      ...(claims.length > 0 && { claims }),
      ...(this.#oversized && { oversized: this.#oversized }),
    };
  }

  /** Whether the record is older than a SUBSCRIBE that found waiting commands. */
  precedesClaim(position: LogPosition): boolean {
    for (const { ends } of this.#claims.values()) if (isBefore(position, ends)) return true;
    return false;
  }

  /** Whether the record is older than the connection, or than the device's subscriptions to its topic. */
  hasWaited(record: DecodedRecord, wasOffline: boolean): boolean {
    return wasOffline || this.#claimOf(record) !== undefined || isOlder(record.stamp, this.#lifetime);
  }

  /**
   * @param delivery undefined if the device has yet to subscribe to the command
   * @param isNext whether it is sent now. Otherwise, the older commands that are held count as sent
   */
  decide(
    record: DecodedRecord,
    delivery: Delivery<Session> | undefined,
    wasOffline: boolean,
    isNext: boolean,
  ): Fate | 'wait' {
    const { message, stamp } = record;
    const topic = message.topicName;
    const claim = delivery && this.#claimOf(record);
    const lifetime = delivery === undefined ? this.#latestLifetime : (claim?.lifetime ?? this.#lifetime);
    this.#isClaimed = claim !== undefined;
    this.#hasWaited = wasOffline || this.#isClaimed || isOlder(stamp, lifetime);
    if (!this.#hasWaited) return 'send';
    const isSending = isNext && this.#session.hasCapacity;
    if (!this.lookAhead.isReady(record, isSending)) return 'wait';
    const qos = delivery ? deliveredQos(this.#session, delivery, message) : 0;
    const isForMqtt = delivery !== undefined && claim === undefined && (qos > 0 || !wasOffline);
    const command = isForMqtt ? commandOf(this.#host.hub, record) : this.retained.commandOf(record);
    if (command === 'wait') return command;
    const isQueued = isForMqtt && qos > 0 && !this.#session.commands?.isTransient;
    const state = this.lookAhead.stateOf(topic);
    const isOwed = this.owed.has(topic) || (!isNext && state?.first !== undefined);
    const fate = fateOf(
      command,
      { wasOffline, isOwed, isOverdue: !!lifetime?.hasEnded(stamp, isQueued) },
      state,
    );
    if (fate === 'expired' && command.expiry === 'none' && lifetime!.isDefault(stamp, isQueued))
      this.#host.expiredByDefault.add(this.#session.clientId);
    return fate;
  }

  /** Whether the lifetime keeps a resumed session from sending an unacknowledged command again. */
  expiresInFlight(record: DecodedRecord): boolean {
    if (!this.#owner.commands.includes(record.message)) return false;
    const command = commandOf(this.#host.hub, record);
    const isOverdue = !!this.#lifetime?.hasEnded(command.stamp, true);
    const wait = { wasOffline: false, isOverdue, isOwed: this.owed.has(command.topic) };
    return fateOf(command, wait, this.lookAhead.stateOf(command.topic)) !== 'send';
  }

  /** Call just before a resumed session sends a command again. */
  noteResending(record: DecodedRecord, packetId: number): void {
    if (!this.#owner.commands.includes(record.message)) return;
    const topic = record.message.topicName;
    if (this.#storeBeforeSending(record)) this.owed.add(topic);
    else this.owed.noteLastSent(topic, packetId);
    this.repeatable.add(topic, packetId);
  }

  /** Call before the write that stores a command as sent at QoS 0. */
  announce(topic: string, position: StampedPosition, wasOffline: boolean): void {
    this.repeatable.overtake(topic);
    if ((wasOffline || this.precedesClaim(position)) && this.lookAhead.hasLater(topic, position))
      this.owed.announce(topic);
  }

  /** Whether a crash could make the next connection send a live QoS 0 command again, after an older one. */
  isExposed(topic: string): boolean {
    return this.owed.has(topic) || this.repeatable.includes(topic);
  }

  /** Whether a live QoS 0 command waits for a write that prevents that. A stream of mixed QoS cannot wait for each. */
  waitsForWrite(topic: string): boolean {
    if (!this.isExposed(topic)) return false;
    const nowMs = this.#host.hub.clock.monotonic();
    if (nowMs < this.#nextWriteAtMs) return false;
    this.#nextWriteAtMs = nowMs + WRITE_INTERVAL_MS;
    return true;
  }

  /** Whether the command has had its only attempt, because the hub has given up one that was no larger. */
  isOversized(record: DecodedRecord, sends: number): boolean {
    const { bytes = Number.POSITIVE_INFINITY, ends = [] } = this.#oversized ?? {};
    if (sends === 0 || payloadBytesOf(record) < bytes || !this.#isLarge(record)) return false;
    return isBefore(record, ends);
  }

  /** The device has left a command unacknowledged in all of its attempts. */
  noteGivenUp(record: DecodedRecord): void {
    if (!this.#isLarge(record)) return;
    this.#oversized = {
      bytes: payloadBytesOf(record),
      ends: readableEndsOf(this.#host.hub, this.lookAhead.partitions),
    };
    this.#host.oversized.add(this.#session.clientId, this.#oversized.bytes);
  }

  /** Call right after {@link decide}. Returns false if the client is blocked, or {@link pending} is set. */
  send(record: DecodedRecord, delivery: Delivery<Session>, origin: Origin, sends: number): boolean {
    const session = this.#session;
    const { message, nowMs } = record;
    const topic = message.topicName;
    if (this.#hasWaited && !session.hasCapacity) return false;
    if (this.#isClaimed && !this.retained.admits(record)) return false;
    const subscription = this.#isClaimed ? this.retained.subscriptionFor(record, delivery.qos) : undefined;
    const qos = deliveredQos(session, delivery, message);
    const { source, sourceOffset, logSource } = origin;
    const counted = qos === 0 ? origin : { source, sourceOffset, logSource, nowMs, commandSends: sends + 1 };
    const inFlightCount = session.inFlight.size;
    const wasStored = session.durable?.isStored === true;
    const isOverruled = this.#hasWaited && this.#storeBeforeSending(record);
    // RETAIN is always set on messages sent for a new subscription [MQTT-3.3.1-8].
    if (!record.send(session, subscription ? { ...delivery, retainAsPublished: true } : delivery, counted))
      return false;
    subscription?.noteSent(topic);
    if (qos > 0 && session.inFlight.size === inFlightCount) return true;
    const packetId = qos === 0 ? 0 : session.inFlight.lastPacketId;
    if (isOverruled) this.owed.add(topic);
    else if (!this.lookAhead.hasLater(topic, record)) this.owed.noteLastSent(topic, packetId);
    if (qos === 1) this.repeatable.add(topic, packetId, wasStored);
    else this.repeatable.overtake(topic);
    return true;
  }

  /** Returns whether the command has later ones. Its packet then waits until the topic is stored as owed. */
  #storeBeforeSending(record: DecodedRecord): boolean {
    const topic = record.message.topicName;
    if (!this.lookAhead.hasLater(topic, record)) return false;
    if (!this.owed.isListed(topic)) this.#session.durable!.hold(NO_PACKET);
    return true;
  }

  /** See {@link claimOf}. */
  #claimOf(record: DecodedRecord): Claim | undefined {
    if (this.#claims.size === 0) return undefined;
    const filters = this.#session.subscriptions.keys();
    return claimOf(this.#claims.view, filters, record, record.message.topicName, this.#owner);
  }

  #isLarge(record: DecodedRecord): boolean {
    const { message } = record;
    if (this.#session.version === 5) record.buildProperties();
    const propertyBytes = this.#session.version === 5 ? 1 + message.propertiesLength : 0;
    return (
      packetLength(message.topic.length + 2 + propertyBytes + payloadBytesOf(record)) > SMALL_PACKET_BYTES_MAX
    );
  }
}

/** A partition that was unavailable at CONNECT can yield old commands as live ones. */
function isOlder(stamp: number, lifetime: Lifetime | undefined): boolean {
  return lifetime !== undefined && lifetime.ageMs(stamp) > 0;
}

function payloadBytesOf({ message }: DecodedRecord): number {
  return message.payloadEnd - message.payloadStart;
}
