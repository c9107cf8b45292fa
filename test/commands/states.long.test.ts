// A command is reported as dropped exactly when its device cannot get it any more.
import { describe, expect, test } from 'vitest';
import { HELD_MAX } from '../../protocols/mqtt/sessions/state-records/held-record.ts';
import { expectCommands } from '../end-to-end/added-fleet.ts';
import { subscribe } from '../helpers/mqtt-operations.ts';
import { asking, produceBatch, request, useFleet } from './site.ts';
import { numbers, send } from './traffic.ts';

const RETAIN = { 'mqtt.retain': '1' };
const SLOW = { timeout: 120_000 };

describe.each([1, 3])('on %i node(s)', (nodeCount) => {
  const fleet = useFleet(nodeCount);

  async function listen(name: string, filter: string, clean: boolean) {
    const client = await fleet.logIn(name, { clean });
    await subscribe(client, filter);
    return client;
  }

  const comeBack = (name: string, filter: string, clean: boolean) =>
    clean ? listen(name, filter, true) : fleet.logIn(name);

  async function addGroup(group: string, ...names: string[]): Promise<void> {
    await fleet.add(...names);
    for (const name of names) await fleet.polylog(`access allow ${name} read --mqtt commands/${group}/#`);
    await fleet.settle();
  }

  test.each(['new', 'clean', 'resumed'])(
    'cancelling spares the retained command of a %s device',
    async (name) => {
      const filter = `commands/${name}/#`;
      await fleet.add(name);
      if (name !== 'new') await fleet.leave(await listen(name, filter, name === 'clean'), name);
      await produceBatch(fleet, [
        asking(`commands/${name}/mode`, 'eco', RETAIN),
        asking(`commands/${name}`, 'open'),
      ]);
      const output = await fleet.polylog(`devices cancel ${name}`);
      expect(output).toMatch(/messages cancelled: 1\n.*not cancelled: 1\n.*retained clear/s);
      expect(await fleet.polylog(`devices cancel ${name}`)).toMatch(
        /messages cancelled: 0\n.*retained clear/s,
      );
      const device = await comeBack(name, filter, name !== 'resumed');
      await fleet.command(name, 'next');
      await expectCommands(device, 'eco', 'next');
      await fleet.expectReceipts(name, 'open cancelled', 'eco acknowledged', 'next acknowledged');
    },
  );

  test('cancelling spares every retained command, or else is refused', SLOW, async () => {
    await fleet.add('gw');
    await fleet.leave(await listen('gw', 'commands/gw/#', false), 'gw');
    const ids = numbers(HELD_MAX + 1);
    await Promise.all(ids.map((id) => send(fleet, `gw/${id}`, id, { retain: true })));
    await fleet.command('gw', 'open');
    await fleet.awaitReadable('commands');
    await expect(request(fleet, 'POST', 'mqtt/devices/gw/messages:cancel')).rejects.toThrow(
      /limit_reached.*nothing was cancelled.*4096 retained.*retained clear/,
    );
    expect(await fleet.get('commands/open?to=gw')).toMatchObject({ state: 'waiting' });
    await fleet.polylog(`retained clear commands/gw/${ids.pop()}`);
    expect(await request(fleet, 'POST', 'mqtt/devices/gw/messages:cancel')).toMatchObject({
      retained: HELD_MAX,
    });
    const device = await fleet.logIn('gw');
    await fleet.command('gw', 'next');
    const received: string[] = [];
    while (received.at(-1) !== 'next') {
      const { payload, messageId } = await device.expect('publish');
      device.send({ cmd: 'puback', messageId });
      received.push(`${payload}`);
    }
    expect(received.sort()).toEqual([...ids, 'next'].sort());
  });

  test.each([true, false])(
    'a retained command that is then cleared never arrives; clean: %s',
    async (clean) => {
      const name = `door-${clean}`;
      await fleet.add(name);
      await fleet.leave(await listen(name, `commands/${name}`, clean), name);
      await produceBatch(fleet, [asking(`commands/${name}`, 'open', RETAIN)]);
      await fleet.polylog(`devices cancel ${name}`);
      await fleet.polylog(`retained clear commands/${name}`);
      const device = await comeBack(name, `commands/${name}`, clean);
      await fleet.command(name, 'next');
      await expectCommands(device, 'next');
    },
  );

  test.each([true, false])(
    'a member that subscribes late has dropped the command; clean: %s',
    async (clean) => {
      const group = `@north-${clean}`;
      const [away, late, slow] = ['away', 'late', 'slow'].map((name) => `${name}-${clean}`) as [
        string,
        string,
        string,
      ];
      const filter = `commands/${group}/#`;
      await addGroup(group, away, late, slow);
      await fleet.leave(await listen(away, filter, clean), away);
      const unacknowledging = await listen(slow, filter, clean);
      await request(fleet, 'POST', 'commands', { to: group, id: `on-${clean}`, payload: 'on' });
      await unacknowledging.expect('publish');
      await listen(late, filter, clean);
      expect((await fleet.get(`commands/on-${clean}`)).missing).toMatchObject([
        { clientId: away, outcome: 'waiting' },
        { clientId: late, outcome: 'dropped', reason: 'unsubscribed' },
        { clientId: slow, outcome: 'waiting' },
      ]);
      for (const name of [away, slow]) await expectCommands(await comeBack(name, filter, clean), 'on');
      expect(await fleet.get(`commands/on-${clean}?waitMs=1000`)).toMatchObject({ counts: { dropped: 1 } });
    },
  );

  test("a group's retained command is not dropped for a late member, which gets it", async () => {
    await addGroup('@south', 'newcomer');
    await produceBatch(fleet, [asking('commands/@south', 'setting', RETAIN)]);
    await expectCommands(await listen('newcomer', 'commands/@south/#', true), 'setting');
    expect((await fleet.get('commands/setting')).counts.dropped).toBe(0);
  });
});

describe.each([1, 3])('with over 1,000 waiting members on %i node(s)', (nodeCount) => {
  const fleet = useFleet(nodeCount);

  test('a late member and an expired command count as dropped', SLOW, async () => {
    const devices = numbers(1100).map((id) => ({ name: `m${id}` }));
    await fleet.add('late');
    for (const part of [devices.slice(0, 550), devices.slice(550)])
      await request(fleet, 'POST', 'device-logins:add', { devices: part });
    await fleet.polylog('access allow @devices read --mqtt commands/@east/#');
    await fleet.settle();
    await request(fleet, 'POST', 'commands', { to: '@east', id: 'on', payload: 'on' });
    await subscribe(await fleet.logIn('late'), 'commands/@east/#');
    expect((await fleet.get('commands/on')).counts).toMatchObject({ dropped: 1, waiting: 1100 });
    const brief = { to: '@all', payload: 'off', expirySeconds: 1, waitMs: 1500 };
    expect((await request(fleet, 'POST', 'commands', brief)).counts).toMatchObject({ dropped: 1100 });
  });
});

describe.each([1, 3])('with a short lifetime on %i node(s)', (nodeCount) => {
  const fleet = useFleet(nodeCount, 'keep_commands = "1s"');

  test('a request that waits beyond it ends as dropped, unless MQTT queues the command', async () => {
    await fleet.add('sleeper', 'persistent');
    const device = await fleet.logIn('persistent');
    await subscribe(device, 'commands/persistent');
    await fleet.leave(device, 'persistent');
    const send = (to: string) => request(fleet, 'POST', 'commands', { to, payload: 'on', waitMs: 1500 });
    expect(await Promise.all([send('sleeper'), send('persistent')])).toMatchObject([
      { state: 'dropped', receipt: { reason: 'expired' } },
      { state: 'waiting' },
    ]);
    await expectCommands(await fleet.logIn('persistent'), 'on');
  });
});
