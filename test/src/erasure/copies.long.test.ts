// An erasure reaches the series' extracts and the packs of later restore points, and the metrics follow it.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { contentOf, splitBlocks } from '../../../src/backup/points/blocks.ts';
import { packPrefix } from '../../../src/backup/points/object-names.ts';
import { Repository } from '../../../src/backup/points/repository.ts';
import { EXTRACT_DIRECTORY } from '../../../src/series/extracts/names.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { eventually } from '../../helpers/wait.ts';
import { type Fleet, MODES, PASSWORD, startFleet } from '../customers/fixture.ts';
import { kafkaOf, seriesCount, TOML, writeHistory } from './fixture.ts';

const WAIT = { timeoutMs: 30_000, intervalMs: 100 };

const filesIn = (directory: string): string[] =>
  readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));

test.for(MODES)('deletes the extracts of the series (%s)', { timeout: 120_000 }, async (mode) => {
  const fleet = await startFleet(mode);
  const count = 4000;
  const producer = kafkaOf(fleet.nodes[0]).producer();
  await producer.connect();
  for (const name of ['a-1', 'a-10']) {
    const reading = (speed) => ({
      partition: 0,
      key: `readings/${name}/s`,
      value: JSON.stringify({ speed, note: name.repeat(10) }),
    });
    await producer.send({
      topic: 'readings',
      messages: Array.from({ length: count }, (_, index) => reading(index)),
    });
  }
  await producer.disconnect();
  for (const { broker } of fleet.nodes)
    await broker.hub.topics.partition('readings', 0)!.log?.sealActiveSegment();
  const extracts = () =>
    fleet.nodes
      .map(({ broker }) => join(broker.hub.settings.dataDirectory, EXTRACT_DIRECTORY))
      .filter(existsSync)
      .flatMap(filesIn);
  const expectCounts = async (erased: number) => {
    for (const node of fleet.nodes)
      expect([await seriesCount(node, 'a-1'), await seriesCount(node, 'a-10')]).toEqual([erased, count]);
  };
  await expectCounts(count);
  await eventually(() => expect(extracts()).not.toEqual([]), WAIT);

  expect(await fleet.polylog('devices erase a-1 --yes')).toMatchObject({ exitCode: 0 });
  expect(extracts()).toEqual([]);
  await expectCounts(0);
  await eventually(() => expect(extracts()).not.toEqual([]), WAIT);
  await expectCounts(0);
});

/** The decompressed content of every pack that the newest point needs, including blocks that no run uses. */
async function contentOfPacks(directory: string): Promise<string> {
  const get = async (key: string, { offset, length }) =>
    readFileSync(join(directory, key)).subarray(offset, offset + length);
  async function* list(prefix: string) {
    for (const path of filesIn(directory).sort()) {
      const key = path.slice(directory.length + 1);
      if (key.startsWith(prefix)) yield { key, modifiedMs: 0 };
    }
  }
  const repository = new Repository({ get, list });
  const point = (await repository.listPoints()).at(-1)!;
  const catalog = await repository.readCatalog(
    point.generation,
    (await repository.readManifest(point)).catalog,
  );
  const contents: Buffer[] = [];
  for (const [name, { length }] of catalog.packs.entries)
    for (const block of splitBlocks(await get(packPrefix(point.generation) + name, { offset: 0, length })))
      contents.push(await contentOf(block));
  return Buffer.concat(contents).toString('latin1') + JSON.stringify([...catalog.metadata.entries]);
}

test.for(MODES)('no pack of a later point has an erased payload (%s)', { timeout: 180_000 }, async (mode) => {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const fleet = await startFleet(mode, {
    toml: `${TOML}[backup]\nurl = "file://${path}"\ninterval = "1h"\n`,
  });
  const takePoint = async () => {
    expect(await fleet.nodes[0].broker.continuousBackup.keepPoint(30_000)).toHaveProperty('id');
    return contentOfPacks(path);
  };
  await writeHistory(fleet);
  expect(await takePoint()).toContain('SECRET');
  expect(await fleet.polylog('devices erase a-1 --yes')).toMatchObject({ exitCode: 0 });
  for (let point = 0; point < 2; point++) {
    const content = await takePoint();
    expect(content.match(/.{0,40}SECRET.{0,20}/gs)).toBeNull();
    expect(content).toContain('kept letter');
  }
});

/** The values of a metric on the distinct nodes, in ascending order. */
async function metric({ nodes }: Fleet, name: string): Promise<number[]> {
  const values: number[] = [];
  for (const { adminUrl } of new Set(nodes)) {
    const headers = { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}` };
    const text = await (await fetch(`${adminUrl}/metrics`, { headers })).text();
    values.push(Number(new RegExp(`^polylog_${name} (.*)`, 'm').exec(text)?.[1]));
  }
  return values.sort((a, b) => a - b);
}

test.for(MODES)('the metrics show a stalled erasure and its end (%s)', { timeout: 120_000 }, async (mode) => {
  const fleet = await startFleet(mode);
  const onEach = (value: number) => Array(new Set(fleet.nodes).size).fill(value);
  const onOne = (value: number) => [...onEach(0).slice(1), value];
  const expectMetrics = (pending: number[], stalled: number[], erased: number[]) =>
    eventually(async () => {
      const names = ['erasures_pending', 'erasure_stalled', 'erased_records_total'];
      expect(await Promise.all(names.map((name) => metric(fleet, name)))).toEqual([pending, stalled, erased]);
    }, WAIT);
  await expectMetrics(onEach(0), onEach(0), onEach(0));
  const producer = kafkaOf(fleet.nodes[0]).producer({ transactionalId: 'open', maxInFlightRequests: 1 });
  await producer.connect();
  const transaction = await producer.transaction();
  const messages = ['a-1', 'a-10', 'b-1', 'a-1'].map((name) => ({
    partition: 0,
    key: `readings/${name}`,
    value: '1',
  }));
  await transaction.send({ topic: 'readings', messages });
  await fleet.api('device-logins:erase', { devices: [{ name: 'a-1' }, { name: 'b-1' }], confirm: true });
  await expectMetrics(onEach(2), onOne(1), onEach(0));
  await transaction.commit();
  await producer.disconnect();
  await expectMetrics(onEach(0), onEach(0), mode === 'replicated' ? onEach(3) : onOne(3));
});
