// Each receipt and each state of a command says what became of it at its device.
import { describe, expect, test } from 'vitest';
import { crashImageOf, expectCommands, POLL, startFleet, tomlOf } from '../end-to-end/added-fleet.ts';
import { subscribe } from '../helpers/mqtt-operations.ts';
import { newDirectory, spyOn } from '../src/backup/points/fixture.ts';
import { asking, pollProblems, problemsOf, produceBatch, receiptsOf, request, useFleet } from './site.ts';

const MISADDRESSED = 'commands-misaddressed';

describe.each([1, 3])('on %i node(s)', (nodeCount) => {
  const fleet = useFleet(nodeCount);

  const allow = (user: string, filter: string) => fleet.polylog(`access allow ${user} read --mqtt ${filter}`);

  async function listen(user: string, filter: string, qos = 1, clientId = user) {
    const client = await fleet.logIn(user, { clientId, clean: true });
    await subscribe(client, { topic: filter, qos });
    return client;
  }

  test("a logger causes no receipt for an added device's command, but does for other topics", async () => {
    await fleet.add('pump');
    const logger = await listen('admin', 'commands/#', 1, 'logger');
    await produceBatch(fleet, [asking('commands/pump/valve', 'own')]);
    await expectCommands(logger, 'own');
    await produceBatch(fleet, [asking('pump', 'bare')]);
    await expectCommands(logger, 'bare');
    await fleet.command('not-added', 'other');
    await expectCommands(logger, 'other');
    await fleet.expectReceipts('logger', 'other acknowledged');
    await fleet.leave(logger, 'logger');
    await expectCommands(await listen('pump', 'commands/pump/#'), 'own');
    await expect.poll(await receiptsOf(fleet, 'own'), POLL).toEqual(['pump acknowledged']);
  });

  test('a gateway that is an added device keeps its receipts', async () => {
    await fleet.add('gateway', 'sensor');
    await allow('gateway', 'commands/sensor/#');
    await fleet.settle();
    const gateway = await listen('gateway', 'commands/sensor/#');
    await fleet.command('sensor', 'relayed');
    await expectCommands(gateway, 'relayed');
    await fleet.expectReceipts('gateway', 'relayed acknowledged');
  });

  test('a command at QoS 0 is sent, with the exit code 0, and one at QoS 1 is delivered', async () => {
    await fleet.add('plug', 'lamp');
    await listen('plug', 'commands/plug', 0);
    const lamp = await listen('lamp', 'commands/lamp');
    const send = (to: string) => request(fleet, 'POST', 'commands', { to, payload: 'on', waitMs: 15_000 });
    expect(await send('plug')).toMatchObject({ state: 'sent', receipt: { outcome: 'sent' } });
    expect(await fleet.polylog('devices send plug off', 0)).toContain('plug: sent');
    const [status] = await Promise.all([send('lamp'), expectCommands(lamp, 'on')]);
    expect(status.state).toBe('delivered');
  });

  test.each([
    ['bare', 'bare'],
    ['quoted', '"quoted"'],
    ['topic', '"commands/topic"'],
    ['schema', '{"schema":{"type":"string","optional":false},"payload":"commands/schema"}'],
  ])('a %s key is dropped, and the rest of its batch arrives', async (name, key) => {
    await fleet.add(name);
    await produceBatch(fleet, [asking(key, 'wrong'), asking(`commands/${name}`, 'right')]);
    await fleet.expectReceipts(name, 'wrong wrong-key');
    await pollProblems(fleet, MISADDRESSED).toContain(`use the key "commands/${name}"`);
    await expectCommands(await listen(name, `commands/${name}`), 'right');
  });

  test('a wrong key is a problem without a request for a receipt', async () => {
    await fleet.add('plain');
    await produceBatch(fleet, [{ key: 'plain', value: 'on' }]);
    await pollProblems(fleet, MISADDRESSED).toContain('use the key "commands/plain"');
  });

  test('a bare key is right with the header mqtt.topic, and in a topic without commands', async () => {
    await fleet.add('keyed', 'marker');
    await produceBatch(fleet, [asking('keyed', 'reading')], 'readings', 'admin');
    const addressed = asking('keyed', 'header', { 'mqtt.topic': 'commands/keyed' });
    await produceBatch(
      fleet,
      [addressed, asking('marker', 'marker')].map((each) => ({ ...each, partition: 0 })),
    );
    await fleet.expectReceipts('marker', 'marker wrong-key');
    await expectCommands(await listen('keyed', 'commands/keyed'), 'header');
    await fleet.expectReceipts('keyed', 'header acknowledged');
    expect(await problemsOf(fleet, MISADDRESSED)).not.toContain('keyed');
  });

  test('a command to a removed device is dropped, from Kafka, an outbox and MQTT', async () => {
    await fleet.add('gone');
    await fleet.remove('gone');
    await produceBatch(fleet, [asking('commands/gone', 'kafka')]);
    await produceBatch(fleet, [asking('7', 'outbox', { 'mqtt.topic': 'commands/gone' })], 'status', 'admin');
    await fleet.command('gone', 'mqtt');
    await fleet.expectReceipts('gone', 'kafka removed', 'outbox removed', 'mqtt removed');
    await pollProblems(fleet, MISADDRESSED).toContain('device "gone" was removed');
    expect(await fleet.get('commands/kafka?to=gone')).toMatchObject({ state: 'dropped' });
  });

  test('an unknown name is only a problem, and a gateway still acknowledges its command', async () => {
    const gateway = await listen('admin', 'commands/child', 1, 'hub-gateway');
    await produceBatch(fleet, [asking('commands/child', 'child'), asking('commands/@all', 'all')]);
    await pollProblems(fleet, MISADDRESSED).toContain('no device is named "child"');
    await expectCommands(gateway, 'child');
    await expect.poll(await receiptsOf(fleet, 'child'), POLL).toEqual(['hub-gateway acknowledged']);
    await fleet.add('child');
    expect(await problemsOf(fleet, MISADDRESSED)).not.toMatch(/child|@all/);
  });

  test('an invalid expiry drops its command, and an empty or endless one does not', async () => {
    await fleet.add('door');
    const expiries = {
      binary: Buffer.from([0, 0, 0, 30]),
      text: 'soon',
      empty: '',
      endless: `${2n ** 63n - 1n}`,
    };
    await produceBatch(
      fleet,
      Object.entries(expiries).map(([id, expiry]) => asking('commands/door', id, { 'mqtt.expiry': expiry })),
    );
    await pollProblems(fleet, 'header-invalid').toMatch(/mqtt.expiry="soon".*expire at once/);
    expect(await fleet.get('commands/binary?to=door')).toMatchObject({ state: 'dropped' });
    await expectCommands(await listen('door', 'commands/door'), 'empty', 'endless');
    await fleet.expectReceipts(
      'door',
      'binary expired',
      'text expired',
      'empty acknowledged',
      'endless acknowledged',
    );
  });
});

test('a bare key is right under a rule, which quotes still break', async () => {
  const fleet = await startFleet();
  const rule = 'match = "commands/{device}"\ntopic = "commands"\nkey = "{device}"\ndirection = "out"';
  await fleet.reload(`${tomlOf()}\n[[mapping]]\n${rule}\n`);
  await fleet.add('pump');
  for (const [key, value] of [
    ['pump', 'bare'],
    ['"pump"', 'quoted'],
  ])
    await request(fleet, 'POST', 'topics/commands/records', {
      key,
      value,
      headers: [{ name: 'polylog.receipt', value }],
    });
  const pump = await fleet.logIn('pump');
  await subscribe(pump, 'commands/pump');
  await expectCommands(pump, 'bare');
  await fleet.expectReceipts('pump', 'bare acknowledged', 'quoted wrong-key');
  expect(await problemsOf(fleet, MISADDRESSED)).toContain('use the key "pump"');
});

test('a crash loses no receipt of a wrong address, and adds none to a command from before a removal', async () => {
  const before = await startFleet();
  await before.add('pump', 'gone');
  const gone = await before.logIn('gone');
  await subscribe(gone, 'commands/gone');
  await before.command('gone', 'had');
  await expectCommands(gone, 'had');
  await before.leave(gone, 'gone');
  before.clock.skip(1000);
  await before.remove('gone');
  await before.reload(tomlOf('receipts_for = ["other"]'));
  const headers = [{ name: 'polylog.receipt', value: 'lost' }];
  await request(before, 'POST', 'topics/commands/records', { key: 'pump', value: 'on', headers });
  await before.expectReceipts('pump');
  const fleet = await startFleet(crashImageOf(before));
  await fleet.expectReceipts('pump', 'lost wrong-key');
  await fleet.expectReceipts('gone', 'had acknowledged');
});

test('the search for wrong addresses reads only the topics that store commands', async () => {
  const fleet = await startFleet(newDirectory());
  const follow = spyOn(fleet.broker.hub, 'follow');
  await fleet.add('pump');
  expect(new Set(follow.mock.calls.map(([{ topic }]) => topic))).toEqual(new Set(['commands']));
});
