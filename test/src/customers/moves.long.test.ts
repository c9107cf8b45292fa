// What a device and its customers get around a move, an erasure and a removal.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { checkRecipient } from '../../../src/features/delayed/former-device.ts';
import { openMetaStore } from '../../../storage/index.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { eventually } from '../../helpers/wait.ts';
import { kafkaOf, recordsOf } from '../erasure/fixture.ts';
import { type Fleet, openFleet, PASSWORD, startFleet } from './fixture.ts';

const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 3600 } };

const dated = (timeMs: number, retain = false) =>
  ({ qos: 1, retain, properties: { userProperties: { 'polylog.timestamp': String(timeMs) } } }) as const;

const topicsOf = async (fleet: Fleet, path: string): Promise<string[]> =>
  (await fleet.api(path)).body.items.map(({ topic }) => topic).sort();

async function run(fleet: Fleet, command: string): Promise<string> {
  const result = await fleet.polylog(command);
  expect(result, command).toMatchObject({ exitCode: 0 });
  await fleet.cluster?.settled();
  return result.out;
}

describe.each(['one node', 'replicated'] as const)('%s', { timeout: 120_000 }, (mode) => {
  test("withholds the readings that are dated within the former customer's time", async () => {
    const fleet = await startFleet(mode);
    const [ann, bob] = [
      await (await fleet.person('acme')).connect(),
      await (await fleet.person('borg')).connect(),
    ];
    for (const person of [ann, bob]) await person.subscribeAsync('#', { qos: 1 });
    const formerMs = Date.now();
    await run(fleet, 'devices erase a-1 --yes');
    await (await fleet.device('a-1')).publishAsync('readings/a-1', 'own', dated(formerMs));
    await ann.receives('readings/a-1 own');

    await run(fleet, 'devices assign a-1 --customer borg --erase');
    const [truck, other] = [await fleet.device('a-1'), await fleet.device('a-10')];
    await truck.publishAsync('readings/a-1/gps', 'late 1', dated(formerMs, true));
    await truck.publishAsync('readings/a-1/gps', 'late 2', { ...dated(formerMs), qos: 2 });
    const userProperties = [{ name: 'polylog.timestamp', value: String(formerMs) }];
    expect(
      await fleet.api('mqtt/publish', { topic: 'status/a-1', payload: 'late 3', userProperties }),
    ).toMatchObject({ status: 200 });
    await run(fleet, 'topics alter status --config message.timestamp.type=LogAppendTime');
    await truck.publishAsync('status/a-1', 'late 4', dated(formerMs));
    await fleet.api('mqtt/publish', { topic: 'status/a-1', payload: 'late 5', userProperties });
    await other.publishAsync('readings/a-10/a-1', 'neighbour', dated(formerMs));
    await truck.publishAsync('readings/a-1', 'no clock', dated(5000));
    await truck.publishAsync('readings/a-1', 'new', dated(Date.now()));
    await bob.publishAsync('commands/a-1', 'slow backend', dated(formerMs));
    await bob.receives('readings/a-1 new');
    expect(bob.received).toEqual([
      'readings/a-10/a-1 neighbour',
      'readings/a-1 no clock',
      'readings/a-1 new',
    ]);
    expect(await topicsOf(fleet, 'mqtt/retained?filter=%23')).toEqual([]);
    await expect(bob.subscribeAsync('$withheld/#')).rejects.toThrow(/Not authorized/);
    expect((await recordsOf(fleet.nodes[0], ['commands'])).join()).toContain('slow backend');

    const withheld = async () =>
      (await run(fleet, 'consume $withheld/# --format %k=%v')).split('\n').filter(Boolean).sort();
    expect(await withheld()).toEqual([
      '$withheld/readings/a-1/gps=late 1',
      '$withheld/readings/a-1/gps=late 2',
      '$withheld/status/a-1=late 3',
      '$withheld/status/a-1=late 4',
      '$withheld/status/a-1=late 5',
    ]);
    expect((await fleet.polylog('status')).out).toMatch(/readings of a-1 .*\$withheld\/#/);
    await run(fleet, 'devices erase a-1 --yes');
    expect(await withheld()).toEqual([]);
    expect((await fleet.polylog('status')).out).not.toContain('withheld');
  });

  test("withholds a JSON message with a reading from the former customer's time", async () => {
    const readings = (level: string, rule: string) =>
      `[[readings]]\nmatch = "readings/+/${level}"\ntime = "at"\n${rule}\n`;
    const toml =
      readings('list', 'each = "items"') + readings('prompt', 'lateness = "0s"') + readings('#', '');
    const fleet = await startFleet(mode, { toml });
    const bob = await (await fleet.person('borg')).connect();
    await bob.subscribeAsync('readings/#', { qos: 1 });
    const at = Date.now();
    await run(fleet, 'devices assign a-1 --customer borg --erase');
    const truck = await fleet.device('a-1', { protocolVersion: 4 });
    const withheld = [
      ['a-1/gps', { at, v: 1 }],
      ['a-1/gps', { at: new Date(at).toISOString(), v: 2 }],
      [
        'a-1/list',
        {
          items: [
            { at: Date.now(), v: 3 },
            { at, v: 4 },
          ],
        },
      ],
    ] as const;
    const shown = [
      ['a-1/gps', { v: 5 }],
      ['a-1/gps', { at: 5000, v: 6 }],
      ['a-1/gps', `at ${at}`],
      ['a-1/prompt', { at, v: 7 }],
      ['a-1/list', { items: [{ at: Date.now(), v: 8 }] }],
    ] as const;
    for (const [topic, value] of [...withheld, ...shown])
      await truck.publishAsync(`readings/${topic}`, JSON.stringify(value), { qos: 1, retain: true });
    await fleet.api('mqtt/publish', { topic: 'readings/a-1/api', payload: JSON.stringify({ at }) });
    await (await fleet.device('b-1')).publishAsync('readings/b-1', JSON.stringify({ at }), { qos: 1 });
    const textOf = ([topic, value]) => `readings/${topic} ${JSON.stringify(value)}`;
    await bob.receives(textOf(['b-1', { at }]));
    expect(bob.received).toEqual([...shown, ['b-1', { at }]].map(textOf));
    expect((await run(fleet, 'consume $withheld/# --format %v')).trim().split('\n').sort()).toEqual(
      [...withheld.map(([, value]) => value), { at }].map((value) => JSON.stringify(value)).sort(),
    );
    await eventually(async () =>
      expect((await fleet.polylog('status')).out).toMatch(/withheld.*a-1|a-1.*withheld/),
    );
  });

  test("withholds a delayed message with a reading from the former customer's time", async () => {
    const fleet = await startFleet(mode, { toml: '[[readings]]\nmatch = "readings/#"\ntime = "at"\n' });
    const bob = await (await fleet.person('borg')).connect();
    await bob.subscribeAsync('readings/#', { qos: 1 });
    const former = JSON.stringify({ at: Date.now() });
    await run(fleet, 'devices assign a-1 --customer borg --erase');
    const own = JSON.stringify({ at: Date.now() });
    const truck = await fleet.device('a-1', { protocolVersion: 4 });
    await truck.publishAsync('$delayed/1/readings/a-1', former, { qos: 1, retain: true });
    await truck.publishAsync('$delayed/1/readings/a-1', own, { qos: 1 });
    await bob.receives(`readings/a-1 ${own}`);
    expect(bob.received).toEqual([`readings/a-1 ${own}`]);
    await eventually(async () =>
      expect(await run(fleet, 'consume $withheld/# --format %v')).toBe(`${former}\n`),
    );
    expect(await topicsOf(fleet, 'mqtt/retained?filter=%23')).toEqual([]);
  });

  test("a customer's sessions get the readings that arrive while an erasure waits", async () => {
    const fleet = await startFleet(mode);
    const borg = await fleet.person('borg');
    const truck = await fleet.device('b-1');
    const [live, worker] = [await borg.connect({ clientId: 'live', ...PERSISTENT }), await borg.connect()];
    const away = await borg.connect({ clientId: 'away', ...PERSISTENT });
    for (const client of [live, away]) await client.subscribeAsync('status/#', { qos: 1 });
    await worker.subscribeAsync('$share/workers/status/#', { qos: 1 });
    await away.endAsync();
    const stranger = await (await fleet.person('acme')).connect();
    await stranger.subscribeAsync('status/#', { qos: 1 });
    await truck.publishAsync('status/b-1', 'old', { qos: 1 });
    for (const client of [live, worker]) await client.receives('status/b-1 old');

    // An open transaction holds the erasure up.
    const producer = kafkaOf(fleet.nodes[0]).producer({ transactionalId: 'open', maxInFlightRequests: 1 });
    await producer.connect();
    const transaction = await producer.transaction();
    await transaction.send({ topic: 'readings', messages: [{ key: 'readings/b-1', value: 'old' }] });
    await fleet.api('device-logins:erase', { devices: [{ name: 'b-1' }], confirm: true });
    await fleet.cluster?.settled();
    await (await fleet.device('b-1')).publishAsync('status/b-1', 'during', { qos: 1 });
    await (await fleet.device('a-10')).publishAsync('status/a-10', 'other', { qos: 1 });
    await (await fleet.device('a-1')).publishAsync('status/a-1', 'last', { qos: 1 });

    const received: string[] = [];
    const customHandleAcks = (topic, payload, _packet, acknowledge) => {
      received.push(`${topic} ${payload}`);
      acknowledge(0);
    };
    await borg.connect({ clientId: 'away', ...PERSISTENT, customHandleAcks });
    const expected = ['status/b-1 during', 'status/a-10 other'];
    await eventually(() => expect(received).toEqual(expected));
    for (const client of [live, worker])
      await eventually(() => expect(client.received).toEqual(['status/b-1 old', ...expected]));
    await stranger.receives('status/a-1 last');
    expect(stranger.received).toEqual(['status/a-1 last']);
    expect((await fleet.api('device-erasures')).body.items).toMatchObject([{ state: 'erasing' }]);
    await transaction.commit();
    await producer.disconnect();
  });

  test("drops a removed device's delayed command when it falls due, unless the removal was undone", async () => {
    const fleet = await openFleet(mode);
    const names = ['blocked', 'unblocked', 'undone'];
    await run(fleet, `devices add ${names.join(' ')} --host localhost`);
    const admin = await fleet.device('admin');
    const { hub } = fleet.nodes[0].broker;
    const acceptedAtMs = hub.clock.now();
    await run(fleet, `devices remove ${names.join(' ')}`);
    await run(fleet, 'devices unblock unblocked');
    await run(fleet, 'devices readmit undone --force');
    const isRefused = (name: string) =>
      checkRecipient(hub, { protocol: 'mqtt', topic: `commands/${name}`, acceptedAtMs }) !== undefined;
    expect(names.filter(isRefused)).toEqual(['blocked', 'unblocked']);
    for (const name of ['blocked', 'undone'])
      await admin.publishAsync(`$delayed/1/commands/${name}`, name, { qos: 1 });
    await eventually(async () => {
      expect(await topicsOf(fleet, 'delayed/messages')).toEqual([]);
      expect(await run(fleet, 'consume commands --format %v')).toBe('undone\n');
    });

    await run(fleet, 'devices unblock blocked');
    await fleet.add(['blocked'], 'delete');
    const successor = await fleet.device('blocked');
    await successor.subscribeAsync('$replay/earliest/commands/blocked/#', { qos: 1 });
    await admin.publishAsync('commands/blocked', 'welcome', { qos: 1 });
    await successor.receives('commands/blocked welcome');
    expect(successor.received).toEqual(['commands/blocked welcome']);
  });

  test('only leaving a customer clears retained commands, and the undo of a removal restores the customer', async () => {
    const fleet = await openFleet(mode);
    const names = ['left', 'undone', 'kept', 'fresh'];
    await run(fleet, `devices add ${names.join(' ')} --host localhost`);
    const admin = await fleet.device('admin');
    for (const name of names)
      await admin.publishAsync(`commands/${name}/door`, 'unlock', { qos: 1, retain: true });
    const retained = async () =>
      (await topicsOf(fleet, 'mqtt/retained?filter=%23')).map((topic) => topic.split('/')[1]);
    await run(fleet, `devices assign ${names.join(' ')} --customer acme --keep-history`);
    expect(await retained()).toEqual(names.toSorted());
    expect(await run(fleet, 'devices assign left --none')).toContain(
      'Retained command cleared: commands/left/door\n',
    );

    const undo = async (name: string) =>
      run(fleet, /To undo this, run: polylog (.*)/.exec(await run(fleet, `devices remove ${name}`))![1]!);
    await undo('undone');
    await undo('left');
    await run(fleet, 'devices remove kept fresh');
    await run(fleet, 'devices unblock kept fresh');
    await run(fleet, 'devices add kept --keep --host localhost');
    await run(fleet, 'devices add fresh --fresh --host localhost');
    await undo('fresh');
    expect(await fleet.customers()).toEqual({ undone: 'acme' });
    expect(await run(fleet, 'access test acme/ann read --mqtt readings/undone')).toMatch(/allow/i);

    await admin.publishAsync('commands/fresh/limit', '80', { qos: 1, retain: true });
    expect(await retained()).toEqual(['fresh', 'kept', 'undone']);
    await run(fleet, 'devices assign kept fresh --customer borg --keep-history');
    expect(await retained()).toEqual(['fresh', 'undone']);
    expect(await run(fleet, 'devices assign undone --customer borg --erase')).toContain(
      'Retained command cleared: commands/undone/door\n',
    );
    expect(await retained()).toEqual(['fresh']);
  });
});

test('reads stored moves and removals, and dates the first assignment of release 0.11.0', async () => {
  const { path: directory, remove } = temporaryDirectory();
  onTestFinished(remove);
  const first = await openFleet('one node', { directory });
  await first.add(['moved', 'released']);
  await first.stop();
  const fixture = readFileSync(new URL('../../fixtures/assignments-2.json', import.meta.url), 'utf8');
  const put = Object.entries(JSON.parse(fixture)).map(([key, value]) => ({ key, value }));
  const metaStore = await openMetaStore(join(directory, 'data', 'meta'));
  await metaStore.transact({ put }).finally(() => metaStore.close());

  const fleet = await openFleet('one node', { directory });
  await fleet.api('device-logins:readmit', {
    devices: [{ name: 'removed', password: PASSWORD }],
    removedSinceMs: 0,
  });
  await run(fleet, 'devices assign released --customer borg --erase');
  expect(await fleet.customers()).toEqual({ moved: 'borg', released: 'borg', removed: 'acme' });
  for (const name of ['moved', 'released'])
    await (await fleet.device(name)).publishAsync(`readings/${name}`, name, dated(1790000001500));
  expect(await run(fleet, 'consume $withheld/# --format %v')).toBe('moved\nreleased\n');
});
