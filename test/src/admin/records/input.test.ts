import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { parseRecordBody } from '../../../../src/admin/records/input.ts';

test('yields to the event loop between the blank lines of an NDJSON body', async () => {
  const body = Buffer.from(`${' \n'.repeat(5000)}{"value":"a"}`);
  const parsing = parseRecordBody(body, true);
  expect(await Promise.race([parsing, nextTurn('yielded')])).toBe('yielded');
  expect(await parsing).toMatchObject([{ value: Buffer.from('a') }]);
});
