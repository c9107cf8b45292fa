// Forwards the local session's messages over one remote connection. A message is acknowledged locally only after the
// remote broker has acknowledged it, so the session resends it after any failure.
import type { IConnackPacket, MqttClient } from 'mqtt';
import type { IPublishPacket } from 'mqtt-packet';
import type { BridgeOptions } from '../../port/index.ts';
import { REASON } from '../reason-codes.ts';
import type { LocalClient } from '../system/local-client.ts';
import { type Crossing, encodeWithoutPayload } from './crossing.ts';
import { receiveOrThrow } from './local-session.ts';
import { isPortableTopic, toPortableProperties } from './portable-strings.ts';

const PAYLOAD_FORMAT_INVALID = 0x99;
const PERMANENT_REFUSALS: readonly unknown[] = [
  REASON.NOT_AUTHORIZED,
  REASON.TOPIC_NAME_INVALID,
  PAYLOAD_FORMAT_INVALID,
];
/** A payload lengthens the Remaining Length field by at most this many bytes. */
const LENGTH_GROWTH_BYTES_MAX = 3;

interface OutboundOptions {
  readonly bridge: BridgeOptions;
  readonly crossing: Crossing;
  readonly local: LocalClient;
  readonly remote: MqttClient;
  readonly capabilities: NonNullable<IConnackPacket['properties']>;
  /** Ends the connection. */
  fail(error: unknown): void;
}

export class Outbound {
  readonly #options: OutboundOptions;
  /** Bounded by the local connection's Receive Maximum. */
  readonly #inFlight = new Set<Promise<void>>();
  #isStopped = false;

  constructor(options: OutboundOptions) {
    this.#options = options;
    this.#run().catch(options.fail);
  }

  /** Stops forwarding. Resolves when the messages in flight are acknowledged, which a broken connection never does. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#inFlight);
  }

  async #run(): Promise<void> {
    const { local, fail } = this.#options;
    for (;;) {
      const packet = await receiveOrThrow(local);
      if (this.#isStopped) return;
      if (packet.cmd !== 'publish') continue;
      const { messageId } = packet;
      // QoS 0 has no window, so it waits for the socket.
      if (messageId === undefined) await this.#forward(packet);
      else {
        const exchange = this.#forward(packet)
          .then(() => local.send({ cmd: 'puback', messageId, reasonCode: REASON.SUCCESS }), fail)
          .finally(() => this.#inFlight.delete(exchange));
        this.#inFlight.add(exchange);
      }
    }
  }

  /** Resolves when the message is delivered or dropped, and rejects if it must be sent again. */
  async #forward(packet: IPublishPacket): Promise<void> {
    const { bridge, crossing, remote, capabilities } = this.#options;
    const message = crossing.translate(packet);
    if (message === undefined) return;
    const { topic, payload } = message;
    if (!isPortableTopic(topic)) return crossing.refuse(packet, 'The topic contains a Unicode noncharacter');
    const properties = toPortableProperties(message.properties ?? {});
    // MQTT.js enforces none of the capabilities in CONNACK.
    const bytesMax = Math.min(bridge.packetBytesMax, capabilities.maximumPacketSize ?? bridge.packetBytesMax);
    if (
      encodeWithoutPayload(message, bridge.protocolVersion).length +
        LENGTH_GROWTH_BYTES_MAX +
        payload.length >
      bytesMax
    )
      return crossing.refuse(packet, `The packet exceeds the maximum size of ${bytesMax} bytes`);
    const qos = capabilities.maximumQoS === 0 ? 0 : message.qos;
    const retain = message.retain && capabilities.retainAvailable !== false;
    try {
      await remote.publishAsync(topic, payload, { qos, retain, properties });
      crossing.forwarded++;
    } catch (error) {
      const { code, message: reason } = error as Error & { code?: unknown };
      if (!PERMANENT_REFUSALS.includes(code))
        throw new Error(`${reason} (topic "${topic}")`, { cause: error });
      crossing.refuse(packet, reason);
    }
  }
}
