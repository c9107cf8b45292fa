import { expect, test } from 'vitest';
import { clientAddress } from '../../../src/admin/http/forwarded-for.ts';

test.each([
  ['10.0.0.1', undefined, '10.0.0.1'],
  ['10.0.0.1', '192.0.2.7', '192.0.2.7'],
  ['192.0.2.9', '192.0.2.7', '192.0.2.9'],
  ['10.0.0.1', '10.9.9.9, 192.0.2.7 ,10.0.0.2', '192.0.2.7'],
  ['10.0.0.1', '10.0.0.3, 10.0.0.2', '10.0.0.3'],
  ['10.0.0.1', '192.0.2.7:4000', '192.0.2.7'],
  ['10.0.0.1', '[2001:db8::7]:4000', '2001:db8::7'],
  ['10.0.0.1', '::ffff:192.0.2.7', '192.0.2.7'],
  ['10.0.0.1', '192.0.2.7, unix:', 'unknown'],
])('a request from %s forwarded for %s has the address %s', (peer, header, expected) => {
  expect(clientAddress(peer, header, ['10.0.0.0/8'])).toBe(expected);
  expect(clientAddress(peer, header, undefined)).toBe(peer);
});
