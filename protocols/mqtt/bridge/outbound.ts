// Forwards the local session's messages over one remote connection. A message is acknowledged locally only after the
// remote broker has acknowledged it, so the session resends it after any failure.

import { backOffMs } from '../../../storage/base/retry-timer.ts';
import type { BridgeOptions, Hub, Timer } from '../../port/index.ts';
import { describeReason, isFailure, REASON } from '../reason-codes.ts';
import { PACKET_TYPE } from '../wire/packets/framing.ts';
import type { QoS } from '../wire/packets/publish.ts';
import { keptTime } from '../wire/records/arrival-time.ts';
import type { Crossing } from './crossing.ts';
import type { Exchanges } from './exchanges.ts';
import type { LocalLink } from './local-session.ts';
import { decodeMessage, encodeHeader, type Message } from './message.ts';
import type { Pacer } from './pacer.ts';
import { isPortableTopic, toPortableProperties } from './portable-strings.ts';
import { takeRecordTime, withKeptTime } from './record-time.ts';
import { Releases } from './releases.ts';
import { ALIAS_BYTES, RemoteAliases } from './remote-aliases.ts';
import { PUBLISHES_IN_FLIGHT_MAX, type RemoteConnection } from './remote-connection.ts';
import { RemoteError } from './remote-errors.ts';
import { type Capabilities, isHub, QOS_NOT_SUPPORTED, type RemoteQos } from './remote-qos.ts';
import type { Entry, FailureKind, SendQueue } from './send-queue.ts';

const MESSAGE_RATE_TOO_HIGH = 0x96;
/** In PUBACK or DISCONNECT, these codes describe the message and not the broker's state. */
const INVALID_MESSAGE_CODES: readonly unknown[] = [REASON.PACKET_TOO_LARGE, REASON.RETAIN_NOT_SUPPORTED];
/** A missing access rule, a missing topic or a wrong schema causes these codes for every message. */
const DENIAL_CODES: readonly unknown[] = [
  REASON.NOT_AUTHORIZED,
  REASON.TOPIC_NAME_INVALID,
  REASON.PAYLOAD_FORMAT_INVALID,
];
const THROTTLING_CODES: readonly unknown[] = [REASON.QUOTA_EXCEEDED, MESSAGE_RATE_TOO_HIGH];
const USE_ANOTHER_SERVER = 0x9c;
const SERVER_MOVED = 0x9d;
const MAXIMUM_CONNECT_TIME = 0xa0;
/** These codes describe the broker or the connection. A cluster can send them for one topic and accept the others. */
const OUTAGE_CODES: readonly unknown[] = [
  REASON.SERVER_UNAVAILABLE,
  REASON.SERVER_BUSY,
  REASON.SERVER_SHUTTING_DOWN,
  REASON.KEEP_ALIVE_TIMEOUT,
  REASON.SESSION_TAKEN_OVER,
  MESSAGE_RATE_TOO_HIGH,
  USE_ANOTHER_SERVER,
  SERVER_MOVED,
  REASON.CONNECTION_RATE_EXCEEDED,
  MAXIMUM_CONNECT_TIME,
  'stalled',
];
/** A payload up to this size takes about one TCP segment, so a link that carries a probe can carry it too. */
const SEGMENT_BYTES = 1400;
/** A broker that refuses a message by disconnecting does so within a round trip and this time. */
const REFUSAL_DELAY_MS = 1000;
/** The pause before a refused message is resent doubles from this value up to `reconnect_delay_max`. */
const PAUSE_MIN_MS = 250;
const QOS_2_FAILURES_BEFORE_PROBE = 8;
/** After connecting, the local session gets this long to deliver the candidates for a probe. */
const PROBE_DELAY_MS = 100;
/** How long a reduced rate is kept. Exceeding a silent limit costs a timeout or a connection, so it is retried rarely. */
const HOLD_MS = { afterPuback: 1000, afterDisconnect: 60_000 } as const;
/** An alias can also lengthen the Property Length and the Remaining Length. */
const ALIAS_GROWTH_BYTES = ALIAS_BYTES + 2;

interface OutboundOptions {
  readonly hub: Hub;
  readonly bridge: BridgeOptions;
  readonly crossing: Crossing;
  readonly queue: SendQueue;
  readonly pacer: Pacer;
  readonly local: LocalLink;
  readonly exchanges: Exchanges;
  readonly remote: RemoteConnection;
  readonly capabilities: Capabilities;
  readonly qos: RemoteQos;
  /** Not called after a stop, because the local session counts the remaining messages as dropped. */
  onQos0Read(): void;
  /** Called whenever a message has left the queue. */
  onFinished(entry: Entry): void;
}

function failureKind(reasonCode: RemoteError['code']): FailureKind {
  if (OUTAGE_CODES.includes(reasonCode)) return 'outage';
  return reasonCode === REASON.QUOTA_EXCEEDED ? 'quota' : 'unknown';
}

export class Outbound {
  readonly #options: OutboundOptions;
  readonly #connectedAtMs: number;
  readonly #aliases: RemoteAliases;
  readonly #packetBytesMax: number;
  readonly #releases: Releases;
  #lastSent: Entry | undefined;
  #lastSentAtMs = 0;
  #hasAccepted = false;
  #isStopped = false;
  /** When the oldest message may be resent after a refusal. */
  #pausedUntilMs = 0;
  #sendTimer: Timer | undefined;
  /** When a held message may be tried again. */
  #heldUntilMs = 0;
  /** Resumes the reader, or after `stop` the wait for acknowledgements. */
  #onProgress: (() => void) | undefined;

  constructor(options: OutboundOptions) {
    this.#options = options;
    this.#connectedAtMs = options.hub.clock.monotonic();
    const { topicAliasMaximum = 0, maximumPacketSize = Number.POSITIVE_INFINITY } = options.capabilities;
    this.#aliases = new RemoteAliases(topicAliasMaximum);
    this.#packetBytesMax = Math.min(options.bridge.packetBytesMax, maximumPacketSize);
    this.#releases = new Releases({
      local: options.local.client,
      exchanges: options.exchanges,
      remote: options.remote,
      qos: options.qos,
      onCompleted: () => this.#advance(),
    });
    this.#read().catch(options.remote.fail);
  }

  /** Whether the remote broker has accepted a message on this connection. */
  get hasAccepted(): boolean {
    return this.#hasAccepted;
  }

  /** Stops forwarding. Resolves when the messages in flight are acknowledged, which a broken connection never does. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#onProgress?.();
    while (this.#options.queue.oldestInFlight !== undefined || this.#releases.count > 0)
      await this.#progress();
  }

  /** Records why the connection ended against the messages in flight. Call it after closing the connection. */
  close(cause: unknown): void {
    const { queue, crossing, capabilities, qos } = this.#options;
    this.#isStopped = true;
    this.#sendTimer?.cancel();
    if (cause instanceof RemoteError) {
      const { message: reason, code: reasonCode } = cause;
      const isIgnored = reasonCode === 'ignored';
      const isThrottled = THROTTLING_CODES.includes(reasonCode) || (isIgnored && this.#hasAccepted);
      const isSilent = isIgnored || reasonCode === undefined;
      const isOutage = isSilent && isHub(capabilities);
      const unacknowledged = queue.unacknowledged();
      const hasQos2Failed =
        this.#releases.count > 0 ||
        unacknowledged.some(
          (entry) => entry.message.qos === 2 && (queue.isAlone(entry) || reasonCode === QOS_NOT_SUPPORTED),
        );
      if (hasQos2Failed && !isThrottled && failureKind(reasonCode) !== 'outage')
        qos.onFailed(reason, reasonCode);
      if (isThrottled && !queue.oldest?.failures) this.#slowDown(reason, HOLD_MS.afterDisconnect);
      for (const entry of unacknowledged) {
        if (queue.isAlone(entry) && INVALID_MESSAGE_CODES.includes(reasonCode)) this.#skip(entry, reason);
        else if (queue.isBystander(entry) && !isIgnored) crossing.noteFailure(entry.source, reason);
        else if (this.#isCut(entry, reasonCode))
          this.#fail(entry, `${reason}, during an upload of ${entry.payloadBytes} bytes`, 'cut');
        else
          this.#fail(
            entry,
            reason,
            isOutage || this.#mustNotProbe(entry, reasonCode) ? 'outage' : failureKind(reasonCode),
          );
      }
    }
    crossing.drop('offline', queue.suspend());
    this.#onProgress?.();
  }

  /** A QoS 2 message must not be skipped for its QoS. A probe would also overtake it for good, so that comes late. */
  #mustNotProbe({ message, failures }: Entry, reasonCode: RemoteError['code']): boolean {
    const mayBeUnsupported = !this.#options.qos.isProven || reasonCode === QOS_NOT_SUPPORTED;
    return message.qos === 2 && (mayBeUnsupported || failures < QOS_2_FAILURES_BEFORE_PROBE);
  }

  /** Whether the link, and not a refusal, may have ended the upload of a message that was sent alone. */
  #isCut(entry: Entry, reasonCode: RemoteError['code']): boolean {
    const { hub, bridge, queue, remote } = this.#options;
    if (!queue.isAlone(entry) || entry.payloadBytes <= SEGMENT_BYTES) return false;
    if (reasonCode !== undefined) return reasonCode === 'stalled' || reasonCode === REASON.KEEP_ALIVE_TIMEOUT;
    const elapsedMs = hub.clock.monotonic() - this.#lastSentAtMs;
    return bridge.storeAndForward || elapsedMs > remote.roundTripMs + REFUSAL_DELAY_MS;
  }

  #progress(): Promise<void> {
    return new Promise((resolve) => {
      this.#onProgress = resolve;
    });
  }

  async #read(): Promise<void> {
    const { local, queue, crossing, onQos0Read } = this.#options;
    for await (const packet of local.packets) {
      if (packet.type === PACKET_TYPE.PUBREL && !this.#isStopped)
        this.#releases.send(packet.body.readUInt16BE(0));
      if (packet.type !== PACKET_TYPE.PUBLISH) continue;
      const source = takeRecordTime(decodeMessage(packet, 5));
      const isWaitingForProbe = () => queue.oldest?.step === 'probe';
      while (!this.#isStopped && (queue.isFull || (queue.isFullOfQos0 && !isWaitingForProbe())))
        await this.#progress();
      if (this.#isStopped) continue;
      if (source.qos === 0) onQos0Read();
      // QoS 0 has no window, and must not keep a probe out of the queue.
      if (source.qos === 0 && queue.isFullOfQos0) {
        crossing.drop('congested');
        continue;
      }
      const message = this.#translate(source);
      if (message === undefined) this.#acknowledge(source, source.isDuplicate === true);
      else queue.add(source, message, source.isDuplicate === true);
      this.#advance();
    }
  }

  /** Returns undefined if the message is dropped. */
  #translate(source: Message): Message | undefined {
    const { bridge, crossing, capabilities, qos } = this.#options;
    const translated = crossing.translate(source);
    if (translated === undefined) return undefined;
    if (!isPortableTopic(translated.topic))
      return crossing.refuse(source, 'The topic contains a Unicode noncharacter');
    const message: Message = {
      ...translated,
      qos: Math.min(source.qos, qos.max) as QoS,
      isDuplicate: false,
      retain: source.retain && bridge.outgoingRetain && capabilities.retainAvailable !== false,
      properties: toPortableProperties(translated.properties),
    };
    if (this.#spareBytes(message) >= 0) return message;
    return crossing.refuse(source, `The packet exceeds the maximum size of ${this.#packetBytesMax} bytes`);
  }

  #spareBytes(message: Message): number {
    const header = encodeHeader(message, this.#options.bridge.protocolVersion);
    return this.#packetBytesMax - header.length - message.payload.length;
  }

  #acknowledge({ qos, packetId }: Message, mayHaveBeenSent: boolean): void {
    const { local, qos: remoteQos } = this.#options;
    if (qos === 2) this.#releases.finish(packetId, mayHaveBeenSent && remoteQos.max === 2);
    else if (qos === 1) local.client.send({ cmd: 'puback', messageId: packetId, reasonCode: REASON.SUCCESS });
  }

  /** Acknowledges the finished messages locally, and sends those that are due. */
  #advance(): void {
    const { queue, crossing, onFinished } = this.#options;
    for (let entry = queue.takeFinished(); entry !== undefined; entry = queue.takeFinished()) {
      if (entry.isAccepted) crossing.forwarded++;
      this.#acknowledge(entry.source, true);
      this.#pausedUntilMs = 0;
      onFinished(entry);
    }
    this.#onProgress?.();
    if (this.#isStopped) return;
    this.#sendDue();
  }

  #sendDue(): void {
    const { hub, bridge, capabilities, queue, pacer } = this.#options;
    const remoteWindow = Math.min(
      capabilities.receiveMaximum || PUBLISHES_IN_FLIGHT_MAX,
      PUBLISHES_IN_FLIGHT_MAX,
    );
    const window = Math.min(bridge.inflightMax, remoteWindow - this.#releases.count);
    this.#sendTimer?.cancel();
    while (!this.#awaitsExchange()) {
      const entry = queue.next(window);
      if (entry === undefined) return;
      const nowMs = hub.clock.monotonic();
      const waitMs = this.#dueAtMs(entry) - nowMs;
      if (waitMs > 0) {
        this.#sendTimer = hub.clock.setTimer(Math.ceil(waitMs), () => this.#advance());
        return;
      }
      this.#lastSent = entry;
      this.#lastSentAtMs = nowMs;
      pacer.onSent(nowMs);
      const isDuplicate =
        entry.message.qos === 2 && (entry.source.isDuplicate === true || entry.wasInterrupted);
      queue.onSent(entry);
      this.#publish(entry, this.#dated(isDuplicate ? { ...entry.message, isDuplicate } : entry.message));
    }
  }

  /**
   * MQTT 3.1.1 has no Receive Maximum. Mosquitto acknowledges and discards every message while `max_inflight_messages`
   * QoS 2 exchanges are open, and that limit may be 1.
   */
  #awaitsExchange(): boolean {
    const { bridge, queue } = this.#options;
    if (bridge.protocolVersion === 5) return false;
    return (
      this.#releases.count > 0 || (this.#lastSent?.message.qos === 2 && queue.isInFlight(this.#lastSent))
    );
  }

  /** A message can also wait in the send queue, so its age counts when it is sent. */
  #dated(message: Message): Message {
    const { hub, bridge } = this.#options;
    const { timeMs, waitedMs } = message.recordTime ?? {};
    if (timeMs === undefined) return message;
    const kept = bridge.storeAndForward ? { timeMs } : keptTime(hub.clock, timeMs, waitedMs === undefined);
    if (kept === undefined) return message;
    const dated = withKeptTime(message, kept);
    return this.#spareBytes(dated) >= 0 ? dated : message;
  }

  #publish(entry: Entry, message: Message): void {
    const packet = this.#spareBytes(message) < ALIAS_GROWTH_BYTES ? message : this.#aliases.apply(message);
    this.#options.remote.publish(packet, (reasonCode) => {
      if (packet !== message && !isFailure(reasonCode)) this.#aliases.confirm(message.topic);
      this.#onResult(entry, reasonCode);
    });
  }

  #dueAtMs(entry: Entry): number {
    const { queue, pacer } = this.#options;
    if (entry.denial !== undefined)
      return Math.max(pacer.dueAtMs(), entry.denial === 'held' ? this.#heldUntilMs : 0);
    const oldest = queue.oldest!;
    if (oldest.step !== 'probe') return Math.max(pacer.dueAtMs(), this.#pausedUntilMs);
    // A probe follows the refusal at once. If a quota caused that refusal, the probe is then refused too.
    if (entry !== oldest) return Math.max(pacer.dueAtMs(true), this.#connectedAtMs + PROBE_DELAY_MS);
    // Until there is a message to probe with, retrying rarely keeps the connection up for the inbound direction.
    return Math.max(
      pacer.dueAtMs(),
      this.#pausedUntilMs,
      this.#connectedAtMs + this.#pauseMs(oldest.failures),
    );
  }

  #pauseMs(failures: number): number {
    const maxMs = Math.max(PAUSE_MIN_MS, this.#options.bridge.reconnectDelayMaxMs);
    return backOffMs({ minMs: PAUSE_MIN_MS, maxMs }, failures);
  }

  #onResult(entry: Entry, reasonCode: number): void {
    const { hub, queue, pacer, qos, remote } = this.#options;
    if (!queue.isInFlight(entry)) return;
    if (entry.message.qos === 2 && reasonCode === QOS_NOT_SUPPORTED) {
      remote.fail(new RemoteError(describeReason(reasonCode), reasonCode));
      return;
    }
    qos.isProven ||= entry.message.qos === 2;
    const nowMs = hub.clock.monotonic();
    if (!isFailure(reasonCode)) {
      this.#hasAccepted = true;
      pacer.onAccepted(nowMs);
      queue.onAccepted(entry);
    } else if (DENIAL_CODES.includes(reasonCode)) this.#deny(entry, describeReason(reasonCode), nowMs);
    else if (INVALID_MESSAGE_CODES.includes(reasonCode)) this.#skip(entry, describeReason(reasonCode));
    else {
      const reason = describeReason(reasonCode);
      // Once per episode, not for every message that was in flight.
      if (THROTTLING_CODES.includes(reasonCode) && !queue.oldest?.isSuspect)
        this.#slowDown(reason, HOLD_MS.afterPuback);
      this.#fail(entry, reason, failureKind(reasonCode));
    }
    const { oldest } = queue;
    // An accepted message proves that the broker is available, so the next suspect need not wait.
    const mustPause = oldest?.isSuspect && (isFailure(reasonCode) || oldest.failures > 0);
    if (mustPause) this.#pausedUntilMs = nowMs + this.#pauseMs(oldest.failures);
    this.#advance();
  }

  #deny(entry: Entry, reason: string, nowMs: number): void {
    const { queue, crossing } = this.#options;
    const isPauseDue = entry.denial === 'held' || !queue.hasDenied;
    if (queue.onDenied(entry)) crossing.refuse(entry.source, reason);
    else crossing.noteFailure(entry.source, reason);
    if (isPauseDue) this.#heldUntilMs = nowMs + this.#pauseMs(queue.heldRetries);
  }

  #fail(entry: Entry, reason: string, kind: FailureKind): void {
    const { queue, crossing, qos } = this.#options;
    crossing.noteFailure(entry.source, reason);
    if (!queue.onFailed(entry, kind)) return;
    crossing.refuse(entry.source, `It failed repeatedly while the broker accepted other messages: ${reason}`);
    if (entry.source.qos > entry.message.qos) qos.onRefusedAtQos1();
  }

  #skip(entry: Entry, reason: string): void {
    this.#options.queue.skip(entry);
    if (entry.isSkipped) this.#options.crossing.refuse(entry.source, reason);
  }

  #slowDown(reason: string, holdMs: number): void {
    const { hub, bridge, pacer } = this.#options;
    pacer.slowDown(hub.clock.monotonic(), holdMs);
    hub.log.warn('mqtt-bridge-throttled', { bridge: bridge.name, rate: pacer.throttledRate, reason });
  }
}
