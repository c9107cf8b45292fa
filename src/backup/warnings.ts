// The risks and losses that do not stop backups.
import type { Clock, Logger } from '../../storage/index.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const EVENT_MS = 24 * HOUR_MS;

type Kind =
  'gap' | 'generation' | 'damage' | 'ledger' | 'missed-point' | 'pruning' | 'shared-disk' | 'versions';

export class Warnings {
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #current = new Map<
    Kind,
    { readonly text: string; readonly atMs: number; readonly lastsMs: number }
  >();

  constructor(clock: Clock, log: Logger) {
    this.#clock = clock;
    this.#log = log;
  }

  get text(): string | undefined {
    const nowMs = this.#clock.monotonic();
    const texts = [...this.#current.values()].flatMap(({ text, atMs, lastsMs }) =>
      nowMs < atMs + lastsMs ? text : [],
    );
    return texts.join('. Also, ') || undefined;
  }

  textOf(kind: 'ledger'): string | undefined {
    return this.#current.get(kind)?.text;
  }

  /** Replaces the warning of this kind, at most once a minute. */
  raise(kind: Kind, text: string, lastsMs = EVENT_MS): void {
    const atMs = this.#clock.monotonic();
    const last = this.#current.get(kind);
    if (last !== undefined && atMs - last.atMs < (text === last.text ? HOUR_MS : MINUTE_MS)) return;
    this.#current.set(kind, { text, atMs, lastsMs });
    this.#log.warn('backup-at-risk', { reason: text });
  }

  clear(kind: Kind): void {
    this.#current.delete(kind);
  }
}
