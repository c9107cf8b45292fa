// Keeps socket buffers from filling the cgroup. Near its limit, output pauses, so that clients that read free their buffers.
// Those that do not are closed, the longest-stalled first.
import type { BufferedSocket, SocketMemory } from '../../protocols/net/socket-memory.ts';
import type { Hub } from '../../protocols/port/index.ts';
import type { CgroupUse } from '../config/cgroup.ts';

/** Shares of the cgroup's limit. */
const TARGET_SHARE = 0.7;
const PAUSE_SHARE = 0.8;
const CRITICAL_SHARE = 0.9;
/** Sockets may always hold this much, so that a shortage with another cause does not stop delivery. */
const SOCKET_SHARE_MIN = 1 / 32;

export const STALLED_MS = 2000;
/** After this time, clients that read slowly are closed too, because all others are waiting for them. */
export const PAUSE_MAX_MS = 5000;
/** Unless the buffers grow, the next scan of the sockets waits this many times as long as the last one took. */
const SCAN_PAUSE_FACTOR = 10;

interface Sample extends BufferedSocket {
  /** When the socket was first seen, or its send queue was last seen to shrink. */
  readonly movedAtMs: number;
}

export class SocketShedder {
  closedCount = 0;
  readonly #hub: Pick<Hub, 'clock' | 'log'>;
  readonly #sockets: SocketMemory;
  #samples = new Map<number, Sample>();
  #pausedAtMs = 0;
  #nextScan = { atMs: 0, socketBytes: 0 };

  constructor(hub: Pick<Hub, 'clock' | 'log'>, sockets: SocketMemory) {
    this.#hub = hub;
    this.#sockets = sockets;
  }

  check(use: CgroupUse | undefined): void {
    const isNear = use !== undefined && use.usedBytes >= PAUSE_SHARE * use.limitBytes;
    if (!isNear || use.socketBytes <= SOCKET_SHARE_MIN * use.limitBytes) {
      this.#sockets.isOutputPaused = false;
      if (use === undefined || use.usedBytes < TARGET_SHARE * use.limitBytes) this.#samples.clear();
      return;
    }
    const { clock } = this.#hub;
    const nowMs = clock.monotonic();
    if (nowMs < this.#nextScan.atMs && use.socketBytes < this.#nextScan.socketBytes) return;
    this.#scan(nowMs);
    const atMs = nowMs + SCAN_PAUSE_FACTOR * (clock.monotonic() - nowMs);
    const freedBytes = this.#shed(use, nowMs);
    this.#nextScan = { atMs, socketBytes: use.socketBytes - freedBytes + SOCKET_SHARE_MIN * use.limitBytes };
  }

  #scan(nowMs: number): void {
    const previous = this.#samples;
    this.#samples = new Map();
    for (const socket of this.#sockets.findBuffered()) {
      const last = previous.get(socket.inode);
      const hasMoved = last === undefined || socket.sendBytes === 0 || socket.sendBytes < last.sendBytes;
      this.#samples.set(socket.inode, { ...socket, movedAtMs: hasMoved ? nowMs : last.movedAtMs });
    }
  }

  /** Returns the bytes freed. */
  #shed({ usedBytes, limitBytes }: CgroupUse, nowMs: number): number {
    if (!this.#sockets.isOutputPaused) this.#pausedAtMs = nowMs;
    const isCritical = usedBytes >= CRITICAL_SHARE * limitBytes;
    const isUrgent = isCritical || nowMs - this.#pausedAtMs >= PAUSE_MAX_MS;
    // Unread input is the hub's own backpressure, so it counts only as a last resort.
    const bytesOf = ({ sendBytes, receiveBytes }: Sample) => sendBytes + (isCritical ? receiveBytes : 0);
    const samples = [...this.#samples.values()]
      .filter((sample) => bytesOf(sample) > 0)
      .sort((a, b) => a.movedAtMs - b.movedAtMs || b.sendBytes - a.sendBytes || bytesOf(b) - bytesOf(a));
    const excessBytes = Math.min(
      usedBytes - TARGET_SHARE * limitBytes,
      samples.reduce((sum, sample) => sum + bytesOf(sample), 0) - SOCKET_SHARE_MIN * limitBytes,
    );
    let freedBytes = 0;
    for (const sample of samples) {
      const { listener, remoteAddress, movedAtMs } = sample;
      if (freedBytes >= excessBytes || (!isUrgent && nowMs - movedAtMs < STALLED_MS)) break;
      sample.reset();
      freedBytes += bytesOf(sample);
      this.closedCount++;
      this.#hub.log.warn('stalled-connection-closed', { listener, remoteAddress, bytes: bytesOf(sample) });
    }
    this.#sockets.isOutputPaused = freedBytes < excessBytes;
    return freedBytes;
  }
}
