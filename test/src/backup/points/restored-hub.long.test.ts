// What a restored hub does to the clients and systems that knew the original one.
import { once } from 'node:events';
import { cpSync } from 'node:fs';
import { createServer } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import * as writers from '../../../../src/features/sinks/create-writer.ts';
import {
  claimPosition,
  movePosition,
  NO_POSITION,
  toCursor,
} from '../../../../src/features/sinks/position.ts';
import { TargetOutage } from '../../../../src/features/sinks/writer.ts';
import { usedFeatures } from '../../../helpers/format-features.ts';
import { brokerConfigOf } from '../../../helpers/hub.ts';
import { polylog } from '../../../helpers/volume-pool.ts';
import { sinkToml } from '../../features/sinks/sink-hub.ts';
import {
  BackedUpHub,
  backupToml,
  HUB_TOML,
  MemoryTarget,
  newDirectory,
  noise,
  restoreHub,
  run,
  spyOn,
  succeed,
  URL,
} from './fixture.ts';

async function countingServer() {
  const server = createServer((socket) => {
    counter.connections++;
    socket.destroy();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const counter = { connections: 0, address: `127.0.0.1:${server.address().port}` };
  return counter;
}

async function outputs() {
  const [cloud, database] = [await countingServer(), await countingServer()];
  const bridge = `[[bridge]]\nname = "cloud"\nurl = "mqtt://${cloud.address}"\nin = ["commands/#"]\n`;
  return {
    cloud,
    database,
    toml: backupToml() + bridge + sinkToml('rows', `http://${database.address}/`, '["a"]'),
  };
}

it.for(['point', 'archive'])('runs no bridge, sink or backup in the trial of a restored %s', async (kind) => {
  const target = new MemoryTarget();
  const original = await new BackedUpHub((await outputs()).toml).start();
  await original.append('a', ['x']);
  const directory = newDirectory();
  const source = kind === 'point' ? URL : `${directory}/hub.tar`;
  if (kind === 'archive') await polylog(original.hub, `backup ${source}`);
  await original.stop();
  expect(await succeed(`restore ${source} plain`, directory)).toContain(
    'takes over bridge "cloud", sink "rows", the backup target',
  );
  expect(await succeed(`restore ${source} data --trial`, directory)).toContain('It is a trial');

  const { cloud, database, toml } = await outputs();
  const calls = { ...target.calls };
  const trial = await new BackedUpHub(toml, directory).start();
  await trial.hub.broker.reconfigure(brokerConfigOf(directory, HUB_TOML + toml));
  await trial.append('a', ['y']);
  await trial.restart();
  expect(await trial.values('a')).toEqual(['x', 'y']);
  expect((await trial.api('GET /problems')).items).toContainEqual(
    expect.objectContaining({ kind: 'trial-hub' }),
  );
  await expect(polylog(trial.hub, 'backups now')).rejects.toThrow('restored as a trial');
  expect((await run('backups end-trial data', directory)).err).toContain('stop its hub first');
  await trial.stop();
  expect(usedFeatures(`${directory}/data`)).toEqual(['trial']);
  expect([cloud.connections, database.connections, target.calls]).toEqual([0, 0, calls]);

  expect((await run('backups end-trial plain', directory)).exitCode).toBe(1);
  await succeed('backups end-trial data', directory);
  expect(usedFeatures(`${directory}/data`)).toEqual([]);
  await trial.start();
  await expect.poll(() => Math.min(cloud.connections, database.connections)).toBeGreaterThan(0);
  expect(trial.status.state).toBe('ok');
});

it('opens the fixture of a trial, with its mark and its skipped epochs', async () => {
  const directory = newDirectory();
  cpSync('test/fixtures/trial-1', `${directory}/data`, { recursive: true });
  const trial = await new BackedUpHub('', directory).start();
  expect(await trial.values('readings')).toEqual(['one', 'two', 'three']);
  expect(trial.log('readings').leaderEpoch).toBeGreaterThan(100_000);
  expect((await trial.api('GET /problems')).items.map(({ kind }) => kind)).toContain('trial-hub');
});

it('reuses no schema ID or leader epoch, even in a second restore', async () => {
  new MemoryTarget();
  const register = async ({ hub }, name: string): Promise<number> => {
    const schema = JSON.stringify({ type: 'record', name: 'R', fields: [{ name, type: 'int' }] });
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(`${hub.adminUrl}/subjects/${name}/versions`, {
      method: 'POST',
      headers,
      body: JSON.stringify({ schema }),
    });
    return (await response.json()).id;
  };
  const original = await new BackedUpHub().start();
  await original.append('a', ['kept']);
  expect(await register(original, 'kept')).toBe(1);
  const point = await original.point();
  await original.restart();
  await original.append('a', noise(50, 10));
  expect(await register(original, 'celsius')).toBe(2);
  original.clock.skip(60_000);
  const newer = await original.point();

  const restored = await restoreHub(`--from ${point} --skip-offsets 0`, backupToml());
  const unregistered = await restored.point();
  expect((await restored.append('a', noise(80, 10)))[0]).toBe(1);
  expect(restored.log('a').endOfEpoch(original.log('a').leaderEpoch)).toEqual({
    leaderEpoch: 0,
    endOffset: 1,
  });
  const id = await register(restored, 'euros');
  expect(id).toBeGreaterThan(100_000);
  await restored.restart();
  expect([await register(restored, 'kept'), await register(restored, 'next')]).toEqual([1, id + 1]);

  const { now } = Date;
  spyOn(Date, 'now').mockImplementation(() => now() + 60_000);
  for (const from of [point, newer, unregistered]) {
    const again = await restoreHub(`--from ${from}`);
    expect(await register(again, 'other')).toBeGreaterThan(id + 1);
    expect(again.log('a').leaderEpoch).toBeGreaterThan(restored.log('a').leaderEpoch);
  }
});

it('leaves out offsets on request, also in an empty partition and across a restart', async () => {
  new MemoryTarget();
  const original = await new BackedUpHub().start();
  await original.append('a', ['old']);
  await original.api('POST /topics', { topic: 'empty' });
  await original.stop();
  const restored = await (await restoreHub('--skip-offsets 1000')).restart();
  expect([await restored.append('a', ['new']), await restored.append('empty', ['new'])]).toEqual([
    [1001],
    [1000],
  ]);
  expect(await restored.values('a')).toEqual(['old', 'new']);
  expect((await restored.api('GET /problems')).items.filter(({ kind }) => /lost|record/.test(kind))).toEqual(
    [],
  );
  expect((await run(`restore ${URL} data --skip-offsets 1e3`, newDirectory())).exitCode).toBe(2);
});

it.for([
  ['a restart', '--skip-offsets 0'],
  ['another restore', '--skip-offsets 0'],
  ['a restart', ''],
  ['another restore', ''],
])(
  "delivers every new record once if a sink's target is down until after %s (%s)",
  async ([event, flags]) => {
    new MemoryTarget();
    const database = { rows: [], position: NO_POSITION, isDown: false };
    const store = async (offset: number) => {
      database.position = movePosition(database.position, offset);
    };
    const write = ({ records, nextOffset }) => {
      database.rows.push(...records.map(({ value }) => `${value}`));
      return store(nextOffset);
    };
    // Like the PostgreSQL writer, it converts the stored position to the offsets of the hub that opens it.
    spyOn(writers, 'createWriter').mockImplementation(async (context) => ({
      async open(source, _signal, cursor) {
        if (database.isDown) throw new TargetOutage('down');
        database.position = claimPosition(database.position, context, source, cursor);
        return { cursor: { ...toCursor(database.position), store }, write };
      },
      close: async () => {},
    }));
    const toml = backupToml() + sinkToml('rows', 'postgres://127.0.0.1:1/db', '["a"]', 'table = "t"');
    const [kept, lost, added] = [noise(20, 10), noise(50, 10), noise(80, 10)];
    const original = await new BackedUpHub(toml).start();
    // An outage leaves the hub's own cursor behind its log in the point.
    database.isDown = event === 'a restart';
    await original.append('a', kept);
    if (!database.isDown) await expect.poll(() => database.position.offset).toBe(20);
    const point = await (await original.restart()).point();
    database.isDown = false;
    await original.append('a', lost);
    await expect.poll(() => database.position.offset).toBe(70);
    await original.stop();

    database.isDown = true;
    let restored = await restoreHub(`--from ${point} ${flags}`, toml);
    const lastOffset = (await restored.append('a', added)).at(-1)!;
    await restored.stop();
    database.isDown = false;
    restored = await (event === 'a restart' ? restored.start() : restoreHub(flags, toml));
    if (event === 'another restore') {
      // Nothing records where the first restore ended, so the sink does not guess.
      const error = async () => (await restored.api('GET /sinks')).items[0].error;
      await expect.poll(error).toContain('offsets 20 to 69 of a-0 may have been written');
      await restored.api('POST /sinks/rows:reset', { to: 'shift:0' });
    }
    await expect.poll(() => database.position.offset).toBeGreaterThan(lastOffset);
    const [offset] = await (await restored.restart()).append('a', ['last']);
    await expect.poll(() => database.position.offset).toBe(offset + 1);
    expect(database.rows).toEqual([...kept, ...lost, ...added, 'last']);
  },
);
