// Keeps the stored messages of a name's previous device from a device that started with nothing.

import type { Owner } from '../access/owners.ts';
import type { Hub } from '../port/index.ts';
import { deviceTopicsOf } from './device-topics.ts';
import { matchesAny } from './topic-filter.ts';

export interface RecordTimes {
  /** The arrival stamp; 0 if the record has none. */
  readonly stamp: number;
  readonly timestampMs: number;
}

/** A publisher can choose a record's timestamp, so that counts only for a record without a stamp. */
export function storedAtMs({ arrivals }: Hub, { stamp, timestampMs }: RecordTimes): number {
  return stamp === 0 ? timestampMs : arrivals.timeOf(stamp);
}

/** The part of the log that belongs to an earlier device of a user's name. */
export interface Predecessor {
  /** The filters of the name's own topics. */
  readonly filters: readonly string[];
  hasTopic(topic: string): boolean;
  /** Whether the record arrived before the earlier device's removal. */
  hasTime(record: RecordTimes): boolean;
}

/** Returns undefined unless the user is a device that started with nothing under a used name. */
export function predecessorOf(hub: Hub, user: Owner): Predecessor | undefined {
  const startMs = user === undefined ? undefined : hub.users.deviceLogins?.historyStartMs(user);
  if (user === undefined || startMs === undefined) return undefined;
  const filters = deviceTopicsOf(hub.settings).ownFilters(user);
  return {
    filters,
    hasTopic: (topic) => matchesAny(filters, topic),
    hasTime: (record) => storedAtMs(hub, record) < startMs,
  };
}
