// One MQTT connection to a remote broker. It never reconnects or resends. MQTT.js is not used because it fails on the
// PUBACK reason codes that Mosquitto adds, reorders user properties and buffers packets of any size.

import type { Duplex } from 'node:stream';
import mqttPacket, {
  type IConnackPacket,
  type IConnectPacket,
  type ISubackPacket,
  type ISubscription,
  type Packet,
} from 'mqtt-packet';
import { assertNotFreed, CHECKS_BUFFERS } from '../../../storage/base/free-buffer.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import { BRIDGE_PROPERTY } from '../../mapping/bridge-names.ts';
import type { BridgeOptions, Clock } from '../../port/index.ts';
import type { Context } from '../client.ts';
import { describeReason, REASON } from '../reason-codes.ts';
import { NEVER_EXPIRES } from '../sessions/state-records/session-records.ts';
import { ACKNOWLEDGEMENT } from '../wire/packets/acknowledgement.ts';
import { PACKET_TYPE } from '../wire/packets/framing.ts';
import { LinkWatch } from './link-watch.ts';
import { decodeMessage, encodeHeader, type Message } from './message.ts';
import { decodePacket, PacketSplitter, type RawPacket } from './raw-packets.ts';
import { describeError, RemoteError } from './remote-errors.ts';
import { openRemoteSocket } from './remote-socket.ts';

const CONNECT_TIMEOUT_MS = 30_000;
/** Packets up to this size are read even above `mqtt.max_packet_size`, so that the topic's own limit decides. */
const PACKET_BYTES_READ = 16 * 1024 * 1024;
const PACKET_ID_MAX = 65_535;
/** Leaves a packet identifier for SUBSCRIBE. */
export const PUBLISHES_IN_FLIGHT_MAX = PACKET_ID_MAX - 1;

const RESPONSE_TYPES: readonly number[] = [
  PACKET_TYPE.CONNACK,
  PACKET_TYPE.PUBACK,
  PACKET_TYPE.PUBREC,
  PACKET_TYPE.PUBCOMP,
  PACKET_TYPE.SUBACK,
];

/** The CONNACK codes that a will can cause. 5 is "not authorized" in 3.1.1. */
const WILL_REFUSALS: readonly number[] = [5, 0x87, 0x90, 0x9a, 0x9b];

const responseKey = (type: number, packetId: number): number => (type << 16) | packetId;

export class RemoteConnection {
  /** Rejects with the reason when the connection ends. */
  readonly ended: Promise<never>;
  /** No further packet is read until the result resolves. A message with `oversizeBytes` has no content. */
  onMessage: (message: Message, oversizeBytes: number | undefined) => Promise<void> | void = () => undefined;
  /** Called for the PUBREL of an inbound message. */
  onRelease: (packetId: number) => void = () => undefined;
  /** The time from CONNECT to CONNACK. */
  roundTripMs = 0;
  readonly #bridge: BridgeOptions;
  readonly #clock: Clock;
  readonly #stream: Duplex;
  readonly #watch: LinkWatch;
  readonly #opened: Promise<unknown>;
  /** Handlers of the outstanding responses by {@link responseKey}. CONNACK has identifier 0. */
  readonly #awaited = new Map<number, (response: RawPacket) => void>();
  #rejectEnded: (error: unknown) => void = () => undefined;
  #lastPublishId = 0;
  #hasWill = false;

  /**
   * @param uploadCuts how often the upload of the first message has been cut
   * @throws TlsFileError
   */
  constructor({ hub, options }: Context, bridge: BridgeOptions, uploadCuts = 0) {
    this.#bridge = bridge;
    this.#clock = hub.clock;
    this.ended = new Promise((_resolve, reject) => {
      this.#rejectEnded = reject;
    });
    this.ended.catch(() => undefined);
    this.#watch = new LinkWatch({
      clock: hub.clock,
      ackTimeoutMs: bridge.ackTimeoutMs,
      uploadCuts,
      sendPing: () => this.send({ cmd: 'pingreq' }),
      fail: this.fail,
    });
    ({ stream: this.#stream, opened: this.#opened } = openRemoteSocket(bridge, () =>
      this.#watch.onReceived(),
    ));
    this.#opened.catch(() => undefined);
    this.#read(new PacketSplitter(() => Math.max(options.packetBytesMax, PACKET_BYTES_READ))).then(
      () => this.fail(new RemoteError('The connection was closed')),
      (error: unknown) =>
        this.fail(error instanceof RemoteError ? error : new RemoteError(describeError(error))),
    );
  }

  /** Rejects `ended`. The stream stays open for final acknowledgements until {@link close}. */
  readonly fail = (error: unknown): void => this.#rejectEnded(error);

  close(): void {
    this.fail(new Error('The connection was closed'));
    this.#watch.close();
    this.#stream.destroy();
  }

  /** Ends the connection so that the broker publishes any will, and resolves when that has been written. */
  async disconnect(): Promise<void> {
    // In 3.1.1, every DISCONNECT discards the will [MQTT-3.14.4-3].
    if (!this.#hasWill) this.send({ cmd: 'disconnect' });
    else if (this.#bridge.protocolVersion === 5)
      this.#write(Buffer.of(PACKET_TYPE.DISCONNECT << 4, 1, REASON.DISCONNECT_WITH_WILL));
    await new Promise((resolve) => this.#stream.end(resolve));
  }

  async connect(clientId: string, clean: boolean, will?: IConnectPacket['will']): Promise<IConnackPacket> {
    this.#hasWill = will !== undefined;
    const { protocolVersion, user, password, keepaliveSeconds, inflightMax, bridgeFlag } = this.#bridge;
    // With a Maximum Packet Size, the broker would discard larger messages without notice [MQTT-3.1.2-25].
    const properties = {
      sessionExpiryInterval: clean ? 0 : NEVER_EXPIRES,
      receiveMaximum: inflightMax,
      // This is the default, but stating it makes a Polylog hub send `REFUSALS_PROPERTY`.
      requestProblemInformation: true,
      userProperties: { [BRIDGE_PROPERTY]: '1' },
    };
    const packet: Packet = {
      cmd: 'connect',
      protocolVersion,
      clientId,
      clean,
      keepalive: keepaliveSeconds,
      ...(will !== undefined && { will }),
      ...(user !== undefined && { username: user }),
      ...(password !== undefined && { password: Buffer.from(password) }),
      ...(protocolVersion === 5 ? { properties } : { bridgeMode: bridgeFlag }),
    };
    let sentAtMs = 0;
    const response = this.#opened.then(
      () => {
        sentAtMs = this.#clock.monotonic();
        return this.#request(packet, responseKey(PACKET_TYPE.CONNACK, 0));
      },
      () => this.ended,
    );
    const connack = await withDeadline(
      this.#clock,
      CONNECT_TIMEOUT_MS,
      this.#awaitResponse<IConnackPacket>('connack', response),
    );
    if (connack === 'deadline') throw new RemoteError(`No CONNACK within ${CONNECT_TIMEOUT_MS} ms`);
    this.roundTripMs = this.#clock.monotonic() - sentAtMs;
    const code = connack.reasonCode ?? connack.returnCode ?? 0;
    const hint =
      will === undefined
        ? ''
        : `. A broker also refuses a bridge that may not retain a message on ${will.topic}`;
    if (code !== 0)
      throw new RemoteError(
        `Connection refused: ${describeReason(code)}${WILL_REFUSALS.includes(code) ? hint : ''}`,
      );
    this.#watch.keepAlive(1000 * (connack.properties?.serverKeepAlive || keepaliveSeconds));
    return connack;
  }

  /** Resolves with a reason code for each subscription. */
  async subscribe(subscriptions: ISubscription[]): Promise<number[]> {
    const messageId = this.#unusedPacketId();
    const key = responseKey(PACKET_TYPE.SUBACK, messageId);
    const response = this.#request({ cmd: 'subscribe', messageId, subscriptions }, key);
    this.#watch.expect(key, 'SUBACK');
    const suback = await this.#awaitResponse<ISubackPacket>('suback', response);
    return suback.granted.map(Number);
  }

  /** Calls back with the reason code of PUBACK or PUBREC, or at QoS 0 with success once the message has been written. */
  publish(message: Message, onResult: (reasonCode: number) => void): void {
    this.#lastPublishId = message.packetId || this.#lastPublishId;
    this.#publish(message, onResult);
  }

  /**
   * Like {@link publish}, for a message that is not from the local session. Resolves with the reason code.
   * @param isHeld whether the broker may hold a packet identifier of an earlier connection
   */
  publishOwn(message: Omit<Message, 'packetId'>, isHeld: (packetId: number) => boolean): Promise<number> {
    const packetId = message.qos === 0 ? 0 : this.#unusedPacketId(isHeld);
    const result = new Promise<number>((resolve) => this.#publish({ ...message, packetId }, resolve));
    return Promise.race([result, this.ended]);
  }

  #publish(message: Message, onResult: (reasonCode: number) => void): void {
    const { qos, payload, packetId } = message;
    if (CHECKS_BUFFERS) assertNotFreed(payload);
    const response = qos === 2 ? 'PUBREC' : 'PUBACK';
    const key = responseKey(PACKET_TYPE[response], packetId);
    // The reason code is not validated, because brokers send some that the specification reserves for DISCONNECT.
    if (qos > 0) this.#awaited.set(key, ({ body }) => onResult(body[2] ?? 0));
    const header = encodeHeader(message, this.#bridge.protocolVersion);
    this.#write(Buffer.concat([header, payload]), qos > 0 ? undefined : (error) => error ?? onResult(0));
    if (qos > 0) this.#watch.expect(key, response);
  }

  /** Sends PUBREL, and calls back at PUBCOMP. */
  release(packetId: number, onCompleted: () => void): void {
    const key = responseKey(PACKET_TYPE.PUBCOMP, packetId);
    this.#awaited.set(key, onCompleted);
    this.#write(Buffer.of(ACKNOWLEDGEMENT.PUBREL, 2, packetId >> 8, packetId & 0xff));
    this.#watch.expect(key, 'PUBCOMP');
  }

  send(packet: Packet): void {
    // The short acknowledgements of 3.1.1 also mean success in MQTT 5 (section 3.4.2.1).
    const protocolVersion = packet.cmd === 'subscribe' ? this.#bridge.protocolVersion : 4;
    this.#write(mqttPacket.generate(packet, packet.cmd === 'connect' ? {} : { protocolVersion }));
  }

  #write(bytes: Buffer, onWritten?: (error?: Error | null) => void): void {
    const stream = this.#stream;
    if (!stream.writable) return;
    if (stream.writableCorked === 0) {
      stream.cork();
      process.nextTick(() => stream.uncork());
    }
    stream.write(bytes, onWritten);
    this.#watch.onWritten(bytes.length);
  }

  /** The local session numbers the publishes consecutively, so the search starts far from the last one. */
  #unusedPacketId(isHeld?: (packetId: number) => boolean): number {
    let packetId = this.#lastPublishId + (PACKET_ID_MAX >> 1);
    do packetId = (packetId % PACKET_ID_MAX) + 1;
    while (
      isHeld?.(packetId) ||
      RESPONSE_TYPES.some((type) => this.#awaited.has(responseKey(type, packetId)))
    );
    return packetId;
  }

  #request(packet: Packet, key: number): Promise<RawPacket> {
    this.send(packet);
    return new Promise((resolve) => this.#awaited.set(key, resolve));
  }

  async #awaitResponse<Response extends Packet>(
    command: Response['cmd'],
    response: Promise<RawPacket>,
  ): Promise<Response> {
    const raw = await Promise.race([response, this.ended]);
    const packet = decodePacket(raw, this.#bridge.protocolVersion);
    if (packet.cmd !== command) throw new RemoteError(`Expected ${command}, but received ${packet.cmd}`);
    return packet as Response;
  }

  async #read(splitter: PacketSplitter): Promise<void> {
    for await (const chunk of this.#stream) {
      for (const packet of splitter.split(chunk)) {
        this.#watch.onReceived();
        const { type, oversizeBytes } = packet;
        if (type !== PACKET_TYPE.PUBLISH) this.#handleControlPacket(packet);
        else {
          // The properties of an oversized packet may be cut off, and 3.1.1 has none to decode.
          const version = oversizeBytes === undefined ? this.#bridge.protocolVersion : 4;
          await this.onMessage(decodeMessage(packet, version), oversizeBytes);
        }
      }
      this.#watch.onReceived();
    }
  }

  #handleControlPacket(packet: RawPacket): void {
    const { type, body } = packet;
    if (type === PACKET_TYPE.DISCONNECT) {
      const code = body[0] ?? 0;
      const reason = code === 0 ? 'Normal disconnection' : describeReason(code);
      throw new RemoteError(`The remote broker disconnected: ${reason}`, code);
    }
    if (type === PACKET_TYPE.PINGRESP) this.#watch.onPingResponse();
    else if (type === PACKET_TYPE.PUBREL) this.onRelease(body.readUInt16BE(0));
    else if (RESPONSE_TYPES.includes(type)) {
      const key = responseKey(type, type === PACKET_TYPE.CONNACK ? 0 : body.readUInt16BE(0));
      const handle = this.#awaited.get(key);
      this.#awaited.delete(key);
      this.#watch.onResponse(key);
      handle?.(packet);
    }
  }
}
