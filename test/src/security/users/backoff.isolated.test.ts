// The login backoff as the clients of a running hub see it.
import { createHook } from 'node:async_hooks';
import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { connectPacket } from '../../../helpers/mqtt-operations.ts';
import { rawMqtt } from '../../../helpers/raw-mqtt.ts';
import { startSecureHub, TEST_ACTOR } from '../../../helpers/secure-hub.ts';
import { ScramClient } from '../../../protocols/mqtt/server/security/credentials.ts';
import { credentials, listener } from '../../../protocols/mqtt/server/security/fixture.ts';
import { basic } from '../../admin/secured-fixture.ts';
import { accepted, ORIGIN, REJECTED } from './fixture.ts';

const { hub, port, logged, stop } = await startSecureHub(
  'topics.state_partitions = 1\n' +
    listener('mqtt', 'auth = ["plain", "scram-sha-256"]') +
    listener('http', 'auth = ["plain"]\nproxy_trusted = ["127.0.0.1"]', 'http'),
);
afterAll(stop);

const logIn = (user: string, password: string) =>
  hub.authenticator.password(ORIGIN, user, Buffer.from(password));
const failuresOf = (user: string) =>
  logged.filter((line) => line.includes('audit-login-failed') && line.includes(`"${user}"`));

/** Each sends a login and disconnects without waiting for the result. */
const HANG_UPS: Record<string, (user: string, password: string) => Promise<unknown>> = {
  async http(user, password) {
    const head = `GET /api/v1/topics HTTP/1.1\r\nHost: localhost\r\nAuthorization: ${basic(user, password).authorization}`;
    await once(connectTcp(port('http'), '127.0.0.1').end(`${head}\r\n\r\n`).resume(), 'close');
  },
  async 'mqtt-with-disconnect'(user, password) {
    const client = await rawMqtt(port('mqtt'), 5);
    client.send(connectPacket(5, credentials(user, password)), { cmd: 'disconnect' });
    await once(client.socket.end(), 'close');
  },
  async 'mqtt-scram'(user, password) {
    const authenticationMethod = 'SCRAM-SHA-256';
    const scram = new ScramClient(authenticationMethod, user, password);
    const client = await rawMqtt(port('mqtt'), 5);
    client.send(connectPacket(5, { properties: { authenticationMethod, authenticationData: scram.first } }));
    const authenticationData = scram.respond((await client.expect('auth')).properties?.authenticationData);
    client.send({ cmd: 'auth', reasonCode: 0x18, properties: { authenticationMethod, authenticationData } });
    await once(client.socket.end(), 'close');
  },
};

test.each(Object.keys(HANG_UPS))('drops the queued logins of clients that hang up: %s', async (user) => {
  await hub.users.put(TEST_ACTOR, user, { password: 'right' }, 'create');
  await Promise.all(Array.from({ length: 25 }, (_, index) => HANG_UPS[user]!(user, `wrong ${index}`)));
  accepted(await logIn(user, 'right'));
  expect(failuresOf(user).length).toBeLessThan(25);
});

test('accepts a password that has failed once it becomes the right one', async () => {
  expect(await logIn('pump', 'next')).toEqual(REJECTED);
  await hub.users.put(TEST_ACTOR, 'pump', { password: 'next' }, 'create');
  accepted(await logIn('pump', 'next'));
  expect(await logIn('pump', 'last')).toEqual(REJECTED);
  await hub.users.put(TEST_ACTOR, 'pump', { password: 'last' }, 'update');
  accepted(await logIn('pump', 'last'));
});

test('hashes a correct password once, until it is changed', async () => {
  await hub.users.put(TEST_ACTOR, 'fleet', { password: 'right' }, 'create');
  let hashes = 0;
  const hook = createHook({ init: (_id, type) => (hashes += Number(type === 'PBKDF2REQUEST')) }).enable();
  onTestFinished(() => void hook.disable());
  const passwords = ['right', 'right', 'wrong', 'right'];
  const logins = await Promise.all(passwords.map((password) => logIn('fleet', password)));
  expect(logins.map(({ failed }) => failed)).toEqual([undefined, undefined, 'credentials', undefined]);
  expect(hashes).toBe(2);
  accepted(await logIn('fleet', 'right'));
  expect(hashes).toBe(2);
  await hub.users.put(TEST_ACTOR, 'fleet', { password: 'other' }, 'update');
  expect(await logIn('fleet', 'right')).toEqual(REJECTED);
});

test('takes the address of a login from a trusted proxy', async () => {
  await hub.users.put(TEST_ACTOR, 'remote', { password: 'right' }, 'create');
  const headers = { ...basic('remote', 'wrong'), 'x-forwarded-for': '10.0.0.1, 192.0.2.7' };
  expect((await fetch(`http://127.0.0.1:${port('http')}/api/v1/topics`, { headers })).status).toBe(401);
  expect(failuresOf('remote')).toEqual([expect.stringContaining('"remoteAddress":"192.0.2.7"')]);
});
