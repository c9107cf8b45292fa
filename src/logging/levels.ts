// Per-logger levels: the configured level, with permanent or temporary run-time overrides.
import { LOGGERS, type LoggerName } from './events.ts';

export const LEVELS = ['debug', 'info', 'warn', 'error'] as const;
export type Level = (typeof LEVELS)[number];

/** Loggers without an override inherit the level of `root`. */
export const ROOT = 'root';
export const LEVEL_NAMES = [ROOT, ...LOGGERS] as const;
export type LevelName = (typeof LEVEL_NAMES)[number];

export interface LevelView {
  readonly name: LevelName;
  readonly level: Level;
  /** `root` means that the level is inherited. */
  readonly source: 'config' | 'runtime' | 'root';
  /** The expiry time of a temporary override. */
  readonly untilMs: number | undefined;
}

export interface LevelClock {
  /** Milliseconds since the epoch. */
  now(): number;
  setTimer(delayMs: number, callback: () => void): { cancel(): void };
}

interface TemporaryLevel {
  readonly level: Level;
  readonly untilMs: number;
  readonly timer: { cancel(): void };
}

export class LogLevels {
  #configuredLevel: Level;
  readonly #clock: LevelClock;
  /** Run-time overrides. A temporary override takes precedence over a permanent one. */
  readonly #permanentOverrides = new Map<LevelName, Level>();
  readonly #temporaryOverrides = new Map<LevelName, TemporaryLevel>();
  /** Effective levels, cached because every event checks them. */
  readonly #ranks = new Map<LoggerName, number>();
  #lowestRank = 0;
  readonly #onChange: (view: LevelView) => void;

  /** @param onChange called when an override is set, is removed or expires */
  constructor(configured: Level, clock: LevelClock, onChange: (view: LevelView) => void = () => undefined) {
    this.#configuredLevel = configured;
    this.#clock = clock;
    this.#onChange = onChange;
    this.#updateRanks();
  }

  /** A fast check of whether any logger has this level enabled. */
  isEnabledAnywhere(level: Level): boolean {
    return severityRank(level) >= this.#lowestRank;
  }

  get hasDebug(): boolean {
    return this.#lowestRank === 0;
  }

  isEnabled(logger: LoggerName, level: Level): boolean {
    return severityRank(level) >= (this.#ranks.get(logger) ?? 0);
  }

  /** Changes the configured level and keeps run-time overrides. */
  configure(level: Level): void {
    this.#configuredLevel = level;
    this.#updateRanks();
  }

  view(name: LevelName): LevelView {
    const temporary = this.#temporaryOverrides.get(name);
    const level = temporary?.level ?? this.#permanentOverrides.get(name);
    if (level !== undefined) return { name, level, source: 'runtime', untilMs: temporary?.untilMs };
    if (name === ROOT) return { name, level: this.#configuredLevel, source: 'config', untilMs: undefined };
    const root = this.view(ROOT);
    return { name, level: root.level, source: 'root', untilMs: root.untilMs };
  }

  /** Sets an override, or removes it if `level` is undefined. With `durationMs`, the override is temporary. */
  set(name: LevelName, level: Level | undefined, durationMs?: number): LevelView {
    this.#clearTemporary(name);
    if (level !== undefined && durationMs !== undefined) {
      const timer = this.#clock.setTimer(durationMs, () => {
        this.#clearTemporary(name);
        this.#notifyChange(name);
      });
      this.#temporaryOverrides.set(name, { level, untilMs: this.#clock.now() + durationMs, timer });
    } else if (level !== undefined) this.#permanentOverrides.set(name, level);
    else this.#permanentOverrides.delete(name);
    return this.#notifyChange(name);
  }

  close(): void {
    for (const { timer } of this.#temporaryOverrides.values()) timer.cancel();
  }

  #clearTemporary(name: LevelName): void {
    this.#temporaryOverrides.get(name)?.timer.cancel();
    this.#temporaryOverrides.delete(name);
  }

  #notifyChange(name: LevelName): LevelView {
    this.#updateRanks();
    const view = this.view(name);
    this.#onChange(view);
    return view;
  }

  #updateRanks(): void {
    for (const logger of LOGGERS) this.#ranks.set(logger, severityRank(this.view(logger).level));
    this.#lowestRank = Math.min(...this.#ranks.values());
  }
}

function severityRank(level: Level): number {
  return LEVELS.indexOf(level);
}
