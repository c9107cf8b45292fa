import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { parseRecordBody } from '../../../../src/admin/records/input.ts';
import { countingClock } from '../../../helpers/work-clock.ts';
import { useWorkClock } from '../../../helpers/work-turns.ts';

test('yields to the event loop between the blank lines of an NDJSON body', async () => {
  useWorkClock(countingClock(0.25));
  const body = Buffer.from(`${' \n'.repeat(5000)}{"value":"a"}`);
  const parsing = parseRecordBody(body, true);
  expect(await Promise.race([parsing, nextTurn('yielded')])).toBe('yielded');
  expect(await parsing).toMatchObject([{ value: Buffer.from('a') }]);
});
