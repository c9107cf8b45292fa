// Builds a device's view from its history, its stored session and its open connection.
import type {
  DeviceConnection,
  DeviceDetail,
  DeviceView,
  DeviceWarning,
  QueueSize,
} from '../../port/index.ts';
import type { Context } from '../client.ts';
import { userOf } from '../fleet/devices/departure.ts';
import type { DeviceRecord } from '../fleet/devices/device-record.ts';
import type { LiveDevice } from '../fleet/devices/directory.ts';
import {
  lastMessageMs,
  type MessageCounts,
  NO_MESSAGES,
  recentMessages,
  sumOfMessages,
} from '../sessions/live/message-counts.ts';
import type { IndexEntry } from '../sessions/persistence/session-index.ts';
import { toDeviceWill } from './live-devices.ts';
import { type QueueSizes, READ_MAX, type Refresh } from './queue-sizes.ts';

/** At least one of `record`, `entry` and `addedAtMs` is defined. */
export interface KnownDevice {
  readonly clientId: string;
  readonly record: DeviceRecord | undefined;
  readonly entry: Readonly<IndexEntry> | undefined;
  readonly addedAtMs: number | undefined;
  readonly removedAtMs: number | undefined;
  readonly neverConnected: boolean;
  readonly silentSinceMs: number | undefined;
}

const EMPTY_QUEUE: QueueSize = { queued: 0, queuedIsEstimate: false };
/** For a connection whose node did not answer, or a session that cannot be read. */
const UNKNOWN_QUEUE: QueueSize = { queued: 0, queuedIsEstimate: true };

/** Without a connection in the history, a refusal or the stored session describes the device. */
export function lastConnectionOf(device: KnownDevice): DeviceConnection {
  const { clientId, record, addedAtMs, neverConnected } = device;
  const entry = neverConnected ? undefined : device.entry;
  const connection = neverConnected ? undefined : record?.lastConnection;
  if (connection !== undefined) return connection;
  const refusal = record?.refusals[0];
  const { owner, disconnectedAtMs = -1 } = entry ?? {};
  return {
    user: userOf(owner) ?? (addedAtMs === undefined ? refusal?.user : clientId),
    address: owner?.remoteAddress ?? refusal?.address,
    listener: owner?.listener ?? refusal?.listener,
    protocol: refusal?.protocol,
    nodeId: undefined,
    connectedAtMs: undefined,
    disconnectedAtMs: disconnectedAtMs < 0 ? undefined : disconnectedAtMs,
    disconnectReason: entry && (disconnectedAtMs < 0 ? 'hub-restarted' : 'unknown'),
    disconnectDetail: undefined,
  };
}

/** @param live the counts of the open connection, without which a connected device's are unknown */
export function messagesOf({ record }: KnownDevice, live: MessageCounts | undefined): MessageCounts {
  if (!record?.isConnected) return record ?? NO_MESSAGES;
  return live === undefined ? NO_MESSAGES : sumOfMessages(record, live);
}

/** All but `denied`. */
export function warningsOf({ record, silentSinceMs }: KnownDevice, nowMs: number): readonly DeviceWarning[] {
  const warnings = record?.warnings(nowMs) ?? [];
  return silentSinceMs === undefined ? warnings : [...warnings, 'silent'];
}

export async function readDeviceView(
  { hub, sessions }: Context,
  sizes: QueueSizes,
  device: KnownDevice,
  live: LiveDevice | undefined,
  refresh: Refresh,
): Promise<DeviceView> {
  let queue = live ?? (device.record?.isConnected ? UNKNOWN_QUEUE : EMPTY_QUEUE);
  if (live === undefined && device.entry !== undefined) {
    const stored = await sessions.peek(device.clientId).catch(() => undefined);
    if (stored !== undefined) await refresh(stored);
    queue =
      stored === undefined ? UNKNOWN_QUEUE : await sizes.ofStored(device.clientId, stored, READ_MAX.row);
  }
  return toDeviceView(device, live, queue, hub.clock.now());
}

/** Rejects if the session cannot be read. */
export async function readDeviceDetail(
  { hub, sessions }: Context,
  sizes: QueueSizes,
  device: KnownDevice,
  live: LiveDevice | undefined,
): Promise<DeviceDetail> {
  const { clientId, record, entry } = device;
  const stored = live === undefined && entry !== undefined ? await sessions.peek(clientId) : undefined;
  if (stored !== undefined) await sizes.refresh(stored.subscriptions);
  const queue =
    live ??
    (stored && (await sizes.ofStored(clientId, stored))) ??
    (record?.isConnected ? UNKNOWN_QUEUE : EMPTY_QUEUE);
  const expiresAtMs = record?.isConnected ? undefined : sessions.summaryOf(clientId)?.expiresAtMs;
  return {
    ...toDeviceView(device, live, queue, hub.clock.now()),
    countedSinceMs: record?.countedSinceMs,
    keepaliveSeconds: undefined,
    inflight: stored?.inflight ?? 0,
    interruptedStamp: stored?.interruptedStamp,
    subscriptions:
      stored?.subscriptions.map(({ filter, qos, isPrepared }) => ({ filter, qos, isPrepared })) ?? [],
    will: stored?.will && toDeviceWill(stored.will),
    ...live?.detail,
    expiresAtMs: Number.isFinite(expiresAtMs) ? expiresAtMs : undefined,
    lastPublished: live?.lastPublished ?? record?.lastPublished,
    connections: record?.connections ?? [],
    refusals: record?.refusals ?? [],
  };
}

function toDeviceView(
  device: KnownDevice,
  live: LiveDevice | undefined,
  { queued, queuedIsEstimate }: QueueSize,
  nowMs: number,
): DeviceView {
  const { clientId, record, entry } = device;
  const connection = lastConnectionOf(device);
  const connected = record?.isConnected === true;
  const messages = messagesOf(device, live?.messages);
  const total = (name: 'published' | 'delivered' | 'dropped') =>
    (record?.[name] ?? 0) + ((connected && live?.[name]) || 0);
  return {
    clientId,
    connected,
    persistent: entry !== undefined,
    addedAtMs: device.addedAtMs,
    removedAtMs: connected ? undefined : device.removedAtMs,
    neverConnected: device.neverConnected,
    ...connection,
    lastSeenMs: connected
      ? (live?.lastSeenMs ?? connection.connectedAtMs)
      : (record?.lastSeenMs ?? connection.disconnectedAtMs),
    lastMessageMs: lastMessageMs(messages),
    recentMessages: recentMessages(messages, nowMs),
    queued,
    queuedIsEstimate,
    reconnects: record?.reconnects(nowMs) ?? 0,
    lastRefusal: record?.lastRefusal,
    silentSinceMs: device.silentSinceMs,
    warnings: warningsOf(device, nowMs),
    counters: {
      connects: record?.connectCount ?? 0,
      refusals: record?.refusalCount ?? 0,
      published: total('published'),
      delivered: total('delivered'),
      dropped: total('dropped'),
    },
  };
}
