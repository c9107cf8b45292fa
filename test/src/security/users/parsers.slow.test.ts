import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { formatScramHashes, parseHashes } from '../../../../src/config/definitions/password-hashes.ts';
import { deriveScramHash, verifyPassword } from '../../../../src/security/users/hashing.ts';
import { parseMosquittoPasswords } from '../../../../src/security/users/mosquitto-passwords.ts';
import {
  createChallenge,
  parseClientFirst,
  verifyClientFinal,
} from '../../../../src/security/users/scram.ts';
import { MOSQUITTO_HASHES, MOSQUITTO_PASSWORD } from './fixture.ts';

async function fuzz(valid: string, check: (mutated: string) => void): Promise<void> {
  const insertion = fc.oneof(
    fc.constantFrom('', ...',=$:\n\r\0#0'),
    fc.string({ unit: 'binary', maxLength: 3 }),
    fc.string({ maxLength: 2 }),
  );
  const edits = fc.array(fc.tuple(fc.nat(valid.length), fc.nat(3), insertion), {
    minLength: 1,
    maxLength: 3,
  });
  const mutations = edits.map((list) =>
    list.reduce((text, [at, cut, added]) => text.slice(0, at) + added + text.slice(at + cut), valid),
  );
  await fc.assert(
    fc.property(
      mutations.filter((text) => text !== valid),
      (text) => void check(text),
    ),
    { seed: 5802, numRuns: 1000 },
  );
}

// RFC 7677 §3.
const hash = await deriveScramHash('pencil', {
  kind: 'scram-sha-256',
  iterations: 4096,
  salt: Buffer.from('W22ZaJ0SNY7soEsUEjb6gQ==', 'base64'),
});
const SERVER_NONCE = '%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0';
const FIRST = 'n,,n=user,r=rOprNGfwEbeRWgbNEkqO';
const FINAL = `c=biws,r=rOprNGfwEbeRWgbNEkqO${SERVER_NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=`;

function serverFinal(firstText: string, finalText: string): string | undefined {
  const first = parseClientFirst(Buffer.from(firstText));
  return (
    first &&
    verifyClientFinal(Buffer.from(finalText), createChallenge(first, hash, SERVER_NONCE), hash)?.toString()
  );
}

describe('SCRAM', () => {
  test('reproduces the exchange of RFC 7677', () => {
    expect(serverFinal(FIRST, FINAL)).toBe('v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=');
  });

  test('rejects mutations of either client message', async () => {
    await fuzz(FIRST, (first) => expect(serverFinal(first, FINAL)).toBeUndefined());
    await fuzz(FINAL, (final) => expect(serverFinal(FIRST, final)).toBeUndefined());
  });

  test.each([
    ['y,a=u,n=u,r=x,extension=1', 'u'],
    ['n,,n=a=2Cb=3D2C,r=x', 'a,b=2C'],
    ['n,a=admin,n=u,r=x', undefined],
    ['p=tls-unique,,n=u,r=x', undefined],
    ['n,,m=1,n=u,r=x', undefined],
    ['n,,n=a=b,r=x', undefined],
  ])('reads the user of %s as %s', (message, user) => {
    expect(parseClientFirst(Buffer.from(message))?.user).toBe(user);
  });
});

describe('password hashes', () => {
  test.each(MOSQUITTO_HASHES)("verifies Mosquitto's %s", async (text) => {
    const parsed = parseHashes(text)![0]!;
    expect(await verifyPassword(Buffer.from(MOSQUITTO_PASSWORD), parsed)).toBe(true);
    expect(await verifyPassword(Buffer.from('password 7'), parsed)).toBe(false);
  });

  test('accepts only text that it would write', async () => {
    const text = formatScramHashes([hash]);
    expect(parseHashes(text)).toEqual([hash]);
    for (const invalid of [
      `${text},${text}`,
      text.replace('4096', '4095'),
      text.replace('4096', '1000001'),
    ]) {
      expect(parseHashes(invalid)).toBeUndefined();
    }
    await fuzz(text, (mutated) => {
      const parsed = parseHashes(mutated)?.filter((each) => each.kind !== 'mosquitto');
      if (parsed !== undefined) expect(formatScramHashes(parsed)).toBe(mutated);
    });
  });
});

describe('Mosquitto password files', () => {
  const [six, seven] = MOSQUITTO_HASHES;
  const file = `\uFEFF# fleet\r\na:${six}\r\n\nb c:${seven}\na:${seven}\nd:hunter2\nhunter2\nANONYMOUS:${six}`;

  test('returns the users and reports bad lines without quoting them', () => {
    const { users, problems } = parseMosquittoPasswords(file);
    expect(users).toEqual([
      { line: 2, name: 'a', passwordHash: six },
      { line: 4, name: 'b c', passwordHash: seven },
    ]);
    expect(problems.map(({ line }) => line)).toEqual([5, 6, 7, 8]);
    expect(JSON.stringify(problems)).not.toContain('hunter2');
  });

  test('accounts for every entry of a damaged file', async () => {
    await fuzz(file, (text) => {
      const { users, problems } = parseMosquittoPasswords(text);
      expect(users.length + problems.length).toBe(
        text.split('\n').filter((line) => /^\s*[^#\s]/.test(line)).length,
      );
    });
  });
});
