// Fuzzes the PLAIN and OAUTHBEARER parsers. kafka-decoders.slow.test.ts covers the requests that carry them.
import { fc } from '@fast-check/vitest';
import { expect, test } from 'vitest';
import { parseOAuthBearer, parsePlain } from '../../protocols/kafka/security/sasl-messages.ts';

const RUNS = { seed: 4616, numRuns: 1_000 };

/** Replaces a range of a valid message with delimiters or random bytes. */
function mutationsOf(valid: string): fc.Arbitrary<Buffer> {
  const insertion = fc.oneof(
    fc.constantFrom('', '\0', '\x01', ',', '=', ' ', '\n', 'é').map((text) => Buffer.from(text)),
    fc.uint8Array(),
  );
  return fc
    .tuple(fc.nat(valid.length), fc.nat(8), insertion)
    .map(([at, length, bytes]) =>
      Buffer.concat([Buffer.from(valid.slice(0, at)), bytes, Buffer.from(valid.slice(at + length))]),
    );
}

test('an accepted PLAIN message has exactly one interpretation', async () => {
  await fc.assert(
    fc.property(mutationsOf('alice\0alice\0secret'), (message) => {
      const parsed = parsePlain(message);
      fc.pre(parsed !== undefined);
      const fields = [parsed.authorizationId, parsed.user, `${parsed.password}`];
      return (
        message.equals(Buffer.from(fields.join('\0'))) &&
        !fields.join().includes('\0') &&
        !fields.includes('', 1)
      );
    }),
    RUNS,
  );
});

test('an accepted OAUTHBEARER message yields its whole token', async () => {
  await fc.assert(
    fc.property(mutationsOf('n,a=alice,\x01host=h\x01auth=Bearer a.b.c\x01x=y\x01\x01'), (message) => {
      const parsed = parseOAuthBearer(message);
      fc.pre(parsed !== undefined);
      return /^[!-~]+$/.test(parsed.token) && message.includes(` ${parsed.token}\x01`);
    }),
    RUNS,
  );
});

test('OAUTHBEARER unescapes the identity, and rejects channel binding and a second token', () => {
  const parse = (text: string) => parseOAuthBearer(Buffer.from(text.replaceAll('|', '\x01')));
  expect(parse('n,a=a=2Cb=3D2C,|auth=bearer t==||')).toEqual({ authorizationId: 'a,b=2C', token: 't==' });
  for (const text of [
    '|',
    'p=tls-unique,,|auth=Bearer t||',
    'n,,|auth=Bearer t|auth=Bearer u||',
    'n,,|auth=Basic t||',
  ])
    expect(parse(text)).toBeUndefined();
});
