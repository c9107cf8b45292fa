// The wording of a device's state on screen.

import type { DeviceConnection, DeviceDetail, DeviceItem } from '../../admin/mqtt/device-schemas.ts';
import { get, path } from '../api/client.ts';
import { plural } from '../format/numbers.ts';

export type Warning = DeviceItem['warnings'][number];

export const WARNINGS: Readonly<Record<Warning, { label: string; advice: string }>> = {
  flapping: {
    label: 'Flapping',
    advice: 'This device keeps losing its connection. The reasons are under Connections.',
  },
  'duplicate-id': {
    label: 'Duplicate ID',
    advice: 'Connections keep taking each other over. Two devices probably share this client ID.',
  },
  refused: {
    label: 'Refused',
    advice: 'The last attempt to connect was refused. The reason is under Refusals.',
  },
  denied: {
    label: 'Denied',
    advice:
      'Access rules have denied requests of this device, and it may not have noticed. They are under Denied requests.',
  },
  silent: {
    label: 'Silent',
    advice: 'This device has had no reading within its limit of mqtt.silent_after.',
  },
};

/** As `3 waiting messages`. */
export const getDevice = (clientId: string) => get<DeviceDetail>(path`mqtt/devices/${clientId}`);

export function formatWaiting({ queued, queuedIsEstimate }: DeviceItem): string {
  return plural(queued, 'waiting message', queuedIsEstimate ? 'at-most' : 'exact');
}

const REASONS: Readonly<Record<string, string>> = {
  'client-disconnect': 'Disconnected normally',
  'connection-lost': 'Connection lost',
  'keep-alive-timeout': 'Keep-alive timeout',
  'taken-over': 'Taken over',
  administrator: 'Disconnected by an administrator',
  'not-authorized': 'Not authorized',
  'protocol-error': 'Protocol error',
  'limit-exceeded': 'Limit exceeded',
  'hub-error': 'Hub error',
  'hub-shutdown': 'Hub shut down',
  'hub-restarted': 'Hub restarted',
  'node-lost': 'Node lost',
  unknown: 'Reason unknown',
};

/** Empty while the connection lasts. */
export function formatReason({
  disconnectReason: reason,
  disconnectDetail: detail,
}: DeviceConnection): string {
  if (reason === null) return '';
  const label = REASONS[reason] ?? reason;
  return detail === null || detail === label ? label : `${label}: ${detail}`;
}

/** Why the device is offline; empty if it is connected. */
export function formatCause(device: DeviceItem): string {
  const isRefused = device.warnings.includes('refused') && !device.lastRefusal!.otherUser;
  return isRefused ? device.lastRefusal!.reason : formatReason(device);
}

export function formatAddress({ address, nodeId }: Pick<DeviceConnection, 'address' | 'nodeId'>): string {
  return `${address ?? '–'}${nodeId === null ? '' : ` on node ${nodeId}`}`;
}

export function formatState({ connected, neverConnected, removedAtMs }: DeviceItem): string {
  if (connected) return 'Connected';
  if (removedAtMs !== undefined) return 'Removed';
  return neverConnected ? 'Never connected' : 'Offline';
}

/** When the device entered its current state. */
export function sinceMsOf(device: DeviceItem): number | null {
  if (device.removedAtMs !== undefined) return device.removedAtMs;
  if (device.neverConnected) return device.addedAtMs ?? null;
  return device.connected ? device.connectedAtMs : device.disconnectedAtMs;
}

const UNITS = [
  [86_400_000, 'd'],
  [3_600_000, 'h'],
  [60_000, 'min'],
  [1000, 's'],
] as const;

/** Rounds down to the largest unit that fits. */
export function formatSpan(spanMs: number): string {
  const [unitMs, unit] = UNITS.find(([unitMs]) => spanMs >= unitMs) ?? UNITS[3];
  return `${Math.max(0, Math.floor(spanMs / unitMs))} ${unit}`;
}
