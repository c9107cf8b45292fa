// Adds the records of a range to an open span.
import { ATTRIBUTE, nameIs } from '../../protocols/mapping/attribute-names.ts';
import type { HubMapping } from '../../protocols/mapping/hub-mapping.ts';
import { KeyMemo } from '../../protocols/mapping/key-memo.ts';
import { RECEIPT_HEADER } from '../../protocols/mapping/receipts.ts';
import { RecordTopic } from '../../protocols/mapping/record-topic.ts';
import type { KafkaTopicName } from '../../protocols/mapping/reverse-mapping.ts';
import type { Scopes } from '../../protocols/mapping/scopes.ts';
import type { RecordRange } from '../../protocols/port/index.ts';
import { DECODED_HEADERS_MAX } from '../../protocols/records/decoded-headers.ts';
import {
  KEY_LENGTH,
  KEY_START,
  OFFSET_DELTA,
  PLAIN_RECORD_FIELDS,
  PlainRecords,
} from '../../storage/base/plain-records.ts';
import { AbortedBatches, BATCH_FRAME_BYTES, BatchCursor } from '../../storage/index.ts';
import { abridge, WHOLE_TOPIC_BYTES_MAX } from './abridged.ts';
import { GAP_TOPIC, KIND } from './candidates.ts';
import type { OpenSpan } from './open-span.ts';

const QOS_NAME = Buffer.from(ATTRIBUTE.QOS);
const ZERO = 0x30;
/** A batch of this size and number of runs gets an excerpt table. A smaller one is about as cheap to read whole. */
const TABLE_BATCH_BYTES_MIN = 8 * 1024;
const TABLE_RUNS_MIN = 3;
const RECORDS_PER_CHECK = 256;

/** Safe to share, because it is used only synchronously. */
const plainRecords = new PlainRecords();

/** Identifies a batch by its header, which includes its offsets, leader epoch, timestamps and checksum. */
export function anchorOf({ bytes }: RecordRange, batchStart: number): string {
  return bytes.toString('base64', batchStart, batchStart + BATCH_FRAME_BYTES);
}

const isWhole = ({ start, end }: RecordTopic): boolean => end - start <= WHOLE_TOPIC_BYTES_MAX;

export class RangeIndexer {
  readonly #span: OpenSpan;
  readonly #name: KafkaTopicName;
  readonly #record: RecordTopic;
  readonly #scopes: Scopes;
  readonly #idsByKey: KeyMemo;
  readonly #cursor = new BatchCursor();
  #uncheckedRecords = 0;

  constructor(span: OpenSpan, { mappings, scopes }: HubMapping, name: KafkaTopicName) {
    this.#span = span;
    this.#name = name;
    this.#scopes = scopes;
    this.#record = new RecordTopic(mappings);
    span.idsByKey ??= new KeyMemo(mappings, name);
    this.#idsByKey = span.idsByKey;
  }

  /**
   * Extends the span, and yields where it can pause.
   * @param limitOf the offset at which the span must end, which can fall during a pause
   * @param mayReturn whether the records of a range without any may have been lost, as opposed to compacted
   */
  *add(
    range: RecordRange,
    limitOf: () => number,
    mayReturn: (from: number, to: number) => boolean,
  ): Generator<void> {
    let limit = limitOf();
    const span = this.#span;
    const cursor = this.#cursor;
    const aborted = range.aborted && new AbortedBatches(range.aborted);
    cursor.reset(range);
    while (span.to < limit && cursor.nextBatch()) {
      let end = Math.min(limit, cursor.batchLastOffset + 1);
      if (end <= span.to) continue;
      // A damaged range is read as empty batches, and as markers without a timestamp.
      const isEmpty =
        cursor.batchRecordCount === 0 || (cursor.batchIsControl && cursor.batchMaxTimestampMs < 0);
      const gapEnd = isEmpty ? end : Math.min(end, cursor.batchBaseOffset);
      if (gapEnd > span.to && (isEmpty || mayReturn(span.to, gapEnd)))
        span.add(span.idOf(GAP_TOPIC), span.to, gapEnd - span.to, KIND.UNCERTAIN);
      const isAborted =
        cursor.batchIsTransactional && aborted?.has(cursor.batchProducerId, cursor.batchBaseOffset);
      const { runCount, to: start } = span;
      while (!cursor.batchIsControl && !this.#addRecords(end, isAborted ? KIND.ABORTED : 0)) {
        yield;
        // A limit that rose would skip the rest of this batch, whose records beyond `end` are not added.
        limit = Math.min(limit, limitOf());
        end = Math.min(end, limit);
      }
      if (!isAborted && span.runCount - runCount >= TABLE_RUNS_MIN) this.#addTable(range, start);
      span.logBytes += cursor.batchByteLength;
      span.to = end;
    }
    span.anchor = anchorOf(range, cursor.batchStart);
  }

  #addTable(range: RecordRange & { readonly location?: { readonly position: number } }, start: number): void {
    const { batchStart, batchByteLength, batchBaseOffset } = this.#cursor;
    if (batchByteLength < TABLE_BATCH_BYTES_MIN || range.location === undefined) return;
    const position = range.location.position + batchStart - range.start;
    // Two spans that share a batch give it different keys, so that a merge keeps the tables apart.
    this.#span.addTable(Math.max(batchBaseOffset, start), range, batchStart, position);
  }

  /** Returns false if it has stopped early, for a pause. */
  #addRecords(end: number, flags: number): boolean {
    const span = this.#span;
    const cursor = this.#cursor;
    const hasLegacyName = this.#name.legacy !== undefined;
    while (cursor.nextRecord() && cursor.offset < end) {
      if (cursor.offset < span.to) continue;
      const id = hasLegacyName && cursor.arrivalStamp === 0 ? -1 : this.#idsByKey.get(cursor);
      if (id < 0) this.#mapAndAdd(flags);
      else span.add(id, cursor.offset, 1, flags | KIND.RULE_QOS);
      // Plain records inherit only a timed stamp, and those without a stamp also get their legacy topic.
      const isKeyed =
        cursor.headerCount === 0 &&
        this.#idsByKey.covers(cursor.offset) &&
        (!hasLegacyName || (cursor.arrival.isTimed && cursor.arrivalStamp > 0));
      const lastOffset = isKeyed ? this.#addPlainRecords(end, flags) : cursor.offset;
      if (lastOffset + 1 >= end) break;
      this.#uncheckedRecords += 1 + lastOffset - cursor.offset;
      if (this.#uncheckedRecords < RECORDS_PER_CHECK) continue;
      this.#uncheckedRecords = 0;
      span.to = lastOffset + 1;
      return false;
    }
    return true;
  }

  /** Adds the plain records below `end` that follow the cursor's record. Returns the offset of the last record read. */
  #addPlainRecords(end: number, flags: number): number {
    const span = this.#span;
    const idsByKey = this.#idsByKey;
    const cursor = this.#cursor;
    const { view, offset: baseOffset } = cursor;
    const { entries } = plainRecords;
    plainRecords.baseOffset = baseOffset;
    plainRecords.baseTimestampMs = cursor.timestampMs;
    const entriesEnd = cursor.nextPlainRecords(plainRecords) * PLAIN_RECORD_FIELDS;
    let offset = baseOffset;
    for (let at = 0; at < entriesEnd; at += PLAIN_RECORD_FIELDS) {
      offset = baseOffset + entries[at + OFFSET_DELTA]!;
      if (offset >= end) break;
      const keyStart = entries[at + KEY_START]!;
      const keyLength = entries[at + KEY_LENGTH]!;
      const id = idsByKey.getKey(view, keyStart, keyLength);
      if (id < 0) this.#mapAndAddPlain(offset, keyStart, keyLength, flags);
      else span.add(id, offset, 1, flags | KIND.RULE_QOS);
    }
    return offset;
  }

  #mapAndAddPlain(offset: number, keyStart: number, keyLength: number, flags: number): void {
    const { bytes, view } = this.#cursor;
    const record = this.#record.readPlain(this.#name, bytes, keyStart, keyLength);
    const id = this.#register(record);
    this.#span.add(id, offset, 1, isWhole(record) ? flags | KIND.RULE_QOS : KIND.UNCERTAIN);
    if (isWhole(record)) this.#idsByKey.setKey(offset, view, keyStart, keyLength, id);
  }

  #mapAndAdd(flags: number): void {
    const span = this.#span;
    const cursor = this.#cursor;
    const record = this.#record.read(cursor, this.#name);
    const isPublish = record.by === 'publish';
    const id = this.#register(record);
    const isExact = isWhole(record);
    const legacyId = isPublish ? id : (this.#legacyId() ?? id);
    span.add(
      id,
      cursor.offset,
      1,
      isExact && legacyId === id ? flags | this.#readKind(isPublish) | this.#readRequest() : KIND.UNCERTAIN,
    );
    if (legacyId !== id) span.add(legacyId, cursor.offset, 1, KIND.UNCERTAIN);
    else if (isExact) this.#idsByKey.set(cursor, id);
  }

  /** Returns the topic's ID, and reports a new topic to the scopes. */
  #register(record: RecordTopic): number {
    const span = this.#span;
    if (record.by !== 'publish') span.usesRouting = true;
    const { nextId } = span;
    const id = this.#idOf(record);
    if (id === nextId)
      this.#scopes.observe(this.#name.text, record.text, record.copy === 'followed' ? 'copy' : 'record');
    return id;
  }

  /** Defined if the record has no stamp, and so may have been queued under another MQTT topic. */
  #legacyId(): number | undefined {
    const { legacy } = this.#name;
    if (legacy === undefined || this.#cursor.arrivalStamp > 0) return undefined;
    return this.#idOf(this.#record.read(this.#cursor, legacy));
  }

  #idOf({ bytes, start, end }: RecordTopic): number {
    const span = this.#span;
    if (end - start <= WHOLE_TOPIC_BYTES_MAX) return span.idOfBytes(bytes, start, end);
    return span.idOf(abridge(bytes.toString('latin1', start, end)));
  }

  #readRequest(): number {
    const cursor = this.#cursor;
    if (cursor.headerCount === 0) return 0;
    cursor.rewindHeaders();
    for (let count = 0; count < DECODED_HEADERS_MAX && cursor.nextHeader(); count++)
      if (nameIs(RECEIPT_HEADER, cursor.bytes, cursor.nameStart, cursor.nameEnd)) return KIND.REQUEST;
    return 0;
  }

  #readKind(isPublish: boolean): number {
    const cursor = this.#cursor;
    // For a publish, the cursor is on the topic, which is the first attribute.
    if (!isPublish) cursor.rewindAttributes();
    while (cursor.nextAttribute())
      if (nameIs(QOS_NAME, cursor.bytes, cursor.nameStart, cursor.nameEnd))
        return cursor.bytes[cursor.itemStart] === ZERO ? KIND.QOS_0 : KIND.QUEUED;
    return isPublish ? KIND.QUEUED : KIND.RULE_QOS;
  }
}
