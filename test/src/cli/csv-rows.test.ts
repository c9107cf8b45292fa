import { expect, it } from 'vitest';
import { csvRows } from '../../../src/cli/provisioning/csv-rows.ts';

it.each([
  ['a, "b,c" ,d', ['a', 'b,c', 'd']],
  ['a,5" pipe,"say ""hi"""', ['a', '5" pipe', 'say "hi"']],
  ['\t"a"\t\tb', ['', 'a', '', 'b']],
  ['a,#b,"",', ['a', '#b', '', '']],
])('splits %j', (text, cells) => {
  expect(csvRows('f.csv', text)).toEqual([{ line: 1, cells }]);
});

it('gives the line on which each row starts', () => {
  const rows = csvRows('f.csv', '# note\n\na,"b\nc"\n  \nd,e');
  expect(rows.map(({ line }) => line)).toEqual([3, 6]);
});

it.each(['"secret', '"secret" x'])('names the line of the cell %s, without quoting it', (cell) => {
  const read = () => csvRows('f.csv', `a,b\nc,${cell}\nd,e\n`);
  expect(read).toThrow(/^f\.csv:2: a cell starts with a quote(?!.*secret)/);
});
