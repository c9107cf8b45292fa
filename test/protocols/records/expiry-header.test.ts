import { expect, it } from 'vitest';
import { parseExpirySeconds } from '../../../protocols/records/expiry-header.ts';

const parse = (text: string) => parseExpirySeconds(Buffer.from(`9${text}9`), 1, 1 + Buffer.byteLength(text));

it.each(
  Object.entries({
    0: 0,
    4294967295: 0xffff_ffff,
    4294967296: 2 ** 32,
    '1e99': 1e99,
    '1.0': 1,
    '.5': 0.5,
    '1e-06': 1e-6,
    '+7': 7,
    ' 30\n': 30,
    '-3': -3,
    '-0.5': -0.5,
    '1s': 1,
    '250ms': 0.25,
    '1h30m0s': 5400,
    '-2 min': -120,
    PT1M30S: 90,
    'PT-1M-30S': -90,
  }),
)('reads %j as %d seconds', (text, seconds) => {
  expect(parse(text)).toBe(seconds);
});

it.each(['', ' ', '-', '--3', 'soon', '1,5', '0x10', 'NaN', 'Infinity', '6M', '\0\0\0\x1e'])(
  'does not read %j',
  (text) => {
    expect(parse(text)).toBeUndefined();
  },
);
