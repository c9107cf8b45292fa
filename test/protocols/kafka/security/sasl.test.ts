// SASL exchanges, re-authentication, limits before authentication and revocation of logins.
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import {
  LOGIN_BYTES_MAX,
  LOGIN_REQUESTS_MAX,
  LOGIN_STEP_TIMEOUT_MS,
} from '../../../../protocols/kafka/security/authentication.ts';
import type { KafkaSocket } from '../../../helpers/kafka-socket.ts';
import { TEST_ACTOR } from '../../../helpers/secure-hub.ts';
import { whenCalled } from '../kafka-fixture.ts';
import { api, fetchOf, metadataOf, produceOf } from '../kafka-requests.ts';
import { rawBatch, simpleRecord } from '../records/raw-batch.ts';
import { ANY_ACL, authenticate, errorsIn, PASSWORD, plain, SecureKafka, send } from './secure-kafka.ts';

const kafka = new SecureKafka();
const FAILED = ['SASL_AUTHENTICATION_FAILED'];
const bearer = (token: string) => Buffer.from(`n,,\x01auth=Bearer ${token}\x01\x01`);
const mayDescribe = async (socket: KafkaSocket) =>
  (await send(socket, 'DescribeAcls', ANY_ACL)).errorCode === 0;

function lengthPrefix(length: number): Buffer {
  const prefix = Buffer.alloc(4);
  prefix.writeInt32BE(length);
  return prefix;
}

/** Returns a function that fires the timers set from now on whose delay is in the given range. */
function captureTimers(): (delayMsMin: number, delayMsMax?: number) => void {
  const timers = new Set<{ delayMs: number; callback(): void }>();
  const spy = vi.spyOn(kafka.hub.clock, 'setTimer').mockImplementation((delayMs, callback) => {
    const timer = { delayMs, callback };
    timers.add(timer);
    return { cancel: () => void timers.delete(timer) };
  });
  onTestFinished(() => spy.mockRestore());
  return (min, max = min) => {
    for (const { delayMs, callback } of [...timers]) if (delayMs >= min && delayMs <= max) callback();
  };
}

describe('login', () => {
  test('all invalid credentials get the same response, and then a disconnect', async () => {
    const impersonation = Buffer.concat([Buffer.from('admin'), plain('alice')]);
    for (const message of [
      plain('admin', 'wrong'),
      plain('nobody'),
      plain('ANONYMOUS'),
      impersonation,
      Buffer.alloc(0),
    ]) {
      const socket = await kafka.connect();
      expect(await authenticate(socket, message)).toMatchObject({
        errorCode: 58,
        errorMessage: 'Authentication failed: invalid credentials',
      });
      await socket.closed;
    }
  });

  test('a disabled mechanism is rejected with the list of enabled ones', async () => {
    const socket = await kafka.connect();
    expect(await send(socket, 'SaslHandshake', { mechanism: 'SCRAM-SHA-512' })).toEqual({
      errorCode: 33,
      mechanisms: ['PLAIN', 'SCRAM-SHA-256', 'OAUTHBEARER'],
    });
    await socket.closed;
  });

  test('requests out of sequence get ILLEGAL_SASL_STATE', async () => {
    const handshake = (socket: KafkaSocket) => send(socket, 'SaslHandshake', { mechanism: 'PLAIN' });
    const repeating = await kafka.connect();
    await handshake(repeating);
    const anonymous = await kafka.connect('optional');
    await mayDescribe(anonymous);
    const responses = [
      await send(await kafka.connect(), 'SaslAuthenticate', { authBytes: plain('admin') }),
      await handshake(repeating),
      await handshake(anonymous),
      await handshake(await kafka.connect('open')),
    ];
    expect(responses.map(({ errorCode }) => errorCode)).toEqual([34, 34, 34, 34]);
  });

  test('handshake version 0 is followed by raw tokens', async () => {
    const sendRaw = async (token: Buffer) => {
      const socket = await kafka.connect();
      await send(socket, 'SaslHandshake', { mechanism: 'PLAIN' }, 0);
      socket.socket.write(Buffer.concat([lengthPrefix(token.length), token]));
      return { socket, reply: await Promise.race([socket.nextRawResponse(), socket.closed]) };
    };
    const { socket, reply } = await sendRaw(plain('admin'));
    expect(reply).toEqual(Buffer.alloc(0));
    expect(await mayDescribe(socket)).toBe(true);
    expect((await sendRaw(plain('admin', 'wrong'))).reply).toBeUndefined();
  });

  test('where login is optional, a failed login does not fall back to anonymous', async () => {
    const admin = await kafka.connect('optional');
    await authenticate(admin, plain('admin'));
    expect(await mayDescribe(admin)).toBe(true);
    const socket = await kafka.connect('optional');
    await send(socket, 'SaslHandshake', { mechanism: 'PLAIN' });
    const login = send(socket, 'SaslAuthenticate', { authBytes: plain('admin', 'wrong') });
    await expect(send(socket, 'Metadata', metadataOf())).rejects.toThrow('closed');
    expect(errorsIn(await login)).toEqual(FAILED);
  });

  test('an overloaded authenticator causes a disconnect, which clients retry', async () => {
    const spy = vi.spyOn(kafka.hub.authenticator, 'password').mockResolvedValue({ failed: 'busy' });
    onTestFinished(() => spy.mockRestore());
    await expect(kafka.logIn('admin')).rejects.toThrow('closed');
  });
});

describe('limits before authentication', () => {
  test('the request size is limited until the login succeeds', async () => {
    const socket = await kafka.connect();
    captureTimers();
    socket.socket.write(lengthPrefix(LOGIN_BYTES_MAX + 1));
    await socket.closed;
    const large = produceOf('missing', rawBatch([simpleRecord(0, null, Buffer.alloc(2 * LOGIN_BYTES_MAX))]));
    expect(errorsIn(await send(await kafka.logIn('admin'), 'Produce', large, 12))).toEqual([
      'UNKNOWN_TOPIC_OR_PARTITION',
    ]);
  });

  test('the number of requests is limited', async () => {
    const socket = await kafka.connect();
    for (let count = 0; count < LOGIN_REQUESTS_MAX; count++) await socket.request(api.apiVersions, 0, {});
    await expect(socket.request(api.apiVersions, 0, {})).rejects.toThrow('closed');
  });

  test('the timeout closes only connections that have not logged in', async () => {
    const fire = captureTimers();
    const [silent, stalled] = [await kafka.connect(), await kafka.connect()];
    await authenticate(stalled, Buffer.from('n,,n=admin,r=abcdefghijklmnop'), 'SCRAM-SHA-256');
    const admin = await kafka.logIn('admin');
    fire(LOGIN_STEP_TIMEOUT_MS);
    await Promise.all([silent.closed, stalled.closed]);
    expect(await mayDescribe(admin)).toBe(true);
  });
});

describe('re-authentication', () => {
  test('a session ends with its token unless it is renewed', async () => {
    await kafka.hub.users.put(TEST_ACTOR, 'employee', { role: 'admin' }, 'create');
    const fire = captureTimers();
    const minutesOf = async (socket: KafkaSocket, lifetime: string) => {
      const response = await authenticate(
        socket,
        bearer(await kafka.tokens.sign('employee', lifetime)),
        'OAUTHBEARER',
      );
      return Math.round(response.sessionLifetimeMs / 60_000);
    };
    const [expiring, renewed] = [await kafka.connect(), await kafka.connect()];
    expect([
      await minutesOf(expiring, '1h'),
      await minutesOf(renewed, '1h'),
      await minutesOf(renewed, '2h'),
    ]).toEqual([60, 60, 120]);
    fire(3_500_000, 3_600_000);
    await expiring.closed;
    expect(await mayDescribe(renewed)).toBe(true);
  });

  test('cannot change the user or the mechanism', async () => {
    const [first, second] = [await kafka.logIn('alice'), await kafka.logIn('alice')];
    expect(await authenticate(first, plain('alice'))).toMatchObject({ errorCode: 0, sessionLifetimeMs: 0 });
    expect(errorsIn(await authenticate(first, plain('admin')))).toEqual(FAILED);
    expect(errorsIn(await send(second, 'SaslHandshake', { mechanism: 'OAUTHBEARER' }))).toEqual([
      'ILLEGAL_SASL_STATE',
    ]);
    await Promise.all([first.closed, second.closed]);
  });
});

test.each(['deleted', 'given a new password'])(
  'a waiting fetch is disconnected when its user is %s',
  async (change) => {
    const { users, topics } = kafka.hub;
    await kafka.createTopic('idle');
    await users.put(TEST_ACTOR, 'bob', { password: PASSWORD, role: 'viewer' }, 'upsert');
    const [bob, admin] = [await kafka.logIn('bob'), await kafka.logIn('admin')];
    const waiting = whenCalled(topics.partition('idle', 0)!, 'onAdvance');
    const fetched = send(bob, 'Fetch', fetchOf('idle', 0, { maxWaitMs: 60_000 }), 12).catch(String);
    await waiting;
    await (change === 'deleted'
      ? users.remove(TEST_ACTOR, 'bob')
      : users.put(TEST_ACTOR, 'bob', { password: 'new password' }, 'update'));
    expect(await fetched).toContain('closed');
    expect(await mayDescribe(admin)).toBe(true);
  },
);
