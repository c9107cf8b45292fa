// Estimates the memory of TLS connections. OpenSSL's part is native, so V8's statistics omit it.
import { RESERVED_FRACTION } from './fair-share.ts';
import { FULL_TAIL_CACHE_BYTES, scaleToMemory } from './memory-scale.ts';

const KIB = 1024;
const MIB = 1024 * KIB;
/** Memory is tight when the kernel counts this share of the limit, whichever thread or library holds it. */
export const TIGHT_SHARE = 0.85;
/** A busy hub without connections, and the native part of that. */
const BASE_BYTES = 110 * MIB;
const BASE_NATIVE_BYTES = 50 * MIB;
/** A device with a login, a persistent session, a will and two subscriptions, including the garbage of a reconnection. */
const DEVICE_HEAP_BYTES = 28 * KIB;
const NATIVE_BYTES_MIN = 28 * KIB;
/** Each direction keeps a further 16 KiB after a message above 1 KiB. A client certificate adds the rest. */
const NATIVE_BYTES_MAX = 64 * KIB;
/** While a fleet connects or leaves, it briefly needs this much more for each device. */
const TRANSIENT_BYTES = 4 * KIB;
/** With fewer connections than this share of their peak, much of the native memory is free for reuse. */
const MEASURED_SHARE_MIN = 0.95;
/** The lowest default limit of a listener with TLS. Below it, the memory monitor protects the hub. */
export const TLS_CONNECTIONS_MIN = 1000;

export class TlsMemory {
  /** The open Kafka and MQTT connections that have completed a TLS handshake. */
  connections = 0;
  readonly limitBytes: number;
  #peakConnections = 0;
  #nativeBytesEach = NATIVE_BYTES_MIN;
  #connectionsMax = Number.POSITIVE_INFINITY;

  /** @param limitBytes the memory of the process */
  constructor(limitBytes: number) {
    this.limitBytes = limitBytes;
  }

  get nativeBytes(): number {
    return this.connections * this.#nativeBytesEach;
  }

  /** The memory of closed connections and finished handshakes. The allocator keeps it, and new connections use it again. */
  get freedBytes(): number {
    const closedCount = Math.max(0, this.#peakConnections - this.connections);
    return closedCount * this.#nativeBytesEach + this.#peakConnections * TRANSIENT_BYTES;
  }

  /** The number of connected devices at which memory becomes tight. */
  get capacity(): number {
    // The tail cache is emptied when memory is tight, but the allocator keeps its pages.
    const cacheBytes = scaleToMemory(FULL_TAIL_CACHE_BYTES, this.limitBytes);
    const roomBytes = Math.max(0, TIGHT_SHARE * this.limitBytes - BASE_BYTES - cacheBytes);
    return Math.floor(roomBytes / (DEVICE_HEAP_BYTES + this.#nativeBytesEach));
  }

  /** The {@link capacity}, or the higher number of connections that keep their places. */
  get places(): number {
    return Number.isFinite(this.#connectionsMax) ? this.#connectionsMax : this.capacity;
  }

  /**
   * The number of connections that a listener may have beside those of the others, by their measured memory.
   * @param ownCount the listener's part of {@link connections}
   */
  listenerLimit(ownCount: number): number {
    return Math.max(TLS_CONNECTIONS_MIN, this.#connectionsMax - (this.connections - ownCount));
  }

  /** A memory limit whose {@link capacity} is at least this number of devices. */
  limitFor(deviceCount: number): number {
    return (
      (BASE_BYTES + FULL_TAIL_CACHE_BYTES + deviceCount * (DEVICE_HEAP_BYTES + this.#nativeBytesEach)) /
      TIGHT_SHARE
    );
  }

  /** @param measureNative returns the anonymous memory of the process outside its heap and buffers */
  calibrate(measureNative: () => number): void {
    if (this.connections <= MEASURED_SHARE_MIN * this.#peakConnections) return;
    this.#peakConnections = Math.max(this.#peakConnections, this.connections);
    const { places } = this;
    const bytesEach = (measureNative() - BASE_NATIVE_BYTES) / this.#peakConnections;
    this.#nativeBytesEach = Math.min(NATIVE_BYTES_MAX, Math.max(NATIVE_BYTES_MIN, bytesEach));
    // A reconnection fragments the native memory, which the capacity allows for. Admitted connections keep their places,
    // even if they share one login, which cannot use the reserved part of the limit.
    const keptCount = Math.ceil(this.#peakConnections / (1 - RESERVED_FRACTION));
    this.#connectionsMax = Math.max(Math.min(places, keptCount), this.capacity);
  }
}
