// Watches the memory of the process. Near its limit, it marks the memory as tight, which makes optional work give way,
// and empties the caches. If that is not enough, it marks the memory as short. A level of 1 is the threshold.
import { SOCKET_MEMORY } from '../../protocols/net/socket-memory.ts';
import type { Hub, MetricSink, Service, Timer } from '../../protocols/port/index.ts';
import { TIGHT_SHARE } from '../../storage/base/tls-memory.ts';
import type { CgroupUse } from '../config/cgroup.ts';
import { outputBytesPerCheck, SocketShedder } from './socket-shedder.ts';

export const MEMORY_CHECK_MS = 250;
/** Freed pages can keep memory tight for good, so the next collection waits for this much further growth. */
const TIGHT_LEVEL_STEP = 0.02;
/** Without growth, it waits as long as memory has been tight, within these bounds. An idle hub may not collect by itself. */
const TIGHT_REVIEW_MIN_MS = 30_000;
const TIGHT_REVIEW_MAX_MS = 600_000;
const RESIDENT_SHARE_MAX = 0.9;
/**
 * Above 80% of the old generation, V8 ends a process whose collections free too little. A hub that is short of memory must
 * stay below that, even while all its clients disconnect.
 */
const HEAP_SHARE_MAX = 0.7;
/** The allocator keeps freed pages for reuse, so a high resident size counts only while this share is in use. */
const LIVE_SHARE_MIN = 0.5;
/**
 * The freed memory of TLS connections does not count towards a shortage, or a fleet could not return after an outage.
 * The heap cannot use that memory, so the level falls by at most this much.
 */
const FREED_TLS_LEVEL_MAX = 0.08;
/** Either state ends below this level, so that it does not flap. */
const RECOVERY_LEVEL = 0.95;
/** After a forced garbage collection, the next one waits this many times as long as the collection took. */
const COLLECTION_PAUSE_FACTOR = 20;
const COLLECTION_PAUSE_MIN_MS = 1000;
/** This level ends that pause, in which an arriving fleet could otherwise fill the rest of the memory. */
const URGENT_LEVEL = 1.1;

export interface MemoryUse {
  readonly residentBytes: number;
  readonly heapBytes: number;
  readonly heapBytesMax: number;
  readonly bufferBytes: number;
  /** An estimate for the worker threads, whose heaps and buffers the other fields omit. */
  readonly threadBytes?: number;
}

export interface ProcessMemory {
  measure(): MemoryUse;
  /** The resident size without mapped files, which the kernel can drop. */
  measureAnonymous?(): number;
  /** The part of that outside the main thread's heap and buffers. */
  readonly measureNative?: () => number;
  measureCgroup?(): CgroupUse | undefined;
  collectGarbage(): void;
}

type MonitoredHub = Pick<Hub, 'clock' | 'log' | 'memory' | 'keepElsewhere'>;

export class MemoryMonitor implements Service {
  readonly #hub: MonitoredHub;
  readonly #limitBytes: number;
  readonly #process: ProcessMemory | undefined;
  readonly #shedder: SocketShedder;
  #cgroup: CgroupUse | undefined;
  #timer: Timer | undefined;
  #reclaimAtTightLevel = 1;
  #tightSinceMs = 0;
  #reviewAtMs = Number.POSITIVE_INFINITY;
  #pauseEndMs = Number.NEGATIVE_INFINITY;

  /** @param process undefined in an embedded hub, whose process belongs to the application */
  constructor(hub: MonitoredHub, limitBytes: number, process: ProcessMemory | undefined) {
    this.#hub = hub;
    this.#limitBytes = limitBytes;
    this.#process = process;
    this.#shedder = new SocketShedder(hub, SOCKET_MEMORY);
    if (process !== undefined) hub.memory.pressure.describeUse = () => this.#describeUse(process);
  }

  async start(): Promise<void> {
    if (this.#process !== undefined) this.#schedule(this.#process);
    if (this.#process?.measureCgroup?.() !== undefined) SOCKET_MEMORY.check = this.#checkSockets;
  }

  collect(sink: MetricSink): void {
    sink.add('memory_limit_bytes', this.#limitBytes);
    sink.add('memory_tight', Number(this.#hub.memory.pressure.isTight));
    sink.add('memory_short', Number(this.#hub.memory.pressure.isShort));
    sink.add('stalled_connections_closed_total', this.#shedder.closedCount);
  }

  close(): void {
    this.#timer?.cancel();
    if (SOCKET_MEMORY.check !== this.#checkSockets) return;
    SOCKET_MEMORY.check = undefined;
    SOCKET_MEMORY.isOutputPaused = false;
  }

  readonly #checkSockets = (): number => {
    this.#cgroup = this.#process?.measureCgroup?.();
    const { closedCount } = this.#shedder;
    this.#shedder.check(this.#cgroup);
    if (this.#shedder.closedCount > closedCount) this.#cgroup = this.#process?.measureCgroup?.();
    return outputBytesPerCheck(
      this.#cgroup ?? { limitBytes: this.#limitBytes, usedBytes: 0, socketBytes: 0, outsideBytes: 0 },
    );
  };

  /** The heap or the cgroup can be full while the process is far below its own limit. */
  #describeUse(process: ProcessMemory): string {
    const { residentBytes, heapBytes, heapBytesMax } = process.measure();
    const usedBytes = process.measureAnonymous?.() ?? residentBytes;
    const cgroup = this.#cgroup;
    const parts = [`The process uses ${formatUse(usedBytes, this.#limitBytes)}`];
    if (heapBytes >= RECOVERY_LEVEL * HEAP_SHARE_MAX * heapBytesMax)
      parts.push(`its JavaScript heap uses ${formatUse(heapBytes, heapBytesMax)} (see --max-old-space-size)`);
    if (cgroup !== undefined && cgroup.usedBytes >= RECOVERY_LEVEL * TIGHT_SHARE * cgroup.limitBytes)
      parts.push(`its cgroup uses ${formatUse(cgroup.usedBytes, cgroup.limitBytes)}`);
    return parts.join(', and ');
  }

  #schedule(process: ProcessMemory): void {
    this.#timer = this.#hub.clock.setTimer(MEMORY_CHECK_MS, () => {
      this.#checkSockets();
      if (process.measureNative) this.#hub.memory.pressure.tls.calibrate(process.measureNative);
      const use = process.measure();
      const tightLevel = this.#tightLevelOf(use);
      if (this.#hub.clock.monotonic() >= this.#reviewAtMs) this.#review(process);
      else if (this.#isCollectionDue(use, tightLevel)) this.#reclaim(process);
      else this.#updateTightness(use, tightLevel);
      this.#schedule(process);
    });
  }

  #isCollectionDue(use: MemoryUse, tightLevel: number): boolean {
    const isPaused = this.#hub.clock.monotonic() < this.#pauseEndMs;
    if (this.#hub.memory.pressure.isShort) return !isPaused;
    if (!isPaused && tightLevel >= this.#reclaimAtTightLevel) return true;
    return isPaused ? this.#levelOf(use, 0) >= URGENT_LEVEL : this.#levelOf(use) >= 1;
  }

  /** Memory stays tight only if it is still above the threshold without garbage and caches. */
  #review(process: ProcessMemory): void {
    const nowMs = this.#hub.clock.monotonic();
    this.#reviewAtMs = nowMs + Math.min(nowMs - this.#tightSinceMs, TIGHT_REVIEW_MAX_MS);
    this.#reclaim(process, 1);
  }

  #reclaim(process: ProcessMemory, tightEndLevel = RECOVERY_LEVEL): void {
    const { clock, log, memory } = this.#hub;
    const { pressure } = memory;
    const wasShort = pressure.isShort;
    const startMs = clock.monotonic();
    // The tail cache stays at its minimum for as long as this charge lasts.
    this.#hub.keepElsewhere(this.#limitBytes);
    for (const empty of pressure.caches) empty();
    // Garbage must neither start a shortage nor prolong it, and a hub that refuses work may not collect by itself.
    process.collectGarbage();
    const use = process.measure();
    this.#cgroup = process.measureCgroup?.();
    pressure.isShort = this.#levelOf(use) >= (wasShort ? RECOVERY_LEVEL : 1);
    const tightLevel = this.#tightLevelOf(use);
    this.#reclaimAtTightLevel = Math.max(1, tightLevel + TIGHT_LEVEL_STEP);
    this.#updateTightness(use, tightLevel, tightEndLevel);
    this.#hub.keepElsewhere(-this.#limitBytes);
    if (pressure.isShort && !wasShort)
      log.warn('memory-short', { ...use, limitBytes: this.#limitBytes, cgroup: this.#cgroup });
    if (wasShort && !pressure.isShort) log.info('memory-back', use);
    const endMs = clock.monotonic();
    this.#pauseEndMs = endMs + Math.max(COLLECTION_PAUSE_MIN_MS, COLLECTION_PAUSE_FACTOR * (endMs - startMs));
  }

  #updateTightness(use: MemoryUse, level: number, endLevel = RECOVERY_LEVEL): void {
    const { clock, log, memory } = this.#hub;
    const { pressure } = memory;
    const isTight = pressure.isShort || level >= (pressure.isTight ? endLevel : 1);
    if (isTight === pressure.isTight) return;
    pressure.isTight = isTight;
    this.#tightSinceMs = clock.monotonic();
    this.#reviewAtMs = isTight ? this.#tightSinceMs + TIGHT_REVIEW_MIN_MS : Number.POSITIVE_INFINITY;
    this.#hub.keepElsewhere(isTight ? this.#limitBytes : -this.#limitBytes);
    if (!isTight) this.#reclaimAtTightLevel = 1;
    else if (!pressure.isShort)
      log.warn('memory-tight', { ...use, limitBytes: this.#limitBytes, cgroup: this.#cgroup });
  }

  /** Freed pages count, because the allocator reuses them only for buffers of the same thread. */
  #anonymousLevelOf(residentBytes: number): number {
    const tightBytes = TIGHT_SHARE * this.#limitBytes;
    const mayBeTight = residentBytes >= RECOVERY_LEVEL * tightBytes;
    return ((mayBeTight ? this.#process?.measureAnonymous?.() : undefined) ?? residentBytes) / tightBytes;
  }

  #tightLevelOf({ residentBytes }: MemoryUse): number {
    const { usedBytes = 0, limitBytes = Infinity } = this.#cgroup ?? {};
    // A large parent cgroup is tight only when it has as little room as a tight hub.
    const freeBytes = limitBytes - usedBytes;
    return Math.max(
      this.#anonymousLevelOf(residentBytes),
      (1 - freeBytes / Math.min(limitBytes, this.#limitBytes)) / TIGHT_SHARE,
    );
  }

  #levelOf(
    { residentBytes, heapBytes, heapBytesMax, bufferBytes, threadBytes = 0 }: MemoryUse,
    freedLevelMax = FREED_TLS_LEVEL_MAX,
  ): number {
    const { nativeBytes: tlsBytes, freedBytes } = this.#hub.memory.pressure.tls;
    const freedLevel = Math.min(freedLevelMax, freedBytes / (TIGHT_SHARE * this.#limitBytes));
    const neededBytes = (heapBytes + bufferBytes + threadBytes + tlsBytes) / LIVE_SHARE_MIN;
    const { usedBytes = 0, outsideBytes = 0, limitBytes = Infinity } = this.#cgroup ?? {};
    const residentLevel = Math.min(residentBytes / RESIDENT_SHARE_MAX, neededBytes) / this.#limitBytes;
    return Math.max(
      // Node's mapped code is a fifth of a small limit, and must not make memory short before it is tight.
      Math.min(residentLevel, this.#anonymousLevelOf(residentBytes) - freedLevel),
      Math.min(usedBytes / RESIDENT_SHARE_MAX, neededBytes + outsideBytes) / limitBytes,
      heapBytes / HEAP_SHARE_MAX / heapBytesMax,
    );
  }
}

function formatUse(usedBytes: number, limitBytes: number): string {
  return `${Math.round(usedBytes / 1024 ** 2)} of ${Math.round(limitBytes / 1024 ** 2)} MiB`;
}
