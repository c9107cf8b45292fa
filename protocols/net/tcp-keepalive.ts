// TCP keepalive. It finds dead clients that have no keep alive in their protocol, and can hold a firewall's state open.
import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { tcpOf } from './wrapped-socket.ts';

export const TCP_KEEPALIVE_DELAY_MS = 60_000;
/** After the delay, Node sends ten probes a second apart. A modem in a power-saving mode answers none of them. */
const DEFAULT_PROBING_MS = 10_000;
const PROBE_INTERVAL_SECONDS_MIN = 15;
/** Linux's limit for TCP_KEEPCNT. */
const PROBE_COUNT_MAX = 127;

/** The arguments of `setKeepAlive`. */
export type TcpKeepalive = readonly [
  isEnabled: boolean,
  idleMs?: number,
  intervalMs?: number,
  count?: number,
];

/** The `tcp_keepalive` of each stream's listener, if it has one. */
const idleTimesMs = new WeakMap<Duplex, number>();

/** Takes effect with {@link adaptTcpKeepalive}. */
export function requestTcpKeepalive(stream: Duplex, idleMs: number): void {
  idleTimesMs.set(stream, idleMs);
}

/** @param timeoutMs the silence after which the protocol itself closes the connection; 0 if it never does */
export function adaptTcpKeepalive(stream: Duplex, timeoutMs: number): void {
  const keepalive = tcpKeepaliveFor(timeoutMs, idleTimesMs.get(stream));
  idleTimesMs.delete(stream);
  if (keepalive !== undefined) setTcpKeepalive(stream, keepalive);
}

/** Returns undefined to keep the listening socket's setting. Unanswered probes outlast the protocol's timeout. */
export function tcpKeepaliveFor(timeoutMs: number, idleMs: number | undefined): TcpKeepalive | undefined {
  if (idleMs === undefined)
    return timeoutMs > TCP_KEEPALIVE_DELAY_MS + DEFAULT_PROBING_MS ? [false] : undefined;
  if (timeoutMs === 0) return [true, idleMs];
  const intervalMs =
    1000 * Math.max(PROBE_INTERVAL_SECONDS_MIN, Math.ceil(timeoutMs / 1000 / PROBE_COUNT_MAX));
  return [true, idleMs, intervalMs, Math.ceil(timeoutMs / intervalMs)];
}

/** Has no effect on a stream inside the process. */
export function setTcpKeepalive(
  stream: Duplex & { setTcpKeepalive?(keepalive: TcpKeepalive): void },
  keepalive: TcpKeepalive,
): void {
  const socket = stream instanceof TLSSocket ? tcpOf(stream) : stream;
  if (socket instanceof Socket) socket.setKeepAlive(...keepalive);
  else stream.setTcpKeepalive?.(keepalive);
}
