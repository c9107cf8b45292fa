// Appends the messages of one remote connection to the log, and acknowledges them in order once they are stored.
import type { MqttClient } from 'mqtt';
import mqttPacket, { type IPublishPacket } from 'mqtt-packet';
import type { AppendRejected, Published } from '../../port/index.ts';
import type { Context } from '../client.ts';
import { MqttError } from '../errors.ts';
import type { WillPacket } from '../packets/connect.ts';
import { findFrame } from '../packets/framing.ts';
import { MessageProperties } from '../packets/message-properties.ts';
import { PROPERTY_SCOPE } from '../packets/properties.ts';
import { publishBounds, readPublish } from '../packets/publish.ts';
import { type Author, publishDirectly } from '../system/direct-publish.ts';
import { type Crossing, encodeWithoutPayload } from './crossing.ts';

/**
 * MQTT.js handles no further packet until `handleMessage` calls back, and then sends PUBACK, which would cost one flush
 * per message. Calling back with an error makes it continue without PUBACK.
 */
const WITHOUT_ACKNOWLEDGEMENT = new Error('The bridge acknowledges this message itself');

interface InboundOptions {
  readonly context: Context;
  /** Has the client ID of the local session, whose No Local option keeps these messages from being sent back. */
  readonly author: Author;
  readonly crossing: Crossing;
  readonly remote: MqttClient;
  /** Ends the connection. */
  fail(error: unknown): void;
}

interface Appended {
  readonly allWritten: Promise<Published | AppendRejected>;
}

export class Inbound {
  readonly #options: InboundOptions;
  /** Once it has rejected, no later message is acknowledged. */
  #lastAcknowledgement = Promise.resolve();
  #unstoredCount = 0;
  #unstoredBytes = 0;
  #isStopped = false;

  constructor(options: InboundOptions) {
    this.#options = options;
    options.remote.handleMessage = (packet, proceed) => {
      if (this.#isStopped) proceed(WITHOUT_ACKNOWLEDGEMENT);
      else
        this.#receive(packet).then(
          () => proceed(packet.qos === 1 ? WITHOUT_ACKNOWLEDGEMENT : undefined),
          options.fail,
        );
    };
  }

  /** Stops appending. Resolves when the appended messages are acknowledged or have failed. */
  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#lastAcknowledgement.catch(() => undefined);
  }

  /** Resolves when the next packet may be handled. */
  async #receive(packet: IPublishPacket): Promise<void> {
    const { context, crossing, fail } = this.#options;
    const appended = await this.#append(packet).catch((error: unknown) => {
      if (error instanceof MqttError) return crossing.refuse(packet, error.message);
      throw error;
    });
    this.#unstoredCount++;
    this.#unstoredBytes += packet.payload.length;
    this.#lastAcknowledgement = this.#lastAcknowledgement.then(() => this.#acknowledge(packet, appended));
    this.#lastAcknowledgement.catch(fail);
    const { receiveMaximum, unstoredBytesMax } = context.options;
    const isFull = this.#unstoredCount >= receiveMaximum || this.#unstoredBytes >= unstoredBytesMax;
    // QoS 2 comes only from a session inherited from another client. MQTT.js completes that exchange.
    if (isFull || packet.qos === 2) await this.#lastAcknowledgement;
  }

  /** Returns undefined if the message is dropped. Rejects with MqttError if it is invalid. */
  async #append(packet: IPublishPacket): Promise<Appended | undefined> {
    const { context, author, crossing } = this.#options;
    const translated = crossing.translate(packet);
    if (translated === undefined) return undefined;
    const message = toDirectMessage(translated);
    const { userPropertyCount, userPropertyBytes } = message.properties;
    if (
      userPropertyCount > context.options.userPropertiesMax ||
      userPropertyBytes > context.options.userPropertyBytesMax
    )
      return crossing.refuse(packet, 'User properties exceed the limit');
    const outcome = await publishDirectly(context, author, message);
    if (outcome.reasonCode === undefined) return outcome;
    if (outcome.isRetriable === true) throw new Error(`Cannot store a message: ${outcome.message}`);
    return crossing.refuse(packet, outcome.message);
  }

  async #acknowledge(packet: IPublishPacket, appended: Appended | undefined): Promise<void> {
    const { context, crossing, remote } = this.#options;
    const result = await appended?.allWritten;
    if (result?.refused === 'too-large') crossing.refuse(packet, result.message);
    else if (result?.refused !== undefined) throw new Error(`Cannot store a message: ${result.message}`);
    else if (result !== undefined) {
      crossing.forwarded++;
      context.counters.publishesReceived++;
      context.counters.publishBytesReceived += packet.payload.length;
    }
    this.#unstoredCount--;
    this.#unstoredBytes -= packet.payload.length;
    const { qos, messageId = 0 } = packet;
    // The four-byte PUBACK of 3.1.1 also means success in MQTT 5 (section 3.4.2.1).
    if (qos === 1 && remote.stream.writable)
      remote.stream.write(mqttPacket.generate({ cmd: 'puback', messageId }));
  }
}

/** Encodes the properties and reads them back, so that they are validated and stored like those of any PUBLISH. */
function toDirectMessage(packet: IPublishPacket): WillPacket {
  const encoded = encodeWithoutPayload(packet, 5);
  const frame = { bodyStart: 0, bodyEnd: 0 };
  findFrame(encoded, 0, encoded.length, encoded.length, frame);
  const bounds = publishBounds();
  readPublish(bounds, encoded[0]!, encoded, frame.bodyStart, frame.bodyEnd, 5);
  const bytes = encoded.subarray(bounds.propertiesStart, bounds.propertiesEnd);
  const properties = new MessageProperties();
  properties.read(bytes, 0, bytes.length, PROPERTY_SCOPE.PUBLISH);
  const { topic, payload, qos, retain } = packet;
  return { topic, payload: payload as Buffer, qos, retain, bytes, properties };
}
