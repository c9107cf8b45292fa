// One device's recent connections, refusals and counters.

import { NO_ITEMS, sharedIfEmpty } from '../../../../storage/base/empty.ts';
import type {
  ClientDenials,
  DeviceConnection,
  DeviceRefusal,
  DeviceWarning,
  DisconnectReason,
  LastPublished,
} from '../../../port/index.ts';
import {
  lastMessageMs,
  type MessageCounts,
  NO_MESSAGES,
  secondOf,
  sumOfMessages,
} from '../../sessions/live/message-counts.ts';
import type { DeviceState } from '../../sessions/state-records/device-state.ts';
import type { Arrival, Departure } from './departure.ts';

const CONNECTIONS_MAX = 5;
const REFUSALS_MAX = 3;
const DENIALS_MAX = 4;
/** A warning needs this many lost connections, or takeovers, within the window. */
const WARNING_WINDOW_MS = 5 * 60_000;
const FLAPPING_LOSSES = 3;
const DUPLICATE_TAKEOVERS = 2;
const RECONNECT_BUCKET_MS = 10 * 60_000;
const RECONNECT_BUCKETS = 6;
/** Estimated memory, apart from two bytes for each character. */
const RECORD_BYTES = 256;
const EVENT_BYTES = 176;
const NO_RECONNECTS: readonly number[] = Array.from({ length: RECONNECT_BUCKETS }, () => 0);
/** Shared by the devices that wake less often than once an hour. */
const ONE_RECONNECT: readonly number[] = NO_RECONNECTS.with(0, 1);
const NO_CONNECTION = toConnection({} as Arrival, undefined, { reason: 'unknown' });
/** A device that is refused again and again for one reason is stored only this often. */
const REFUSAL_PERIOD_MS = 5 * 60_000;

export class DeviceRecord implements MessageCounts {
  /** The state partition of the client ID; 0 on a single node. */
  readonly partition: number;
  /** Only this connection can be open. */
  lastConnection: DeviceConnection | undefined;
  refusals: readonly DeviceRefusal[] = NO_ITEMS;
  connectCount = 0;
  refusalCount = 0;
  /** These cover only the connections that have ended. */
  published = 0;
  delivered = 0;
  dropped = 0;
  lastMessageSecond = 0;
  minuteMessages = 0;
  previousMinuteMessages = 0;
  /** The start of `published` and `delivered`. */
  countedSinceMs: number | undefined;
  lastSeenMs: number | undefined;
  lastPublished: LastPublished | undefined;
  /** Only for storage. The access rules of the nodes have the current ones. */
  denials: ClientDenials | undefined;
  /** Newest first. */
  #earlier: readonly DeviceConnection[] = NO_ITEMS;
  /** Counts per bucket, newest first. */
  #reconnects = NO_RECONNECTS;
  #newestBucket = 0;

  constructor(partition: number) {
    this.partition = partition;
  }

  /** Newest first. */
  get connections(): readonly DeviceConnection[] {
    return this.lastConnection ? [this.lastConnection, ...this.#earlier] : NO_ITEMS;
  }

  get isConnected(): boolean {
    const last = this.lastConnection;
    return last !== undefined && last.disconnectReason === undefined;
  }

  /** The refusal that keeps the device offline, or else the newest. */
  get lastRefusal(): DeviceRefusal | undefined {
    const offlineSinceMs = this.lastConnection?.disconnectedAtMs ?? 0;
    return (
      this.refusals.find(({ isOtherUser, atMs }) => !isOtherUser && atMs >= offlineSinceMs) ??
      this.refusals[0]
    );
  }

  /** The part that is stored. Earlier connections are left out if they are all normal, and from one address. */
  get state(): DeviceState {
    const { connections, connectCount, refusalCount, published, delivered, dropped } = this;
    const connection = this.lastConnection ?? NO_CONNECTION;
    const isNotable = (each: DeviceConnection): boolean =>
      each.address !== connection.address || !isNormalEnd(each.disconnectReason ?? 'client-disconnect');
    return {
      connection,
      earlier: connections.length > 1 && connections.some(isNotable) ? this.#earlier : undefined,
      refusals: refusalCount === 0 ? undefined : { count: refusalCount, last: this.refusals },
      reconnects: this.#reconnects === NO_RECONNECTS ? undefined : [this.#newestBucket, ...this.#reconnects],
      connects: connectCount,
      published,
      delivered,
      dropped,
      lastSeenMs: this.lastSeenMs,
      lastPublished: this.lastPublished,
      countedSinceMs: this.countedSinceMs,
      lastMessageMs: lastMessageMs(this),
      denials: this.denials,
    };
  }

  restore(state: DeviceState): void {
    const {
      connection,
      earlier = NO_ITEMS,
      refusals,
      reconnects,
      connects,
      published,
      delivered,
      dropped,
    } = state;
    const { lastSeenMs, lastPublished, countedSinceMs } = state;
    Object.assign(this, { published, delivered, dropped, lastSeenMs, lastPublished, countedSinceMs });
    this.connectCount = connects;
    this.lastMessageSecond = state.lastMessageMs === undefined ? 0 : secondOf(state.lastMessageMs);
    this.denials = state.denials;
    if (connects > 0) {
      this.lastConnection = copyConnection(connection);
      this.#earlier = sharedIfEmpty(earlier.map(copyConnection));
    }
    this.refusals = refusals?.last ?? NO_ITEMS;
    this.refusalCount = refusals?.count ?? 0;
    if (reconnects !== undefined) this.#setReconnects(reconnects[0]!, reconnects.slice(1));
  }

  copy(): DeviceRecord {
    const copy = new DeviceRecord(this.partition);
    copy.restore({ ...this.state, earlier: this.#earlier });
    return copy;
  }

  /** Estimated memory, without the client ID. */
  get bytes(): number {
    let bytes = RECORD_BYTES + 2 * (this.lastPublished?.mqttTopic?.length ?? 0);
    for (const { user = '', disconnectDetail = '' } of this.connections)
      bytes += EVENT_BYTES + 2 * (user.length + disconnectDetail.length);
    for (const { user = '', reason } of this.refusals)
      bytes += EVENT_BYTES + 2 * (user.length + reason.length);
    if (this.denials !== undefined) bytes += RECORD_BYTES;
    for (const { name } of this.denials?.requests ?? NO_ITEMS) bytes += EVENT_BYTES + 2 * name.length;
    return bytes;
  }

  connect(arrival: Arrival, nowMs: number): void {
    if (this.connectCount++ > 0) this.#countReconnect(nowMs);
    else this.countedSinceMs = arrival.connectedAtMs ?? nowMs;
    this.#earlier = sharedIfEmpty(this.connections.slice(0, CONNECTIONS_MAX - 1));
    this.lastConnection = toConnection(arrival);
  }

  disconnect(departure: Departure, nowMs: number): void {
    const { activity, atMs = nowMs } = departure;
    this.lastConnection = toConnection(this.lastConnection!, atMs, departure);
    this.lastSeenMs = activity?.lastSeenMs ?? atMs;
    if (departure.reason === 'hub-restarted' || departure.reason === 'node-lost') {
      // The counts of this connection were lost with its process, so the totals would cover no known period.
      Object.assign(this, { published: 0, delivered: 0, countedSinceMs: nowMs });
    }
    // Without this connection's messages, an earlier one would pass for the last.
    Object.assign(this, activity?.messages ? sumOfMessages(this, activity.messages) : NO_MESSAGES);
    if (activity === undefined) return;
    this.published += activity.published;
    this.delivered += activity.delivered;
    this.dropped += activity.dropped;
    this.lastPublished = activity.lastPublished ?? this.lastPublished;
  }

  /** Returns whether the refusal only repeats the previous one. */
  refuse(refusal: DeviceRefusal): boolean {
    const [previous] = this.refusals;
    this.refusalCount++;
    const kept = this.refusals.slice(0, REFUSALS_MAX - 1);
    // Other users' attempts must not displace the reason for which the device is refused.
    const cause = this.lastRefusal;
    if (refusal.isOtherUser && cause !== undefined && !kept.includes(cause)) kept.splice(-1, 1, cause);
    this.refusals = kept.toSpliced(0, 0, refusal);
    return (
      previous?.reason === refusal.reason &&
      previous.isOtherUser === refusal.isOtherUser &&
      previous.atMs >= (this.lastConnection?.disconnectedAtMs ?? 0) &&
      Math.floor(previous.atMs / REFUSAL_PERIOD_MS) === Math.floor(refusal.atMs / REFUSAL_PERIOD_MS)
    );
  }

  /** Keeps the earlier requests of the same user, which another node may have denied. */
  deny(denials: ClientDenials): void {
    const { principal, requests } = denials;
    const earlier = this.denials?.principal.name === principal.name ? this.denials.requests : NO_ITEMS;
    const others = earlier.filter((old) =>
      requests.every(({ name, operation }) => name !== old.name || operation !== old.operation),
    );
    this.denials = { ...denials, requests: [...others, ...requests].slice(-DENIALS_MAX) };
  }

  reconnects(nowMs: number): number {
    const expiredBuckets = Math.floor(nowMs / RECONNECT_BUCKET_MS) - this.#newestBucket;
    let sum = 0;
    for (const [age, count] of this.#reconnects.entries())
      if (age + expiredBuckets < RECONNECT_BUCKETS) sum += count;
    return sum;
  }

  warnings(nowMs: number): readonly DeviceWarning[] {
    let takeovers = 0;
    let losses = 0;
    for (const { disconnectedAtMs = 0, disconnectReason: reason } of this.connections) {
      if (disconnectedAtMs < nowMs - WARNING_WINDOW_MS) continue;
      if (reason === 'taken-over') takeovers++;
      else if (!isNormalEnd(reason)) losses++;
    }
    const warnings: DeviceWarning[] = [];
    if (takeovers >= DUPLICATE_TAKEOVERS) warnings.push('duplicate-id');
    if (losses >= FLAPPING_LOSSES) warnings.push('flapping');
    const refusedAtMs = this.refusals[0]?.atMs ?? -1;
    if (!this.isConnected && refusedAtMs >= (this.lastConnection?.disconnectedAtMs ?? 0))
      warnings.push('refused');
    return warnings;
  }

  #countReconnect(nowMs: number): void {
    const bucket = Math.max(this.#newestBucket, Math.floor(nowMs / RECONNECT_BUCKET_MS));
    const shift = bucket - this.#newestBucket;
    const counts = NO_RECONNECTS.map((_, age) => (age < shift ? 0 : this.#reconnects[age - shift]!));
    this.#setReconnects(bucket, counts.with(0, counts[0]! + 1));
  }

  #setReconnects(newestBucket: number, counts: readonly number[]): void {
    this.#newestBucket = newestBucket;
    this.#reconnects = counts.every((count, age) => count === ONE_RECONNECT[age]) ? ONE_RECONNECT : counts;
  }
}

function isNormalEnd(reason: DisconnectReason | undefined): boolean {
  return reason === 'client-disconnect' || reason === 'hub-shutdown';
}

function copyConnection(stored: DeviceConnection): DeviceConnection {
  const { disconnectedAtMs, disconnectReason: reason, disconnectDetail: detail } = stored;
  return toConnection(stored, disconnectedAtMs, reason && { reason, detail });
}

/** Lists every field, so that all connections share one compact object layout. */
export function toConnection(arrival: Arrival, atMs?: number, departure?: Departure): DeviceConnection {
  return {
    user: arrival.user,
    address: arrival.address,
    listener: arrival.listener,
    protocol: arrival.protocol,
    nodeId: arrival.nodeId,
    connectedAtMs: arrival.connectedAtMs,
    disconnectedAtMs: atMs,
    disconnectReason: departure?.reason,
    disconnectDetail: departure?.detail,
  };
}
