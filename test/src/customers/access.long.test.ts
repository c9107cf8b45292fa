import { Kafka, logLevel } from 'kafkajs';
import { describe, expect, test } from 'vitest';
import { eventually } from '../../helpers/wait.ts';
import { MODES, ORIGIN, openFleet, PASSWORD, startFleet, tokenOf } from './fixture.ts';

const devicesIn = (text: unknown) => [...new Set(JSON.stringify(text).match(/\b[ab]-\d+/g))];

describe.each(MODES)('%s', { timeout: 90_000 }, (mode) => {
  test('every way of reading gives a customer only its own devices', async () => {
    const fleet = await startFleet(mode);
    const ann = await fleet.person('acme');
    const live = await ann.connect();
    await live.subscribeAsync('#', { qos: 1 });
    const publish = async (name: string, count: number) => {
      const device = await fleet.device(name);
      const options = { qos: 1, retain: true } as const;
      await Promise.all(
        Array.from({ length: count }, (_, index) =>
          device.publishAsync(`readings/${name}/${index}`, '1', options),
        ),
      );
      return device;
    };
    const own = await publish('a-1', 100);
    await eventually(() => expect(live.received).toHaveLength(100));
    await publish('b-1', 3);
    await publish('a-10', 3);

    const readers = [live];
    for (const filter of ['#', '$replay/earliest/readings/#', '$last/#']) {
      const reader = await ann.connect();
      await reader.subscribeAsync(filter, { qos: 1 });
      await eventually(() => expect(new Set(reader.received).size, filter).toBe(100));
      readers.push(reader);
    }
    await own.publishAsync('readings/a-1/end', '2', { qos: 1 });
    for (const reader of readers) {
      await reader.receives('readings/a-1/end 2');
      expect([devicesIn(reader.received), new Set(reader.received).size]).toEqual([['a-1'], 101]);
    }
    // Another customer's messages are no loss.
    for (const { options } of readers)
      expect((await fleet.api(`mqtt/devices/~acme~${options.clientId}`)).body.counters).toMatchObject({
        dropped: 0,
      });
    for (const path of [
      'mqtt/last-values?filter=%23',
      'series?filter=readings/%2B/1&from=-1h&step=1h',
      '/prometheus/api/v1/query?query=mqtt_value',
      '/prometheus/api/v1/label/topic/values',
    ]) {
      const { status, body } = await ann.api(path);
      expect([path, status, devicesIn(body)]).toEqual([path, 200, ['a-1']]);
    }
  });

  test('a customer commands only its own devices, and has no other access', async () => {
    const fleet = await startFleet(mode);
    const device = await fleet.device('a-1');
    await device.subscribeAsync('commands/a-1/#', { qos: 1 });
    const ann = await fleet.person('acme', 'admin');
    const send = (to: string) => ann.api('commands', { to, payload: 'open', waitMs: 20_000 });
    expect(await send('a-1')).toMatchObject({ body: { receipt: { outcome: 'acknowledged' } } });
    for (const to of ['b-1', 'nobody', '@all']) expect([to, (await send(to)).status]).toEqual([to, 403]);

    for (const path of [
      'topics/readings/records',
      'topics/receipts/records',
      'mqtt/devices',
      'device-logins',
    ])
      expect([path, (await ann.api(path)).status]).toEqual([path, 403]);
    const assignment = { devices: [{ name: 'b-1' }], customer: 'acme' };
    expect((await ann.api('device-logins:assign', assignment)).status).toBe(403);
    const kafka = new Kafka({
      brokers: [`127.0.0.1:${fleet.nodes[1].kafkaPort}`],
      sasl: { mechanism: 'oauthbearer', oauthBearerProvider: async () => ({ value: ann.token }) },
      logLevel: logLevel.NOTHING,
      retry: { retries: 0 },
    }).admin();
    await kafka.connect();
    const offsets = kafka.fetchTopicOffsets('readings').finally(() => kafka.disconnect());
    await expect(offsets).rejects.toMatchObject({ type: 'TOPIC_AUTHORIZATION_FAILED' });
    expect(fleet.nodes[1].logged.join('\n')).toMatch(/audit-denied.*"user":"acme\/admin"/);
  });

  test('every node serves a listed origin, and only with a bearer token', async () => {
    const fleet = await startFleet(mode);
    const truck = await fleet.device('a-1');
    await truck.subscribeAsync('commands/a-1/#', { qos: 1 });
    await truck.publishAsync('readings/a-1', '1', { qos: 1 });
    const bearer = { authorization: `Bearer ${(await fleet.person('acme')).token}` };
    const expired = { authorization: `Bearer ${await tokenOf({ org: 'acme', sub: 'ann' }, '-1h')}` };
    for (const { adminUrl } of new Set(fleet.nodes)) {
      const send = (path: string, headers: object, body?: object) =>
        fetch(`${adminUrl}/api/v1/${path}`, {
          headers: { 'content-type': 'application/json', ...headers },
          ...(body && { method: 'POST', body: JSON.stringify(body) }),
        });
      const login = await send('auth/login', {}, { user: 'admin', password: PASSWORD });
      const cookie = login.headers.get('set-cookie')!.split(';')[0];
      for (const [origin, credentials, expected] of [
        [ORIGIN, bearer, [200, ORIGIN]],
        [ORIGIN, expired, [401, ORIGIN]],
        [ORIGIN, { cookie }, [401, ORIGIN]],
        ['https://other.example', bearer, [403, null]],
      ] as const) {
        const headers = { origin, 'sec-fetch-site': 'cross-site', ...credentials };
        for (const response of [
          await send('series?filter=readings/%23&from=-1h&step=1h', headers),
          await send('commands', headers, { to: 'a-1', payload: 'open' }),
        ])
          expect([response.status, response.headers.get('access-control-allow-origin')]).toEqual(expected);
      }
    }
  });

  test('an assignment stops and starts open subscriptions at once', async () => {
    const fleet = await startFleet(mode);
    const [acme, borg] = [await fleet.person('acme'), await fleet.person('borg')];
    const [former, next, named] = [await acme.connect(), await borg.connect(), await borg.connect()];
    for (const client of [former, next]) await client.subscribeAsync('readings/#', { qos: 1 });
    await named.subscribeAsync('readings/a-1', { qos: 1 });
    const truck = await fleet.device('a-1');
    for (let count = 1; count <= 3; count++) await truck.publishAsync('readings/a-1', 'before', { qos: 1 });
    await eventually(() => expect(former.received).toHaveLength(3));
    await (await fleet.device('b-1')).publishAsync('readings/b-1', 'own', { qos: 1 });
    await next.receives('readings/b-1 own');

    expect(await fleet.polylog('devices assign a-1 --customer borg --keep-history')).toMatchObject({
      exitCode: 0,
    });
    await truck.publishAsync('readings/a-1', 'after', { qos: 1 });
    for (const client of [next, named]) await client.receives('readings/a-1 after');
    await fleet.polylog('devices assign a-10 --customer acme');
    await (await fleet.device('a-10')).publishAsync('readings/a-10', 'end', { qos: 1 });
    await former.receives('readings/a-10 end');
    expect(former.received).toEqual([...Array(3).fill('readings/a-1 before'), 'readings/a-10 end']);
    expect(next.received).toEqual(['readings/b-1 own', 'readings/a-1 after']);
  });
});

test('a token logs in as CUSTOMER/USER, and cannot pose as that without the claim', async () => {
  const { authenticator } = (await openFleet('one node')).nodes[0].broker.hub;
  const nameOf = async (claims: object) =>
    (await authenticator.jwt({ listener: 'mqtt', remoteAddress: '' }, await tokenOf(claims))).principal?.name;
  expect(await nameOf({ sub: 'ann', org: 'acme' })).toBe('acme/ann');
  expect(await nameOf({ sub: 'ann', org: 7 })).toBe('7/ann');
  expect(await nameOf({ sub: 'ann' })).toBe('ann');
  expect(await nameOf({ sub: 'acme/ann' })).toBeUndefined();
  for (const org of ['', 'acme/east', ['acme', 'borg'], null])
    expect(await nameOf({ sub: 'admin', org }), String(org)).toBeUndefined();
});
