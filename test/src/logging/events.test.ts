// The event catalogue matches the events in the source.
import { readdirSync, readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { EVENTS, LOGGERS, loggerForEvent } from '../../../src/logging/events.ts';

const CALL = String.raw`\blog(?:ger)?(?:\??\.(?:debug|info|warn|error|fatal)|\[levelOf\(error\)\])\(`;
/** Matches the event name in `logger.warn('name')` and in a private wrapper, `this.#log('name')`. */
const LOGGED_NAME = new RegExp(String.raw`(?:${CALL}|#log\()\s*'([^']+)'`, 'g');
/** A file that logs through a variable is searched for any string with the prefix of an event name. */
const INDIRECT_CALL = new RegExp(String.raw`${CALL}\s*[^')\s]`);
const PREFIXED_NAME = /'((?:kafka|mqtt|topic)-[a-z-]{3,})'/g;

const listed = LOGGERS.flatMap((logger) => Object.keys(EVENTS[logger]));
const sources = ['src', 'protocols', 'storage']
  .flatMap((folder) => readdirSync(folder, { recursive: true }).map((name) => `${folder}/${name}`))
  .filter((path) => path.endsWith('.ts'))
  .map((path) => readFileSync(path, 'utf8').replace(/^\s*(\/\/|\/?\*).*$/gm, ''))
  .filter((text) => !text.includes('export const EVENTS'));

it('lists every logged event once', () => {
  const logged = sources
    .flatMap((text) => [
      ...text.matchAll(LOGGED_NAME),
      ...(INDIRECT_CALL.test(text) ? text.matchAll(PREFIXED_NAME) : []),
    ])
    .map((match) => match[1]!);
  expect(logged.length).toBeGreaterThan(100);
  expect(logged.filter((event) => !listed.includes(event))).toEqual([]);
  expect(new Set(listed).size).toBe(listed.length);
});

it('lists no unused event', () => {
  expect(listed.filter((event) => !sources.some((text) => text.includes(`'${event}'`)))).toEqual([]);
});

it('maps events to their loggers and unknown events to hub', () => {
  expect([
    loggerForEvent('mqtt-connected'),
    loggerForEvent('log.tail-cut'),
    loggerForEvent('who-knows'),
  ]).toEqual(['mqtt', 'storage', 'hub']);
});
