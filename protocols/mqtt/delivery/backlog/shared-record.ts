import type { Clock } from '../../../port/index.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { Delivery, Match } from '../../sessions/subscriptions/deliveries.ts';
import { DecodedRecord } from './decoded-record.ts';
import type { DeliveryReader } from './record-reader.ts';

export type Recipients = readonly Delivery<Session>[];

/** A reader's current record, kept for all its lagging recipients. */
export class SharedRecord extends DecodedRecord {
  readonly offset: number;
  readonly stamp: number;
  readonly topic: string;
  readonly recipients: Recipients;

  constructor(reader: DeliveryReader, match: Match<Session>, clock: Clock) {
    super(reader.readToKeep(match), clock);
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

  buildProperties(): void {
    // `readToKeep` has built them.
  }
}
