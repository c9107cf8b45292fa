// Appends the messages of one remote connection to the log, and acknowledges them in order once they are stored.

import type { AppendRejected, Published } from '../../port/index.ts';
import { DELAY_TOPIC } from '../../records/delay-topic.ts';
import { isRetriableAppend } from '../../writes/error-classes.ts';
import type { Context } from '../client.ts';
import { MqttError } from '../errors.ts';
import {
  type Author,
  type DirectMessage,
  type Exchange,
  publishDirectly,
} from '../server/system/direct-publish.ts';
import { MessageProperties } from '../wire/packets/message-properties.ts';
import { PROPERTY_SCOPE } from '../wire/packets/properties.ts';
import type { Crossing } from './crossing.ts';
import type { Exchanges } from './exchanges.ts';
import { joinProperties, type Message } from './message.ts';
import { takeRecordTime, withKeptTime } from './record-time.ts';
import type { RemoteConnection } from './remote-connection.ts';

interface InboundOptions {
  readonly context: Context;
  /** Has the client ID of the local session, whose No Local option keeps these messages from being sent back. */
  readonly author: Author;
  readonly crossing: Crossing;
  readonly remote: RemoteConnection;
  /** Absent for a connection that subscribes only at QoS 0. */
  readonly exchanges?: Promise<Exchanges>;
  /** Only a hub reserves the name under which it sends a record's time. */
  readonly isHub?: Promise<boolean>;
  /** Called for a QoS 0 message that a stop or a temporary fault keeps from being stored. The broker does not resend it. */
  onQos0Lost?(): void;
}

interface Appended {
  readonly allWritten: Promise<Published | AppendRejected>;
  /** The write is that of a copy in the rejects topic, or of the original of a repeated message. */
  readonly isUncounted?: boolean;
}

export class Inbound {
  readonly #options: InboundOptions;
  /** Once it has rejected, no later message is acknowledged. */
  #lastAcknowledgement = Promise.resolve();
  #unstoredCount = 0;
  #unstoredBytes = 0;
  #isStopped = false;

  constructor(options: InboundOptions) {
    this.#options = { ...options, author: { ...options.author, isBridge: true } };
  }

  /** Stops appending. Resolves when the appended messages are acknowledged or have failed. */
  stop(): Promise<void> {
    this.#isStopped = true;
    return this.stored().catch(() => undefined);
  }

  /** Resolves when the messages received so far are stored or dropped. */
  stored(): Promise<void> {
    return this.#lastAcknowledgement;
  }

  /** Resolves when the next message may be passed in. A failure to store ends the connection. */
  async receive(packet: Message, oversizeBytes: number | undefined): Promise<void> {
    const { context, crossing, remote } = this.#options;
    const onLost = packet.qos === 0 ? this.#options.onQos0Lost : undefined;
    if (this.#isStopped) return onLost?.();
    const appending = this.#append(packet, oversizeBytes).catch((error: unknown) => {
      if (error instanceof MqttError) return crossing.refuse(packet, error.message);
      this.#isStopped = true;
      throw error;
    });
    this.#unstoredCount++;
    this.#unstoredBytes += packet.payload.length;
    this.#lastAcknowledgement = this.#lastAcknowledgement.then(async () =>
      this.#acknowledge(packet, await appending),
    );
    const acknowledged = this.#lastAcknowledgement.catch((error: unknown) => {
      remote.fail(error);
      // The failure may be that of an earlier message.
      if (onLost) void isUnstored(appending).then((isLost) => isLost && onLost());
    });
    await appending.catch(remote.fail);
    const { receiveMaximum, unstoredBytesMax } = context.options;
    if (this.#unstoredCount >= receiveMaximum || this.#unstoredBytes >= unstoredBytesMax) await acknowledged;
  }

  /** Answers a PUBREL. */
  release(packetId: number): void {
    const { exchanges, remote } = this.#options;
    if (this.#isStopped) return;
    // Store first: after PUBCOMP, the broker may reuse the packet identifier.
    const released = exchanges?.then((state) => {
      state.release(packetId);
      return state.stored();
    });
    released?.then(() => remote.send({ cmd: 'pubcomp', messageId: packetId }), remote.fail);
  }

  /** Returns undefined if the message is dropped without a copy. Rejects with MqttError if it is invalid. */
  async #append(packet: Message, oversizeBytes: number | undefined): Promise<Appended | undefined> {
    const { context, author, crossing } = this.#options;
    if (oversizeBytes !== undefined)
      return crossing.refuse(packet, `The packet has ${oversizeBytes} bytes, more than mqtt.max_packet_size`);
    const exchanges = packet.qos === 2 ? await this.#options.exchanges : undefined;
    if (exchanges?.isRepetition(packet)) {
      const allWritten = exchanges.confirm(packet);
      return allWritten && { allWritten, isUncounted: true };
    }
    const translated = crossing.translate(packet);
    if (translated === undefined) return undefined;
    const timed = takeRecordTime(translated);
    const keepsTime = timed.recordTime !== undefined && (await this.#options.isHub);
    const dated = keepsTime ? withKeptTime(timed, timed.recordTime) : timed;
    const message = toDirectMessage(dated, exchanges?.begin(packet.packetId));
    const { userPropertyCount, userPropertyBytes } = message.properties;
    if (
      userPropertyCount > context.options.userPropertiesMax ||
      userPropertyBytes > context.options.userPropertyBytesMax
    )
      return crossing.refuse(packet, 'User properties exceed the limit');
    const outcome = await publishDirectly(context, author, message);
    if (outcome.reasonCode === undefined) {
      if (outcome.offset >= 0 && outcome.partition.topic !== DELAY_TOPIC)
        author.lastPublishedTo = outcome.partition;
      return outcome;
    }
    // The remote broker also keeps its messages until an operator has made room for their topic.
    if (outcome.isRetriable || outcome.isTopicRefused)
      throw new Error(`Cannot store a message: ${outcome.message}`);
    crossing.refuse(packet, outcome.message);
    return outcome.kept && { allWritten: outcome.kept, isUncounted: true };
  }

  async #acknowledge(packet: Message, appended: Appended | undefined): Promise<void> {
    const { context, author, crossing, remote } = this.#options;
    const result = await appended?.allWritten;
    if (result?.refused !== undefined) {
      if (result.isUncertain || isRetriableAppend(result.refused))
        throw new Error(`Cannot store a message: ${result.message}`);
      crossing.refuse(packet, result.message);
    } else if (result !== undefined && !appended?.isUncounted) {
      crossing.forwarded++;
      context.counters.publishesReceived++;
      context.counters.publishesStored++;
      context.counters.publishBytesReceived += packet.payload.length;
    }
    if (--this.#unstoredCount === 0) author.lastPublishedTo = undefined;
    this.#unstoredBytes -= packet.payload.length;
    if (packet.packetId !== 0)
      remote.send({ cmd: packet.qos === 1 ? 'puback' : 'pubrec', messageId: packet.packetId });
  }
}

async function isUnstored(appending: Promise<Appended | undefined>): Promise<boolean> {
  try {
    const appended = await appending;
    return !appended?.isUncounted && (await appended?.allWritten)?.refused !== undefined;
  } catch {
    return true;
  }
}

/** Reads the properties, so that they are validated and stored like those of any PUBLISH. */
function toDirectMessage(
  { topic, payload, qos, retain, properties: list }: Message,
  exchange: Exchange | undefined,
): DirectMessage {
  const bytes = joinProperties(list);
  const properties = new MessageProperties();
  properties.read(bytes, 0, bytes.length, PROPERTY_SCOPE.PUBLISH);
  return { topic, payload, qos, retain, bytes, properties, exchange };
}
