import { MessageProperties } from '../../wire/packets/message-properties.ts';
import { PROPERTY_SCOPE } from '../../wire/packets/properties.ts';
import { type PublishBounds, type QoS, readPublish, type Version } from '../../wire/packets/publish.ts';
import { PublishRecordWriter } from '../../wire/records/publish-record-writer.ts';
import type { InboundPublish } from './waiting-publishes.ts';

/**
 * A PUBLISH while its handler runs. A rejection or a hook can resume another connection meanwhile, so an instance is reused
 * only after {@link release}.
 */
export class Publish implements PublishBounds {
  static #spare: Publish | undefined;

  firstByte = 0;
  /** The packet's body is `bytes[start, end)`. */
  bytes: Buffer = Buffer.alloc(0);
  start = 0;
  end = 0;
  qos: QoS = 0;
  retain = false;
  packetId = 0;
  topicStart = 0;
  topicEnd = 0;
  propertiesStart = 0;
  propertiesEnd = 0;
  payloadStart = 0;
  payloadEnd = 0;
  /** Valid only in MQTT 5. */
  readonly properties = new MessageProperties();
  readonly record = new PublishRecordWriter();
  /** The arrival time of the packet, which a retry keeps. */
  receivedAtMs = 0;
  /** The timestamp that the publisher chose. */
  chosenMs: number | undefined;
  /** The schema that the payload matched. */
  schemaId: Buffer | undefined;
  /** The state that is kept until the acknowledgement. Undefined at QoS 0. */
  inbound: InboundPublish | undefined;

  private constructor() {
    this.record.isPayloadStable = true; // InputBuffer never overwrites received bytes
  }

  static read(
    version: Version,
    firstByte: number,
    bytes: Buffer,
    start: number,
    end: number,
    receivedAtMs: number,
  ): Publish {
    const publish = Publish.#spare ?? new Publish();
    Publish.#spare = undefined;
    readPublish(publish, firstByte, bytes, start, end, version);
    if (version === 5)
      publish.properties.read(bytes, publish.propertiesStart, publish.propertiesEnd, PROPERTY_SCOPE.PUBLISH);
    publish.firstByte = firstByte;
    publish.bytes = bytes;
    publish.start = start;
    publish.end = end;
    publish.receivedAtMs = receivedAtMs;
    return publish;
  }

  toInbound(topic: string): InboundPublish | undefined {
    const { qos, packetId, receivedAtMs, firstByte, bytes, start, end } = this;
    if (qos === 0) return undefined;
    return {
      qos,
      packetId,
      topic,
      receivedAtMs,
      firstByte,
      bytes,
      start,
      end,
      partition: undefined,
      state: undefined,
      nextInBatch: undefined,
    };
  }

  /** Lets the next packet reuse this instance. It need not be called after an exception. */
  release(): void {
    this.chosenMs = undefined;
    this.schemaId = undefined;
    this.inbound = undefined;
    Publish.#spare = this;
  }
}
