// Watches the memory of the process. Near its limit, it empties the caches and, if that is not enough, marks the memory as
// short. A level of 1 is the threshold.
import { SOCKET_MEMORY } from '../../protocols/net/socket-memory.ts';
import type { Hub, MetricSink, Service, Timer } from '../../protocols/port/index.ts';
import type { CgroupUse } from '../config/cgroup.ts';
import { outputBytesPerCheck, SocketShedder } from './socket-shedder.ts';

export const MEMORY_CHECK_MS = 250;
const RESIDENT_SHARE_MAX = 0.9;
/**
 * Above 80% of the old generation, V8 ends a process whose collections free too little. A hub that is short of memory must
 * stay below that, even while all its clients disconnect.
 */
const HEAP_SHARE_MAX = 0.7;
/** The allocator keeps freed pages for reuse, so a high resident size counts only while this share is in use. */
const LIVE_SHARE_MIN = 0.5;
/** A shortage ends below this level, so that it does not flap. */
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
}

export interface ProcessMemory {
  measure(): MemoryUse;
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
  #pauseEndMs = Number.NEGATIVE_INFINITY;

  /** @param process undefined in an embedded hub, whose process belongs to the application */
  constructor(hub: MonitoredHub, limitBytes: number, process: ProcessMemory | undefined) {
    this.#hub = hub;
    this.#limitBytes = limitBytes;
    this.#process = process;
    this.#shedder = new SocketShedder(hub, SOCKET_MEMORY);
  }

  async start(): Promise<void> {
    if (this.#process !== undefined) this.#schedule(this.#process);
    if (this.#process?.measureCgroup?.() !== undefined) SOCKET_MEMORY.check = this.#checkSockets;
  }

  collect(sink: MetricSink): void {
    sink.add('memory_limit_bytes', this.#limitBytes);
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

  #schedule(process: ProcessMemory): void {
    this.#timer = this.#hub.clock.setTimer(MEMORY_CHECK_MS, () => {
      this.#checkSockets();
      if (this.#isCollectionDue(process)) this.#reclaim(process);
      this.#schedule(process);
    });
  }

  #isCollectionDue(process: ProcessMemory): boolean {
    const isPaused = this.#hub.clock.monotonic() < this.#pauseEndMs;
    if (this.#hub.memory.pressure.isShort) return !isPaused;
    return this.#levelOf(process.measure()) >= (isPaused ? URGENT_LEVEL : 1);
  }

  #reclaim(process: ProcessMemory): void {
    const { clock, log, memory } = this.#hub;
    const { pressure } = memory;
    const wasShort = pressure.isShort;
    const startMs = clock.monotonic();
    // The tail cache stays at its minimum for as long as this charge lasts.
    if (!wasShort) this.#hub.keepElsewhere(this.#limitBytes);
    for (const empty of pressure.caches) empty();
    // Garbage must neither start a shortage nor prolong it, and a hub that refuses work may not collect by itself.
    process.collectGarbage();
    const use = process.measure();
    this.#cgroup = process.measureCgroup?.();
    pressure.isShort = this.#levelOf(use) >= (wasShort ? RECOVERY_LEVEL : 1);
    if (!pressure.isShort) this.#hub.keepElsewhere(-this.#limitBytes);
    if (pressure.isShort && !wasShort)
      log.warn('memory-short', { ...use, limitBytes: this.#limitBytes, cgroup: this.#cgroup });
    if (wasShort && !pressure.isShort) log.info('memory-back', use);
    const endMs = clock.monotonic();
    this.#pauseEndMs = endMs + Math.max(COLLECTION_PAUSE_MIN_MS, COLLECTION_PAUSE_FACTOR * (endMs - startMs));
  }

  #levelOf({ residentBytes, heapBytes, heapBytesMax, bufferBytes }: MemoryUse): number {
    const neededBytes = (heapBytes + bufferBytes) / LIVE_SHARE_MIN;
    const { usedBytes = 0, outsideBytes = 0, limitBytes = Infinity } = this.#cgroup ?? {};
    return Math.max(
      Math.min(residentBytes / RESIDENT_SHARE_MAX, neededBytes) / this.#limitBytes,
      Math.min(usedBytes / RESIDENT_SHARE_MAX, neededBytes + outsideBytes) / limitBytes,
      heapBytes / HEAP_SHARE_MAX / heapBytesMax,
    );
  }
}
