// Implements `Logger` with pino, as text or JSON. Repeated warnings and errors are rate-limited. Debug and info events
// are not, because they are opt-in or rare.

import { type InspectColor as Color, styleText } from 'node:util';
import { type Logger as PinoLogger, pino } from 'pino';
import type { Logger } from '../../protocols/port/index.ts';
import type { LogConfig } from '../config/resolve.ts';
import { loggerForEvent } from './events.ts';
import { withPriority } from './journal.ts';
import { type Level, type LevelClock, LogLevels } from './levels.ts';
import { RepeatLimit } from './repeat-limit.ts';

export interface LogOutput {
  write(line: string): unknown;
  readonly isTTY?: boolean | undefined;
}

export interface HubLogger extends Logger {
  readonly levels: LogLevels;
  /** Logs without rate limiting, before the process exits. */
  fatal(event: string, fields?: object): void;
  /** Logs any pending counts of suppressed events. */
  close(): void;
}

export interface HubLoggerOptions extends LogConfig {
  readonly output: LogOutput;
  /** Starts each line with its syslog priority. */
  readonly hasPriorities?: boolean;
  /** A monotonic clock in milliseconds, replaceable in tests. */
  readonly now?: () => number;
  /** The clock that expires temporary levels, replaceable in tests. */
  readonly levelClock?: LevelClock;
}

const REPEAT_BURST = 10;
const REPEAT_WINDOW_MS = 10_000;
const REPEAT_EVENTS_MAX = 256;

/** The parts of a line from the logger below. */
const JSON_LINE = /^\{"level":"(\w+)","time":"([^"]+)",(?:(.*),)?"event":"(.*)"\}\n$/s;
const LEVEL_COLORS: Readonly<Record<string, Color>> = {
  debug: 'blue',
  info: 'green',
  warn: 'yellow',
  error: 'red',
  fatal: 'bgRed',
};

export function createLogger(options: HubLoggerOptions): HubLogger {
  const { format, output } = options;
  const write = (line: string): void => {
    const text = escapeForTerminal(format === 'text' ? toText(line, output.isTTY === true) : line);
    const level = options.hasPriorities && /^\{"level":"(\w+)"/.exec(line)?.[1];
    output.write(level ? withPriority(level, text) : text);
  };
  const logger = pino(
    {
      // LogLevels does the filtering, so pino must pass everything.
      level: 'debug',
      base: null,
      messageKey: 'event',
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      serializers: { error: errorFields },
    },
    { write },
  );
  return new RateLimitedLogger(logger, options);
}

const LEVEL_CLOCK: LevelClock = {
  now: () => Date.now(),
  setTimer: (delayMs, callback) => {
    const timer = setTimeout(callback, delayMs).unref();
    return { cancel: () => clearTimeout(timer) };
  },
};

/** The fields stay as pino has encoded them, so a value reads the same in both formats. */
function toText(line: string, isColored: boolean): string {
  const [, level, time, fields, event] = JSON_LINE.exec(line)!;
  const paint = (color: Color, text: string): string =>
    isColored ? styleText(color, text, { validateStream: false }) : text;
  const head = `[${time}] ${paint(LEVEL_COLORS[level!]!, level!.toUpperCase())}: ${paint('cyan', event!)}`;
  return fields === undefined ? `${head}\n` : `${head} ${paint('gray', `{${fields}}`)}\n`;
}

class RateLimitedLogger implements HubLogger {
  readonly levels: LogLevels;
  readonly #logger: PinoLogger;
  readonly #limit: RepeatLimit;
  #timer: NodeJS.Timeout | undefined;

  constructor(logger: PinoLogger, { level, now, levelClock }: HubLoggerOptions) {
    this.#logger = logger;
    this.levels = new LogLevels(level, levelClock ?? LEVEL_CLOCK, ({ name, level, source, untilMs }) => {
      const until = untilMs === undefined ? undefined : new Date(untilMs).toISOString();
      this.info('log-level-changed', { logger: name, to: level, source, until });
    });
    this.#limit = new RepeatLimit({
      burst: REPEAT_BURST,
      windowMs: REPEAT_WINDOW_MS,
      eventsMax: REPEAT_EVENTS_MAX,
      now: now ?? (() => performance.now()),
    });
  }

  get debugEnabled(): boolean {
    return this.levels.hasDebug;
  }

  debug(event: string, fields?: object): void {
    if (this.#isEnabled('debug', event)) this.#logger.debug(fields ?? {}, event);
  }

  info(event: string, fields?: object): void {
    if (this.#isEnabled('info', event)) this.#logger.info(fields ?? {}, event);
  }

  warn(event: string, fields?: object): void {
    if (this.#isEnabled('warn', event) && this.#passesRateLimit(event, fields))
      this.#logger.warn(fields ?? {}, event);
  }

  error(event: string, fields?: object): void {
    if (this.#isEnabled('error', event) && this.#passesRateLimit(event, fields))
      this.#logger.error(fields ?? {}, event);
  }

  fatal(event: string, fields?: object): void {
    this.#reportSuppressed(true);
    this.#logger.fatal(fields ?? {}, event);
  }

  close(): void {
    this.levels.close();
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#reportSuppressed(true);
  }

  #isEnabled(level: Level, event: string): boolean {
    // Audit events ignore log levels, so that a user who may change levels cannot hide the audit trail.
    if (event.startsWith('audit-')) return true;
    return this.levels.isEnabledAnywhere(level) && this.levels.isEnabled(loggerForEvent(event), level);
  }

  #passesRateLimit(event: string, fields: object | undefined): boolean {
    this.#reportSuppressed(false);
    const isAllowed = this.#limit.admits(event, fields);
    if (!isAllowed && this.#timer === undefined) this.#scheduleReport();
    return isAllowed;
  }

  /** Reports suppressed events when their window ends, even if nothing else is logged. */
  #scheduleReport(): void {
    const delayMs = this.#limit.nextEndMs();
    if (delayMs === undefined) return;
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      this.#reportSuppressed(false);
      this.#scheduleReport();
    }, delayMs);
    this.#timer.unref();
  }

  #reportSuppressed(includeOpenWindows: boolean): void {
    for (const { event, count, fields } of this.#limit.takeSuppressed(includeOpenWindows)) {
      this.#logger.warn({ repeated: event, count, last: fields }, 'repeats-left-out');
    }
  }
}

function errorFields(error: unknown): unknown {
  if (!(error instanceof Error)) return error;
  const code = 'code' in error ? error.code : undefined;
  return {
    ...(code === undefined ? {} : { code }),
    message: error.message,
    stack: error.stack,
    ...(error.cause === undefined ? {} : { cause: errorFields(error.cause) }),
  };
}

/** Escapes the control characters that JSON allows (RFC 8259 §7) but terminals interpret. */
function escapeForTerminal(line: string): string {
  return line.replace(/[\u007f-\u009f\u2028\u2029]/g, (character) => {
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  });
}
