// Access rules for MQTT client IDs.
import { afterAll, expect, test } from 'vitest';
import { connect } from '../../../../helpers/mqtt-operations.ts';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { userToml } from '../../../../src/security/users/fixture.ts';
import { passwordOf } from './credentials.ts';
import { credentials, disconnect, expectIdle, listener, USERS_AND_RULES } from './fixture.ts';

const rule = (user: string, effect: string, clientId: string) =>
  `[[access]]\nuser = "${user}"\n${effect} = ["write"]\nclient_id = "${clientId}"\n`;
const BASE = [
  'topics.state_partitions = 1\n',
  listener('mqtt', 'auth = ["plain"]'),
  USERS_AND_RULES,
  `${userToml('carol', passwordOf('carol'))}role = "operator"\n`,
].join('');
const { hub, port, logged, reload, stop } = await startSecureHub(
  BASE + rule('alice', 'allow', '{user}-*') + rule('alice', 'deny', 'alice-0') + rule('dave', 'allow', '*'),
);
afterAll(stop);

test.each([
  ['alice', 'alice-1', true],
  ['alice', 'alice-0', false],
  ['alice', 'other', false],
  ['alice', '', true],
  ['bob', 'alice-1', false],
  ['bob', 'other', true],
  ['carol', 'alice-1', false],
  ['root', 'alice-1', true],
])('%s with the client ID "%s" is admitted: %s', async (name, clientId, isAdmitted) => {
  const client = await connect(port('mqtt'), { ...credentials(name), clientId });
  expect(client.connack.reasonCode).toBe(isAdmitted ? 0 : 0x87);
  if (isAdmitted) await disconnect(client);
  else expect(logged.findLast((line) => line.includes('audit-denied'))).toContain(`"resource":"${clientId}"`);
  const principal = { name, listener: 'mqtt', remoteAddress: '127.0.0.1' };
  if (clientId !== '')
    expect(hub.rules.explain(principal, 'write', 'client-id', clientId).allowed).toBe(isAdmitted);
});

test('a rule for a certificate subject confines that certificate', async () => {
  await reload(BASE + rule('OU=payments,CN=orders', 'allow', 'orders-*'));
  const allows = (subject: string, clientId: string) =>
    hub.access.allowsClientId({ name: 'orders', subject, listener: 'mqtt', remoteAddress: '::1' }, clientId);
  expect(allows('CN=orders,OU=payments', 'orders-1')).toBe(true);
  expect(allows('CN=orders,OU=payments', 'other')).toBe(false);
  expect(allows('CN=orders,OU=marketing', 'other')).toBe(true);
});

test('a new rule disconnects the clients whose ID it forbids', async () => {
  const own = await connect(port('mqtt'), { ...credentials('bob'), clientId: 'bob' });
  const foreign = await connect(port('mqtt'), { ...credentials('bob'), clientId: 'carol' });
  await reload(BASE + rule('*', 'allow', '{user}'));
  expect(await foreign.expect('disconnect')).toMatchObject({ reasonCode: 0x87 });
  await expectIdle(own);
});

test.each(['pump-*-1', '{name}', '{client_id}'])(
  'refuses the pattern %s, which would not match as meant',
  async (name) => {
    expect(JSON.stringify(await reload(BASE + rule('*', 'deny', name)))).toMatch(
      /only at its end|placeholder|only in an mqtt/,
    );
  },
);
