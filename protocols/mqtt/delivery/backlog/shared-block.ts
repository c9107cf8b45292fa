// Consecutive records of one partition, decoded and matched once for all their lagging recipients.
import type { Clock } from '../../../port/index.ts';
import type { Session } from '../../sessions/live/session.ts';
import { findDelivery } from '../../sessions/subscriptions/deliveries.ts';
import type { LogSource } from '../../sessions/subscriptions/log-source.ts';
import type { DeliveryReader } from './record-reader.ts';
import { Selection } from './selection.ts';
import { type Recipients, SharedRecord } from './shared-record.ts';

/** A block lists the sessions of groups up to this size. Each reader asks the larger groups whether it is a member. */
const LISTED_RECIPIENTS_MAX = 32;
/** Bounds the memory for sessions that are in several groups. Further ones read the block's records themselves. */
const UNION_RECORDS_MAX = 64 * 1024;
// Approximate memory.
const BLOCK_BYTES = 2048;
const RECORD_BYTES = 768;
const RECIPIENT_BYTES = 96;
const REFERENCE_BYTES = 12;
/** Blocks share a large group's list until its members change, so each counts only a part of it. */
const GROUP_BYTES_MAX = 8 * 1024;

export class SharedBlock {
  readonly source: LogSource;
  /** The block covers the offsets `[from, to)`. */
  readonly from: number;
  to: number;
  /** The version of the subscription tree when the records were matched. */
  readonly version: number;
  /** The block's memory, without the range that holds its records. */
  bytes = BLOCK_BYTES;
  /** The approximate size of its messages. */
  messageBytes = 0;
  isEvicted = false;
  readonly #clock: Clock;
  /** The records by their recipients. Null if those have all passed the block. */
  readonly #groups = new Map<Recipients, Selection | null>();
  readonly #largeGroups: Recipients[] = [];
  readonly #smallGroups = new Map<Session, Selection[]>();
  /** By the IDs of their parts. */
  readonly #unions = new Map<string, Selection>();
  #unionRecords = 0;
  /** The sessions that must match some record themselves; see `Match.deferred`. */
  readonly #deferred = new Set<Session>();

  constructor(source: LogSource, from: number, version: number, clock: Clock) {
    this.source = source;
    this.from = this.to = from;
    this.version = version;
    this.#clock = clock;
  }

  /** Adds the reader's current record. */
  add(reader: DeliveryReader): void {
    const match = reader.match(this.source);
    if (match.deferred !== undefined) for (const session of match.deferred) this.#deferred.add(session);
    const known = this.#groups.get(match.deliveries);
    const group = known === undefined ? this.#addGroup(match.deliveries) : known;
    if (group !== null) {
      const record = new SharedRecord(reader, match, this.#clock);
      const { topic, payloadStart, payloadEnd, properties, propertiesLength } = record.message;
      const messageBytes = topic.length + propertiesLength + payloadEnd - payloadStart;
      group.add(record);
      this.messageBytes += messageBytes;
      this.bytes += RECORD_BYTES + messageBytes + properties.length;
    }
    this.to = reader.offset + 1;
  }

  #addGroup(recipients: Recipients): Selection | null {
    let group: Selection | null = null;
    if (recipients.length > LISTED_RECIPIENTS_MAX) {
      group = new Selection([recipients]);
      this.#largeGroups.push(recipients);
    } else
      for (const { subscriber } of recipients) {
        if (!subscriber.lag?.isLagging(this.source)) continue;
        group ??= new Selection([recipients]);
        if (this.#smallGroups.get(subscriber)?.push(group) === undefined)
          this.#smallGroups.set(subscriber, [group]);
      }
    this.#groups.set(recipients, group);
    this.bytes += Math.min((1 + recipients.length) * RECIPIENT_BYTES, GROUP_BYTES_MAX);
    return group;
  }

  /** The session's records, or undefined if it must find them itself. It can add to {@link bytes}. */
  select(session: Session): Selection | undefined {
    if (this.#deferred.has(session)) return undefined;
    const parts = this.#smallGroups.get(session)?.slice() ?? [];
    for (const recipients of this.#largeGroups)
      if (findDelivery(recipients, session) !== undefined) parts.push(this.#groups.get(recipients)!);
    if (parts.length === 1) return parts[0];
    const key = parts.map(({ id }) => id).join();
    let union = this.#unions.get(key);
    if (union === undefined && this.#unionRecords < UNION_RECORDS_MAX) {
      union = Selection.union(parts);
      this.#unions.set(key, union);
      this.#unionRecords += union.records.length;
      this.bytes += RECORD_BYTES + union.records.length * REFERENCE_BYTES;
    }
    return union;
  }

  /** Frees the records, although the cursors of blocked clients still refer to the block. */
  evict(): void {
    this.isEvicted = true;
    for (const selection of [...this.#groups.values(), ...this.#unions.values()]) selection?.clear();
    this.#largeGroups.length = 0;
    for (const collection of [this.#groups, this.#smallGroups, this.#unions, this.#deferred])
      collection.clear();
  }
}
