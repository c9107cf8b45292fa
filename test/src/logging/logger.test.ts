// Log formatting, filtering and rate limiting.
import { stripVTControlCharacters } from 'node:util';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { createLogger, type HubLogger } from '../../../src/logging/logger.ts';

beforeEach(() => {
  vi.useFakeTimers({
    toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'],
    now: Date.UTC(2026, 8, 1),
  });
});
afterEach(() => {
  vi.useRealTimers();
});

async function open(format: 'text' | 'json', level: 'debug' | 'info' | 'warn' | 'error' = 'info') {
  const lines: string[] = [];
  const output = { write: (line: string) => lines.push(line) };
  const log = createLogger({ format, level, output });
  const events = () => lines.map((line): Record<string, unknown> => JSON.parse(line));
  return { log, lines, events };
}

describe('a line', () => {
  it('is one JSON object: level, ISO time, fields, event', async () => {
    const { log, lines } = await open('json');
    log.info('topic-created', { topic: 'a\nb', partitions: 3 });
    expect(lines).toEqual([
      '{"level":"info","time":"2026-09-01T00:00:00.000Z","topic":"a\\nb","partitions":3,"event":"topic-created"}\n',
    ]);
  });

  it('escapes control characters in text format', async () => {
    const { log, lines } = await open('text');
    log.warn('refused', { clientId: 'x\r\nWARN: forged\u001b[31m\u009b31m' });
    log.info('started');
    expect(lines).toEqual([
      '[2026-09-01T00:00:00.000Z] WARN: refused {"clientId":"x\\r\\nWARN: forged\\u001b[31m\\u009b31m"}\n',
      '[2026-09-01T00:00:00.000Z] INFO: started\n',
    ]);
  });

  it('has the same fields in text format as in JSON', async () => {
    const { log, lines } = await open('text');
    const fields = { name: 'CORP\\new\\', pid: 7, last: { a: 1, event: 'x' }, text: '","event":"y"}\u2028' };
    log.info('audit-login', fields);
    const [head, json] = lines[0].split(/ (?=\{)/);
    expect(head).toBe('[2026-09-01T00:00:00.000Z] INFO: audit-login');
    expect(JSON.parse(json)).toEqual(fields);
  });

  it('is coloured on a terminal', () => {
    const lines: string[] = [];
    const output = { write: (line: string) => lines.push(line), isTTY: true };
    createLogger({ format: 'text', level: 'info', output }).warn('refused', { count: 1 });
    expect(lines[0]).toContain('\u001b[33mWARN\u001b[39m');
    expect(stripVTControlCharacters(lines[0])).toBe('[2026-09-01T00:00:00.000Z] WARN: refused {"count":1}\n');
  });

  it('is not written below the level', async () => {
    const { log, events } = await open('json', 'warn');
    for (const level of ['debug', 'info', 'warn', 'error', 'fatal'] as const) log[level](level);
    expect(events().map(({ event }) => event)).toEqual(['warn', 'error', 'fatal']);
  });

  it('shows an error with its code and cause', async () => {
    const { log, events } = await open('json');
    const cause = Object.assign(new Error('disk'), { code: 'EIO' });
    log.error('append-failed', { error: new Error('no', { cause }) });
    expect(events()[0]).toMatchObject({
      error: { message: 'no', stack: expect.any(String), cause: { code: 'EIO' } },
    });
  });
});

describe('rate limiting', () => {
  const warnRepeatedly = (log: HubLogger, count: number, event = 'refused') => {
    for (let number = 0; number < count; number++) log.warn(event, { number });
  };

  it('suppresses repeats after ten and reports their count when the window ends', async () => {
    const { log, events } = await open('json');
    warnRepeatedly(log, 1000);
    expect(events()).toHaveLength(10);
    vi.advanceTimersByTime(10_000);
    expect(events()).toHaveLength(11);
    expect(events()[10]).toMatchObject({
      event: 'repeats-left-out',
      repeated: 'refused',
      count: 990,
      last: { number: 999 },
    });
    warnRepeatedly(log, 1);
    expect(events()[11]).toMatchObject({ event: 'refused' });
  });

  it('limits each event separately', async () => {
    const { log, events } = await open('json');
    warnRepeatedly(log, 100);
    log.error('disk-full');
    expect(events().at(-1)).toMatchObject({ event: 'disk-full' });
  });

  it('reports suppressed counts on close and before a fatal event', async () => {
    const first = await open('json');
    warnRepeatedly(first.log, 11);
    first.log.close();
    expect(first.events().at(-1)).toMatchObject({ count: 1 });
    const second = await open('json');
    warnRepeatedly(second.log, 12);
    second.log.fatal('crashed');
    expect(second.events().slice(-2)).toMatchObject([{ count: 2 }, { event: 'crashed' }]);
  });

  it('does not limit debug events', async () => {
    const { log, events } = await open('json', 'debug');
    for (let number = 0; number < 50; number++) log.debug('connected', { number });
    expect(events()).toHaveLength(50);
  });

  it('bounds the number of tracked event names', async () => {
    const { log, events } = await open('json');
    for (let number = 0; number < 10_000; number++) log.warn(`event ${number}`);
    expect(events().length).toBeLessThan(300);
    log.close();
    expect(events().at(-1)).toMatchObject({ repeated: 'other events' });
  });
});

it('no level hides audit events', async () => {
  const events: string[] = [];
  const output = { write: (line: string) => events.push(JSON.parse(line).event) };
  const log = createLogger({ level: 'warn', format: 'json', output });
  log.info('audit-login');
  log.levels.set('audit', 'error');
  log.info('audit-changed');
  log.warn('audit-denied');
  log.warn('jwks-refresh-failed');
  expect(events).toEqual(['audit-login', 'audit-changed', 'audit-denied']);
});

it.each(['text', 'json'] as const)('gives %s lines their priority in the journal', async (format) => {
  const lines: string[] = [];
  const output = { write: (line: string) => lines.push(line) };
  const log = createLogger({ format, level: 'debug', output, hasPriorities: true });
  for (const level of ['debug', 'info', 'warn', 'error', 'fatal']) log[level]('started', { text: 'a\n<0>b' });
  expect(lines.join('').match(/^.../gm)).toEqual(['<7>', '<6>', '<4>', '<3>', '<2>']);
});
