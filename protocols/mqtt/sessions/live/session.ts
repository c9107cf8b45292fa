// The state of a connected client: subscriptions, outbound in-flight messages and inbound QoS 2 packet IDs. Each
// connection has its own Session; a persistent one is restored from disk and saved through `durable`.

import { assert } from '../../../../storage/base/assert.ts';
import type { LazyMap } from '../../../../storage/base/lazy-map.ts';
import { Slabs } from '../../../../storage/base/slabs.ts';
import { type Owner, ownerOf } from '../../../access/owners.ts';
import { ReadQuota } from '../../../access/read-quota.ts';
import type { Mappings } from '../../../mapping/mappings.ts';
import type {
  Access,
  Clock,
  Hub,
  Logger,
  Partition,
  Principal,
  ReadableParts,
  Timer,
} from '../../../port/index.ts';
import { COPY_BYTES_MAX } from '../../copy-bytes.ts';
import type { MqttCounters } from '../../counters.ts';
import { protocolError } from '../../errors.ts';
import { describeReason, isFailure, REASON } from '../../reason-codes.ts';
import { PerClientState, writeMessage } from '../../wire/output/message-output.ts';
import type { Output } from '../../wire/output/output.ts';
import {
  ACKNOWLEDGEMENT,
  acknowledgementLength,
  writeAcknowledgement,
} from '../../wire/packets/acknowledgement.ts';
import { encodePublishRejection } from '../../wire/packets/cold-packets.ts';
import type { PerClientProperties } from '../../wire/packets/per-client-properties.ts';
import type { QoS, Version } from '../../wire/packets/publish.ts';
import { REMAINING_LENGTH_MAX } from '../../wire/packets/publish.ts';
import {
  DUP,
  encodePublish,
  packetLength,
  publishFirstByte,
  publishRemainingLength,
} from '../../wire/packets/publish-writer.ts';
import type { MessageView } from '../../wire/records/message-view.ts';
import type { DropReason, LossReason, Outcome } from '../outcomes/outcome.ts';
import { type Details, isReplayed, type Outcomes, type Recipient } from '../outcomes/outcomes.ts';
import type { ReceiptWriter } from '../outcomes/receipt-writer.ts';
import { type LogPosition, topicPartitionKey } from '../state-records/log-positions.ts';
import type { Delivery } from '../subscriptions/deliveries.ts';
import type { Lag, LogSource, Origin } from '../subscriptions/log-source.ts';
import { NO_REMAINDERS } from '../subscriptions/remainder.ts';
import type { Subscription } from '../subscriptions/subscription-tree.ts';
import { AccessHold } from './access-hold.ts';
import { type CommandListener, outlastsConnection } from './command-listener.ts';
import type { Forwarder } from './forwarder.ts';
import { AWAIT, InFlightMessages } from './in-flight.ts';
import type { LastTopic } from './last-topic.ts';
import type { PacketRun } from './packet-run.ts';
import type { SessionPersistence } from './session-persistence.ts';

/** CONNECT details reported by the admin API. */
interface ConnectInfo {
  readonly atMs: number;
  readonly keepAliveSeconds: number;
  readonly clean: boolean;
  readonly receiveMaximum?: number;
}

interface OutputAllowance {
  /** If it returns false, {@link Session.onDrain} is called later. */
  mayHoldOutput(bytes: number): boolean;
}

export interface SessionOptions {
  readonly clientId: string;
  readonly version: Version;
  readonly principal: Principal;
  /** Absent for a shared group. */
  readonly connectInfo?: ConnectInfo;
  readonly access: Access;
  /** Meters deliveries. Absent for a shared group, whose members are metered. */
  readonly metering?: Pick<Hub, 'quotas' | 'clock'>;
  readonly log: Logger;
  readonly output: Output;
  /** The connection's part of the memory for output. Absent for a shared group. */
  readonly allowance?: OutputAllowance;
  readonly counters: MqttCounters;
  readonly outcomes: Outcomes;
  /** The smaller of the client's Receive Maximum and the broker's in-flight limit. */
  readonly inflightMax: number;
  /** The client's Maximum Packet Size. */
  readonly packetBytesMax: number;
  readonly outputBytesMax: number;
  /** Request Problem Information (section 3.1.2.11.7). Defaults to true; MQTT 5 only. */
  readonly wantsProblemInformation?: boolean;
  /** The client's Topic Alias Maximum; 0 in MQTT 3. */
  readonly topicAliasMaximum: number;
  /** Set for the local session of a bridge. */
  readonly forwarder?: Forwarder | undefined;
  /** Set for the bridge of another hub. */
  readonly recordTimeOf?: PerClientState['recordTimeOf'];
  /** Supplies `portableMessages`. Absent for a client in this process, which accepts every property. */
  readonly mappings?: Mappings | undefined;
  /** The `authorizeForward` hook, if any. */
  readonly mayForward?: (topic: string) => boolean;
}

/** Notifies a session's shared subscriptions; see delivery/share/share-membership.ts. */
export interface SharedListener {
  readonly groups: Map<string, unknown>;
  /** The in-flight messages that return to their groups if the client leaves, by packet ID. */
  readonly leases: { has(packetId: number): boolean };
  /** An in-flight message has completed. */
  onDeliveryCompleted(packetId: number): void;
  onCapacity(): void;
  onDisconnect(): void;
}

/** `orderly` is UNSUBSCRIBE, or DISCONNECT without an error. With `shutdown`, the node stops or is drained. */
export type QueueDeparture = 'orderly' | 'abrupt' | 'shutdown';

/** Notifies a session's queue members; see delivery/work-queues/queue-subscriptions.ts. */
export interface QueueListener {
  /** The in-flight packets that carry jobs. */
  readonly packetIds: ReadonlySet<number>;
  onPuback(packetId: number, reasonCode: number): void;
  onCapacity(): void;
  onDisconnect(departure: QueueDeparture): void;
}

/** Sends retained messages for new subscriptions; see delivery/retained/retained-delivery.ts. */
export interface RetainedSender {
  readonly isSending: boolean;
  /** While true, {@link admits} refuses every record. */
  readonly blocksStream: boolean;
  /** Whether a record may be sent now. A refused one waits in the log until `Lag.resume` is called. */
  admits(source: LogSource, offset: number, topic: string): boolean;
  noteResent(topic: string): void;
  /** Call when the session's cursors may have advanced, or it has closed. */
  checkProgress(): void;
  add(requests: readonly RetainedRequest[]): void;
  /** The unfinished request of a QoS 1 or 2 subscription. */
  pendingRequest(filter: string): RetainedRequest | undefined;
  /** Saves the unsent retained messages for the client's next connection. */
  suspend(): void;
}

export interface RetainedRequest {
  readonly filter: string;
  readonly qos: QoS;
  readonly noLocal: boolean;
  /** Subscription Identifier; 0 if absent. */
  readonly identifier: number;
  /** Asks for last values instead of retained messages. */
  readonly isLast?: boolean | undefined;
  readonly isReplay?: boolean;
  /** The retained index's version before this node refreshed its offsets for the SUBSCRIBE. */
  readonly indexVersion?: number | undefined;
}

/** `starts` holds the subscription's first offset in partitions where delivery has not yet reached it. */
export interface SessionSubscription extends Subscription<Session> {
  readonly starts: LazyMap<LogSource, number>;
}

const PACKET_BYTES_MAX = packetLength(REMAINING_LENGTH_MAX);
const IN_FLIGHT_BYTES = 128;
const RESUME_DELAY_MS = 2; // gives half of the in-flight window time to become free

const clientIdSlabs = new Slabs();

export class Session implements Recipient {
  /** Only {@link rename} changes it. */
  clientId: string;
  readonly clientIdBytes: Buffer;
  readonly version: Version;
  readonly principal: Principal;
  /** The user whose share of the hub's limits this session uses. */
  readonly owner: Owner;
  readonly connectInfo: ConnectInfo | undefined;
  readonly packetBytesMax: number;
  readonly subscriptions = new Map<string, SessionSubscription>();
  /** The ended subscriptions that still have records to receive. Only `lag` replaces the array. */
  remainders = NO_REMAINDERS;
  /** Delivers from the partitions in which this session has fallen behind live delivery. */
  lag: Lag | undefined;
  /** Messages lost on this connection, for the admin API. */
  dropped = 0;
  /** Messages from and to the client on this connection. At QoS 1 and 2, only an acknowledged one is delivered. */
  published = 0;
  delivered = 0;
  // See message-counts.ts for these three.
  lastMessageSecond = 0;
  minuteMessages = 0;
  previousMinuteMessages = 0;
  /** From the resumption of the session until its first PINGREQ. */
  isJustResumed = false;
  /** The ends of the replays that have unsent or unacknowledged messages. Only a persistent session has them. */
  replayEnds: Map<string, LogPosition> | undefined;
  /** See `CheckpointReference.passedStamp`. */
  passedStamp: number | undefined;
  // Only sessions/outcomes/ changes these six.
  sendSecond = 0;
  sendCount = 0;
  blockAt = 0;
  blockSerial = 0;
  lastWarning: LossReason | undefined;
  receipts: ReceiptWriter | undefined;
  /** QoS 1 and 2 messages that retention deleted before delivery, over the life of the session. */
  lostToRetention = 0;
  /** Whether retention has deleted records that may have held further messages. */
  hasUnknownLoss = false;
  /** The partition of the client's last publish. */
  lastPublishedTo: Partition | undefined;
  lastPublishedTopic: LastTopic | undefined;
  /** Set while retained messages are due. */
  retained: RetainedSender | undefined;
  shared: SharedListener | undefined;
  /** Set while the hub keeps commands for an added device. */
  commands: CommandListener<Session> | undefined;
  queues: QueueListener | undefined;
  /** Undefined for a session that ends with its connection. */
  durable: SessionPersistence | undefined;
  readonly perClient: PerClientState;
  readonly forwarder: Forwarder | undefined;
  /** Messages with a lower QoS are queued and delivered at this one. */
  readonly qosMin: 0 | 1;
  /** Whether acknowledgements may include reason strings [MQTT-3.1.2-29]. */
  readonly wantsReasons: boolean;

  readonly #access: Access;
  readonly #mappings: Mappings | undefined;
  readonly #log: Logger;
  readonly #output: Output;
  readonly #allowance: OutputAllowance | undefined;
  /** Set while the session waits for memory for its output. */
  #isStarved = false;
  readonly #mayForward: ((topic: string) => boolean) | undefined;
  readonly #counters: MqttCounters;
  readonly #outcomes: Outcomes;
  #inflightMax: number;
  readonly #outputBytesMax: number;
  readonly inFlight = new InFlightMessages();
  #capacityWaiters: (() => void)[] | undefined;
  #capacityFreed = false; // since delivery last resumed
  #resumeTimer: Timer | undefined;
  readonly #metering: SessionOptions['metering'];
  /** Created by the first metered delivery. */
  #readQuota: ReadQuota | undefined;
  #received: Map<number, 'storing' | 'stored'> | undefined;
  /** Created by the first denied or resent message. */
  #accessHold: AccessHold | undefined;
  /** Reason codes that arrived before their messages were resent, by packet ID. They count if there is no resend. */
  #earlyAnswers: Map<number, number> | undefined;
  #closed = false;

  constructor(options: SessionOptions) {
    this.clientId = options.clientId;
    this.clientIdBytes = clientIdSlabs.keep(Buffer.from(options.clientId));
    this.version = options.version;
    this.principal = options.principal;
    this.owner = ownerOf(options.access, options.principal);
    this.connectInfo = options.connectInfo;
    this.#access = options.access;
    this.#mappings = options.mappings;
    this.#metering = options.metering;
    this.#log = options.log;
    this.#output = options.output;
    this.#allowance = options.allowance;
    this.#mayForward = options.mayForward;
    this.#counters = options.counters;
    this.#outcomes = options.outcomes;
    this.#inflightMax = options.forwarder === undefined ? options.inflightMax : 0;
    this.packetBytesMax = Math.min(options.packetBytesMax, PACKET_BYTES_MAX);
    this.#outputBytesMax = options.outputBytesMax;
    this.wantsReasons = options.version === 5 && options.wantsProblemInformation !== false;
    this.forwarder = options.forwarder;
    this.qosMin = this.forwarder?.storeAndForward ? 1 : 0;
    this.perClient = new PerClientState(options.version, options.topicAliasMaximum);
    this.perClient.recordTimeOf = options.recordTimeOf;
  }

  /** Inbound QoS 2 publishes awaiting PUBREL, by packet ID. Created on first use. */
  get received(): Map<number, 'storing' | 'stored'> {
    this.#received ??= new Map();
    return this.#received;
  }

  get receivedCount(): number {
    return this.#received?.size ?? 0;
  }

  get inflightCount(): number {
    return this.inFlight.size;
  }

  get inflightMax(): number {
    return this.#inflightMax;
  }

  /** Messages already in flight stay so, even above a lower limit. */
  setInflightMax(inflightMax: number): void {
    if (this.#inflightMax === 0) return;
    const isRaised = inflightMax > this.#inflightMax;
    this.#inflightMax = inflightMax;
    if (isRaised) this.#onCapacity();
  }

  /** A bridge's session has no window before this call, because a message keeps the QoS at which it was first sent. */
  openWindow(inflightMax: number): void {
    this.#inflightMax = inflightMax;
    this.onUnblocked();
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** Whether the in-flight window has space and pending output is at most half its limit. */
  get hasCapacity(): boolean {
    return (
      !this.#isStarved &&
      this.#accessHold?.isActive !== true &&
      this.receipts?.isBlocked !== true &&
      this.inFlight.windowCount < this.#inflightMax &&
      this.#readQuota?.isExhausted !== true &&
      this.#pendingBytes() <= this.#outputBytesMax >> 1
    );
  }

  /** Resolves when capacity may be available or the session has closed. The caller must check again. */
  waitForCapacity(): Promise<void> {
    if (this.hasCapacity || this.#closed) return Promise.resolve();
    this.lag?.checkProgress();
    return new Promise((resolve) => {
      this.#capacityWaiters ??= [];
      this.#capacityWaiters.push(resolve);
    });
  }

  /** Must be called directly before every delivery. `Access.allowsMqtt` describes the arguments. */
  mayRead(mqttTopic: string, kafkaTopic: string | undefined, stamp?: number): boolean {
    const access = this.#access;
    return !access.enforced || access.allowsMqtt(this.principal, 'read', mqttTopic, kafkaTopic, stamp);
  }

  confiningCustomer(filter: string): string | undefined {
    return this.#access.confiningCustomer(this.principal, filter);
  }

  readableParts(filter: string, kafkaTopic: string): ReadableParts | undefined {
    return this.#access.readableParts(this.principal, filter, kafkaTopic);
  }

  /**
   * Whether a message that {@link mayRead} denied must wait instead of being skipped. If so, the session has no capacity
   * until it may read one of its subscriptions.
   */
  holdsDenied(): boolean {
    if (this.durable === undefined || this.#closed) return false;
    this.#accessHold ??= new AccessHold(this, this.#access, () => this.onUnblocked());
    return this.#accessHold.begin(this.#log);
  }

  /** Call after adding a subscription, which the user may read, or after removing the last one. */
  releaseAccessHold(): void {
    this.#accessHold?.release();
  }

  /** Records that a replay has moved a cursor back from this position. */
  noteReplay(end: LogPosition): void {
    this.passedStamp = undefined;
    if (this.durable === undefined) return;
    this.replayEnds ??= new Map();
    const key = topicPartitionKey(end);
    if (end.offset > (this.replayEnds.get(key)?.offset ?? 0)) this.replayEnds.set(key, end);
  }

  /** Records that a partition's cursor advanced without a delivery. */
  noteSkipped(source: LogSource): void {
    this.durable?.markCursorMoved(source);
  }

  /** Drops the unacknowledged messages of a session that ends with its connection. Call before {@link close}. */
  dropInFlight(): void {
    if (outlastsConnection(this) || this.inFlight.size === 0) return;
    for (const [packetId, awaited] of this.inFlight.awaited()) {
      if (this.durable?.sentPositions.get(packetId)?.commandSends) continue;
      // A group or a queue gives its message to another client.
      const mayBeJob = this.queues !== undefined && !this.receipts?.expects(packetId);
      if (awaited !== 'pubcomp' && !mayBeJob && !this.shared?.leases.has(packetId))
        this.#outcomes.record(this, 'disconnected', undefined, undefined, packetId);
    }
  }

  /** The client's own messages keep `clientIdBytes`, which is the ID that it knows. */
  rename(clientId: string): void {
    this.#outcomes.recent.forgetPacketIds(this);
    this.blockSerial = 0;
    this.clientId = clientId;
  }

  close(): void {
    this.#closed = true;
    this.#outcomes.recent.forgetPacketIds(this);
    this.receipts?.close();
    this.#resumeTimer?.cancel();
    this.#readQuota?.close();
    this.#accessHold?.close();
    this.lag?.close();
    this.retained?.checkProgress();
    this.#wakeCapacityWaiters();
    this.shared?.onDisconnect();
    this.queues?.onDisconnect('abrupt');
  }

  /**
   * Sends a message, or drops it where the protocol allows.
   * @param origin the message's log position. Without it, the message is not resent after a reconnect.
   * @param isLent set if a shared group, instead of this session, keeps the message until it is acknowledged
   * @returns false if the client is blocked and the message must be retried.
   */
  deliver(message: MessageView, delivery: Delivery<Session>, origin?: Origin, isLent = false): boolean {
    if (this.#closed) return true;
    if (this.#mayForward !== undefined && !this.#mayForward(message.topicName)) {
      this.#counters.hookRefusals++;
      return this.drop('not-authorized', message, origin);
    }
    const qos = this.qosOf(message, delivery);
    if (qos > 0 && this.inFlight.windowCount >= this.#inflightMax) return false;
    if (this.#readQuota?.isExhausted === true) return this.#dropUnlessStored(qos, origin);
    const pendingBytes = this.#pendingBytes();
    if (pendingBytes > this.#outputBytesMax) return this.#dropUnlessStored(qos, origin);
    if (message.hasHeaders && !this.#outcomes.admits(this, message, origin)) return false;
    const retain = message.retain && delivery.retainAsPublished;
    const omittedCount = this.#selectProperties(message);
    const isHistory =
      this.version === 5 &&
      ((retain && delivery.datesRetained === true) ||
        (origin?.logSource !== undefined && isReplayed(this, origin)));
    const perClient = isHistory
      ? this.#datedProperties(message, qos, delivery)
      : this.perClient.buildProperties(message);
    const length = publishRemainingLength(message, this.version, qos, delivery.identifiers, perClient);
    if (this.#dropsOversized(length, message, origin, 0)) return true;
    if (!this.#mayHold(pendingBytes + length - this.#output.savingFor(message)))
      return this.#dropUnlessStored(qos, origin);
    if (this.#metering?.quotas.metersAllReads === true) this.#chargeQuota(this.#metering, length);
    this.#counters.messagesDelivered++;
    this.#counters.propertiesOmitted += omittedCount;
    this.#counters.publishBytesSent += message.payloadEnd - message.payloadStart;
    const packetId = qos === 0 ? 0 : this.inFlight.allocate(qos === 1 ? AWAIT.PUBACK : AWAIT.PUBREC);
    this.#outcomes.record(this, 'sent', message, origin, packetId);
    if (qos === 0) this.forwarder?.onSentAtQos0();
    const { durable } = this;
    if (perClient.length > 0) {
      this.perClient.noteSent(message, perClient);
    } else if (qos === 0 && message.hasSharedPacket && !retain && delivery.identifiers.length === 0) {
      const packet = message.sharedPacket(this.version);
      if (durable?.isHolding) durable.hold(packet);
      else this.#output.writeShared(packet);
      return true;
    }
    if (qos > 0 && origin !== undefined && !isLent) durable?.recordSent(packetId, origin, retain);
    // A QoS 2 packet ID is stored before it is sent, so that it is not reused for another message after a crash.
    if (durable === undefined || (qos < 2 && !durable.isHolding)) {
      writeMessage(
        this.#output,
        message,
        length,
        this.version,
        qos,
        retain,
        packetId,
        delivery.identifiers,
        perClient,
      );
      return true;
    }
    const firstByte = publishFirstByte(qos, retain);
    const isLarge = message.payloadEnd - message.payloadStart > COPY_BYTES_MAX;
    durable.hold(
      encodePublish(
        firstByte,
        message,
        length,
        this.version,
        packetId,
        delivery.identifiers,
        perClient,
        isLarge,
      ),
      isLarge ? message.payload.subarray(message.payloadStart, message.payloadEnd) : undefined,
    );
    // A held packet may be discarded, so this reference never ends.
    if (isLarge) message.referencePayload();
    return true;
  }

  /** The number of QoS 1 or 2 messages that the client would accept now. */
  get freeWindow(): number {
    return Math.max(0, this.#inflightMax - this.inFlight.windowCount);
  }

  /** Whether the session has capacity, and nothing must examine or change its QoS 0 messages one by one. */
  get takesRuns(): boolean {
    return (
      (this.retained ?? this.forwarder ?? this.#mayForward) === undefined &&
      this.commands?.isSending !== true &&
      !this.perClient.addsProperties &&
      this.durable?.isHolding !== true &&
      this.#log.debugEnabled !== true &&
      (this.#metering?.quotas.metersAllReads !== true || this.#readQuota?.isUnlimited === true) &&
      this.hasCapacity
    );
  }

  /** If it returns false, single messages may still fit. */
  reserveForRun(bytes: number): boolean {
    const pendingBytes = this.#pendingBytes() + bytes;
    if (pendingBytes > this.#outputBytesMax) return false;
    return this.#allowance?.mayHoldOutput(pendingBytes + this.#inFlightBytes()) !== false;
  }

  /** Requires {@link takesRuns} and {@link reserveForRun}. */
  deliverRun({ bytes, count, payloadBytes, lastOrigins }: PacketRun): void {
    if (this.#metering?.quotas.metersAllReads === true) this.#chargeQuota(this.#metering, bytes.length);
    this.#counters.messagesDelivered += count;
    this.#counters.publishBytesSent += payloadBytes;
    this.delivered += count - lastOrigins.length;
    for (const origin of lastOrigins) this.#outcomes.record(this, 'sent', undefined, origin, 0);
    this.#output.writeRun(bytes);
  }

  qosOf(message: MessageView, delivery: Delivery<Session>): QoS {
    const qosMax = delivery.qos && (this.forwarder?.qosMax ?? delivery.qos);
    return Math.min(Math.max(message.qos, this.qosMin), qosMax) as QoS;
  }

  /** Sends a queue's record at QoS 1, and returns its packet ID. The session does not resend it after a reconnect. */
  deliverFromQueue(
    message: MessageView,
    { identifier }: SessionSubscription,
    deliveryCount: number,
  ): number | 'blocked' | 'refused' {
    const previousCount = this.inFlight.size;
    const identifiers = identifier > 0 ? [identifier] : [];
    const { qos } = message;
    message.qos = 1;
    this.perClient.deliveryCount = deliveryCount;
    const delivery = {
      subscriber: this,
      qos: 1,
      retainAsPublished: false,
      identifiers,
      noLocalOverride: undefined,
    } as const;
    const isHandled = !this.#closed && this.deliver(message, delivery);
    this.perClient.deliveryCount = 0;
    message.qos = qos;
    if (!isHandled) return 'blocked';
    return this.inFlight.size === previousCount ? 'refused' : this.inFlight.lastPacketId;
  }

  /** A message that is in the log can wait there. Returns whether it was dropped instead. */
  #dropUnlessStored(qos: QoS, origin: Origin | undefined): boolean {
    return qos === 0 && origin === undefined && this.drop('slow', undefined, undefined);
  }

  #mayHold(pendingBytes: number): boolean {
    if (this.#allowance?.mayHoldOutput(pendingBytes + this.#inFlightBytes()) !== false) return true;
    this.#isStarved = true;
    return false;
  }

  /** Unread output, and the log positions that a persistent session keeps for its in-flight messages. */
  heldOutputBytes(): number {
    return this.#pendingBytes() + this.#inFlightBytes();
  }

  #inFlightBytes(): number {
    return this.durable === undefined ? 0 : this.inFlight.size * IN_FLIGHT_BYTES;
  }

  #chargeQuota(hub: Pick<Hub, 'quotas' | 'clock'>, bytes: number): void {
    this.#readQuota ??= new ReadQuota(hub, this.principal, this.clientId);
    this.#readQuota.charge(bytes, () => this.onUnblocked());
  }

  /** An oversized message is dropped and treated as delivered [MQTT-3.1.2-25]. */
  #dropsOversized(
    remainingLength: number,
    message: MessageView,
    origin: Origin | undefined,
    packetId: number,
  ): boolean {
    if (remainingLength <= REMAINING_LENGTH_MAX && packetLength(remainingLength) <= this.packetBytesMax) {
      return false;
    }
    const details = { detail: `${this.packetBytesMax} bytes` };
    this.#outcomes.record(this, 'too-large', message, origin, packetId, details);
    return true;
  }

  /** Bytes buffered or held for a state write. A method, because a private getter would cost 10 ns more per call. */
  #pendingBytes(): number {
    return this.#output.pendingBytes + (this.durable?.heldBytes ?? 0);
  }

  /** Sends a packet, after any packets that are waiting for session state to reach the disk. */
  send(packet: Buffer): void {
    if (this.durable?.isHolding) this.durable.hold(packet);
    else this.#output.write(packet);
  }

  /** Sends a packet once the session's changes so far are on disk. */
  sendDurably(packet: Buffer): void {
    this.#counters.sent[packet[0]! >> 4]!++;
    if (this.durable === undefined) this.#output.write(packet);
    else this.durable.hold(packet);
  }

  /** Whether flow control allows resending another message from the previous connection. */
  get canResend(): boolean {
    return (
      !this.#isStarved &&
      this.#accessHold?.isActive !== true &&
      this.receipts?.isBlocked !== true &&
      this.inFlight.activeCount < this.#inflightMax &&
      this.#readQuota?.isExhausted !== true &&
      this.#pendingBytes() <= this.#outputBytesMax
    );
  }

  /** Returns false if the session must wait for {@link canResend} before it resends a record of this size. */
  reserveForResend(bytes: number): boolean {
    return this.#mayHold(this.#pendingBytes() + bytes);
  }

  /**
   * Resends a message with its original packet ID and the DUP flag [MQTT-3.3.1-1] [MQTT-4.4.0-1]. Call
   * {@link reserveForResend} first.
   */
  redeliver(message: MessageView, packetId: number, retain: boolean, delivery: Delivery<Session>): void {
    const awaited = this.inFlight.get(packetId);
    assert(awaited === AWAIT.PUBACK || awaited === AWAIT.PUBREC, 'only an unanswered PUBLISH is resent');
    const qos: QoS = awaited === AWAIT.PUBACK ? 1 : 2;
    const omittedCount = this.#selectProperties(message);
    const origin = this.#storedOrigin(packetId);
    const replayEnd = origin && this.replayEnds?.get(topicPartitionKey(origin.source));
    // A last value is stored like any retained message, so only its subscription identifies it.
    const isHistory =
      (replayEnd !== undefined && origin!.sourceOffset < replayEnd.offset) ||
      (retain && delivery.datesRetained === true);
    const perClient = isHistory
      ? this.#datedProperties(message, qos, delivery)
      : this.perClient.buildProperties(message);
    const length = publishRemainingLength(message, this.version, qos, delivery.identifiers, perClient);
    if (this.#dropsOversized(length, message, origin, packetId)) {
      this.#freePacketId(packetId);
      return;
    }
    this.#outcomes.record(this, 'sent', message, origin, packetId);
    this.retained?.noteResent(message.topicName);
    // The next message waits if this one has reached a limit on receipts.
    this.receipts?.admits();
    if (this.#metering?.quotas.metersAllReads === true) this.#chargeQuota(this.#metering, length);
    this.#counters.messagesDelivered++;
    this.#counters.propertiesOmitted += omittedCount;
    this.#counters.publishBytesSent += message.payloadEnd - message.payloadStart;
    if (perClient.length > 0) this.perClient.noteSent(message, perClient);
    const firstByte = publishFirstByte(qos, retain) | DUP;
    this.send(
      encodePublish(firstByte, message, length, this.version, packetId, delivery.identifiers, perClient),
    );
  }

  /** Adds the record's time, unless the packet would then be too large for the client. A bridge has its own rules. */
  #datedProperties(message: MessageView, qos: QoS, { identifiers }: Delivery<Session>): PerClientProperties {
    const dated = this.perClient.buildProperties(message, this.forwarder === undefined);
    const length = publishRemainingLength(message, this.version, qos, identifiers, dated);
    return length <= REMAINING_LENGTH_MAX && packetLength(length) <= this.packetBytesMax
      ? dated
      : this.perClient.buildProperties(message);
  }

  /** Returns the number of properties that this client does not get. */
  #selectProperties(message: MessageView): number {
    return this.version === 5
      ? message.selectProperties(this.#mappings?.settings.portableMessages === true)
      : 0;
  }

  /** Resends an unacknowledged PUBREL after a reconnect [MQTT-4.4.0-1]. */
  resendPubrel(packetId: number): void {
    this.acknowledge(ACKNOWLEDGEMENT.PUBREL, packetId, REASON.SUCCESS);
  }

  /** Frees the packet ID of a message that cannot be resent. With a reason, the message counts as dropped. */
  abandon(packetId: number, reason?: DropReason, message?: MessageView): void {
    const origin = this.#storedOrigin(packetId);
    const earlyCode = this.#earlyAnswers?.get(packetId);
    if (earlyCode !== undefined) this.#recordCode(packetId, earlyCode, message, origin);
    else if (reason !== undefined) this.#outcomes.record(this, reason, message, origin, packetId);
    this.receipts?.admits();
    if (this.forwarder === undefined || this.inFlight.get(packetId) !== AWAIT.PUBREC) {
      this.#freePacketId(packetId);
      return;
    }
    // The remote broker may hold the packet ID, and would discard the next message that has it.
    this.#awaitPubcomp(packetId);
    this.#acknowledgeDurably(ACKNOWLEDGEMENT.PUBREL, packetId, REASON.SUCCESS);
  }

  /** If set, a readable record that may ask for a receipt must not be passed to {@link dropRange}. */
  get writesReceipts(): boolean {
    return this.#outcomes.writesReceipts(this);
  }

  /** Gives up a message. Returns false if the session is blocked and the message must be retried, like {@link deliver}. */
  drop(
    reason: DropReason,
    message: MessageView | undefined,
    origin: Origin | undefined,
    details?: Details,
  ): boolean {
    if (this.#closed) return true;
    if (message?.hasHeaders && reason !== 'not-authorized' && !this.#outcomes.admits(this, message, origin))
      return false;
    this.#outcomes.record(this, reason, message, origin, 0, details);
    return true;
  }

  /** Reports deleted records of which it is unknown whether they held messages for the client. */
  noteUnknownLoss(): void {
    this.hasUnknownLoss = this.perClient.hasUnknownSkips = true;
    this.forwarder?.onUnknownLoss();
    // Retention is expected to overtake a device before its first connection.
    if (!this.commands?.isFirstConnection) this.#counters.unknownLosses++;
  }

  /** Gives up messages whose records were not read. */
  dropRange(reason: DropReason, first: Origin, count: number): void {
    if (count > 0) this.#outcomes.record(this, reason, undefined, first, 0, { count });
  }

  #storedOrigin(packetId: number): Origin | undefined {
    const sent = this.durable?.sentPositions.get(packetId);
    return sent && { source: sent, sourceOffset: sent.offset, isReplay: sent.wantsReceipt !== true };
  }

  /**
   * Records the client's answer to a PUBLISH. Returns false if the answer must be ignored: a receipt's ID is known only
   * when the record has been read for resending, and the client then answers again.
   */
  #recordAnswer(packetId: number, reasonCode: number): boolean {
    const origin = this.inFlight.awaitsResend(packetId) ? this.#storedOrigin(packetId) : undefined;
    if (origin?.isReplay === false && this.writesReceipts) {
      this.#earlyAnswers ??= new Map();
      this.#earlyAnswers.set(packetId, reasonCode);
      return false;
    }
    this.#recordCode(packetId, reasonCode, undefined, origin);
    return true;
  }

  #recordCode(packetId: number, reasonCode: number, message: MessageView | undefined, origin?: Origin): void {
    const outcome: Outcome = isFailure(reasonCode) ? 'refused' : 'acknowledged';
    const details = outcome === 'refused' ? { detail: describeReason(reasonCode) } : undefined;
    this.#outcomes.record(this, outcome, message, origin, packetId, details);
  }

  /** Completes a QoS 1 delivery. An unknown packet ID is ignored. A refused message is not sent again [MQTT-4.4.0-2]. */
  puback(packetId: number, reasonCode = 0): void {
    const expectedAck = this.inFlight.get(packetId);
    if (expectedAck === undefined) return;
    if (expectedAck !== AWAIT.PUBACK) throw protocolError(`Unexpected PUBACK for QoS 2 packet ${packetId}`);
    const isRetriedJob = isFailure(reasonCode) && this.queues?.packetIds.has(packetId) === true;
    if (!isRetriedJob && !this.#recordAnswer(packetId, reasonCode)) return;
    this.#freePacketId(packetId);
    this.queues?.onPuback(packetId, reasonCode);
  }

  /** Responds with PUBREL, unless an error reason code ends the delivery (section 4.3.3). */
  pubrec(packetId: number, reasonCode: number): void {
    const expectedAck = this.inFlight.get(packetId);
    if (expectedAck === AWAIT.PUBACK) throw protocolError(`Unexpected PUBREC for QoS 1 packet ${packetId}`);
    if ((expectedAck === AWAIT.PUBREC && !this.recordPubrec(packetId, reasonCode)) || isFailure(reasonCode))
      return;
    // Store first: after PUBREL, the client would treat a resent message as a new one.
    this.#acknowledgeDurably(
      ACKNOWLEDGEMENT.PUBREL,
      packetId,
      expectedAck === undefined ? REASON.PACKET_IDENTIFIER_NOT_FOUND : REASON.SUCCESS,
    );
  }

  /** Applies the PUBREC that a message awaits, without responding. Returns false if it was ignored. */
  recordPubrec(packetId: number, reasonCode: number): boolean {
    if (!this.#recordAnswer(packetId, reasonCode)) return false;
    if (isFailure(reasonCode)) this.#freePacketId(packetId);
    else this.#awaitPubcomp(packetId);
    return true;
  }

  #awaitPubcomp(packetId: number): void {
    this.inFlight.set(packetId, AWAIT.PUBCOMP);
    this.durable?.pubrecReceived();
  }

  /** Completes a QoS 2 delivery. */
  pubcomp(packetId: number): void {
    const expectedAck = this.inFlight.get(packetId);
    if (expectedAck === undefined) return;
    if (expectedAck !== AWAIT.PUBCOMP) throw protocolError(`PUBCOMP before PUBREC for packet ${packetId}`);
    this.#freePacketId(packetId);
  }

  /** Completes an inbound QoS 2 publish. */
  pubrel(packetId: number): void {
    const wasAwaitingPubrel = this.recordPubrel(packetId);
    // Store first: after PUBCOMP, the client may reuse the packet ID.
    this.#acknowledgeDurably(
      ACKNOWLEDGEMENT.PUBCOMP,
      packetId,
      wasAwaitingPubrel ? REASON.SUCCESS : REASON.PACKET_IDENTIFIER_NOT_FOUND,
    );
  }

  /** Applies a PUBREL without responding. Returns whether a publish awaited it. */
  recordPubrel(packetId: number): boolean {
    this.durable?.recordPubrel(packetId);
    return this.received.delete(packetId);
  }

  /** Sends a negative acknowledgement, with a reason string if the client wants one and it fits. */
  rejectPublish(qos: QoS, packetId: number, reasonCode: number, message: string): void {
    const packet = this.wantsReasons
      ? encodePublishRejection(qos === 1 ? 'puback' : 'pubrec', packetId, reasonCode, message)
      : undefined;
    if (packet !== undefined && packet.length <= this.packetBytesMax) {
      this.#counters.sent[packet[0]! >> 4]!++;
      this.send(packet);
    } else
      this.acknowledge(qos === 1 ? ACKNOWLEDGEMENT.PUBACK : ACKNOWLEDGEMENT.PUBREC, packetId, reasonCode);
  }

  /** @param firstByte one of {@link ACKNOWLEDGEMENT}. */
  acknowledge(firstByte: number, packetId: number, reasonCode: number): void {
    this.#counters.sent[firstByte >> 4]!++;
    const length = acknowledgementLength(reasonCode, this.version);
    const at = this.#output.reserve(length);
    writeAcknowledgement(this.#output.bytes, at, firstByte, packetId, reasonCode, this.version);
    this.#output.commit(length);
  }

  #acknowledgeDurably(firstByte: number, packetId: number, reasonCode: number): void {
    const { durable, version } = this;
    if (durable === undefined) {
      this.acknowledge(firstByte, packetId, reasonCode);
      return;
    }
    this.#counters.sent[firstByte >> 4]!++;
    const packet = Buffer.allocUnsafe(acknowledgementLength(reasonCode, version));
    writeAcknowledgement(packet, 0, firstByte, packetId, reasonCode, version);
    durable.hold(packet);
  }

  /** Sends a previously held packet. */
  release(packet: Buffer): void {
    if (packet.length > COPY_BYTES_MAX) this.#output.writeReference(packet);
    else this.#output.write(packet);
  }

  /** Called when the socket has drained or held packets have been released. */
  onDrain(): void {
    this.lastWarning = undefined;
    this.#isStarved = false;
    this.#onCapacity();
  }

  /** Called when a wait for a quota, an access rule or receipts has ended. */
  onUnblocked(): void {
    this.#onCapacity();
    this.#resumeDelivery();
  }

  #freePacketId(packetId: number): void {
    this.inFlight.delete(packetId);
    this.#earlyAnswers?.delete(packetId);
    this.durable?.recordCompleted(packetId);
    this.shared?.onDeliveryCompleted(packetId);
    this.#onCapacity();
  }

  #onCapacity(): void {
    if (this.#capacityWaiters !== undefined && (this.hasCapacity || this.canResend))
      this.#wakeCapacityWaiters();
    this.#capacityFreed = true;
    // With half of the window free, a log read is worthwhile without waiting for more acknowledgements.
    if (this.inFlight.windowCount <= this.#inflightMax >> 1) this.#resumeDelivery();
  }

  /**
   * Called after each input chunk. Resumes delivery shortly, even for one free slot: with Nagle's algorithm (RFC 896),
   * the client's other acknowledgements would wait 40 ms for our delayed TCP ACK. Resuming at once would cost one log
   * read per message for clients that acknowledge one at a time.
   */
  afterInput(clock: Clock): void {
    if (!this.#capacityFreed || this.#closed) return;
    this.#resumeTimer ??= clock.setTimer(RESUME_DELAY_MS, () => {
      this.#resumeTimer = undefined;
      this.#resumeDelivery();
    });
  }

  #resumeDelivery(): void {
    if (!this.#capacityFreed || !this.hasCapacity) return;
    this.#capacityFreed = false;
    this.lag?.resume();
    this.shared?.onCapacity();
    this.queues?.onCapacity();
  }

  #wakeCapacityWaiters(): void {
    for (const resolve of this.#capacityWaiters ?? []) resolve();
    this.#capacityWaiters = undefined;
  }
}
