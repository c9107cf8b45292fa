// Derives the default of `listener.limits.connections` from the memory and the open-file limit of the process.
import { Descriptors, processDescriptors } from '../../storage/base/descriptors.ts';
import { TLS_CONNECTIONS_MIN, TlsMemory } from '../../storage/base/tls-memory.ts';
import type { AvailableMemory } from './memory.ts';

/** For HTTP and peer listeners, and the lowest limit that the heap sets. Below it, the memory monitor protects the hub. */
const BASE_CONNECTIONS = 10_000;
export const CONNECTIONS_MAX = 1_000_000;
/** Covers a device with a persistent session, a will and a subscription. */
const HEAP_BYTES_PER_CONNECTION = 16 * 1024;

interface ListenerKind {
  readonly protocol?: unknown;
  readonly tls?: unknown;
}

function hasFixedLimit({ protocol }: ListenerKind, openFilesMax: number): boolean {
  return protocol === 'http' || protocol === 'peer' || !Number.isFinite(openFilesMax);
}

/** Whether the default depends on the memory of TLS connections. */
export function hasTlsLimit(listener: ListenerKind, openFilesMax = processDescriptors().limit): boolean {
  return listener.tls !== undefined && !hasFixedLimit(listener, openFilesMax);
}

/** @param openFilesMax not finite if it is unknown */
export function defaultConnections(
  listener: ListenerKind,
  { heapBytes, totalBytes }: AvailableMemory,
  openFilesMax = processDescriptors().limit,
): number {
  if (hasFixedLimit(listener, openFilesMax)) return BASE_CONNECTIONS;
  const byMemory = Math.max(BASE_CONNECTIONS, heapBytes / HEAP_BYTES_PER_CONNECTION);
  const byFiles = openFilesMax - new Descriptors(openFilesMax).reserved;
  const byTls =
    listener.tls === undefined ? Infinity : Math.max(TLS_CONNECTIONS_MIN, new TlsMemory(totalBytes).capacity);
  return Math.floor(Math.min(byMemory, byTls, byFiles, CONNECTIONS_MAX));
}
