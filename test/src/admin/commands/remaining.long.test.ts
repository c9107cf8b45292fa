// What a cancellation, an erasure and a removal leave behind, and what the results then say.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { eventually } from '../../../helpers/wait.ts';
import { type Fleet, startFleet } from '../../customers/fixture.ts';

const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 3600 } };

async function subscribed(fleet: Fleet, name: string, login = {}) {
  const device = await fleet.device(name, login);
  await device.subscribeAsync([`commands/${name}/#`, 'commands/@all/#'], { qos: 1 });
  return device;
}

describe.each(['one node', 'replicated'] as const)('%s', (mode) => {
  it('names the delayed messages that a cancellation leaves', async () => {
    const fleet = await startFleet(mode);
    const cancel = async (name) => (await fleet.api(`mqtt/devices/${name}/messages:cancel`, {})).body;
    const admin = await fleet.device('admin', PERSISTENT);
    await admin.subscribeAsync('status/+/door', { qos: 1 });
    for (const topic of ['3600/commands/a-1/horn', '7200/commands/a-10', '7200/status/b-1/door'])
      await admin.publishAsync(`$delayed/${topic}`, 'later', { qos: 1 });
    expect(await cancel('b-1')).not.toHaveProperty('delayed');
    // A client that was not added gets what its subscriptions match.
    expect((await cancel('admin')).delayed).toMatchObject({
      count: 1,
      items: [{ mqttTopic: 'status/b-1/door' }],
    });

    await admin.publishAsync('$delayed/9000/commands/@all', 'later', { qos: 1 });
    const { delayed } = await cancel('a-1');
    expect(delayed).toMatchObject({
      count: 2,
      isComplete: true,
      items: [{ mqttTopic: 'commands/a-1/horn' }, { mqttTopic: 'commands/@all' }],
    });
    const { out } = await fleet.polylog('devices cancel a-1');
    for (const text of ['Delayed, and not cancelled: 2\n', delayed.items[0].id, 'polylog delayed cancel ID'])
      expect(out).toContain(text);
    for (const { id } of delayed.items) await fleet.polylog(`delayed cancel ${id}`);
    expect((await fleet.polylog('devices cancel a-1')).out).not.toContain('Delayed');
  });

  it('counts an erased device as one that may have an earlier command to all', async () => {
    const fleet = await startFleet(mode);
    const [first] = await Promise.all(['a-1', 'b-1', 'a-10'].map((name) => subscribed(fleet, name)));
    const send = async (to, id, waitMs) =>
      (await fleet.api('commands', { to, id, payload: id, waitMs })).body;
    expect(await send('@all', 'before', 20_000)).toMatchObject({ counts: { acknowledged: 3 } });
    writeFileSync(join(fleet.directory, 'list.txt'), 'a-1\na-10\n');
    expect(await fleet.polylog('devices send --from list.txt stop --id own --wait 20s')).toMatchObject({
      exitCode: 0,
    });
    await first.endAsync();
    await fleet.polylog('devices remove b-1');
    expect(await fleet.polylog('devices erase a-1 b-1 --yes')).toMatchObject({ exitCode: 0 });

    // The longest wait exceeds the test's timeout.
    const erased = { outcome: 'dropped', reason: 'erased', alreadySent: true };
    expect((await fleet.api('commands/before?waitMs=300000')).body).toMatchObject({
      state: 'dropped',
      counts: { acknowledged: 1, dropped: 2, waiting: 0 },
      missing: [
        { clientId: 'a-1', ...erased },
        { clientId: 'b-1', ...erased },
      ],
    });
    expect((await fleet.polylog('devices receipts before --missing')).out).toMatch(
      /a-1 +dropped +erased; may have it/,
    );
    const own = await fleet.polylog('devices receipts own --from list.txt --missing');
    expect(own.out).toMatch(/^Acknowledged: 1\..*a-1 +not sent +the device's erasure may have deleted it/s);
    const customer = await fleet.person('borg');
    expect((await customer.api('commands/own?to=a-1')).body.error).not.toHaveProperty('hint');

    await send('@all', 'after', 0);
    await eventually(async () =>
      expect((await fleet.api('commands/after')).body.missing).toMatchObject([
        { clientId: 'a-1', outcome: 'waiting' },
      ]),
    );
  });
});

it('says which topics an erasure covered', async () => {
  const fleet = await startFleet('one node');
  for (const command of ['erase a-1 --yes', 'assign b-1 --customer acme --erase'])
    expect((await fleet.polylog(`devices ${command} --partial`)).out).toContain(
      'Messages on other topics remain.',
    );
  expect((await fleet.api('device-erasures')).body.items[0].filters).toContain('readings/a-1/#');
  expect((await fleet.polylog('devices erasures')).out).toMatch(/^a-1 +done .*readings\/a-1\/#/m);
});

it('keeps retained and delayed commands through a removal and add --keep', async () => {
  const fleet = await startFleet('one node');
  const admin = await fleet.device('admin');
  await admin.publishAsync('commands/a-1/mode', 'eco', { qos: 1, retain: true });
  await admin.publishAsync('$delayed/3600/commands/a-1/horn', 'later', { qos: 1 });
  await fleet.polylog('devices remove a-1');
  const properties = { userProperties: { 'polylog.receipt': 'limit-1' } };
  await admin.publishAsync('commands/a-1/limit', '80', { qos: 1, retain: true, properties });
  await eventually(async () =>
    expect((await fleet.api('commands/limit-1')).body.receipt).toMatchObject({ reason: 'removed' }),
  );
  await fleet.polylog('devices unblock a-1');
  await fleet.add(['a-1'], 'keep');
  const device = await subscribed(fleet, 'a-1');
  for (const text of ['commands/a-1/mode eco', 'commands/a-1/limit 80']) await device.receives(text);
  expect((await fleet.api('delayed')).body.pending).toBe(1);
});
