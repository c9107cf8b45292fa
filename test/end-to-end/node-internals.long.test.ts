// A later version of Node may lack any of the private fields that the hub uses.
import { expect, test } from 'vitest';
import { NODE_INTERNALS } from '../../storage/base/node-internals.ts';
import { serveWithout } from './node-internals.ts';

const OPTIONS = { timeout: 120_000, skip: process.platform !== 'linux' };

test.each(Object.keys(NODE_INTERNALS))(
  'serves a TLS device without %s (Linux only)',
  OPTIONS,
  async (field) => {
    expect(await serveWithout([field])).toEqual([field]);
  },
);

test('serves a TLS device without Server._sharedCreds (Linux only)', OPTIONS, async () => {
  expect(await serveWithout(['Server._sharedCreds'])).toEqual(['SecureContext.enableTicketKeyCallback']);
});
