import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import mqtt from 'mqtt';
import { expect, onTestFinished, test, vi } from 'vitest';
import { readLedger } from '../../../src/backup/ledger/objects.ts';
import { openRepository } from '../../../src/backup/open-repository.ts';
import { Assignments } from '../../../src/security/users/devices/assignments.ts';
import { openMetaStore } from '../../../storage/index.ts';
import { eventually } from '../../helpers/wait.ts';
import { unpackFixture } from '../../release/data-archive.ts';
import { startMockS3 } from '../backup/targets/s3-servers.ts';
import { type Fleet, MODES, openFleet, PASSWORD, startFleet, tokenOf } from './fixture.ts';
import { directoryTarget, newDirectory, restore, takePoint } from './restoring.ts';

/** The customers that may read the readings of a-1. */
const readersOf = ({ nodes: [{ broker }] }: Fleet) =>
  ['acme', 'borg'].filter((customer) =>
    broker.hub.access.allowsMqtt(
      { name: `${customer}/ann`, listener: '', remoteAddress: '' },
      'read',
      'readings/a-1',
      'readings',
    ),
  );

async function move(fleet: Fleet): Promise<void> {
  const assignment = { devices: [{ name: 'a-1' }], customer: 'borg' };
  expect((await fleet.api('device-logins:assign', assignment)).body).toMatchObject({
    results: [{ outcome: 'changed' }],
    isBackedUp: true,
  });
}

test.for(MODES)(
  'a restore applies later moves and removals, also twice (%s)',
  { timeout: 120_000 },
  async (mode) => {
    const { source, toml } = directoryTarget();
    const fleet = await startFleet(mode, { toml });
    const point = await takePoint(fleet);
    await fleet.polylog('devices remove b-1');
    await move(fleet);
    await fleet.stop();

    const first = await restore(`${source} --from ${point}`, toml);
    expect(first.out).toContain("Later changes of devices' customers applied: 2.");
    expect([await first.customers(), readersOf(first)]).toEqual([
      { 'a-1': 'borg', 'a-10': 'borg' },
      ['borg'],
    ]);
    await first.polylog('devices assign a-10 --none');
    await first.stop();
    expect(await (await restore(`${source} --from ${point}`)).customers()).toEqual({ 'a-1': 'borg' });
  },
);

test.for(['keep-history', 'erase'])(
  "a restore does not bring back the former customer's commands (--%s)",
  async (option) => {
    const { source, toml } = directoryTarget();
    const fleet = await startFleet('one node', { toml });
    await (await (await fleet.person('acme')).connect()).publishAsync('commands/a-1', 'old', { qos: 1 });
    const point = await takePoint(fleet);
    expect(await fleet.polylog(`devices assign a-1 --customer borg --${option}`)).toMatchObject({
      exitCode: 0,
    });
    await fleet.stop();

    const settle = vi.spyOn(Assignments.prototype, 'settle').mockResolvedValue(undefined);
    onTestFinished(() => settle.mockRestore());
    const restored = await restore(`${source} --from ${point}`, '', {}, async (early) => {
      const login = { clientId: 'a-1', username: 'a-1', password: PASSWORD, reconnectPeriod: 0 };
      const connecting = mqtt.connectAsync(`mqtt://127.0.0.1:${early.nodes[0].mqttPort}`, login, false);
      await expect(connecting).rejects.toThrow("Couldn't connect");
      await early.device('b-1');
      expect(readersOf(early)).toEqual([]);
      settle.mockRestore();
    });
    await eventually(() => expect(readersOf(restored)).toEqual(['borg']));
    const truck = await restored.device('a-1');
    await truck.subscribeAsync('commands/a-1/#', { qos: 1 });
    await (await (await restored.person('borg')).connect()).publishAsync('commands/a-1', 'new', { qos: 1 });
    await truck.receives('commands/a-1 new');
    expect(truck.received).toEqual(['commands/a-1 new']);
  },
);

test("a restore clears a moved device's retained commands, and keeps a removed one's for the undo", async () => {
  const { source, toml } = directoryTarget();
  const fleet = await startFleet('one node', { toml });
  const admin = await fleet.device('admin');
  for (const name of ['a-1', 'b-1'])
    await admin.publishAsync(`commands/${name}`, 'unlock', { qos: 1, retain: true });
  const point = await takePoint(fleet);
  await fleet.polylog('devices assign a-1 --customer borg --keep-history');
  await fleet.polylog('devices remove b-1');
  await fleet.stop();

  const restored = await restore(`${source} --from ${point}`);
  await restored.api('device-logins:readmit', {
    devices: [{ name: 'b-1', password: PASSWORD }],
    removedSinceMs: 0,
  });
  expect((await restored.customers())['b-1']).toBe('borg');
  expect((await restored.api('mqtt/retained?filter=%23')).body.items).toMatchObject([
    { topic: 'commands/b-1' },
  ]);
});

test('a restore does not show a new customer the history that was deleted before its assignment', async () => {
  const { source, toml } = directoryTarget();
  const fleet = await startFleet('one node', { toml });
  await (await fleet.device('admin')).publishAsync('readings/a-1', 'old', { qos: 1 });
  const point = await takePoint(fleet);
  for (const partition of fleet.nodes[0].broker.hub.topics.get('readings')!.partitions)
    await partition.deleteRecords(partition.highWatermark);
  await move(fleet);
  await fleet.stop();

  const restored = await restore(`${source} --from ${point}`);
  expect(readersOf(restored)).toEqual([]);
  expect(restored.nodes[0].logged.join('\n')).toMatch(/restored-device-unassigned.*a-1/);
  await restored.polylog('devices assign a-1 --customer borg --erase');
  expect(readersOf(restored)).toEqual(['borg']);
});

test('a restore from an encrypted bucket applies a later move', async () => {
  const { endpoint, accessKeyId, secretAccessKey } = await startMockS3();
  const keyFile = join(newDirectory(), 'backup.key');
  writeFileSync(keyFile, randomBytes(32).toString('hex'), { mode: 0o600 });
  const settings = {
    url: 's3://backups/hub',
    endpoint,
    key_file: keyFile,
    interval: '1h',
    access_key_id: accessKeyId,
    secret_access_key: secretAccessKey,
  };
  const lines = Object.entries(settings).map(([key, value]) => `${key} = "${value}"\n`);
  const fleet = await startFleet('one node', { toml: `[backup]\n${lines.join('')}` });
  const point = await takePoint(fleet);
  await move(fleet);
  const environment = {
    POLYLOG_BACKUP_ACCESS_KEY_ID: accessKeyId,
    POLYLOG_BACKUP_SECRET_ACCESS_KEY: secretAccessKey,
  };
  const source = `s3://backups/hub --from ${point} --endpoint ${endpoint} --key-file ${keyFile} --trial`;
  expect(readersOf(await restore(source, '', environment))).toEqual(['borg']);
});

test.for(['damaged', 'lost', 'archive'])('customers see nothing until a confirmation (%s)', async (fault) => {
  const { path, objects, source, toml } = directoryTarget();
  const fleet = await startFleet('one node', { toml });
  const point = `${source} --from ${await takePoint(fleet)}`;
  const archive = join(path, '..', 'hub.tar');
  expect(await fleet.polylog(`backup ${archive}`)).toMatchObject({ exitCode: 0 });
  await move(fleet);
  await fleet.stop();
  const [object, ...others] = objects();
  expect(others).toEqual([]);
  if (fault === 'damaged') writeFileSync(object, readFileSync(object).subarray(1));
  if (fault === 'lost') rmSync(object);

  const restored = await restore(fault === 'archive' ? archive : point, toml);
  expect([restored.err, readersOf(restored)]).toEqual([expect.stringContaining('assign --confirm'), []]);
  expect((await restored.api('problems')).body.items).toContainEqual(
    expect.objectContaining({ kind: 'assignments-unconfirmed' }),
  );
  // The unconfirmed hub must not pass its old assignments off as the record.
  await restored.nodes[0].broker.continuousBackup.storeLedger();
  expect(readersOf(await restore(`${point} --trial`))).toEqual(fault === 'archive' ? ['borg'] : []);

  await move(restored);
  expect(readersOf(restored)).toEqual([]);
  expect(await restored.polylog('devices assign --confirm')).toMatchObject({ exitCode: 0, err: '' });
  expect(readersOf(restored)).toEqual(['borg']);
  expect(readersOf(await restore(`${point} --trial`))).toEqual(['borg']);
});

test("a customer's session keeps its queue until the confirmation", async () => {
  const fleet = await startFleet('one node');
  const login = { clientId: 'app', clean: false, properties: { sessionExpiryInterval: 3600 } };
  const app = await (await fleet.person('acme')).connect(login);
  await app.subscribeAsync('readings/#', { qos: 1 });
  await app.endAsync();
  await (await fleet.device('a-1')).publishAsync('readings/a-1', 'queued', { qos: 1 });
  const archive = join(newDirectory(), 'hub.tar');
  await fleet.polylog(`backup ${archive}`);
  await fleet.stop();

  const restored = await restore(archive);
  const url = `mqtt://127.0.0.1:${restored.nodes[0].mqttPort}`;
  const token = { username: 'acme/ann', password: await tokenOf({ sub: 'ann', org: 'acme' }) };
  const early = mqtt.connectAsync(url, { ...login, ...token, protocolVersion: 5, reconnectPeriod: 0 }, false);
  await expect(early).rejects.toThrow("Couldn't connect");
  // Neither a browser tab nor the session of a user without devices has anything to lose.
  await (await restored.person('acme')).connect();
  await (await restored.person('site')).connect(login);
  await restored.polylog('devices assign --confirm');
  await (await (await restored.person('acme')).connect(login)).receives('readings/a-1 queued');
});

test('an assignment fails loudly while the target is unavailable, and is stored later', async () => {
  const { path, source, toml } = directoryTarget();
  const fleet = await startFleet('one node', { toml });
  const point = await takePoint(fleet);
  renameSync(path, `${path}.away`);
  expect(await fleet.polylog('devices assign a-1 --customer borg')).toMatchObject({
    exitCode: 1,
    err: expect.stringContaining('a restore could undo them'),
  });
  const warning = () => fleet.nodes[0].broker.continuousBackup.status().warning ?? '';
  expect([readersOf(fleet), warning()]).toEqual([['borg'], expect.stringContaining('latest assignments')]);
  renameSync(`${path}.away`, path);
  await eventually(() => expect(warning()).not.toContain('latest assignments'));
  expect(readersOf(await restore(`${source} --from ${point} --trial`))).toEqual(['borg']);
});

test('a hub without customers stores no assignments, and needs no confirmation', async () => {
  const { path, source, toml } = directoryTarget();
  const fleet = await openFleet('one node', { toml });
  await fleet.add(['a-1']);
  await fleet.polylog('devices remove a-1');
  await takePoint(fleet);
  await fleet.stop();
  expect(readdirSync(path)).not.toContain('ledger');
  expect((await restore(source)).err).not.toContain('--confirm');
});

test('reads the stored forms of the ledger', async () => {
  const repository = openRepository({ url: new URL('../../fixtures/ledger-1', import.meta.url).href });
  const { entries } = await readLedger(repository, 'fixture').finally(() => repository.target.close());
  const first = await openFleet('one node');
  await first.stop();
  const metaStore = await openMetaStore(join(first.directory, 'data', 'meta'));
  const put = Array.from(entries, ([key, value]) => ({ key, value }));
  await metaStore.transact({ put }).finally(() => metaStore.close());
  const { nodes } = await openFleet('one node', { directory: first.directory });
  const { customers } = nodes[0].broker.hub.users.deviceLogins;
  expect(['a-1', 'moving', 'removed'].map((name) => [customers.of(name), customers.isMoving(name)])).toEqual([
    ['acme', false],
    [undefined, true],
    [undefined, false],
  ]);
});

test.for(['DIRECTORY/archive.tar', 'file://DIRECTORY/target'])(
  'the fixture %s is restored with its assignment and its erasure',
  async (source) => {
    const directory = newDirectory();
    unpackFixture('ledger', 'backups', directory);
    const fleet = await restore(source.replace('DIRECTORY', directory));
    expect(await fleet.customers()).toEqual({ 'a-1': 'acme' });
    expect(fleet.nodes[0].broker.erasures.get('b-1')).toBeDefined();
  },
);
