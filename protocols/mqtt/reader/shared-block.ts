// Consecutive records of one partition, decoded and matched once for all their lagging recipients.
import type { Clock } from '../../port/index.ts';
import type { MessageView } from '../records/message-view.ts';
import type { Session } from '../session/session.ts';
import { type Delivery, findDelivery, type Match } from '../subscriptions/deliveries.ts';
import type { LogSource } from '../subscriptions/log-source.ts';
import { DecodedRecord } from './decoded-record.ts';
import type { RecordReader } from './record-reader.ts';

/** A block lists the sessions of groups up to this size. Each reader asks the larger groups whether it is a member. */
const LISTED_RECIPIENTS_MAX = 32;
// Approximate memory.
const BLOCK_BYTES = 2048;
const RECORD_BYTES = 768;
const RECIPIENT_BYTES = 96;
/** Blocks share a large group's list until its members change, so each counts only a part of it. */
const GROUP_BYTES_MAX = 8 * 1024;

type Recipients = readonly Delivery<Session>[];

/** The records that have the same recipients. */
interface Group {
  readonly recipients: Recipients;
  /** Positions in {@link SharedBlock.records}. */
  readonly indexes: number[];
  /** False if all recipients are known to have passed the block. */
  isWanted: boolean;
}

export class SharedRecord extends DecodedRecord {
  readonly offset: number;
  readonly stamp: number;
  readonly topic: string;
  readonly recipients: Recipients;

  constructor(reader: RecordReader, match: Match<Session>, message: MessageView, clock: Clock) {
    super(message, clock);
    this.logSource = reader.logSource;
    this.offset = reader.offset;
    this.stamp = reader.stamp;
    this.topic = match.topic;
    this.recipients = match.deliveries;
  }

  /** Call before each offer, because the record can have been decoded long before. */
  advanceTo(nowMs: number): void {
    if (nowMs === this.nowMs) return;
    this.nowMs = nowMs;
    this.message.updateExpiry(this.clock);
  }

  /** `RecordReader.readToKeep` has built them. */
  protected buildProperties(): void {}
}

export class SharedBlock {
  readonly source: LogSource;
  /** The block covers the offsets `[from, to)`. */
  readonly from: number;
  to: number;
  /** The version of the subscription tree when the records were matched. */
  readonly version: number;
  /** Omits the records that no lagging session receives. */
  readonly records: SharedRecord[] = [];
  /** Excludes the range that holds the records. */
  bytes = BLOCK_BYTES;
  isEvicted = false;
  readonly #clock: Clock;
  readonly #groups = new Map<Recipients, Group>();
  readonly #largeGroups: Group[] = [];
  readonly #smallGroups = new Map<Session, Group[]>();
  /** The sessions that must match some record themselves; see {@link Match.deferred}. */
  readonly #deferred = new Set<Session>();

  constructor(source: LogSource, from: number, version: number, clock: Clock) {
    this.source = source;
    this.from = this.to = from;
    this.version = version;
    this.#clock = clock;
  }

  /** Adds the reader's current record. */
  add(reader: RecordReader): void {
    const match = reader.match(this.source);
    if (match.deferred !== undefined) for (const session of match.deferred) this.#deferred.add(session);
    const group = this.#groups.get(match.deliveries) ?? this.#addGroup(match.deliveries);
    if (group.isWanted) {
      const message = reader.readToKeep(match);
      group.indexes.push(this.records.push(new SharedRecord(reader, match, message, this.#clock)) - 1);
      const packetBytes = message.topic.length + message.payloadEnd - message.payloadStart;
      this.bytes += RECORD_BYTES + packetBytes + 2 * message.properties.length;
    }
    this.to = reader.offset + 1;
  }

  #addGroup(recipients: Recipients): Group {
    const group: Group = { recipients, indexes: [], isWanted: recipients.length > LISTED_RECIPIENTS_MAX };
    this.#groups.set(recipients, group);
    this.bytes += Math.min((1 + recipients.length) * RECIPIENT_BYTES, GROUP_BYTES_MAX);
    if (group.isWanted) this.#largeGroups.push(group);
    else
      for (const { subscriber } of recipients) {
        if (!subscriber.lag?.isLagging(this.source)) continue;
        group.isWanted = true;
        if (this.#smallGroups.get(subscriber)?.push(group) === undefined)
          this.#smallGroups.set(subscriber, [group]);
      }
    return group;
  }

  /** The positions of the session's records, in order. Undefined if the block does not know them all. */
  indexesOf(session: Session): readonly number[] | undefined {
    if (this.#deferred.has(session)) return undefined;
    const groups = this.#largeGroups.filter(({ recipients }) => findDelivery(recipients, session));
    groups.push(...(this.#smallGroups.get(session) ?? []));
    if (groups.length === 1) return groups[0]!.indexes;
    return ([] as number[])
      .concat(...groups.map(({ indexes }) => indexes))
      .sort((left, right) => left - right);
  }

  /** Frees the records, although the cursors of blocked clients still refer to the block. */
  evict(): void {
    this.isEvicted = true;
    this.records.length = this.#largeGroups.length = 0;
    this.#groups.clear();
    this.#smallGroups.clear();
    this.#deferred.clear();
  }
}
