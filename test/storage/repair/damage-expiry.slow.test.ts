import { mkdirSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { type LogStore, nodeFileSystem, type PartitionLog } from '../../../storage/index.ts';
import { CUT_FILES_MAX, DAMAGE_KEPT_MS } from '../../../storage/limits.ts';
import { Site } from '../../end-to-end/data-directory/site.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { readAll, withDirectory } from '../../helpers/store-fixture.ts';
import { takeOver } from '../volume/volume-fixture.ts';

function pathsIn(directory: string, suffix: string): string[] {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' });
  return names
    .filter((name) => name.endsWith(suffix))
    .sort()
    .map((name) => join(directory, name));
}

const originalsIn = (directory: string) => pathsIn(directory, '.damaged').map((path) => readFileSync(path));

function flipBit(path: string): Buffer {
  const bytes = readFileSync(path);
  bytes[Math.floor(bytes.length * 0.7)]! ^= 1;
  writeFileSync(path, bytes);
  return bytes;
}

async function findDamage(store: LogStore, log: PartitionLog): Promise<void> {
  await readAll(log);
  await store.maintain();
}

/** A stopped hub, and the compressed segments of one partition. */
async function archive(segmentCount: number) {
  const site = await (await new Site().start()).create('archive', { 'retention.ms': '-1' });
  for (let count = 0; count < segmentCount; count++)
    await (await site.write('archive', 1, 500)).roll('archive');
  await site.store.maintain();
  const { segments } = site.log('archive');
  expect(segments.filter(({ compressed }) => compressed)).toHaveLength(segmentCount);
  const paths = segments.map(({ path }) => path);
  await (await site.write('archive', 1)).stop();
  return { site, paths };
}

it('keeps every stored byte of the segments whose damage it gives up', async () => {
  const { site, paths } = await archive(CUT_FILES_MAX + 1);
  const originals = paths.map(flipBit);
  await findDamage((await site.start()).store, site.log('archive'));
  const readable = await site.read('archive', [0]);
  site.clock.skip(DAMAGE_KEPT_MS);
  await site.store.maintain();
  expect(await (await site.restart()).read('archive', [0])).toEqual(readable);
  expect(site.log('archive').damagedSegments).toEqual([]);
  expect(originalsIn(site.data)).toEqual(originals);
});

it.for(['emptied', 'removed'])(
  'gives nothing up if a file that was %s returns under the running hub',
  async (loss) => {
    const { site, paths } = await archive(2);
    const [path, bytes] = [paths[1]!, readFileSync(paths[1]!)];
    (loss === 'emptied' ? truncateSync : rmSync)(path);
    await findDamage((await site.start()).store, site.log('archive'));
    writeFileSync(path, bytes);
    site.clock.skip(DAMAGE_KEPT_MS);
    await site.store.maintain();
    expect(await (await site.restart()).read('archive', [0])).toHaveLength(1001);
    expect(await site.problems()).toEqual([]);
  },
);

it('gives up damage on a shared volume, where the next leader keeps the original', () =>
  withDirectory(async (root) => {
    mkdirSync(join(root, 'logs'));
    const first = await takeOver(nodeFileSystem, 1, undefined, root);
    for (const text of ['a', 'b', 'c']) await first.put(text);
    await first.close();
    const original = flipBit(pathsIn(root, '.log')[0]!);
    const clock = new TestClock();
    const second = await takeOver(nodeFileSystem, 2, 1, root, { clock });
    await findDamage(second.store, second.log);
    clock.jump(DAMAGE_KEPT_MS);
    await second.store.maintain();
    await second.close();
    const third = await takeOver(nodeFileSystem, 3, 2, root);
    expect([await third.read(), third.log.damagedSegments]).toEqual([['a', 'c'], []]);
    await third.close();
    expect(originalsIn(root)).toEqual([original]);
  }));
