import { expect, test } from 'vitest';
import { devicesIn } from '../../../src/cli/provisioning/device-names.ts';
import { changesInSpreadsheet } from '../../../src/cli/provisioning/spreadsheet-changes.ts';

const namesIn = (...list: Parameters<typeof devicesIn>) => devicesIn(...list).map(({ name }) => name);

test.each(['name,password', 'Serial;MQTT Password', 'Batch 7;\nDevice ID;PWD'])(
  'finds the passwords below %j',
  (headings) => {
    const rows = ['a,one', 'b,'].map((row) => (headings.includes(';') ? row.replace(',', ';') : row));
    expect(devicesIn('f', [headings, ...rows].join('\n'), undefined)).toMatchObject([
      { name: 'a', password: 'one' },
      { name: 'b', password: '' },
    ]);
  },
);

test.each([
  ['a list', '# first batch, May\n007\n\n  pump-2 ', undefined],
  ['a list with a heading', 'Serial No.\n"007"\n"pump-2"\n', undefined],
  ['quoted line ends', 'site,Device ID\n"Hall ""A"",\nleft",007\n,\nB,pump-2\n', undefined],
  ['a title and decimal commas', 'Devices;;\n#;serial;kg\n1;007;1,5\n2;pump-2;2,5\n', undefined],
  ['a table with a total', 'serial,kg\n007,1\npump-2,2\nTotal,3\n', undefined],
  ['a list of DevEUIs', 'DevEUI\n007\npump-2\n', undefined],
  ['a list with a title', 'Order 17\n\nICCID\n007\npump-2\n', undefined],
  ['a LoRaWAN table', 'JoinEUI,Dev EUI,AppKey\n1,007,a\n1,pump-2,b\n', undefined],
  ['a name beside a DevEUI', 'DevEUI,name\n1,007\n2,pump-2\n', undefined],
  ['a stray comma in a later column', 'id,site\n007,Hall 1, left\npump-2,B\n', undefined],
  ['a list with a chosen heading', 'Seriennummer\n007\npump-2\n', 'Seriennummer'],
  ['a table that sums its names', 'site,id\nA,007\nB,pump-2\nTotal,7\n', undefined],
  ['a chosen column beside row numbers', 'ID,DevEUI\n1,007\n2,pump-2\n', 'DevEUI'],
  ['a chosen column', 'id\tNummer\n1\t007\n2\tpump-2\n', 'nummer'],
])('reads the names from %s', (_, text, column) => {
  expect(namesIn('f', text, column)).toEqual(['007', 'pump-2']);
});

test.each([
  ['id,serial\n1,a\n', '--column'],
  ['ID,DevEUI\n1,A84041000181C001\n2,A84041000181C002\n', 'row numbers'],
  ['ID,DevEUI\n1.0,A84041000181C001\n', 'row numbers'],
  ['ID;Kennung\n17;P-1\n42;P-2\n', 'row numbers'],
  ['Device ID,ICCID\n17,8949001\n', 'row numbers'],
  ['Serial No.,Unit\n1,P-1\n2,P-2\nTotal,2\n', 'row numbers'],
  ['a,berlin\nb,paris\n', '--column'],
  ['serial\na\n3.5E+14\n', 'f:3:'],
  ['site,id\n"a\nb",c\nd,\n', 'f:4:'],
  ['a\n"b\nc\n', 'f:2:'],
  ['IMEI\n356938035643809\n3,56938E+14\n', 'f:3: "3,56938E+14" is a number'],
  ['3,56938E+14\n', 'f:1: "3,56938E+14" is a number'],
  ['site;IMEI\nA;3,56938E+14\n', 'f:2: "3,56938E+14" is a number'],
  ['IMEI\n3.56938E14\n', 'f:2:'],
  ['IMEI\n356938035643809.0\n', 'f:2:'],
  ['IMEI,site\n356,938,035,A\n', 'f:2: the row has 4 cells'],
  ['site,id\nHall 1, left,a\n', 'f:2: the row has 3 cells'],
  ['Seriennummer\nP-1\nP-2\n', 'f:1: "Seriennummer" looks like a heading'],
  ['kennung\n70B3D57ED0000001\n', 'f:1: "kennung" looks like a heading'],
  ['IMEI\n356.938.035.643.809\n', 'f:2:'],
  ['backend-1\n', 'client IDs'],
  ['ANONYMOUS\n', 'reserved'],
  ['serial\n', 'no device names'],
])('refuses %j', (text, message) => {
  expect(() => namesIn('f', text, undefined)).toThrow(message);
});

test.each(['gateway pump-1', 'Kitchen Hall', 'ABCDEF 12E456', '10.0.0.1 1.0'])(
  'takes all of %s for devices',
  (names) => {
    expect(namesIn('f', names.replaceAll(' ', '\n'), undefined)).toEqual(names.split(' '));
  },
);

test.each([
  ['id\n1\n2\n', undefined, ['1', '2']],
  ['ID,DevEUI\n1,a\n2,b\n', 'ID', ['1', '2']],
  ['serial,site\n1041,A\n1042,B\n', undefined, ['1041', '1042']],
])('takes the numbers in %j for devices', (text, column, names) => {
  expect(namesIn('f', text, column)).toEqual(names);
});

test('knows which names a spreadsheet changes', () => {
  const changed = [
    '000123',
    '356938035643809',
    '12E45',
    '1.10',
    '3-12',
    '2027-01-02',
    '10:30',
    'MAR1',
    'true',
  ];
  const kept = ['0', '123', 'pump-007', '70B3D57ED0000001', '00:11:22:33:44:55', '10.0.0.1', 'marker1'];
  expect([...changed, ...kept].filter(changesInSpreadsheet)).toEqual(changed);
});
