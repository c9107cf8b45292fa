// Mixes the files of two moments of one hub, and hides directories for one start. The hub must serve every intact record
// or refuse clearly, and must destroy none. Records are found by a text search of the files.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { nodeFileSystem } from '../../../storage/index.ts';
import { openSegment, statSegment } from '../../../storage/zstd-files/either-form.ts';
import { seededRandom } from '../../helpers/faulty-file-system.ts';
import { copyOver, filesOf, PARTITIONS, Site } from './site.ts';

const FIRST = Number(process.env['POLYLOG_MIX_FIRST'] ?? 1);
const SEEDS = Array.from({ length: Number(process.env['POLYLOG_MIX_RUNS'] ?? 2) }, (_, at) => FIRST + at);
const TOPICS = ['orders', 'state'];
const HIDDEN = ['topics', 'topics/orders', 'topics/state', 'topics/orders/1', 'meta', 'index', 'journal'];
const REFUSAL = /mount or restore it|rebuild-meta|meta is corrupt/;

type Pick = (count: number) => number;

/** Ends with records that are only in the journal. */
async function work(site: Site, pick: Pick): Promise<void> {
  for (let step = 4 + pick(6); step > 0; step--) {
    for (const topic of TOPICS)
      await (await site.write(topic, 1 + pick(3), pick(8) === 0 ? 150 : 2)).roll(topic);
    if (pick(12) === 0) await site.restart();
  }
  if (pick(4) > 0) await site.store.maintain();
  for (const topic of TOPICS) await site.write(topic, 3);
}

/** The values of the uncompacted topic in the files whose names match. */
async function storedValues({ data }: Site, pattern: RegExp): Promise<Set<string>> {
  const values = new Set<string>();
  for (const name of filesOf(data).filter((file) => pattern.test(file))) {
    const path = join(data, name);
    let bytes = readFileSync(path);
    if (name.startsWith('topics/')) {
      bytes = Buffer.alloc((await statSegment(nodeFileSystem, path)).size);
      const file = await openSegment(nodeFileSystem, path);
      await file.read(bytes, 0, bytes.length, 0).finally(() => file.close());
    }
    for (const [value] of bytes.toString('latin1').matchAll(/<orders\/\d\/\d+>/g)) values.add(value);
  }
  return values;
}

/** Starts the hub once. Returns its end offsets, or undefined if it has refused. */
async function runOnce(site: Site, written: readonly string[]): Promise<number[] | undefined> {
  const inSegments = await storedValues(site, /^topics.*\.log$/);
  const anywhere = () => storedValues(site, /^topics.*\.(log|cut)$|\.journal$/);
  const before = await anywhere();
  let ends: number[] | undefined;
  const refusal = await site.start().then(() => undefined, String);
  if (refusal === undefined) {
    expect(site.hub.broker.ready()).toEqual([]);
    const served = await site.read('orders');
    const servedSet = new Set(served);
    expect(served).toEqual(written.filter((value) => servedSet.has(value) || inSegments.has(value)));
    ends = PARTITIONS.map((partition) => site.log('orders', partition).highWatermark);
    if (served.length < ends.reduce((sum, end) => sum + end)) expect(await site.problems()).not.toEqual([]);
    await site.read('state');
    await site.store.maintain();
    await site.stop();
  } else expect(refusal).toMatch(REFUSAL);
  const after = await anywhere();
  expect([...before].filter((value) => !after.has(value))).toEqual([]);
  return ends;
}

/** The newest value of each key. */
async function stateOf(site: Site): Promise<string[][]> {
  return Promise.all(PARTITIONS.map(async (partition) => (await site.read('state', [partition])).slice(-5)));
}

it.for(SEEDS)(
  'serves every intact record and destroys none, with seed %i',
  { timeout: 120_000 },
  async (seed) => {
    const random = seededRandom(seed);
    const pick: Pick = (count) => Math.floor(random() * count);
    const site = await (await new Site().start()).create('orders');
    await site.create('state', { 'cleanup.policy': 'compact' });
    await work(site, pick);
    const early = await site.image('state');
    await work(site, pick);
    const [written, state] = [await site.read('orders'), await stateOf(site)];
    const late = pick(2) === 0 ? await site.image('state') : site;
    await site.stop();
    const expectEverything = async (copy: Site, ends: readonly number[] = []) => {
      await copy.start();
      expect([await copy.read('orders'), await stateOf(copy)]).toEqual([written, state]);
      for (const [partition, end] of ends.entries())
        expect(copy.log('orders', partition).logEndOffset).toBeGreaterThanOrEqual(end);
      return copy.problems().finally(() => copy.stop());
    };

    expect(await expectEverything(new Site().copyFrom(early).copyFrom(late))).toEqual([]);

    const mixed = new Site();
    // Most mixtures of meta/ are refused, which would leave the logs untested.
    const metaSource = [early, late, late, undefined][pick(4)];
    for (const name of [...new Set([...filesOf(early.data), ...filesOf(late.data)])].sort()) {
      const { data } = (name.startsWith('meta/') && metaSource) || [early, late][pick(2)]!;
      if (existsSync(join(data, name))) copyOver(join(data, name), join(mixed.data, name));
    }
    await runOnce(mixed, written);
    await runOnce(mixed, written);

    const partial = new Site().copyFrom(late);
    const putBack = partial.hide(HIDDEN[seed % HIDDEN.length]!);
    const ends = await runOnce(partial, written);
    putBack(pick(2) === 0 ? 'moved' : 'copied');
    await expectEverything(partial, ends);
  },
);
