import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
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

test('parses each line once if its key and value are text', async () => {
  const parse = vi.spyOn(JSON, 'parse');
  onTestFinished(() => parse.mockRestore());
  const line = JSON.stringify({ key: 'a', value: '{"city":"Zürich 🏔"}', partition: 0, timestampMs: 1 });
  const records = await parseRecordBody(Buffer.from(`${line}\n`.repeat(10)), true);
  expect(parse).toHaveBeenCalledTimes(10);
  expect(records[9]).toMatchObject({ key: Buffer.from('a'), value: Buffer.from('{"city":"Zürich 🏔"}') });
});

test.each(['\\ud83c', 'a\\udfd4', '\\udfd4\\ud83c'])(
  'refuses the unpaired surrogates in "%s"',
  async (text) => {
    await expect(parseRecordBody(Buffer.from(`{"value":"${text}"}`), false)).rejects.toThrow(
      'is not valid utf8',
    );
  },
);

test.each(['QQ', 'QR==', 'QUJ-', 'QQ==QQ==', 'QU JD', '    QUJD', 'QUJD\\n'])(
  'refuses the non-canonical base64 "%s"',
  async (text) => {
    const body = Buffer.from(`{"value":"${text}","valueEncoding":"base64"}`);
    await expect(parseRecordBody(body, false)).rejects.toThrow('is not valid base64');
  },
);
