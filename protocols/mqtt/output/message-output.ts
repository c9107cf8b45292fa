// A message on its way into what waits for a client's socket: its head is written there, and its payload copied behind it,
// or, where it is large, left where it lies.
import { COPY_BYTES_MAX } from '../copy-bytes.ts';
import { NOTHING_OWN, OwnProperties } from '../packets/own-properties.ts';
import type { QoS, Version } from '../packets/publish.ts';
import { firstByteOf, packetLength, writePublishHead } from '../packets/publish-writer.ts';
import type { MessageView } from '../records/message-view.ts';
import type { Output } from './output.ts';
import { TopicAliases } from './topic-aliases.ts';

/** User property of the next message: so many offsets of the log were skipped, by retention or a limit of the queue. */
const SKIPPED_PROPERTY = 'polylog.skipped';

/** Used for one packet after another. */
const OWN = new OwnProperties();

export class OwnPart {
  /** Offsets that its client has not been told of. */
  skipped = 0;
  readonly #version: Version;
  readonly #aliases: TopicAliases | undefined;

  /** @param topicAliasMaximum of the client; 0 below version 5. */
  constructor(version: Version, topicAliasMaximum: number) {
    this.#version = version;
    this.#aliases = topicAliasMaximum > 0 ? new TopicAliases(topicAliasMaximum) : undefined;
  }

  /** To be used at once; {@link noteSent} when its packet is on its way. */
  propertiesOf(message: MessageView): OwnProperties {
    if (this.#aliases === undefined && (this.skipped === 0 || this.#version < 5)) return NOTHING_OWN;
    OWN.clear();
    if (this.#aliases !== undefined) {
      const known = this.#aliases.known(topicOf(message));
      const alias = known || this.#aliases.next;
      if (alias > 0) OWN.topicAlias(alias, known > 0);
    }
    if (this.skipped > 0) OWN.userProperty(SKIPPED_PROPERTY, String(this.skipped));
    return OWN;
  }

  noteSent(message: MessageView, own: OwnProperties): void {
    this.skipped = 0;
    if (this.#aliases === undefined || own.hidesTopic || this.#aliases.next === 0) return;
    this.#aliases.give(topicOf(message));
  }
}

/** Any string that tells topics apart. */
function topicOf({ topic }: MessageView): string {
  return topic.toString('latin1', 2);
}

/**
 * Arguments one by one: an object of them would be made for each message.
 * @param length the packet's remaining length, see `publishRemainingLength`
 * @param packetId 0 at QoS 0
 */
export function writeMessage(
  output: Output,
  message: MessageView,
  length: number,
  version: Version,
  qos: QoS,
  retain: boolean,
  packetId: number,
  identifiers: readonly number[],
  own: OwnProperties,
): void {
  const { payload, payloadStart, payloadEnd } = message;
  const payloadLength = payloadEnd - payloadStart;
  const isLarge = payloadLength > COPY_BYTES_MAX;
  const start = output.reserve(packetLength(length) - (isLarge ? payloadLength : 0));
  const first = firstByteOf(qos, retain);
  const at = writePublishHead(
    output.bytes,
    start,
    first,
    length,
    message,
    version,
    packetId,
    identifiers,
    own,
  );
  if (isLarge) {
    output.commit(at - start);
    message.isReferenced = true;
    output.writeReference(payload.subarray(payloadStart, payloadEnd));
    return;
  }
  output.copy(message, at);
  output.commit(at + payloadLength - start);
}
