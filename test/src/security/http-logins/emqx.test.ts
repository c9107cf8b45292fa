// Responses of a service that was written for EMQX, with real MQTT clients.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { anonymousPrincipal } from '../../../../protocols/access/principals.ts';
import { connectedSession } from '../../../../protocols/mqtt/sessions/persistence/session-rules.ts';
import { parseResponse } from '../../../../src/security/http-logins/response.ts';
import { decodeLoginRules, encodeLoginRules } from '../../../../src/security/rules/login-rules.ts';
import { connect, publish, subscribe } from '../../../helpers/mqtt-operations.ts';
import { type SecureHub, startSecureHub } from '../../../helpers/secure-hub.ts';
import { passwordOf } from '../../../protocols/mqtt/server/security/credentials.ts';
import {
  credentials,
  disconnect,
  listener,
  persistent,
  receive,
} from '../../../protocols/mqtt/server/security/fixture.ts';
import { accepted, ORIGIN, userToml } from '../users/fixture.ts';
import { acl, type MockService, startMockService } from './mock-service.ts';

const DENIED = 0x87;
const placeholder = (name: string) => `$\{${name}}`;

let service: MockService;
let running: SecureHub;

beforeAll(async () => {
  service = await startMockService();
  running = await startSecureHub(`topics.state_partitions = 1\nmqtt.denied_action = "disconnect"
${listener('mqtt', 'auth = ["plain"]')}${listener('open', 'auth = ["plain"]\nanonymous = true')}
${listener('kafka', 'auth = ["plain"]', 'kafka')}
${userToml('root', passwordOf('root'))}role = "admin"\n[[topic]]\nname = "t"\npartitions = 1
[[access]]\nuser = "*"\nallow = ["all"]\nmqtt = "t/open"
[security]\nlogin_backoff_max = "0s"\n${service.toml}`);
});
afterAll(() => running.stop().finally(service.close));

let userCount = 0;
function connectWith(entries: object[], options = {}) {
  const user = `user-${++userCount}`;
  service.replies.set(user, { acl: entries });
  return connect(running.port('mqtt'), { ...credentials(user), ...options });
}
const allow = (action: string, topic: string, fields = {}) => ({
  permission: 'allow',
  action,
  topic,
  ...fields,
});
const deny = (action: string, topic: string, fields = {}) => ({
  permission: 'deny',
  action,
  topic,
  ...fields,
});
const lastLogged = (event: string) => running.logged.findLast((line) => line.includes(event));

describe('publishing', () => {
  const PUBLISHES = ['1', '1 retained', '2', '2 retained'];

  it.each([
    [[allow('publish', 't/a', { qos: [0, 1] })], ['1', '1 retained']],
    [[allow('pub', 't/a', { qos: 2 })], ['2', '2 retained']],
    [[allow('all', 't/a', { qos: '0,2', retain: 'false' })], ['2']],
    [[allow('all', 't/a', { retain: 1 })], ['1 retained', '2 retained']],
    [[allow('all', 't/a', { qos: null, retain: 'all' })], PUBLISHES],
    [[allow('all', 't/a', { qos: [] })], []],
    [
      [deny('publish', 't/a', { retain: true }), allow('all', 't/#')],
      ['1', '2'],
    ],
    [
      [deny('all', 't/+', { qos: ['2'] }), allow('all', '#')],
      ['1', '1 retained'],
    ],
    [[allow('all', 't/a', { qos: [1], retain: true }), deny('all', '#')], ['1 retained']],
    [[{ permission: 'allow', action: 'publish', topics: ['t/b', 'eq t/a'] }], PUBLISHES],
    [[{ permission: 'deny', action: 'all', topics: ['t/b', 't/a'] }, allow('all', '#')], []],
  ])('%j allows %j', async (entries, expected) => {
    const client = await connectWith(entries);
    for (const topic of ['t/a', '$delayed/3600/t/a']) {
      const allowed: string[] = [];
      for (const name of PUBLISHES) {
        const code = await publish(client, topic, { qos: Number(name[0]), retain: name.length > 1 });
        if (code !== DENIED) allowed.push(name);
      }
      expect(allowed).toEqual(expected);
    }
  });

  it('applies the conditions to a will, which is published under a conditional allow rule', async () => {
    const watcher = await connect(running.port('mqtt'), credentials('root'));
    await subscribe(watcher, 't/will');
    const entries = [allow('publish', 't/will', { qos: [1], retain: false }), deny('all', '#')];
    const will = (fields) => ({ will: { topic: 't/will', payload: Buffer.from('gone'), qos: 1, ...fields } });
    for (const fields of [{ retain: true }, { qos: 0 }])
      expect((await connectWith(entries, will(fields))).connack.reasonCode).toBe(DENIED);
    await disconnect(await connectWith(entries, will({})), 0x04);
    expect(await receive(watcher)).toEqual(['t/will']);
  });

  it('treats a Kafka record as a publish with QoS 1 that is not retained', async () => {
    const entries = [deny('all', 't/a', { qos: [1] }), deny('all', 't/b', { retain: true })];
    service.replies.set('producer', { acl: entries, rules: [{ allow: ['write'], topic: 't' }] });
    const login = await running.hub.authenticator.password(
      ORIGIN,
      'producer',
      Buffer.from(passwordOf('producer')),
    );
    const guard = running.hub.access.recordGuard(accepted(login).principal, 't')!;
    expect(['t/a', 't/b'].map((key) => guard.forbiddenTopic(Buffer.from(key), []))).toEqual([
      't/a',
      undefined,
    ]);
  });
});

describe('subscribing', () => {
  const FILTERS = ['t/#', 't/+', 't/a', '#', '$share/g/t/#', 't/open'];

  it.each([
    [[allow('subscribe', 'eq t/#')], ['t/#', '$share/g/t/#', 't/open']],
    [
      [allow('sub', 'eq t/#'), allow('sub', 't/a'), deny('all', '#')],
      ['t/#', 't/a', '$share/g/t/#'],
    ],
    [
      [allow('sub', 'eq t/#'), allow('sub', 'other/a')],
      ['t/#', '$share/g/t/#', 't/open'],
    ],
    [
      [deny('subscribe', 'eq #'), allow('all', '#')],
      ['t/#', 't/+', 't/a', '$share/g/t/#', 't/open'],
    ],
    [[allow('subscribe', 't/#', { qos: [0] })], ['t/open']],
    [[allow('subscribe', 't/#', { qos: [1], retain: true })], FILTERS],
    [[deny('subscribe', 't/a', { qos: [1] }), allow('all', 't/a'), allow('all', 't/b')], ['t/open']],
    [[deny('subscribe', 't/#', { qos: [2] }), allow('all', '#')], FILTERS],
    [[deny('all', 't/#', { retain: true }), allow('all', '#')], ['#']],
  ])('%j allows %j with QoS 1', async (entries, expected) => {
    const client = await connectWith(entries);
    const codes = await subscribe(client, ...FILTERS);
    expect(FILTERS.filter((_filter, index) => codes[index] !== DENIED)).toEqual(expected);
    await disconnect(client);
  });

  it('delivers to the one filter of an eq rule, despite a final deny', async () => {
    const client = await connectWith([allow('subscribe', 'eq t/x/#', { qos: [1] }), deny('all', '#')]);
    expect(await subscribe(client, { topic: 't/x/#', qos: 2 }, 't/x/#')).toEqual([DENIED, 1]);
    await publish(await connect(running.port('mqtt'), credentials('root')), 't/x/1');
    expect(await receive(client)).toEqual(['t/x/1']);
  });
});

describe('a rule that cannot be represented', () => {
  const CASES = [
    ['unsupported field', 't/a', { ipaddr: '192.0.2.0/24' }],
    ['placeholder other than', `t/${placeholder('cert_common_name')}`, {}],
    ['placeholder other than', `eq t/${placeholder('clientid')}`, {}],
    ['literal text', 't/{client_id}', {}],
    ['must be a topic filter', 't/#/a', {}],
    ['without $share', '$share/g/t/#', {}],
    ['without $queue', '$queue/g/t/#', {}],
  ] as const;

  it.each(CASES)('grants nothing if it allows: %s', async (reason, topic, fields) => {
    const client = await connectWith([allow('all', topic, fields), allow('all', 't/b')], { clientId: 'a' });
    expect([await publish(client, 't/a'), await publish(client, 't/b')]).toEqual([DENIED, 0]);
    expect(lastLogged('login-rule-ignored')).toContain(reason);
  });

  it.each(CASES)('refuses the login if it denies: %s', async (reason, topic, fields) => {
    expect((await connectWith([deny('all', topic, fields)])).connack.reasonCode).toBe(0x86);
    expect(lastLogged('login-service-failed')).toContain(reason);
  });

  it.each([
    ['subscribe', false],
    ['publish', true],
  ])('does not include a rule with the queue prefix to %s if mqtt.queues is %s', (action, hasQueues) => {
    const body = JSON.stringify({ result: 'allow', acl: [deny(action, '$queue/#')] });
    const { loginRules } = parseResponse(200, body, { name: 'a', hasQueues })!;
    expect(decodeLoginRules(loginRules)).toMatchObject([{ effect: 'deny', name: '$queue/#' }]);
  });

  it('refuses a client ID with which a deny rule would match nothing', async () => {
    const entries = [deny('all', `t/${placeholder('clientid')}/admin`), allow('all', 't/#')];
    const codeFor = async (clientId) => (await connectWith(entries, { clientId })).connack.reasonCode;
    expect([await codeFor('a/b'), await codeFor('ab'), await codeFor('')]).toEqual([0x86, 0, 0]);
  });
});

describe('a client without a user name', () => {
  const allowOnly = (clientId: string) =>
    service.replies.set('', (response, { clientid }) =>
      response.end(
        JSON.stringify({
          result: clientid === clientId ? 'allow' : 'deny',
          ...acl(`allow all t/${placeholder('clientid')}`),
        }),
      ),
    );

  it('is verified by the service, and does not get the rights of a user named like its client ID', async () => {
    allowOnly('root');
    const client = await connect(running.port('mqtt'), { clientId: 'root' });
    expect([await publish(client, 't/root'), await publish(client, 't/other')]).toEqual([0, DENIED]);
    expect(service.requestsOf('').at(-1)?.body).toMatchObject({ password: '', clientid: 'root' });
    expect((await connect(running.port('mqtt'), { clientId: 'other' }, 4)).connack.returnCode).toBe(4);
  });

  it('stays anonymous on a listener that admits that, and cannot resume a verified session there', async () => {
    allowOnly('meter');
    await disconnect(await connect(running.port('mqtt'), persistent('meter')));
    const requests = service.requestsOf('').length;
    expect((await connect(running.port('open'), { clientId: 'guest' })).connack.reasonCode).toBe(0);
    expect((await connect(running.port('open'), persistent('meter'))).connack.reasonCode).toBe(DENIED);
    expect(service.requestsOf('')).toHaveLength(requests);
    expect((await connect(running.port('mqtt'), persistent('meter'))).connack.sessionPresent).toBe(true);
  });

  it('adopts a session that was stored without security, which an unverified client does not', () => {
    const stored = {
      sessionNumber: 1,
      expirySeconds: 60,
      disconnectedAtMs: 0,
      will: undefined,
      owner: undefined,
    };
    const ownerAfter = (principal) =>
      connectedSession({ ...stored, clientId: 'meter', clean: false, principal }, stored, 1, true).owner;
    const unverified = anonymousPrincipal('mqtt', '');
    const verified = { ...unverified, loginRules: '[]' };
    expect([ownerAfter(unverified), ownerAfter(verified)]).toEqual([undefined, verified]);
  });

  it('is refused on a Kafka listener', async () => {
    const requests = service.requestsOf('').length;
    const login = await running.hub.authenticator.password(
      { ...ORIGIN, listener: 'kafka' },
      '',
      Buffer.from('x'),
    );
    expect([login.failed, service.requestsOf('').length]).toEqual(['credentials', requests]);
  });
});

it('reads conditional rules in both stored forms', () => {
  const rule = {
    operations: ['read'],
    kind: 'mqtt',
    name: '#',
    prefixed: false,
    condition: { isExact: true },
  };
  const rules = ['deny', 'allow'].map((effect) => ({ ...rule, effect }));
  expect(decodeLoginRules(encodeLoginRules(rules))).toMatchObject(rules);
  const sevenFields = '[["deny",[],"mqtt","#",false,{"isExact":true},["read"]]]';
  expect(decodeLoginRules(sevenFields)).toMatchObject([rules[0]]);
});
