// Applies the rules to the commands of a connected device, and sends them. It serves the session's cursors, its held
// commands and its resends. Its parts exist only while they have work: a live command needs just `RepeatableCommands`.
import { NO_ITEMS, sharedIfEmpty } from '../../../../storage/base/empty.ts';
import type { DecodedRecord } from '../../delivery/backlog/decoded-record.ts';
import { readableEndsOf } from '../../delivery/backlog/log-reads.ts';
import { deliveredQos } from '../../delivery/backlog/rule.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { QueueNotes, StoredClaim } from '../../sessions/state-records/held-record.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import { isBefore, type StampedPosition } from '../../sessions/state-records/stamped-position.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import type { Origin } from '../../sessions/subscriptions/log-source.ts';
import { packetLength } from '../../wire/packets/publish-writer.ts';
import type { CommandContext } from './context.ts';
import { Lifetime } from './lifetime.ts';
import { commandPartitions, cursorsOf, LookAhead, stopAtOfflineCommands } from './look-ahead.ts';
import { RepeatableCommands } from './repeatable-commands.ts';
import { commandOf, RetainedCommands } from './retained-commands.ts';
import { claimOf, type Fate, fateOf } from './rules.ts';

const WRITE_INTERVAL_MS = 1000;
/** The receive buffer of small firmware, such as PubSubClient's default. */
const SMALL_PACKET_BYTES_MAX = 256;
const NO_PACKET = Buffer.alloc(0);

/** A stored claim lacks the lifetime of its SUBSCRIBE. */
type Claim = StoredClaim & { readonly lifetime?: Lifetime | undefined };

export class CommandSender {
  /** Set from the first waiting command until all are finished. */
  lookAhead: LookAhead | undefined;
  retained: RetainedCommands | undefined;
  #repeatable: RepeatableCommands | undefined;
  readonly #session: Session;
  readonly #context: CommandContext;
  /** That of the CONNECT, and that of the latest SUBSCRIBE. */
  readonly #lifetime: Lifetime | undefined;
  #latestLifetime: Lifetime | undefined;
  /** Those of the subscriptions that found waiting commands, oldest first. */
  #claims: readonly Claim[];
  /** Commands with the same delivery match the same subscriptions. */
  #last: { delivery: object; claims: object; claim: Claim | undefined } | undefined;
  /** Set by {@link decide} for the following call of {@link send}. */
  #isClaimed = false;
  #hasWaited = false;
  #nextWriteAtMs = 0;
  #oversized: QueueNotes['oversized'];

  /** @param expires whether the session's commands have a lifetime */
  constructor(context: CommandContext, notes: QueueNotes | undefined, expires: boolean) {
    this.#session = context.session;
    this.#context = context;
    this.#lifetime = expires ? new Lifetime(context.host.hub, context.host.settings) : undefined;
    this.#claims = sharedIfEmpty(notes?.claims ?? NO_ITEMS);
    this.#oversized = notes?.oversized;
    this.lookAhead = notes && new LookAhead(context, notes);
  }

  #openLookAhead(): LookAhead {
    this.lookAhead ??= new LookAhead(this.#context);
    return this.lookAhead;
  }

  #openRetained(): RetainedCommands {
    this.retained ??= new RetainedCommands(this.#context);
    return this.retained;
  }

  #addRepeatable(topic: string, packetId: number, wasStored = false): void {
    this.#repeatable ??= new RepeatableCommands(this.#session);
    this.#repeatable.add(topic, packetId, wasStored);
  }

  /** See `CommandListener.prepare`. */
  prepare(): Promise<void> | undefined {
    stopAtOfflineCommands(this.#context);
    return this.#session.inFlight.size > 0 ? this.#openLookAhead().prepareResends() : undefined;
  }

  /** Call after a write of the session. */
  onStored(): void {
    if (this.#repeatable?.isIdle) this.#repeatable = undefined;
  }

  /** Set after a method has returned `wait`. `Lag.resume` follows. Never rejects. */
  get pending(): Promise<void> | undefined {
    return this.lookAhead?.pending ?? this.retained?.pending;
  }

  /** @param added the device's new filters, if commands wait */
  onSubscribed(added: readonly string[]): void {
    this.retained?.onSubscribed();
    const { host, commands } = this.#context;
    const lifetime = this.#lifetime && new Lifetime(host.hub, host.settings);
    this.#latestLifetime = lifetime;
    this.#last = undefined;
    const filters = added.filter((filter) => commands.partsOf(filter).length > 0);
    if (filters.length === 0) return;
    const ends = this.#readableEnds();
    const others = this.#claims.filter(({ filter }) => !filters.includes(filter));
    this.#claims = [...others, ...[...new Set(filters)].map((filter) => ({ filter, ends, lifetime }))];
  }

  onUnsubscribed(filter: string): void {
    this.#claims = sharedIfEmpty(this.#claims.filter((claim) => claim.filter !== filter));
    this.retained?.forgetOutdated();
  }

  /**
   * Returns the notes to store while commands are outstanding. Otherwise it releases the state that the notes describe.
   * @param hasPassed whether commands behind the cursors have yet to be sent or acknowledged
   */
  notesOrRelease(hasPassed: boolean, hasSubscribed: boolean): QueueNotes | undefined {
    const { lookAhead } = this;
    if ((lookAhead ?? this.retained ?? this.#oversized ?? this.#claims[0]) === undefined) return undefined;
    const queue = this.#context;
    if (!hasPassed && this.pending === undefined && (lookAhead?.isPassed ?? cursorsOf(queue).length === 0)) {
      if (hasSubscribed) this.#claims = NO_ITEMS;
      if (this.retained?.isIdle) this.retained = undefined;
      lookAhead?.clear();
      this.lookAhead = this.#oversized = this.#last = undefined;
      return undefined;
    }
    const isOwn = (filter: string) => this.#session.subscriptions.has(filter) && !queue.isUnclaimed(filter);
    const claims = this.#claims.flatMap(({ filter, ends }) => (isOwn(filter) ? { filter, ends } : []));
    return {
      ...lookAhead?.owed.toStored(),
      ...(claims.length > 0 && !queue.isTransient && { claims }),
      ...(this.#oversized && { oversized: this.#oversized }),
    };
  }

  /** Whether the record is older than a SUBSCRIBE that found waiting commands. */
  precedesClaim(position: LogPosition): boolean {
    return this.#claims.some(({ ends }) => isBefore(position, ends));
  }

  /** Whether the record is older than the connection, or than the device's subscriptions to its topic. */
  hasWaited(record: DecodedRecord, delivery: Delivery<Session>): boolean {
    return record.wasOffline || !!this.#claimOf(record, delivery) || isOlder(record, this.#lifetime);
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
    const claim = delivery && this.#claimOf(record, delivery);
    const lifetime = (delivery === undefined ? this.#latestLifetime : claim?.lifetime) ?? this.#lifetime;
    this.#isClaimed = claim !== undefined;
    this.#hasWaited = wasOffline || this.#isClaimed || isOlder(record, lifetime);
    if (!this.#hasWaited) return 'send';
    const isSending = isNext && this.#session.hasCapacity;
    const { hub, expiredByDefault } = this.#context.host;
    const lookAhead = this.#openLookAhead();
    if (!lookAhead.isReady(record, isSending)) return 'wait';
    const qos = delivery ? deliveredQos(this.#session, delivery, message) : 0;
    const isForMqtt = delivery !== undefined && claim === undefined && (qos > 0 || !wasOffline);
    const command = isForMqtt ? commandOf(hub, record) : this.#openRetained().commandOf(record);
    if (command === 'wait') return command;
    const isQueued = isForMqtt && qos > 0 && !this.#context.isTransient;
    const isOverdue = !!lifetime?.hasEnded(stamp, isQueued);
    // Being owed only saves a command, so most need no lookup of their topic.
    if (fateOf(command, { wasOffline, isOwed: false, isOverdue }, undefined) === 'send') return 'send';
    const state = lookAhead.stateOf(message.topicName);
    const isOwed = lookAhead.owed.has(message.topicName) || (!isNext && state?.first !== undefined);
    const fate = fateOf(command, { wasOffline, isOwed, isOverdue }, state);
    if (fate === 'expired' && command.expiry === 'none' && lifetime!.isDefault(stamp, isQueued))
      expiredByDefault.add(this.#session.clientId);
    return fate;
  }

  /** Whether the lifetime keeps a resumed session from sending an unacknowledged command again. */
  expiresInFlight(record: DecodedRecord): boolean {
    if (!this.#context.commands.includes(record.message)) return false;
    const command = commandOf(this.#context.host.hub, record);
    const isOverdue = !!this.#lifetime?.hasEnded(command.stamp, true);
    const wait = { wasOffline: false, isOverdue, isOwed: this.#isOwed(command.topic) };
    return fateOf(command, wait, this.lookAhead?.stateOf(command.topic)) !== 'send';
  }

  /** Call just before a resumed session sends a command again. */
  noteResending(record: DecodedRecord, packetId: number): void {
    if (!this.#context.commands.includes(record.message)) return;
    const topic = record.message.topicName;
    if (this.#storeBeforeSending(record)) this.#openLookAhead().owed.add(topic);
    else this.lookAhead?.owed.noteLastSent(topic, packetId);
    this.#addRepeatable(topic, packetId);
  }

  /** Call before the write that stores a command as sent at QoS 0. */
  announce(topic: string, position: StampedPosition, wasOffline: boolean): void {
    this.#repeatable?.overtake(topic);
    if ((wasOffline || this.precedesClaim(position)) && this.lookAhead?.hasLater(topic, position))
      this.lookAhead.owed.announce(topic);
  }

  /** Whether a crash could make the next connection send a live QoS 0 command again, after an older one. */
  isExposed(topic: string): boolean {
    return this.#isOwed(topic) || this.#repeatable?.includes(topic) === true;
  }

  #isOwed(topic: string): boolean {
    return this.lookAhead?.owed.has(topic) === true;
  }

  /** Whether a live QoS 0 command waits for a write that prevents that. A stream of mixed QoS cannot wait for each. */
  waitsForWrite(topic: string): boolean {
    if (!this.isExposed(topic)) return false;
    const nowMs = this.#context.host.hub.clock.monotonic();
    if (nowMs < this.#nextWriteAtMs) return false;
    this.#nextWriteAtMs = Math.floor(nowMs) + WRITE_INTERVAL_MS;
    return true;
  }

  /** Whether the command has had its only attempt, because the hub has given up one that was no larger. */
  isOversized(record: DecodedRecord, sends: number): boolean {
    if (sends === 0 || !isBefore(record, this.#oversized?.ends)) return false;
    return payloadBytesOf(record) >= this.#oversized!.bytes && this.#isLarge(record);
  }

  /** The device has left a command unacknowledged in all of its attempts. */
  noteGivenUp(record: DecodedRecord): void {
    if (!this.#isLarge(record)) return;
    this.#oversized = { bytes: payloadBytesOf(record), ends: this.#readableEnds() };
    this.#context.host.oversized.add(this.#session.clientId, this.#oversized.bytes);
  }

  /** Call right after {@link decide}. Returns false if the client is blocked, or {@link pending} is set. */
  send(record: DecodedRecord, delivery: Delivery<Session>, origin: Origin, sends: number): boolean {
    const session = this.#session;
    const { message, nowMs } = record;
    const topic = message.topicName;
    if (this.#hasWaited && !session.hasCapacity) return false;
    const retained = this.#isClaimed ? this.#openRetained() : undefined;
    if (retained?.admits(record) === false) return false;
    const subscription = retained?.subscriptionFor(record, delivery.qos);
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
    if (isOverruled) this.#openLookAhead().owed.add(topic);
    else if (this.lookAhead?.hasLater(topic, record) === false)
      this.lookAhead.owed.noteLastSent(topic, packetId);
    if (qos === 1) this.#addRepeatable(topic, packetId, wasStored);
    else this.#repeatable?.overtake(topic);
    return true;
  }

  /** Returns whether the command has later ones. Its packet then waits until the topic is stored as owed. */
  #storeBeforeSending(record: DecodedRecord): boolean {
    const topic = record.message.topicName;
    if (!this.lookAhead?.hasLater(topic, record)) return false;
    if (!this.lookAhead.owed.isListed(topic)) this.#session.durable!.hold(NO_PACKET);
    return true;
  }

  /** The claim of the device's subscriptions to the command, if that is older than all of them. */
  #claimOf(record: DecodedRecord, delivery: Delivery<Session>): Claim | undefined {
    const claims = this.#claims;
    if (claims.length === 0) return undefined;
    if (this.#last?.delivery !== delivery || this.#last.claims !== claims) {
      const claim = claimOf(claims, this.#context.ownSubscriptions(record.message.topicName));
      this.#last = { delivery, claims, claim };
    }
    return isBefore(record, this.#last.claim?.ends) ? this.#last.claim : undefined;
  }

  #readableEnds(): LogPosition[] {
    return readableEndsOf(this.#context.host.hub, commandPartitions(this.#context));
  }

  #isLarge(record: DecodedRecord): boolean {
    const { message } = record;
    if (this.#session.version === 5) record.buildProperties();
    const propertyBytes = this.#session.version === 5 ? 1 + message.propertiesLength : 0;
    const remainingLength = message.topic.length + 2 + propertyBytes + payloadBytesOf(record);
    return packetLength(remainingLength) > SMALL_PACKET_BYTES_MAX;
  }
}

/** A partition that was unavailable at CONNECT can yield old commands as live ones. */
function isOlder({ stamp }: DecodedRecord, lifetime: Lifetime | undefined): boolean {
  return lifetime?.hasAge(stamp, 1) === true;
}

function payloadBytesOf({ message }: DecodedRecord): number {
  return message.payloadEnd - message.payloadStart;
}
