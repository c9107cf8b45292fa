// Iterates over a range of records, decoding each into a message and its recipients. Used by live and catch-up
// delivery.
import type { Clock, RecordCursor, RecordRange } from '../../../port/index.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { Match } from '../../sessions/subscriptions/deliveries.ts';
import type { LogSource } from '../../sessions/subscriptions/log-source.ts';
import type { RecordTopics } from '../../sessions/subscriptions/record-topic.ts';
import { MessageView } from '../../wire/records/message-view.ts';
import { DecodedRecord } from './decoded-record.ts';

/** A shorter range is a few lone messages, such as the commands to a fleet. */
const BURST_BYTES_MIN = 4096;

interface DeliveryReaderOptions {
  readonly cursor: RecordCursor;
  readonly clock: Clock;
  readonly topics: RecordTopics<Session>;
  /** Like `topics`, but without subscriptions, so that its cache survives their changes. */
  readonly names?: RecordTopics<Session>;
}

export class DeliveryReader extends DecodedRecord {
  readonly #cursor: RecordCursor;
  readonly #topics: RecordTopics<Session>;
  readonly #names: RecordTopics<Session>;
  /** The origin of `#lastMatch`. */
  #lastTopics: RecordTopics<Session> | undefined;
  /**
   * The previous record's match, if it depends only on the attributes at `#lastAttributesStart`. Consecutive records often have
   * identical attributes. Reset for each range, because range buffers are reused.
   */
  #lastMatch: Match<Session> | undefined;
  #lastAttributesStart = 0;
  #lastAttributesEnd = 0;
  /** The current record has the same attributes as the previous one, apart from its packet ID. */
  #hasSameAttributes = false;
  #isLastMatchDecoded = false;
  #isUnread = false;
  #isLone = false;
  /** A view of the cursor's bytes, created on demand. */
  #view: DataView | undefined;

  constructor(options: DeliveryReaderOptions) {
    super(new MessageView(), options.clock);
    this.#cursor = options.cursor;
    this.#topics = options.topics;
    this.#names = options.names ?? options.topics;
  }

  get offset(): number {
    return this.#cursor.offset;
  }

  get stamp(): number {
    return this.#cursor.arrivalStamp;
  }

  open(range: RecordRange): void {
    this.nowMs = this.clock.now();
    if (range.bytes !== this.#cursor.bytes) this.#view = undefined;
    this.#cursor.reset(range);
    this.isReplay = this.wasOffline = false;
    this.#isUnread = false;
    this.#isLone = range.end - range.start < BURST_BYTES_MIN;
    this.#lastMatch = undefined;
    this.message.beginRange(range.bytes, range.end);
  }

  /** Releases the range's buffer for reuse, once no output refers to it. */
  close(range: RecordRange): void {
    this.message.endRange(range);
  }

  /** See `KafkaTopicName.isFirstLevelOf`. */
  isUnderNameOf({ name }: LogSource): boolean {
    return name.isFirstLevelOf(this.#cursor);
  }

  /** Advances to the next record at or after `fromOffset`, skipping control batches. */
  next(fromOffset: number): boolean {
    const cursor = this.#cursor;
    if (this.#isUnread) {
      this.#isUnread = false;
      this.nowMs = this.clock.now();
      if (cursor.offset >= fromOffset) return true;
    }
    for (;;) {
      while (cursor.nextRecord()) {
        if (cursor.offset >= fromOffset) return true;
      }
      do {
        if (!cursor.nextBatch()) return false;
      } while (cursor.batchIsControl || cursor.batchLastOffset < fromOffset);
    }
  }

  /** Makes `next` return the current record again. Call before an `await`, during which its match can change. */
  unread(): void {
    this.#isUnread = true;
    this.#lastMatch = undefined;
    this.#cursor.rewindAttributes();
    this.#cursor.rewindHeaders();
  }

  /** Returns the subscribers of the current record's topic. */
  match(source: LogSource, name = source.name): Match<Session> {
    return this.#match(source, name, this.#topics);
  }

  /** Like {@link match}, but the result may lack the subscribers. Its cost does not depend on their number. */
  matchName(source: LogSource, name = source.name): Match<Session> {
    return this.#match(source, name, this.#names);
  }

  /** A queued record without a stamp keeps the MQTT topic that it had when it was stored, as does one up to `passedStamp`. */
  queuedName({ name }: LogSource, passedStamp = 0): LogSource['name'] {
    if (passedStamp > 0 && this.stamp > 0 && this.stamp <= passedStamp) return name.onArrival(this.#cursor);
    return name.legacy !== undefined && this.stamp === 0 ? name.legacy : name;
  }

  #match(source: LogSource, name: LogSource['name'], topics: RecordTopics<Session>): Match<Session> {
    this.logSource = source;
    const cursor = this.#cursor;
    const lastMatch = this.#lastMatch;
    this.#hasSameAttributes =
      lastMatch !== undefined &&
      topics === this.#lastTopics &&
      this.#hasLastAttributes() &&
      topics.isCurrent(lastMatch);
    this.#lastAttributesStart = cursor.attributesStart;
    this.#lastAttributesEnd = cursor.attributesEnd;
    if (lastMatch !== undefined && this.#hasSameAttributes) return lastMatch;
    this.#lastTopics = topics;
    const match = topics.match(cursor, name, this.#isLone);
    this.#lastMatch = cursor.headerCount === 0 && topics.matchedByAttribute(cursor) ? match : undefined;
    this.#isLastMatchDecoded = false;
    return match;
  }

  /** Ignores the packet ID of a QoS 2 publish, which differs in every record and does not affect delivery. */
  #hasLastAttributes(): boolean {
    const { attributesStart, attributesEnd, headerCount } = this.#cursor;
    const length = this.#lastAttributesEnd - this.#lastAttributesStart;
    if (headerCount > 0 || attributesEnd - attributesStart !== length) return false;
    const packetIdAt = this.#isLastMatchDecoded ? this.message.packetIdAt : -1;
    if (packetIdAt < 0) return this.#hasLastBytes(0, length);
    return this.#hasLastBytes(packetIdAt + 2, length) && this.#hasLastBytes(0, packetIdAt);
  }

  /** Compares `[from, to)` of the current and the previous attributes. */
  #hasLastBytes(from: number, to: number): boolean {
    const { bytes, attributesStart: start } = this.#cursor;
    const lastStart = this.#lastAttributesStart;
    this.#view ??= new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const view = this.#view;
    let end = to;
    for (; end - from >= 4; end -= 4)
      if (view.getInt32(start + end - 4, true) !== view.getInt32(lastStart + end - 4, true)) return false;
    for (let at = from; at < end; at++) if (bytes[start + at] !== bytes[lastStart + at]) return false;
    return true;
  }

  buildProperties(): void {
    this.message.buildProperties(this.#cursor);
  }

  /** Decodes the record into a new message for several recipients. It is valid for as long as the range's bytes. */
  readToKeep({ encodedTopic, defaultQos, ignoresRetain }: Match<Session>): MessageView {
    const message = new MessageView();
    message.read(this.#cursor, encodedTopic, this.clock, defaultQos);
    message.detachFrom(this.#cursor);
    message.isShared = true;
    if (ignoresRetain) message.retain = false;
    return message;
  }

  /** Decodes an in-flight message for resending. */
  readForResend(match: Match<Session>, withProperties: boolean, omittedProperty?: Buffer): MessageView {
    this.read(match);
    if (withProperties) this.message.buildProperties(this.#cursor, omittedProperty);
    return this.message;
  }

  /** Decodes the record into `message`. */
  read({ encodedTopic, defaultQos, ignoresRetain }: Match<Session>): void {
    if (
      this.#hasSameAttributes &&
      this.#isLastMatchDecoded &&
      this.message.readWithSameAttributes(this.#cursor)
    )
      return;
    this.#isLastMatchDecoded = true;
    this.message.read(this.#cursor, encodedTopic, this.clock, defaultQos);
    if (ignoresRetain) this.message.retain = false;
  }
}
