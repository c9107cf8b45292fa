import { expect, test } from 'vitest';
import { namesIn } from '../../../src/cli/provisioning/device-names.ts';

test.each([
  ['a list', '# first batch, May\n007\n\n  pump-2 ', undefined],
  ['a list with a heading', 'Serial No.\n"007"\n"pump-2"\n', undefined],
  ['quoted line ends', 'site,Device ID\n"Hall ""A"",\nleft",007\n,\nB,pump-2\n', undefined],
  ['a title and decimal commas', 'Devices;;\n#;serial;kg\n1;007;1,5\n2;pump-2;2,5\n', undefined],
  ['a table with a total', 'serial,kg\n007,1\npump-2,2\nTotal,3\n', undefined],
  ['a chosen column', 'id\tNummer\n1\t007\n2\tpump-2\n', 'nummer'],
])('reads the names from %s', (_, text, column) => {
  expect(namesIn('f', text, column)).toEqual(['007', 'pump-2']);
});

test.each([
  ['id,serial\n1,a\n', '--column'],
  ['a,berlin\nb,paris\n', '--column'],
  ['serial\na\n3.5E+14\n', 'f:3:'],
  ['site,id\n"a\nb",c\nd,\n', 'f:4:'],
  ['a\n"b\nc\n', 'f:2:'],
  ['backend-1\n', 'client IDs'],
  ['ANONYMOUS\n', 'reserved'],
  ['serial\n', 'no device names'],
])('refuses %j', (text, message) => {
  expect(() => namesIn('f', text, undefined)).toThrow(message);
});
