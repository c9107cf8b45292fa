// The positions of the newest records, within a memory limit. It does no I/O; indexer.ts feeds it.
//
// Each partition has its own row for a topic, and a search picks the newest one that the reader may see. So a deleted
// or truncated partition uncovers the values of the others, and partitions can be indexed in any order.
//
// A row outlasts its record if the topic has a retained message. That message is the topic's value if it is the copy of
// the newest row's record, and has not been marked as superseded.

import {
  KEY_LENGTH,
  KEY_START,
  OFFSET_DELTA,
  PLAIN_RECORD_FIELDS,
  PlainRecords,
  TIMESTAMP_DELTA,
  VALUE_LENGTH,
} from '../../../../storage/base/plain-records.ts';
import { ATTRIBUTE, nameIs } from '../../../mapping/attribute-names.ts';
import type { Mappings } from '../../../mapping/mappings.ts';
import type { Predecessor } from '../../../mapping/own-history.ts';
import { RecordTopic } from '../../../mapping/record-topic.ts';
import type { ErasedMessages, LastValue, Partition, RecordCursor } from '../../../port/index.ts';
import { type Cut, Cuts, type RowState } from './cuts.ts';
import { compareNames, matchesName, rangeOfFilter } from './name-order.ts';
import { PositionTable, rowBytes } from './position-table.ts';
import { Reserve } from './reserve.ts';
import type { RetainedValues } from './retained-values.ts';
import { Source } from './source.ts';
import { hasLeftLog } from './value-reader.ts';

const DOLLAR = 0x24;
const CLIENT_ID_NAME = Buffer.from(ATTRIBUTE.CLIENT_ID);
/** The work of a removal or of a matching name, in units of one visited row. */
const STEPS_PER_HIT = 16;
const STEPS_PER_SLICE = 32_768;
/** A timestamp further ahead than this comes from a wrong clock. */
const CLOCK_SKEW_MS_MAX = 3_600_000;

/** Safe to share, because it is used only synchronously. */
const plainRecords = new PlainRecords();

type Arrival = Pick<RowState, 'stamp' | 'timestampMs'>;

export interface IndexOptions {
  readonly mappings: Mappings;
  readonly bytesMax: number;
  readonly seed: number;
  readonly retained: Pick<RetainedValues, 'mayHave' | 'isCopyOf' | 'standInOf'>;
  now(): number;
  /** The user of a client, if this node knows it. */
  userOf(clientId: string): string | undefined;
}

export interface Search {
  readonly filter: string;
  readonly includesDollarTopics?: boolean;
  /** Advanced by each slice. */
  after: string | undefined;
  readonly limit: number;
  /** Leaves out the records from its end offsets on. */
  readonly cut?: Cut | undefined;
  allows(topic: string, kafkaTopic: string): boolean;
  /** Tests a topic's last value. */
  readonly accepts?: ((value: LastValue) => boolean) | undefined;
  /** Its values are left out. */
  readonly predecessor?: Predecessor | undefined;
}

export class LastValueIndex {
  readonly table: PositionTable;
  readonly reserve: Reserve;
  readonly cuts = new Cuts();
  readonly sources = new Map<Partition, Source>();
  readonly bytesMax: number;
  /** Indexed since the caller last reset it. */
  newTombstones = 0;
  /** Whether {@link addRetained} has lacked room since the caller last reset it. */
  omitsRetained = false;
  readonly #options: IndexOptions;
  readonly #record: RecordTopic;
  /** Rows of other sources are ignored until {@link sweep} removes them. */
  readonly #sourceById = new Map<number, Source>();
  #lastSourceId = 0;

  constructor(options: IndexOptions) {
    this.#options = options;
    this.#record = new RecordTopic(options.mappings);
    this.bytesMax = options.bytesMax;
    this.table = new PositionTable(options.seed);
    this.reserve = new Reserve(options.bytesMax);
  }

  get bytes(): number {
    return this.table.bytes + this.reserve.overheadBytes;
  }

  /** Starts the partition without any rows. */
  addSource(partition: Partition): Source {
    this.removeSource(partition);
    const source = new Source(++this.#lastSourceId, partition, this.#options.mappings);
    this.sources.set(partition, source);
    this.#sourceById.set(source.id, source);
    return source;
  }

  removeSource(partition: Partition): void {
    this.#sourceById.delete(this.sources.get(partition)?.id ?? 0);
    this.sources.delete(partition);
  }

  /** Returns undefined if the row's source has been removed. */
  sourceOf(row: number): Source | undefined {
    return this.#sourceById.get(this.table.sourceOf(row));
  }

  /**
   * Indexes the next records of the cursor's batch from `fromOffset` on, and advances the source's position. Returns false
   * if it stopped after about `countMax`.
   */
  addBatch(
    source: Source,
    cursor: RecordCursor,
    fromOffset: number,
    countMax = Number.POSITIVE_INFINITY,
  ): boolean {
    for (let count = 0; count < countMax; count++) {
      if (!cursor.nextRecord()) return true;
      const { offset } = cursor;
      if (offset < fromOffset) continue;
      let row = source.rowsByKey.get(cursor);
      if (row < 0) {
        row = this.#findOrAdd(source, cursor, this.#record.read(cursor, source.name), offset);
        if (row !== 0) source.rowsByKey.set(cursor, row);
      }
      if (row !== 0) {
        const valueBytes = cursor.valueEnd < 0 ? -1 : cursor.valueEnd - cursor.valueStart;
        if (valueBytes < 0) this.newTombstones++;
        this.#set(source, row, offset, cursor.timestampMs, valueBytes, cursor.arrivalStamp);
      }
      source.position = offset + 1;
      if (cursor.attributeCount === 0 && cursor.headerCount === 0 && source.rowsByKey.covers(offset))
        count += this.#addPlainRecords(source, cursor);
    }
    return false;
  }

  /**
   * Indexes the plain records that follow the cursor's record, and returns their count. That record must have no
   * attributes, so that they share its stamp and its unknown user.
   */
  #addPlainRecords(source: Source, cursor: RecordCursor): number {
    const { rowsByKey } = source;
    const { view, offset: baseOffset, timestampMs: baseMs, arrivalStamp } = cursor;
    const { entries } = plainRecords;
    plainRecords.baseOffset = baseOffset;
    plainRecords.baseTimestampMs = baseMs;
    const count = cursor.nextPlainRecords(plainRecords);
    let offset = baseOffset;
    for (let at = 0; at < count * PLAIN_RECORD_FIELDS; at += PLAIN_RECORD_FIELDS) {
      offset = baseOffset + entries[at + OFFSET_DELTA]!;
      const keyStart = entries[at + KEY_START]!;
      const keyLength = entries[at + KEY_LENGTH]!;
      let row = rowsByKey.getKey(view, keyStart, keyLength);
      if (row < 0) row = this.#findOrAddPlain(source, cursor, offset, keyStart, keyLength);
      if (row === 0) continue;
      const timestampMs = baseMs + entries[at + TIMESTAMP_DELTA]!;
      this.#set(source, row, offset, timestampMs, entries[at + VALUE_LENGTH]!, arrivalStamp);
    }
    source.position = offset + 1;
    return count;
  }

  #set(
    source: Source,
    row: number,
    offset: number,
    timestampMs: number,
    valueBytes: number,
    stamp: number,
  ): void {
    if (this.cuts.openCount > 0) this.cuts.beforeChange(this.table, row, source, offset);
    this.table.set(row, offset, timestampMs, valueBytes, stamp);
  }

  /** Adds a stored row. @param reserveUser as {@link Reserve.userOf} returned it */
  restore(source: Source, name: Buffer, state: RowState, reserveUser: string | undefined): void {
    if (this.bytes + rowBytes(name.length) > this.bytesMax) {
      source.omittedEnd = Math.max(source.omittedEnd, state.offset + 1);
      return;
    }
    const row = this.table.add(source.id, name, 0, name.length);
    this.table.set(row, state.offset, state.timestampMs, state.valueBytes, state.stamp);
    if (reserveUser !== undefined) this.reserve.take(row, name, reserveUser);
  }

  /** Gives a row to a retained message whose record left the log before it was indexed. */
  addRetained({ topic, partition, ...state }: LastValue): void {
    const source = this.sources.get(partition);
    if (source === undefined) return;
    const name = Buffer.from(topic);
    const row = this.table.find(source.id, name, 0, name.length);
    if (row === 0) {
      // The reserve is for topics that are in use.
      if (this.bytes + rowBytes(name.length) > this.bytesMax - this.reserve.bytesMax)
        this.omitsRetained = true;
      else this.restore(source, name, state, undefined);
    } else if (this.table.offsetOf(row) < state.offset)
      this.table.set(row, state.offset, state.timestampMs, state.valueBytes, state.stamp);
  }

  /** Removes a value whose record turned out to be gone. */
  discard({ topic, partition, offset }: LastValue): void {
    const name = Buffer.from(topic);
    const row = this.table.find(this.sources.get(partition)?.id ?? 0, name, 0, name.length);
    if (row !== 0 && this.table.offsetOf(row) === offset) this.#remove(row);
  }

  /** Frees the rows that no longer matter, for one slice of work. Returns the row to continue at, or 0 at the end. */
  sweep(fromRow: number): number {
    const { table } = this;
    let row = fromRow;
    for (let steps = 0; row < table.rowEnd && steps < STEPS_PER_SLICE; row++, steps++) {
      if (table.sourceOf(row) === 0) continue;
      const source = this.sourceOf(row);
      const offset = table.offsetOf(row);
      const isInLog = source !== undefined && offset >= source.partition.logStartOffset;
      if (isInLog && (table.valueBytesOf(row) >= 0 || offset >= source.settledEnd)) continue;
      steps += STEPS_PER_HIT;
      if (source !== undefined && this.#options.retained.mayHave(table.nameOf(row).toString())) continue;
      // A tombstone stays while it may hide the value of another partition.
      if (!isInLog || table.groups(table.nameOf(row)).next().value.length === 1) this.#remove(row);
    }
    return row < table.rowEnd ? row : 0;
  }

  /** Like {@link sweep}, for the rows of erased records. */
  erase(fromRow: number, includes: ErasedMessages['includes']): number {
    const { table } = this;
    const endRow = Math.min(table.rowEnd, fromRow + Math.ceil(STEPS_PER_SLICE / STEPS_PER_HIT));
    for (let row = fromRow; row < endRow; row++)
      if (table.sourceOf(row) !== 0 && includes(table.nameOf(row).toString(), table.stampOf(row)))
        this.#remove(row);
    return endRow < table.rowEnd ? endRow : 0;
  }

  /** Like {@link sweep}. Appends the retained messages that a record of the source below `endOffset` has followed. */
  findSuperseded(fromRow: number, source: Source, endOffset: number, messages: LastValue[]): number {
    const { table } = this;
    let row = fromRow;
    for (let steps = 0; row < table.rowEnd && steps < STEPS_PER_SLICE; row++, steps++) {
      if (table.sourceOf(row) !== source.id || table.offsetOf(row) >= endOffset) continue;
      steps += STEPS_PER_HIT;
      const message = this.#options.retained.standInOf(table.nameOf(row).toString());
      if (message === undefined) continue;
      const isSuperseded =
        message.partition === source.partition
          ? message.offset < table.offsetOf(row)
          : this.#isOlder(message, { stamp: table.stampOf(row), timestampMs: table.timestampOf(row) });
      if (isSuperseded) messages.push(message);
    }
    return row < table.rowEnd ? row : 0;
  }

  /** Appends matching values for one slice of work. Returns whether the search is complete. */
  search(search: Search, values: LastValue[]): boolean {
    const { table } = this;
    const filter = Buffer.from(search.filter);
    const { first, end } = rangeOfFilter(search.filter);
    // The smallest name that follows `after`.
    const next = Buffer.from(search.after === undefined ? '' : `${search.after}/`);
    // [MQTT-4.7.2-1]
    const skipsDollar = end === undefined && search.includesDollarTopics !== true;
    let steps = 0;
    for (const rows of table.groups(compareNames(next, 0, next.length, first) > 0 ? next : first)) {
      const row = rows[0]!;
      if (end !== undefined && table.compare(row, end) >= 0) break;
      const nameStart = table.nameStartOf(row);
      const nameEnd = table.nameEndOf(row);
      steps += rows.length + ((nameEnd - nameStart) >> 5);
      const isSkipped = skipsDollar && table.names[nameStart] === DOLLAR;
      if (!isSkipped && matchesName(filter, table.names, nameStart, nameEnd)) {
        steps += STEPS_PER_HIT * rows.length;
        const value = this.#valueOf(table.names.toString('utf8', nameStart, nameEnd), rows, search);
        if (value !== undefined && search.accepts?.(value) !== false) values.push(value);
      }
      if (values.length < search.limit && steps < STEPS_PER_SLICE) continue;
      search.after = table.names.toString('utf8', nameStart, nameEnd);
      return values.length >= search.limit;
    }
    return true;
  }

  #valueOf(topic: string, rows: readonly number[], search: Search): LastValue | undefined {
    let value = this.#newest(topic, rows, search, 'all');
    if (value !== undefined && hasLeftLog(value) && !this.#options.retained.isCopyOf(value))
      value = this.#newest(topic, rows, search, 'in-log');
    if (value === undefined || value.valueBytes < 0) return undefined;
    return search.predecessor?.hasTopic(topic) && search.predecessor.hasTime(value) ? undefined : value;
  }

  /** Offsets order the records of one partition, and arrival stamps those of different ones. */
  #newest(
    topic: string,
    rows: readonly number[],
    { cut, allows }: Search,
    among: 'all' | 'in-log',
  ): LastValue | undefined {
    let newest: LastValue | undefined;
    let newestState: RowState | undefined;
    for (const row of rows) {
      const source = this.sourceOf(row);
      if (source === undefined || !allows(topic, source.partition.topic)) continue;
      const state = this.cuts.stateOf(this.table, row, source, cut);
      if (state === 'unknown') return undefined;
      if (state === undefined || (newestState !== undefined && this.#isOlder(state, newestState))) continue;
      if (among === 'in-log' && state.offset < source.partition.logStartOffset) continue;
      newestState = state;
      const { offset, timestampMs, stamp, valueBytes } = state;
      newest = { topic, partition: source.partition, offset, timestampMs, stamp, valueBytes };
    }
    return newest;
  }

  /** Timestamps order a record without a stamp. One in the future loses, or it would hide the other values until then. */
  #isOlder({ stamp, timestampMs }: Arrival, { stamp: otherStamp, timestampMs: otherMs }: Arrival): boolean {
    if (stamp > 0 && otherStamp > 0) return stamp < otherStamp;
    const limitMs = this.#options.now() + CLOCK_SKEW_MS_MAX;
    const isAhead = timestampMs > limitMs;
    return isAhead === otherMs > limitMs ? timestampMs < otherMs : isAhead;
  }

  #findOrAddPlain(
    source: Source,
    cursor: RecordCursor,
    offset: number,
    keyStart: number,
    keyLength: number,
  ): number {
    const record = this.#record.readPlain(source.name, cursor.bytes, keyStart, keyLength);
    const row = this.#findOrAdd(source, cursor, record, offset);
    if (row !== 0) source.rowsByKey.setKey(offset, cursor.view, keyStart, keyLength, row);
    return row;
  }

  /** Returns 0 if the record gets no row. @param cursor has the record's attributes */
  #findOrAdd(source: Source, cursor: RecordCursor, record: RecordTopic, offset: number): number {
    const row = this.table.find(source.id, record.bytes, record.start, record.end);
    return row !== 0 || record.isImitation(record.text) ? row : this.#add(source, cursor, record, offset);
  }

  /** Returns 0 if there is no room for the topic. */
  #add(source: Source, cursor: RecordCursor, { bytes, start, end }: RecordTopic, offset: number): number {
    const freeBytes = this.bytesMax - this.bytes;
    const needsReserve = freeBytes - rowBytes(end - start) < this.reserve.bytesMax;
    const user = needsReserve ? this.#userOf(cursor) : undefined;
    if (user !== undefined && !this.reserve.admits(bytes.subarray(start, end), user, freeBytes)) {
      source.omittedEnd = offset + 1;
      return 0;
    }
    const row = this.table.add(source.id, bytes, start, end);
    this.table.set(row, -1, -1, -1, 0);
    if (user !== undefined) this.reserve.take(row, bytes.subarray(start, end), user);
    return row;
  }

  /** Empty if unknown. */
  #userOf(cursor: RecordCursor): string {
    for (cursor.rewindAttributes(); cursor.nextAttribute();)
      if (nameIs(CLIENT_ID_NAME, cursor.bytes, cursor.nameStart, cursor.nameEnd))
        return this.#options.userOf(cursor.bytes.toString('utf8', cursor.itemStart, cursor.itemEnd)) ?? '';
    return '';
  }

  #remove(row: number): void {
    this.reserve.release(row, this.table.nameEndOf(row) - this.table.nameStartOf(row));
    this.cuts.forget(row);
    this.#sourceById.get(this.table.sourceOf(row))?.rowsByKey.clear();
    this.table.remove(row);
  }
}
