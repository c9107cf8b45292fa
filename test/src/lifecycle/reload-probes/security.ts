// Probes of `[[access]]`, `[[user]]`, `[[quota]]` and `[security]`.
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { exportJWK, generateKeyPair, SignJWT } from 'jose';
import { vi } from 'vitest';
import type { Operation, ResourceKind } from '../../../../protocols/port/index.ts';
import { hashPassword } from '../../../../src/security/users/hashing.ts';
import { api, fetchOf } from '../../../protocols/kafka/kafka-requests.ts';
import { accepted, ORIGIN } from '../../security/users/fixture.ts';
import { batchOf, produce } from './kafka.ts';
import { each, expiry, fileOf, type ProbedHub, type Probes, probe, publish, type Settings } from './probe.ts';

const NOT_AUTHORIZED = 0x87;
const ANN = { 'user.*.name': 'ann', 'user.*.password': 'first-password' };
const AS_ANN = { username: 'ann', password: Buffer.from('first-password') };

/** A connected client publishes to a topic whose decision it has cached. */
const annPublishes = async (hub: ProbedHub) => {
  const client = await hub.mqtt({ ...AS_ANN, clientId: 'pump' });
  return () => publish(client, 'plant/a');
};

const publishRule = (values: readonly [unknown, unknown], given: Settings) =>
  probe(values, [0, NOT_AUTHORIZED], annPublishes, { ...ANN, 'access.*.user': 'ann', ...given });

const MAY_WRITE = { 'access.*.allow': ['write', 'create'], 'access.*.topic': 'plant' };

function kafkaRule(
  values: readonly [unknown, unknown],
  kind: ResourceKind,
  name: string,
  operation: Operation = 'describe',
) {
  const principal = { ...ORIGIN, name: 'ann' };
  const allows =
    ({ hub }: ProbedHub) =>
    () =>
      hub.access.allows(principal, operation, kind, name);
  return probe(values, [true, false], allows, { 'access.*.user': 'ann', 'access.*.allow': [operation] });
}

/** Returns whether a new login succeeds, and whether the first one is still valid. */
const loggingIn =
  (logIn: (hub: ProbedHub) => ReturnType<ProbedHub['hub']['authenticator']['password']>) =>
  async (hub: ProbedHub) => {
    const first = await logIn(hub);
    return async () => [
      (await logIn(hub)).failed === undefined,
      first.failed === undefined && first.isValid(),
    ];
  };

const VALID = [true, true];
const REVOKED = [false, false];
const withPassword = loggingIn(({ hub }) => hub.authenticator.password(ORIGIN, 'ann', AS_ANN.password));

const keys = await Promise.all(
  ['first', 'second'].map(async (kid) => {
    const { publicKey, privateKey } = await generateKeyPair('ES256');
    const jwks = JSON.stringify({ keys: [{ ...(await exportJWK(publicKey)), kid }] });
    writeFileSync(fileOf(`${kid}.json`), jwks);
    return { kid, privateKey, jwks };
  }),
);
const ROTATING_KEYS = fileOf('rotating.json');
writeFileSync(ROTATING_KEYS, keys[0]!.jwks);
export const identityProvider = createServer(({ url }, response) => {
  response.setHeader('connection', 'close').end(keys.find(({ kid }) => url === `/${kid}`)?.jwks);
}).listen(0, '127.0.0.1');
await once(identityProvider, 'listening');
const keySetUrl = (kid: string) =>
  `http://127.0.0.1:${(identityProvider.address() as AddressInfo).port}/${kid}`;

const CLAIMS = { 'security.jwt.issuer': 'idp', 'security.jwt.audience': 'hub' };
const JWT = { ...CLAIMS, 'security.jwt.jwks_file': fileOf('first.json') };
/** The token becomes valid in 20 s, which is within the default tolerance. */
async function logInWithToken({ hub, clock }: ProbedHub) {
  const now = Math.floor(clock.now() / 1000);
  const token = await new SignJWT({ iss: 'idp', aud: 'hub', sub: 'pump', nbf: now + 20, exp: now + 3600 })
    .setProtectedHeader({ alg: 'ES256', kid: 'first' })
    .sign(keys[0]!.privateKey);
  return hub.authenticator.jwt(ORIGIN, token);
}
const withToken = loggingIn(logInWithToken);

/** Returns whether a Kafka client is throttled after writing a record of 2,000 bytes. */
const producing = async (hub: ProbedHub) => {
  const [client, topic] = [await hub.kafka(), await hub.newTopic()];
  return async () => (await produce(client, topic, batchOf(2000))).throttleTimeMs > 0;
};
const FOR_TEST_CLIENT = { 'quota.*.client_id': 'test' };
const LOW_RATE = { 'quota.*.producer_byte_rate': '1KiB' };

export const SECURITY_PROBES: Probes = {
  'access.*.user': publishRule(['ann', 'bob'], MAY_WRITE),
  'access.*.from': publishRule(['127.0.0.0/8', '192.0.2.0/24'], MAY_WRITE),
  'access.*.allow': publishRule([['write', 'create'], ['read']], MAY_WRITE),
  'access.*.topic': publishRule(['plant', 'other'], MAY_WRITE),
  'access.*.mqtt': publishRule(['plant/#', 'plant/b'], { 'access.*.allow': ['write'] }),
  'access.*.deny': publishRule([['read'], ['write']], {
    'access.*.topic': 'plant',
    'user.*.role': 'operator',
  }),
  'access.*.client_id': probe(['pump', 'valve'], [0, NOT_AUTHORIZED], annPublishes, {
    ...ANN,
    'user.*.role': 'operator',
    'access.*.user': 'ann',
    'access.*.allow': ['write'],
  }),
  'access.*.overridable': probe([true, false], [0, NOT_AUTHORIZED], annPublishes, {
    ...ANN,
    access: [{ user: 'ann', allow: ['write'], mqtt: 'plant/a' }],
    'access.*.user': '*',
    'access.*.deny': ['write'],
    'access.*.mqtt': 'plant/#',
  }),
  'access.*.group': kafkaRule(['a', 'b'], 'group', 'a'),
  'access.*.transactional_id': kafkaRule(['a', 'b'], 'transactional-id', 'a'),
  // A rule without a resource is invalid, so this replaces the whole rule.
  'access.*.cluster': {
    file: 'src/lifecycle/reloadable-keys.slow.test.ts',
    title: 'applies a rule for the cluster',
  },

  'user.*.name': probe(['ann', 'bob'], [VALID, REVOKED], withPassword, ANN),
  'user.*.password': probe(['first-password', 'second-password'], [VALID, REVOKED], withPassword, ANN),
  'user.*.password_hash': probe(
    [await hashPassword('first-password'), await hashPassword('second-password')],
    [VALID, REVOKED],
    withPassword,
    { 'user.*.name': 'ann' },
  ),
  'user.*.role': probe(['admin', 'viewer'], [0, NOT_AUTHORIZED], annPublishes, ANN),

  'security.login_backoff_max': probe(['0s', '2s'], [false, true], (hub) => async () => {
    // Only the timers that this login sets count.
    const login = new AsyncLocalStorage<true>();
    const setTimer = hub.clock.setTimer.bind(hub.clock);
    let isDelayed = false;
    const spy = vi.spyOn(hub.clock, 'setTimer').mockImplementation((delayMs, callback) => {
      isDelayed ||= login.getStore() === true;
      return setTimer(delayMs, callback);
    });
    const logIn = () => hub.hub.authenticator.password(ORIGIN, 'ann', Buffer.from('wrong'));
    await login.run(true, logIn);
    spy.mockRestore();
    login.disable();
    return isDelayed;
  }),
  'security.jwt.issuer': probe(['idp', 'other'], [VALID, REVOKED], withToken, JWT),
  'security.jwt.audience': probe(['hub', 'other'], [VALID, REVOKED], withToken, JWT),
  'security.jwt.audience_claim': probe([undefined, 'client_id'], [VALID, REVOKED], withToken, JWT),
  'security.jwt.user_claim': probe([undefined, 'email'], [VALID, REVOKED], withToken, JWT),
  'security.jwt.customer_claim': probe([undefined, 'iss'], [VALID, [true, false]], withToken, JWT),
  'security.jwt.clock_tolerance': probe([undefined, '1s'], [VALID, [false, true]], withToken, JWT),
  'security.jwt.jwks_file': probe(
    [fileOf('first.json'), fileOf('second.json')],
    [VALID, REVOKED],
    withToken,
    JWT,
  ),
  'security.jwt.jwks_url': probe(
    [keySetUrl('first'), keySetUrl('second')],
    [VALID, REVOKED],
    withToken,
    CLAIMS,
  ),
  'security.jwt.jwks_refresh_interval': probe(
    ['1h', '1m'],
    ['kept', 'expired'],
    async (hub) => {
      const login = accepted(await logInWithToken(hub));
      const rotate = expiry(hub, 60_000, () => login.isValid() || undefined);
      return async () => {
        writeFileSync(ROTATING_KEYS, keys[1]!.jwks);
        return rotate().finally(() => writeFileSync(ROTATING_KEYS, keys[0]!.jwks));
      };
    },
    { ...CLAIMS, 'security.jwt.jwks_file': ROTATING_KEYS },
  ),
  'security.jwt.jwks_ca': {
    file: 'src/security/users/tokens.test.ts',
    title: 'trusts a private CA for the key set only if jwks_ca names it',
  },

  'quota.*.user': probe(['bob', 'ANONYMOUS'], [false, true], producing, LOW_RATE),
  'quota.*.client_id': probe(['other', 'test'], [false, true], producing, LOW_RATE),
  'quota.*.producer_byte_rate': probe(['1MiB', '1025B'], [false, true], producing, FOR_TEST_CLIENT),
  'quota.*.producer_message_rate': probe([1000, 1], [false, true], producing, FOR_TEST_CLIENT),
  'quota.*.consumer_byte_rate': probe(
    ['1MiB', '1KiB'],
    [false, true],
    async (hub) => {
      const [client, topic] = [await hub.kafka(), await hub.newTopic()];
      await produce(client, topic, batchOf(2000));
      return async () => (await client.request(api.fetch, 11, fetchOf(topic, 0))).throttleTimeMs > 0;
    },
    FOR_TEST_CLIENT,
  ),
  'security.consumer_quota_scope': probe(
    ['all', 'kafka'],
    [1, 2],
    async (hub) => {
      const topic = await hub.newTopic();
      const [subscriber, publisher] = [await hub.subscriber(topic, { clientId: 'slow' }), await hub.mqtt()];
      // The first message uses the quota of the next 100 s.
      for (const bytes of [100_000, 1]) await publish(publisher, topic, { payload: Buffer.alloc(bytes) });
      return async () => {
        hub.clock.skip(1000);
        await subscriber.expect('publish');
        await publish(subscriber, 'plant/a');
        return subscriber.received.filter(({ cmd }) => cmd === 'publish').length;
      };
    },
    { 'quota.*.client_id': 'slow', 'quota.*.consumer_byte_rate': '1KiB' },
  ),
  ...each(
    ['connections_max', 'sessions_max', 'subscriptions_max', 'retained_bytes_max'].map(
      (key) => `quota.*.${key}`,
    ),
    {
      file: 'protocols/mqtt/wire/limits/users.slow.test.ts',
      title:
        'keeps caps on sessions, subscriptions and retained bytes across a restart, and follows a reload',
    },
  ),
};
