import { expect, it } from 'vitest';
import { csvHeader, csvRow, csvTime } from '../../../src/admin/csv.ts';

it('starts a file with the UTF-8 byte order mark, and protects the header too', () => {
  const bytes = Buffer.from(csvHeader(['température', '=a']));
  expect([...bytes.subarray(0, 3)]).toEqual([0xef, 0xbb, 0xbf]);
  expect(bytes.toString('utf8', 3)).toBe("température,'=a\r\n");
});

it.each([
  ['plain', 'plain'],
  ['a,b', '"a,b"'],
  ['a;b', '"a;b"'],
  ['{"a":1}', '"{""a"":1}"'],
  ['a\r\nb', '"a\r\nb"'],
  [' a', '" a"'],
  ['=1+1', "'=1+1"],
  ['+33612345678', "'+33612345678"],
  ['-1+1', "'-1+1"],
  ['@SUM(A1)', "'@SUM(A1)"],
  ['＝1', "'＝1"],
  [' =1', "' =1"],
  ['\tx', `"'\tx"`],
  ['\nx', `"'\nx"`],
  ['-21.5', '-21.5'],
  [-1e-7, '-1e-7'],
  [0, '0'],
  [Number.NaN, ''],
  [null, ''],
  [undefined, ''],
])('writes %j as %j', (cell, expected) => {
  expect(csvRow([cell, 1])).toBe(`${expected},1\r\n`);
});

it('writes times that a spreadsheet reads as dates', () => {
  expect([0, 1788273000120, -1, 2 ** 53].map(csvTime)).toEqual([
    '1970-01-01 00:00:00',
    '2026-09-01 14:30:00.120',
    '',
    '',
  ]);
});
