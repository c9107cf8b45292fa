// What a device's password change or removal leaves behind, and who gets it.
import { pbkdf2Sync } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { inProcessPrincipal } from '../../protocols/access/principals.ts';
import type { ScramMechanism } from '../../protocols/port/index.ts';
import type { Broker } from '../../src/lifecycle/running-broker.ts';
import { produceBatch, request } from '../commands/site.ts';
import { startCluster } from '../helpers/cluster.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { type Connected, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { startSecureHub, TEST_ACTOR } from '../helpers/secure-hub.ts';
import { captureCommand } from '../src/cli/run-command.ts';
import { accepted, beginScram, ORIGIN } from '../src/security/users/fixture.ts';
import { Fleet, POLL, startFleet, tomlOf } from './added-fleet.ts';

const TOML = `${tomlOf()}\n[[access]]\nuser = "sold"\nallow = ["read"]\nmqtt = "weather/#"\n`;
const payloadsOf = ({ received }: Connected) =>
  received.flatMap((packet) => (packet.cmd === 'publish' ? `${packet.payload}` : []));

describe.each([1, 3])('on %i node(s)', (nodeCount) => {
  const directory = temporaryDirectory();
  let brokers: () => Broker[];
  let logged: () => string[];
  let fleet: Fleet;
  let stop: () => Promise<unknown>;
  beforeAll(async () => {
    const toml = TOML.replace('[security]\n', '[security]\nlogin_backoff_max = "0s"\n');
    if (nodeCount === 1) {
      const hub = await startSecureHub(toml);
      [brokers, logged, stop] = [() => [hub.broker], () => [...hub.logged], hub.stop];
    } else {
      const cluster = await startCluster({ toml: `anonymous = true\n${toml}` });
      brokers = () => cluster.nodes.map(({ broker }) => broker);
      logged = () => cluster.nodes.flatMap((node) => node.logged);
      stop = () => cluster.stop();
    }
    fleet = new Fleet(brokers);
  }, 60_000);
  afterAll(async () => {
    await stop();
    directory.remove();
  });

  const sync = () => Promise.all(brokers().map(({ hub }) => hub.cluster.sync()));

  async function post(path: string, body: object, method = 'POST') {
    const response = await fetch(`http://127.0.0.1:${fleet.port('api')}/api/v1/${path}`, {
      method,
      headers: { authorization: `Basic ${btoa('admin:secret')}`, 'content-type': 'application/json' },
      body: JSON.stringify(body),
    });
    const result = { status: response.status, ...(await response.json()) };
    await sync();
    return result;
  }

  const change = async (action: string, name: string, options = {}) =>
    (
      await post(`device-logins:${action}`, {
        devices: [{ name, ...(action === 'add' && { password: 'secret' }) }],
        ...options,
      })
    ).results[0];

  async function polylog(command: string) {
    const environment = {
      POLYLOG_ADMIN: `127.0.0.1:${fleet.port('api')}`,
      POLYLOG_USER: 'admin',
      POLYLOG_PASSWORD: 'secret',
    };
    const result = await captureCommand(command, '', { environment, workingDirectory: directory.path });
    await sync();
    return result;
  }

  async function send(topic: string, payload: string, retain = false): Promise<void> {
    const message = { topic, payload: Buffer.from(payload), qos: 1, retain, userProperties: [] } as const;
    const { refused } = await fleet.broker.messaging!.publisher.publish(inProcessPrincipal(''), message);
    expect(refused).toBeUndefined();
    await fleet.awaitReadable('commands');
  }

  /** The passwords that every node accepts for a plain login. */
  async function working(user: string, ...passwords: string[]): Promise<string[]> {
    await sync();
    const byNode = [];
    for (const { hub } of brokers()) {
      const valid = [];
      for (const password of passwords)
        if (!(await hub.authenticator.password(ORIGIN, user, Buffer.from(password))).failed)
          valid.push(password);
      byNode.push(valid);
    }
    expect(byNode).toEqual(byNode.map(() => byNode[0]));
    return byNode[0]!;
  }

  describe('a password that is set for one SCRAM mechanism', () => {
    async function set(user: string, bits: 256 | 512, password: string) {
      const salt = Buffer.from('salt');
      const saltedPassword = pbkdf2Sync(password, salt, 4096, bits / 8, `sha${bits}`);
      const scram = { [`scram-sha-${bits}` as ScramMechanism]: { salt, iterations: 4096, saltedPassword } };
      await fleet.broker.hub.users.put(TEST_ACTOR, user, { scram }, 'upsert');
      await sync();
    }
    async function provesScram(user: string, bits: 256 | 512, password: string) {
      const started = fleet.broker.hub.authenticator.scram(ORIGIN, `scram-sha-${bits}`);
      const { exchange, final } = await beginScram(started, bits, user, password);
      return (await exchange.step(final)).failed === undefined;
    }

    test.each([
      [512, 256],
      [256, 512],
    ] as const)('ends the password from which the hub derived both hashes (SHA-%i)', async (bits, other) => {
      const name = `derived-${bits}`;
      await post('users', { name, password: 'old' });
      await set(name, bits, 'new');
      expect(await working(name, 'old', 'new')).toEqual(['new']);
      expect([await provesScram(name, other, 'old'), await provesScram(name, bits, 'new')]).toEqual([
        false,
        true,
      ]);
      expect(logged().join('\n')).toMatch(new RegExp(`scram-credential-removed.*${name}.*sha-${other}`));
      // A tool that sets both mechanisms sends a second request.
      await set(name, other, 'new');
      expect([await provesScram(name, 256, 'new'), await provesScram(name, 512, 'new')]).toEqual([
        true,
        true,
      ]);
    });

    test('keeps any other pair, and serves the password logins', async () => {
      await set('pair', 256, 'first');
      const login = accepted(
        await fleet.broker.hub.authenticator.password(ORIGIN, 'pair', Buffer.from('first')),
      );
      await set('pair', 512, 'second');
      expect([await working('pair', 'first', 'second'), login.isValid()]).toEqual([['second'], false]);
      expect(await provesScram('pair', 256, 'first')).toBe(true);
      await set('pair', 256, 'third');
      expect(await working('pair', 'first', 'second', 'third')).toEqual(['third']);
      expect(await provesScram('pair', 512, 'second')).toBe(true);
    });
  });

  test('only a new password of a user with a role needs eight characters', async () => {
    const refusal = { status: 400, error: { message: expect.stringContaining('at least 8 characters') } };
    expect(await post('users', { name: 'ann', role: 'admin', password: '1234567' })).toMatchObject(refusal);
    expect((await post('users', { name: 'ann', password: '1' })).status).toBe(201);
    expect(await post('users/ann', { role: 'viewer' }, 'PATCH')).toMatchObject(refusal);
    expect((await post('users/ann', { role: 'viewer', password: 'the first' }, 'PATCH')).status).toBe(200);
    expect(await post('users/ann', { password: 'üüüü' }, 'PATCH')).toMatchObject(refusal);
    expect(await working('ann', 'the first', 'üüüü')).toEqual(['the first']);
    expect((await post('users/ann', { password: '12345678' }, 'PATCH')).status).toBe(200);

    await change('add', 'tiny');
    const renew = (password: string) =>
      change('passwd', 'tiny', { devices: [{ name: 'tiny', password }], replace: true });
    expect((await renew('1')).outcome).toBe('changed');
    await post('users/tiny', { role: 'viewer', password: '12345678' }, 'PATCH');
    expect((await renew('2')).outcome).toBe('invalid');
  });

  test("a password change publishes an added device's will, but no other user's", async () => {
    await fleet.add('locked', 'taken');
    await post('users', { name: 'service', password: 'secret' });
    await polylog('access allow service write --mqtt status/#');
    const statuses = await fleet.history('status/#');
    const clients = [];
    for (const name of ['service', 'taken', 'locked']) {
      const will = { topic: `status/${name}`, payload: `${name} offline`, qos: 1, retain: true } as const;
      const client = await fleet.logIn(name, {
        will,
        ...(name === 'service' && { clientId: '', clean: true }),
      });
      expect(client.connack.returnCode).toBe(0);
      clients.push(client);
    }
    await post('users/service', { password: 'other' }, 'PATCH');
    await change('remove', 'taken');
    await change('passwd', 'locked', { replace: true, oldPasswordUntilMs: 0 });
    for (const client of clients) await client.end();
    await expect
      .poll(() => statuses().flatMap(({ payload }) => `${payload}` || []), POLL)
      .toEqual(['locked offline']);
  });

  test('shows a removed device as removed, and tells only the operator', async () => {
    await fleet.add('scrapped', 'typo');
    await change('remove', 'scrapped');
    const answers = [];
    for (const name of ['scrapped', 'typo'])
      answers.push((await fleet.logIn(name, { password: Buffer.from('wrong') }, 5)).connack);
    expect(answers[0]).toEqual(answers[1]);
    await expect
      .poll(async () => (await fleet.get('mqtt/devices?state=refused')).items, POLL)
      .toMatchObject([
        {
          clientId: 'scrapped',
          removedAtMs: expect.any(Number),
          lastRefusal: { reason: 'The device was removed' },
        },
        { clientId: 'typo', lastRefusal: { reason: 'Invalid credentials' } },
      ]);
    expect(await fleet.get('mqtt/devices/typo')).not.toHaveProperty('removedAtMs');
    expect(await fleet.polylog('devices show scrapped')).toMatch(/scrapped +removed/);
  });

  describe('a reused name', () => {
    async function leaveTraces(name: string): Promise<void> {
      await change('add', name);
      await polylog(`access allow ${name} read --mqtt commands/@north/#`);
      await polylog(`access deny ${name} read --mqtt commands/@south/#`);
      await publish(await fleet.logIn(name), `readings/${name}/level`, { retain: true });
      await send(`commands/${name}/wifi`, 'old setting', true);
      await send(`commands/${name}/door`, 'old command');
      await send('commands/@all/time', 'broadcast');
      await change('remove', name);
      await send(`commands/${name}/mode`, 'new setting', true);
      await change('unblock', name);
    }
    const rulesOf = (name: string) =>
      fleet.broker.hub.rules
        .list()
        .flatMap((rule) => (rule.user === name ? `${rule.effect} ${rule.name}` : []))
        .sort();

    async function expectReads(name: string, topic: string, expected: string[]): Promise<void> {
      const device = await fleet.logIn(name, { clean: true });
      await subscribe(device, { topic, qos: 0 });
      const distinct = () => [...new Set(payloadsOf(device))].sort();
      await expect.poll(distinct, POLL).toEqual(expected);
      device.send({ cmd: 'disconnect' });
      await device.end();
      expect(distinct()).toEqual(expected);
    }

    test('is refused until it starts with nothing', async () => {
      await leaveTraces('sold');
      expect(await change('add', 'sold')).toMatchObject({
        outcome: 'has-leftovers',
        leftovers: { retained: 2, lastValues: 3, rules: 1 },
      });
      expect(await polylog('devices add sold --host hub')).toMatchObject({
        exitCode: 1,
        err: expect.stringMatching(/retained messages, last values, allow rules.*--fresh.*--keep/),
      });
      expect(rulesOf('sold')).toHaveLength(3);
      expect((await change('add', 'sold', { leftovers: 'delete' })).outcome).toBe('changed');
      expect(rulesOf('sold')).toEqual(['allow weather/#', 'deny commands/@south/#']);
      const expectOwnOnly = async () => {
        for (const prefix of ['', '$last/', '$replay/earliest/', '$replay/0/'])
          await expectReads('sold', `${prefix}commands/sold/#`, ['new setting']);
      };
      await expectOwnOnly();
      const headers = { authorization: `Basic ${btoa('sold:secret')}` };
      const url = `http://127.0.0.1:${fleet.port('api')}/api/v1/mqtt/last-values?filter=commands/sold/%23`;
      expect((await (await fetch(url, { headers })).json()).items).toMatchObject([
        { topic: 'commands/sold/mode' },
      ]);
      for (const prefix of ['$last/', '$replay/earliest/'])
        await expectReads('sold', `${prefix}commands/@all/#`, ['broadcast']);
      const history = await fleet.history('readings/sold/level');
      await expect.poll(() => history().length, POLL).toBe(1);

      // Neither a repeat nor a later "keep" changes what the second device has.
      await polylog('access allow sold read --mqtt commands/@east/#');
      expect((await change('add', 'sold', { leftovers: 'delete' })).outcome).toBe('unchanged');
      for (const action of ['remove', 'unblock']) await change(action, 'sold');
      await change('add', 'sold', { leftovers: 'keep' });
      expect(rulesOf('sold')).toContain('allow commands/@east/#');
      await expectOwnOnly();
    });

    test('has the messages that arrived after the removal, whatever their timestamps', async () => {
      const nowMs = Date.now();
      const produce = async (target: string, value: number, minutes: number, headers = []) => {
        const record = {
          key: `commands/${target}`,
          value: `${value}`,
          timestampMs: nowMs + minutes * 60_000,
          headers,
        };
        expect((await post('topics/commands/records', record)).error).toBeUndefined();
        await fleet.awaitReadable('commands');
      };
      const retain = [{ name: 'mqtt.retain', value: '1' }];
      await change('add', 'dated');
      await produce('@all/level', 1, 0);
      for (let count = 0; count < 9; count++) await produce('dated/level', 2, 0);
      await produce('dated/level', 3, 30);
      await produce('dated/ahead', 4, 30, retain);
      await change('remove', 'dated');
      await produce('dated/level', 5, -30);
      await produce('dated/behind', 6, -30, retain);
      await change('unblock', 'dated');
      expect((await change('add', 'dated')).leftovers).toMatchObject({ retained: 1, lastValues: 1 });
      await change('add', 'dated', { leftovers: 'delete' });

      await expectReads('dated', 'commands/dated/#', ['6']);
      for (const prefix of ['$last/', '$replay/earliest/']) {
        await expectReads('dated', `${prefix}commands/dated/#`, ['5', '6']);
        await expectReads('dated', `${prefix}commands/+/level`, ['1', '5']);
      }
      for (const broker of brokers()) {
        const { port } = broker.listeners().find(({ name }) => name === 'api')!;
        const get = async (user: string, path: string, query: object) => {
          const headers = { authorization: `Basic ${btoa(`${user}:secret`)}` };
          return (
            await fetch(`http://127.0.0.1:${port}/${path}?${new URLSearchParams(query)}`, { headers })
          ).json();
        };
        const countsOf = async (user: string) => {
          const range = { from: nowMs - 3_600_000, to: nowMs + 3_600_000, step: '1m' };
          const { series } = await get(user, 'api/v1/series', { filter: 'commands/+/level', ...range });
          const query = 'count_over_time(mqtt_value{topic=~"commands/[^/]+/level"}[2h])';
          const { data } = await get(user, 'prometheus/api/v1/query', { query, time: range.to / 1000 });
          const counts = series.map(({ points }) => points.reduce((sum, { count }) => sum + count, 0));
          expect(data.result.map(({ value }) => Number(value[1]))).toEqual(counts);
          return counts;
        };
        // Each query finds the buckets that the other user's query has cached.
        for (const user of ['dated', 'admin', 'dated'])
          expect(await countsOf(user), user).toEqual([1, user === 'admin' ? 11 : 1]);
      }
    });

    test('keeps the rules that were added after the removal', async () => {
      await leaveTraces('prepared');
      await polylog('access allow prepared read --mqtt commands/@west/#');
      expect((await change('add', 'prepared')).leftovers).toMatchObject({ rules: 1 });
      await change('add', 'prepared', { leftovers: 'delete' });
      expect(rulesOf('prepared')).toEqual(['allow commands/@west/#', 'deny commands/@south/#']);
    });

    test.each([
      ['kept', () => change('add', 'kept', { leftovers: 'keep' })],
      [
        'back',
        () =>
          post('device-logins:readmit', {
            devices: [{ name: 'back', password: 'secret' }],
            removedSinceMs: 0,
          }),
      ],
    ])('keeps everything for the same device (%s)', async (name, admit) => {
      await leaveTraces(name);
      await admit();
      expect(rulesOf(name)).toHaveLength(2);
      await expectReads(name, `commands/${name}/#`, ['new setting', 'old setting']);
      for (const prefix of ['$last/', '$replay/earliest/'])
        await expectReads(name, `${prefix}commands/${name}/#`, ['new setting', 'old command', 'old setting']);
    });

    test.each([
      ['fresh', 1],
      ['keep', 2],
    ])('is added with --%s', async (option, ruleCount) => {
      await leaveTraces(`cli-${option}`);
      expect((await polylog(`devices add cli-${option} --${option} --host hub`)).exitCode).toBe(0);
      expect(rulesOf(`cli-${option}`)).toHaveLength(ruleCount);
    });

    test('needs no choice if only its status is left, which the removal has cleared', async () => {
      await change('add', 'quiet');
      await publish(await fleet.logIn('quiet'), 'status/quiet', { retain: true });
      for (const action of ['remove', 'unblock']) await change(action, 'quiet');
      expect((await change('add', 'quiet')).outcome).toBe('changed');
    });

    test('does not get the stolen password from add --restore', async () => {
      await polylog('devices add stolen --host hub');
      for (const action of ['remove', 'unblock']) await change(action, 'stolen');
      for (const flags of ['--restore', '--restore --force'])
        expect(await polylog(`devices add stolen ${flags} --host hub`)).toMatchObject({
          exitCode: 1,
          err: expect.stringMatching(/skipped stolen.*may be stolen/),
        });
      expect(fleet.broker.hub.users.get('stolen')).toBeUndefined();
    });
  });
});

test.each([
  ['delete', ['later']],
  ['keep', ['by Kafka', 'by MQTT', 'later']],
])(
  'a command that was delayed before the removal reaches only the same device (%s)',
  async (leftovers, expected) => {
    const kafka =
      '[[listener]]\nname = "backend"\nprotocol = "kafka"\nbind = "127.0.0.1:0"\nauth = ["plain"]';
    const fleet = await startFleet(undefined, kafka);
    const delay = async (payload: string, seconds: number) => {
      const topic = `$delayed/${seconds}/commands/sold/door`;
      await publish(await fleet.logIn('backend', { clientId: '', clean: true }), topic, { payload });
    };
    const change = (action: string, options = {}) =>
      request(fleet, 'POST', `device-logins:${action}`, { devices: [{ name: 'sold' }], ...options });
    await fleet.add('sold');
    await delay('by MQTT', 600);
    const headers = { 'polylog.delay.topic': 'commands', 'polylog.delay.due': `${Date.now() + 600_000}` };
    await produceBatch(
      fleet,
      [{ key: 'commands/sold/door', value: 'by Kafka', headers }],
      '__mqtt_delayed',
      'admin',
    );
    for (const action of ['remove', 'unblock']) await change(action);
    await change('add', { devices: [{ name: 'sold', password: 'secret' }], leftovers });
    await delay('later', 610);

    fleet.clock.skip(620_000);
    await expect
      .poll(() => fleet.get('delayed'), POLL)
      .toMatchObject({ pending: 0, delivered: expected.length, dropped: 3 - expected.length });
    const device = await fleet.logIn('sold', { clean: true });
    await subscribe(device, { topic: '$replay/earliest/commands/sold/#', qos: 0 });
    await expect.poll(() => [...new Set(payloadsOf(device))].sort(), POLL).toEqual(expected);
  },
);
