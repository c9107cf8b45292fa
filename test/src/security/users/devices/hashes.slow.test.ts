// The work that a login costs, for each kind of password.
import { expect, onTestFinished, test, vi } from 'vitest';
import * as hashing from '../../../../../src/security/users/hashing.ts';
import { LoginQueue } from '../../../../../src/security/users/login-queue.ts';
import { startSecureHub, TEST_ACTOR } from '../../../../helpers/secure-hub.ts';
import { accepted, BASE, beginScram, ORIGIN, REJECTED } from '../fixture.ts';
import { DEVICE_KEYS } from './fixture.ts';

async function start(toml = BASE + DEVICE_KEYS) {
  const { hub, stop } = await startSecureHub(toml);
  onTestFinished(stop);
  onTestFinished(() => void vi.restoreAllMocks());
  const spies = {
    stretched: vi.spyOn(hashing, 'hashPassword'),
    verified: vi.spyOn(hashing, 'verifyPassword'),
    queued: vi.spyOn(LoginQueue.prototype, 'attempt'),
  };
  const logins = hub.users.deviceLogins!;
  const password = logins.generatePassword();
  await logins.add(TEST_ACTOR, [{ name: 'pump', password }]);
  const logIn = (name: string, secret: string, signal?: AbortSignal) =>
    hub.authenticator.password(ORIGIN, name, Buffer.from(secret), signal);
  const costOf = async (name: string, secret: string) => {
    vi.clearAllMocks();
    const { failed } = await logIn(name, secret);
    const rounds = spies.verified.mock.calls.reduce((sum, [, { iterations = 0 }]) => sum + iterations, 0);
    return { failed, rounds, queued: spies.queued.mock.calls.length };
  };
  return { hub, logins, password, logIn, costOf, spies };
}

test('a generated password needs no PBKDF2, but every wrong password costs the same', async () => {
  const { hub, logins, password, costOf, spies } = await start();
  expect(spies.stretched).not.toHaveBeenCalled();
  expect(await costOf('pump', password)).toEqual({ rounds: 0, queued: 0 });
  await logins.add(TEST_ACTOR, [
    { name: 'chosen', password: 'secret' },
    { name: 'certified', password: undefined },
  ]);
  await logins.remove(TEST_ACTOR, ['removed'], true);
  for (const name of ['pump', 'chosen', 'certified', 'removed', 'unknown'])
    for (const guess of ['guess', logins.generatePassword()])
      expect(await costOf(name, guess), name).toEqual({ ...REJECTED, rounds: 4096, queued: 1 });
  const challenge = await beginScram(hub.authenticator.scram(ORIGIN, 'scram-sha-256'), 256, 'pump', password);
  expect(challenge.iterations).toBe('4096');
  expect(await challenge.exchange.step(challenge.final)).toEqual(REJECTED);

  expect(await costOf('chosen', 'secret')).toEqual({ rounds: 4096, queued: 1 });
  expect(await costOf('chosen', 'secret')).toEqual({ rounds: 0, queued: 1 });
  await hub.users.put(
    TEST_ACTOR,
    'pump',
    { passwordHash: hashing.hashGeneratedPassword(password) },
    'update',
  );
  expect(await costOf('pump', password)).toEqual({ rounds: 0, queued: 1 });
});

test('a device does not wait for the retired devices at its address', async () => {
  const { logins, password, logIn } = await start(BASE.replace('"0s"', '"2s"') + DEVICE_KEYS);
  let refused = 0;
  const connections = Array.from({ length: 500 }, () => new AbortController());
  const retired = connections.map(({ signal }, index) =>
    logIn(`retired-${index}`, logins.generatePassword(), signal).then(() => refused++),
  );
  await Promise.race(retired);
  accepted(await logIn('pump', password));
  expect(refused).toBeLessThan(100);
  for (const connection of connections) connection.abort();
  await Promise.all(retired);
});

test.each([256, 512] as const)(
  'by default, a device has no mark, and changes its password over SCRAM-SHA-%i',
  async (bits) => {
    const { hub, logins, password } = await start(BASE);
    expect(password).toMatch(/^[0-9a-f]{32}$/);
    expect(hub.users.devices.added.size).toBe(0);
    const next = logins.generatePassword();
    await logins.changePasswords(TEST_ACTOR, [{ name: 'pump', password: next }], {});
    const results = [];
    for (const secret of [password, next, password, next]) {
      const { exchange, final } = await beginScram(
        hub.authenticator.scram(ORIGIN, `scram-sha-${bits}`),
        bits,
        'pump',
        secret,
      );
      results.push((await exchange.step(final)).failed);
    }
    expect(results).toEqual([undefined, undefined, 'credentials', undefined]);
  },
);
