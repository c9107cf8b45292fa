// A logger that records its entries for assertions.
import type { Logger } from '../../../protocols/port/index.ts';

export class TestLog implements Logger {
  readonly entries: { readonly level: keyof Logger; readonly event: string; readonly fields: object }[] = [];

  debug(event: string, fields: object = {}): void {
    this.entries.push({ level: 'debug', event, fields });
  }

  info(event: string, fields: object = {}): void {
    this.entries.push({ level: 'info', event, fields });
  }

  warn(event: string, fields: object = {}): void {
    this.entries.push({ level: 'warn', event, fields });
  }

  error(event: string, fields: object = {}): void {
    this.entries.push({ level: 'error', event, fields });
  }

  /** Events of a level, in order. */
  events(level: keyof Logger): string[] {
    return this.entries.filter((entry) => entry.level === level).map((entry) => entry.event);
  }
}
