// MQTT logins against a real hub.
import { connectAsync } from 'mqtt';
import type { IAuthPacket } from 'mqtt-packet';
import { afterAll, describe, expect, it } from 'vitest';
import { createCertificates } from '../../../../helpers/certificates.ts';
import { temporaryDirectory } from '../../../../helpers/hub-process.ts';
import { connect, connectPacket, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { type RawMqtt, rawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { startSecureHub, TEST_ACTOR } from '../../../../helpers/secure-hub.ts';
import { createIssuer, passwordOf, ScramClient } from './credentials.ts';
import { credentials, expectIdle, listener, receive, USERS_AND_RULES } from './fixture.ts';

const directory = temporaryDirectory();
const certificates = await createCertificates(directory.path);
const issuer = await createIssuer(directory.path);
const TLS = `auth = ["mtls", "plain"]\n${certificates.toml}`;
const { hub, port, logged, stop } = await startSecureHub(
  [
    listener('all', 'auth = ["plain", "jwt", "scram-sha-256", "scram-sha-512"]'),
    listener('scram', 'auth = ["scram-sha-512"]'),
    listener('optional', 'auth = ["plain"]\nanonymous = true'),
    listener('open', 'anonymous = true'),
    listener('mqtts', TLS),
    listener('wss', TLS, 'mqtt-ws'),
    USERS_AND_RULES,
    '[[access]]\nuser = "ANONYMOUS"\nallow = ["write"]\nmqtt = "plant/ANONYMOUS/#"\n',
    issuer.toml,
  ].join(''),
);
afterAll(() => stop().finally(directory.remove));
const token = await issuer.sign('carol');

it.each([
  ['a password', 'all', 'alice', credentials('alice')],
  ['a JWT with any user name', 'all', 'carol', credentials('root', token)],
  ['no credentials', 'optional', 'ANONYMOUS', {}],
  ['unverified credentials', 'open', 'ANONYMOUS', credentials('root')],
])('%s on listener "%s" gives the rights of %s', async (_title, name, user, options) => {
  const client = await connect(port(name), options);
  expect(await publish(client, `plant/${user}/a`)).toBe(0);
  expect(await publish(client, 'plant/root/a')).toBe(0x87);
  expect(logged.filter((line) => line.includes(token) || line.includes(passwordOf(user)))).toEqual([]);
});

it.each([
  ['a wrong password', 'all', credentials('alice', 'wrong'), 0x86, 4],
  ['a wrong password', 'optional', credentials('alice', 'wrong'), 0x86, 4],
  ['a user name alone', 'optional', { username: 'alice' }, 0x86, 4],
  ['a JWT for another audience', 'all', credentials('carol', await issuer.sign('carol', 'other')), 0x86, 4],
  ['a JWT', 'optional', credentials('carol', token), 0x86, 4],
  ['a client without credentials', 'all', {}, 0x87, 5],
  ['a password', 'scram', credentials('alice'), 0x87, 5],
])('refuses %s on listener "%s"', async (_title, name, options, reasonCode, returnCode) => {
  expect((await connect(port(name), options)).connack).toMatchObject({ reasonCode });
  expect((await connect(port(name), options, 4)).connack).toMatchObject({ returnCode });
});

it('gives an unknown user and a wrong password the same reply', async () => {
  const unknown = await connect(port('all'), credentials('nobody'));
  expect(unknown.connack).toEqual((await connect(port('all'), credentials('alice', 'wrong'))).connack);
});

it.each([
  [passwordOf('alice'), ['connack', 'pingresp']],
  ['wrong', ['connack']],
])(
  'handles packets pipelined behind CONNECT only after a successful login (%s)',
  async (password, replies) => {
    const client = await rawMqtt(port('all'), 5);
    client.send(connectPacket(5, credentials('alice', password)), { cmd: 'pingreq' }, { cmd: 'disconnect' });
    expect((await client.end()).map(({ cmd }) => cmd)).toEqual(replies);
  },
);

it.each(['mqtts', 'wss'])(
  '%s takes the user from the certificate unless a password is sent',
  async (name) => {
    const { ca, cert, key } = await certificates.client('dave');
    const open = (options: object) =>
      connectAsync(`${name}://127.0.0.1:${port(name)}`, {
        ca,
        protocolVersion: 5,
        reconnectPeriod: 0,
        ...options,
      });
    for (const [user, options] of [
      ['dave', { username: 'root' }],
      ['bob', credentials('bob')],
    ] as const) {
      const client = await open({ cert, key, ...options });
      await client.publishAsync(`plant/${user}/a`, 'x', { qos: 1 });
      await expect(client.publishAsync('plant/root/a', 'x', { qos: 1 })).rejects.toMatchObject({
        code: 0x87,
      });
      await client.endAsync(true);
    }
    await expect(open({})).rejects.toMatchObject({ code: 0x87 });
    await expect(open({ cert, key, ...credentials('bob', 'wrong') })).rejects.toMatchObject({ code: 0x86 });
  },
);

it.each([
  ['deleted', () => hub.users.remove(TEST_ACTOR, 'erin')],
  ['given a new password', () => hub.users.put(TEST_ACTOR, 'erin', { password: 'new-password' }, 'update')],
])('disconnects a user who is %s, and discards the will', async (_title, revoke) => {
  await hub.users.put(TEST_ACTOR, 'erin', { password: passwordOf('erin') }, 'upsert');
  const watcher = await connect(port('all'), credentials('root'));
  await subscribe(watcher, 'plant/erin/#');
  const erin = await connect(port('all'), {
    ...credentials('erin'),
    will: { topic: 'plant/erin/will', payload: 'x' },
  });
  await revoke();
  expect(await erin.end()).toMatchObject([{ cmd: 'disconnect', reasonCode: 0x87 }]);
  await publish(await connect(port('all'), credentials('root')), 'plant/erin/marker');
  expect(await receive(watcher)).toEqual(['plant/erin/marker']);
});

describe('enhanced authentication', () => {
  const SHA_256 = 'SCRAM-SHA-256';
  const auth = (
    reasonCode: number,
    authenticationData: Buffer,
    authenticationMethod = SHA_256,
  ): IAuthPacket => ({
    cmd: 'auth',
    reasonCode,
    properties: { authenticationMethod, authenticationData },
  });

  async function begin(scram: ScramClient, authenticationMethod = SHA_256): Promise<RawMqtt> {
    const client = await rawMqtt(port('all'), 5);
    client.send(
      connectPacket(5, {
        username: 'root',
        properties: { authenticationMethod, authenticationData: scram.first },
      }),
    );
    return client;
  }

  async function finish(client: RawMqtt, scram: ScramClient) {
    const { reasonCode, properties } = await client.expect('auth');
    expect(reasonCode).toBe(0x18);
    client.send(auth(0x18, scram.respond(properties?.authenticationData), properties?.authenticationMethod));
    return client.next();
  }

  it.each([SHA_256, 'SCRAM-SHA-512'])(
    '%s authenticates both sides, and does so again on request',
    async (method) => {
      const success = (cmd: string, { serverFinal }: ScramClient) => ({
        cmd,
        reasonCode: 0,
        properties: { authenticationMethod: method, authenticationData: Buffer.from(serverFinal) },
      });
      const scram = new ScramClient(method, 'alice');
      const client = await begin(scram, method);
      expect(await finish(client, scram)).toMatchObject(success('connack', scram));
      const again = new ScramClient(method, 'alice');
      client.send(auth(0x19, again.first, method));
      const { properties } = await client.expect('auth');
      await expectIdle(client);
      client.send(auth(0x18, again.respond(properties?.authenticationData), method));
      expect(await client.next()).toMatchObject(success('auth', again));
      expect([await publish(client, 'plant/alice/a'), await publish(client, 'plant/root/a')]).toEqual([
        0, 0x87,
      ]);
    },
  );

  it.each(['alice', 'nobody'])('refuses a wrong proof for %s', async (user) => {
    const scram = new ScramClient(SHA_256, user, 'wrong');
    expect(await finish(await begin(scram), scram)).toMatchObject({ cmd: 'connack', reasonCode: 0x86 });
  });

  it.each([SHA_256, 'PLAIN'])(
    'refuses %s if the listener does not offer it',
    async (authenticationMethod) => {
      expect(
        (await connect(port('scram'), { properties: { authenticationMethod } })).connack.reasonCode,
      ).toBe(0x8c);
    },
  );

  it.each([
    ['PUBLISH', '30 04 0001 61 00', [0x82]],
    ['a second CONNECT', connectPacket(5), [0x82]],
    ['another method', auth(0x18, Buffer.from('x'), 'SCRAM-SHA-512'), [0x82]],
    ['re-authentication', auth(0x19, Buffer.from('x')), [0x82]],
    ['a truncated AUTH', 'f0 02 18 04', [0x81]],
    ['an AUTH above the CONNECT size limit', 'f0 808008', []],
    ['DISCONNECT', 'e0 00', []],
  ])('closes the connection on %s during the exchange', async (_title, packet, codes) => {
    const client = await begin(new ScramClient(SHA_256, 'alice'));
    await client.expect('auth');
    client.send(packet);
    expect(await client.end()).toMatchObject(codes.map((reasonCode) => ({ cmd: 'connack', reasonCode })));
  });

  it.each([
    ['a wrong password', new ScramClient(SHA_256, 'alice', 'wrong')],
    ['another user', new ScramClient(SHA_256, 'root')],
  ])('disconnects after re-authentication with %s', async (_title, again) => {
    const scram = new ScramClient(SHA_256, 'alice');
    const client = await begin(scram);
    await finish(client, scram);
    client.send(auth(0x19, again.first));
    expect(await finish(client, again)).toMatchObject({ cmd: 'disconnect', reasonCode: 0x87 });
  });
});
