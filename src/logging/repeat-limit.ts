// Rate-limits repeated log events. After a burst, further occurrences in the same time window are only counted.

/** The number of occurrences suppressed in a window, and the fields of the last one. */
export interface Suppressed {
  readonly event: string;
  readonly count: number;
  readonly fields: object | undefined;
}

export interface RepeatLimitOptions {
  /** Occurrences of each event allowed per window. */
  readonly burst: number;
  readonly windowMs: number;
  /** Maximum event names tracked separately. Further names share one counter. */
  readonly eventsMax: number;
  now(): number;
}

interface Window {
  readonly event: string;
  readonly endsAtMs: number;
  seen: number;
  suppressed: number;
  lastFields: object | undefined;
}

const OVERFLOW = 'other events';

export class RepeatLimit {
  readonly #options: RepeatLimitOptions;
  readonly #windows = new Map<string, Window>();

  constructor(options: RepeatLimitOptions) {
    this.#options = options;
  }

  /** Counts an occurrence and returns whether to log it. */
  admits(event: string, fields: object | undefined): boolean {
    const window = this.#window(event);
    window.seen++;
    if (window.seen <= this.#options.burst) return true;
    window.suppressed++;
    window.lastFields = fields;
    return false;
  }

  /** Returns the delay until the next window with suppressed events ends, if there is one. */
  nextEndMs(): number | undefined {
    let next: number | undefined;
    for (const { suppressed, endsAtMs } of this.#windows.values()) {
      if (suppressed > 0 && (next === undefined || endsAtMs < next)) next = endsAtMs;
    }
    return next === undefined ? undefined : Math.max(0, next - this.#options.now());
  }

  /** Closes expired windows, or all windows if `all` is set, and returns their suppressed counts. */
  takeSuppressed(all = false): Suppressed[] {
    const now = this.#options.now();
    const taken: Suppressed[] = [];
    for (const [event, window] of this.#windows) {
      if (!all && window.endsAtMs > now) continue;
      this.#windows.delete(event);
      if (window.suppressed > 0) {
        taken.push({ event: window.event, count: window.suppressed, fields: window.lastFields });
      }
    }
    return taken;
  }

  #window(event: string): Window {
    const name = this.#windows.has(event) || this.#windows.size < this.#options.eventsMax ? event : OVERFLOW;
    const open = this.#windows.get(name);
    const now = this.#options.now();
    // An expired window keeps counting until its suppressed events have been reported.
    if (open && (open.endsAtMs > now || open.suppressed > 0)) return open;
    const window: Window = {
      event: name,
      endsAtMs: now + this.#options.windowMs,
      seen: 0,
      suppressed: 0,
      lastFields: undefined,
    };
    this.#windows.set(name, window);
    return window;
  }
}
