import { expect, it } from 'vitest';
import { EVENTS } from '../../../src/logging/events.ts';
import { captureCommand } from './run-command.ts';

it('explains one event, whatever the letter case', async () => {
  const { exitCode, out } = await captureCommand('explain LOG.TAIL-CUT', '', {});
  expect([exitCode, out]).toEqual([0, `log.tail-cut (storage): ${EVENTS.storage['log.tail-cut']}\n`]);
});

it('lists every event without an argument', async () => {
  const { out } = await captureCommand('explain --json', '', {});
  const listed = out
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line).event);
  expect(listed).toEqual(Object.values(EVENTS).flatMap((events) => Object.keys(events)));
});

it('fails if no event mentions the text', async () => {
  const { exitCode, out, err } = await captureCommand('explain nonsense', '', {});
  expect([exitCode, out, err]).toEqual([1, '', expect.stringContaining('"nonsense"')]);
});
