// Per-minute rates for `$SYS/broker/load/…`, as in Mosquitto: exponential moving averages over 1, 5 and 15 minutes.

const MINUTE_MS = 60_000;
const WINDOWS_MINUTES = [1, 5, 15] as const;

interface Load {
  readonly read: () => number;
  lastCount: number;
  /** One per-minute rate for each window. */
  readonly averages: number[];
}

export class LoadAverages {
  readonly #loads = new Map<string, Load>();
  #updatedMs: number;

  /** @param nowMs monotonic time. */
  constructor(counts: Readonly<Record<string, () => number>>, nowMs: number) {
    this.#updatedMs = nowMs;
    for (const [name, read] of Object.entries(counts)) {
      this.#loads.set(name, { read, lastCount: read(), averages: WINDOWS_MINUTES.map(() => 0) });
    }
  }

  update(nowMs: number): void {
    const minutes = (nowMs - this.#updatedMs) / MINUTE_MS;
    if (minutes <= 0) return;
    this.#updatedMs = nowMs;
    for (const load of this.#loads.values()) {
      const currentCount = load.read();
      const perMinute = (currentCount - load.lastCount) / minutes;
      load.lastCount = currentCount;
      for (const [index, window] of WINDOWS_MINUTES.entries()) {
        const previousAverage = load.averages[index]!;
        load.averages[index] = perMinute + Math.exp(-minutes / window) * (previousAverage - perMinute);
      }
    }
  }

  /** Yields one entry per average, named `<name>/<window>min`. */
  *values(): Iterable<readonly [name: string, read: () => string]> {
    for (const [name, { averages }] of this.#loads) {
      for (const [index, window] of WINDOWS_MINUTES.entries()) {
        yield [`${name}/${window}min`, () => (averages[index] ?? 0).toFixed(2)];
      }
    }
  }
}
