// Rate-limits repeated log events. After a burst, further occurrences in the same time window are only counted.

/** The number of occurrences suppressed in a window, and the fields of the last one. */
export interface SuppressedEvents {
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
  occurrences: number;
  suppressed: number;
  lastFields: object | undefined;
}

const OVERFLOW_EVENT_NAME = 'other events';

export class RepeatLimit {
  readonly #options: RepeatLimitOptions;
  readonly #windows = new Map<string, Window>();

  constructor(options: RepeatLimitOptions) {
    this.#options = options;
  }

  /** Counts an occurrence and returns whether to log it. */
  admits(event: string, fields: object | undefined): boolean {
    const window = this.#currentWindow(event);
    window.occurrences++;
    if (window.occurrences <= this.#options.burst) return true;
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

  /** Closes expired windows, or all windows if `includeOpenWindows` is set, and returns their suppressed counts. */
  takeSuppressed(includeOpenWindows = false): SuppressedEvents[] {
    const now = this.#options.now();
    const summaries: SuppressedEvents[] = [];
    for (const [event, window] of this.#windows) {
      if (!includeOpenWindows && window.endsAtMs > now) continue;
      this.#windows.delete(event);
      if (window.suppressed > 0) {
        summaries.push({ event: window.event, count: window.suppressed, fields: window.lastFields });
      }
    }
    return summaries;
  }

  #currentWindow(event: string): Window {
    const name =
      this.#windows.has(event) || this.#windows.size < this.#options.eventsMax ? event : OVERFLOW_EVENT_NAME;
    const existing = this.#windows.get(name);
    const now = this.#options.now();
    // An expired window keeps counting until its suppressed events have been reported.
    if (existing && (existing.endsAtMs > now || existing.suppressed > 0)) return existing;
    const window: Window = {
      event: name,
      endsAtMs: now + this.#options.windowMs,
      occurrences: 0,
      suppressed: 0,
      lastFields: undefined,
    };
    this.#windows.set(name, window);
    return window;
  }
}
