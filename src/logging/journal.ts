// Priorities for the lines that go to systemd's journal, which removes the prefix (sd-daemon(3)).
import { fstatSync } from 'node:fs';
import type { Environment } from '../config/interpolation.ts';

const PRIORITIES: Readonly<Record<string, number>> = { fatal: 2, error: 3, warn: 4, info: 6, debug: 7 };

export function withPriority(level: string, text: string): string {
  return text.replace(/^(?=.)/gm, `<${PRIORITIES[level]}>`);
}

/** Whether stderr is the journal. A process whose output is redirected still inherits the variable (systemd.exec(5)). */
export function logsToJournal({ JOURNAL_STREAM }: Environment): boolean {
  if (JOURNAL_STREAM === undefined) return false;
  const { dev, ino } = fstatSync(2);
  return JOURNAL_STREAM === `${dev}:${ino}`;
}

/** Writes to stderr, with a priority if that is the journal. */
export function reportAt(
  level: 'warn' | 'error',
  io: { readonly environment: Environment; err(text: string): void },
  text: string,
): void {
  io.err(logsToJournal(io.environment) ? withPriority(level, text) : text);
}
