// Admin logins end by monotonic time, so that none outlives the record of its user's deletion.
import { Socket } from 'node:net';
import type { FastifyRequest } from 'fastify';
import { expect, onTestFinished, test, vi } from 'vitest';
import { HttpAuthenticator } from '../../../src/admin/auth/authenticator.ts';
import type { ListenerConfig } from '../../../src/config/broker-config.ts';
import { SkippingClock } from '../../helpers/clocks.ts';
import { startSecureHub } from '../../helpers/secure-hub.ts';
import { BASE, ORIGIN, userToml } from '../security/users/fixture.ts';
import { basic, PASSWORD } from './secured-fixture.ts';

const HOUR_MS = 3_600_000;

async function start() {
  const clock = new SkippingClock();
  const { hub, stop } = await startSecureHub(BASE + userToml('ann', PASSWORD), { clock });
  onTestFinished(stop);
  const listener: Partial<ListenerConfig> = { name: 'admin', auth: ['plain'] };
  const socket = new Socket();
  return {
    hub,
    socket,
    listener,
    authenticator: new HttpAuthenticator(hub, () => listener as ListenerConfig),
    request: (headers: object) => ({ socket, headers, principal: ORIGIN }) as FastifyRequest,
    skipMonotonic: (durationMs: number) => {
      clock.skewMs -= durationMs;
      clock.skip(durationMs);
    },
  };
}

test('a cookie ends after 12 hours even if the system time steps back', async () => {
  const { authenticator, request, skipMonotonic } = await start();
  const credentials = { kind: 'password', user: 'ann', password: Buffer.from(PASSWORD) } as const;
  const { cookie } = await authenticator.logIn(request({}), credentials);
  skipMonotonic(11 * HOUR_MS);
  expect(await authenticator.identify(request({ cookie }))).toBeDefined();
  skipMonotonic(HOUR_MS);
  expect(await authenticator.identify(request({ cookie }))).toBeUndefined();
});

test("a connection's credentials are verified again after 12 hours", async () => {
  const { hub, authenticator, request, skipMonotonic } = await start();
  const identify = () => authenticator.identify(request(basic('ann')));
  await identify();
  vi.spyOn(hub.authenticator, 'password').mockResolvedValue({ failed: 'credentials' });
  expect(await identify()).toBeDefined();
  skipMonotonic(12 * HOUR_MS);
  await expect(identify()).rejects.toThrow('invalid credentials');
});

test('pipelined requests have one login in progress, which equal credentials share', async () => {
  const { hub, authenticator, request } = await start();
  const checks = vi.spyOn(hub.authenticator, 'password');
  const names = ['ann', 'ann', 'unknown', 'ann'].map((name) =>
    authenticator.identify(request(basic(name))).then(
      (caller) => caller.login.principal.name,
      ({ code }) => code,
    ),
  );
  expect(checks.mock.calls.length).toBe(1);
  expect(await Promise.all(names)).toEqual(['ann', 'ann', 'unauthorized', 'ann']);
  expect(checks.mock.calls.length).toBe(3);
});

const codeOf = (attempt: Promise<unknown>) =>
  attempt.then(
    () => 'accepted',
    ({ code }) => code,
  );

test('pipelined session logins are checked one at a time, each with its own password', async () => {
  const { hub, authenticator, request } = await start();
  const checks = vi.spyOn(hub.authenticator, 'password');
  const codes = [PASSWORD, 'wrong', PASSWORD].map((password) =>
    codeOf(
      authenticator.logIn(request({}), { kind: 'password', user: 'ann', password: Buffer.from(password) }),
    ),
  );
  expect(checks).toHaveBeenCalledTimes(1);
  expect(await Promise.all(codes)).toEqual(['accepted', 'unauthorized', 'accepted']);
});

test('closing a connection ends its waiting requests without checking them', async () => {
  const { hub, authenticator, request, socket } = await start();
  const checks = vi.spyOn(hub.authenticator, 'password').mockReturnValue(new Promise(() => {}));
  const codes = ['a', 'a', 'b', 'c'].map((name) => codeOf(authenticator.identify(request(basic(name)))));
  socket.destroy();
  expect(await Promise.all(codes)).toEqual(Array(4).fill('too_many_requests'));
  expect(checks).toHaveBeenCalledTimes(1);
});

test('a waiting request is refused if its mechanism is removed meanwhile', async () => {
  const { authenticator, request, listener } = await start();
  const codes = ['unknown', 'ann'].map((name) => codeOf(authenticator.identify(request(basic(name)))));
  Object.assign(listener, { auth: ['jwt'] });
  expect(await Promise.all(codes)).toEqual(['unauthorized', 'unauthorized']);
});
