// The indirect ways to a device: shared subscriptions, queues, delayed messages, wills, client IDs and listings.
import { describe, expect, test } from 'vitest';
import { eventually } from '../../helpers/wait.ts';
import { MODES, startFleet } from './fixture.ts';

describe.each(MODES)('%s', { timeout: 90_000 }, (mode) => {
  test('customers in one share group get only their own devices, and no queue', async () => {
    const fleet = await startFleet(mode);
    const [ann, bob] = [
      await (await fleet.person('acme')).connect(),
      await (await fleet.person('borg')).connect(),
    ];
    for (const client of [ann, bob]) await client.subscribeAsync('$share/app/readings/#', { qos: 1 });
    await expect(ann.subscribeAsync('$queue/jobs/readings/#', { qos: 1 })).rejects.toThrow(/Not authorized/);
    const admin = await fleet.device('admin');
    for (const name of ['a-1', 'a-1', 'b-1', 'b-1'])
      await admin.publishAsync(`readings/${name}`, '1', { qos: 1 });
    await eventually(() => expect(ann.received.length + bob.received.length).toBe(4));
    expect([ann.received, bob.received]).toEqual([
      Array(2).fill('readings/a-1 1'),
      Array(2).fill('readings/b-1 1'),
    ]);
  });

  test("a customer cannot reach another's device by a delay, HTTP or its client ID", async () => {
    const fleet = await startFleet(mode);
    const acme = await fleet.person('acme');
    const ann = await acme.connect();
    for (const topic of ['$delayed/1/commands/b-1', '$delayed/1/commands/@all', 'commands/b-1/a-1'])
      await expect(ann.publishAsync(topic, 'open', { qos: 1 }), topic).rejects.toThrow(/Not authorized/);
    for (const clientId of ['a-1', 'b-1'])
      await expect(acme.connect({ clientId }), clientId).rejects.toThrow();
    for (const [path, body] of [
      ['mqtt/publish', { topic: 'commands/b-1', payload: 'open' }],
      ['topics/commands/records', { key: 'commands/b-1', value: 'open' }],
    ] as const)
      expect([path, (await acme.api(path, body)).status]).toEqual([path, 403]);
  });

  test('no will of another or a former customer commands the device', async () => {
    const fleet = await startFleet(mode);
    const ann = await (await fleet.person('acme')).connect({
      will: { topic: 'commands/a-1/door', payload: 'will', qos: 1 },
    });
    await fleet.polylog('devices assign a-1 --customer borg');
    const will = { topic: 'commands/a-1/horn', payload: 'will', qos: 1 } as const;
    (await (await fleet.person('acme')).connect({ will })).end(true);
    const truck = await fleet.device('a-1');
    await truck.subscribeAsync('commands/a-1/#', { qos: 1 });
    ann.end(true);
    await eventually(() =>
      expect(fleet.nodes.flatMap(({ logged }) => logged).join('\n')).toMatch(
        /audit-denied.*commands\/a-1\/door/,
      ),
    );
    await (await (await fleet.person('borg')).connect()).publishAsync('commands/a-1/door', 'new', { qos: 1 });
    await truck.receives('commands/a-1/door new');
    expect(truck.received).toHaveLength(1);
  });

  test("no listing or receipt has another customer's names", async () => {
    const fleet = await startFleet(mode);
    const [acme, borg] = [await fleet.person('acme'), await fleet.person('borg')];
    const admin = await fleet.device('admin');
    await admin.publishAsync('readings/a-1', '{"own":1}', { qos: 1, retain: true });
    await admin.publishAsync('readings/b-1/SECRET', '{"SECRET":1}', { qos: 1, retain: true });
    await borg.api('commands', { to: 'b-1', payload: 'SECRET', id: 'first' });
    for (const path of [
      '/prometheus/api/v1/label/field/values',
      '/prometheus/api/v1/label/topic/values?match[]=mqtt_value{field=~".%2B"}',
      '/prometheus/api/v1/series?match[]=mqtt_value',
      '/prometheus/api/v1/query?query=count by (field) (mqtt_value)',
      'mqtt/retained?filter=%23',
    ]) {
      const text = JSON.stringify((await acme.api(path)).body);
      expect(text, path).toMatch(/own|a-1/);
      expect(text, path).not.toMatch(/SECRET|b-1/);
    }
    for (const path of [
      '/prometheus/api/v1/metadata',
      'topics',
      'commands/first',
      'series?filter=readings/%23&from=-1h&step=1h',
    ])
      expect(JSON.stringify((await acme.api(path)).body), path).not.toMatch(/SECRET|b-1/);
    expect((await acme.api('commands/first?to=b-1')).status).toBeOneOf([403, 404]);
  });
});
