// Damage in the target and on the hub: its detection, its repair, and restores despite it.
import fs from 'node:fs';
import { describe, expect, it } from 'vitest';
import { splitBlocks } from '../../../../src/backup/points/blocks.ts';
import { kafkajsOn } from '../../../helpers/kafka-clients.ts';
import { polylog } from '../../../helpers/volume-pool.ts';
import {
  BackedUpHub,
  backupToml,
  DAY_MS,
  listPoints,
  MemoryTarget,
  newDirectory,
  noise,
  restoredValues,
  restoreHub,
  run,
  succeed,
  URL,
  writeKey,
} from './fixture.ts';

/** Topics `a` and `b` have three values each. The middle ones share a pack. */
async function threePacks(settings = '') {
  const target = new MemoryTarget({ packs: 12, deadBytes: 1e6, chainLength: 256, splitsPerLog: 64 });
  const node = await new BackedUpHub(backupToml(settings)).start();
  const values = { a: noise(3, 40_000), b: noise(3, 40_000) };
  const packs = [];
  for (const index of [0, 1, 2]) {
    for (const topic of ['a', 'b']) await node.append(topic, [values[topic][index]]);
    await node.point();
    packs.push([...target.objects.values()].findLast(({ bytes }) => bytes.length > 40_000)!.bytes);
  }
  return { target, node, values, pack: packs[1], newest: packs[2] };
}

async function salvage(flags = '') {
  const directory = newDirectory();
  const { exitCode, err } = await run(
    `restore ${URL} data --skip-offsets 0 --allow-corrupt-logs${flags}`,
    directory,
  );
  expect(exitCode, err).toBe(0);
  const hub = await new BackedUpHub('', directory).start();
  return { err, hub, values: { a: await hub.values('a'), b: await hub.values('b') } };
}

describe('a flipped bit in an old object', () => {
  it.for(['records', 'catalog'])(
    'is found in its %s, and repaired before any point is pruned',
    async (part) => {
      const { target, node, values, pack } = await threePacks('keep = "1d"');
      const { generation, uploadedBytes } = node.status;
      pack[part === 'records' ? 5000 : pack.length - 1] ^= 1;
      // Only the repair is large enough to fail.
      target.around = (method, key, perform) => {
        if (method === 'put' && node.status.checkedBytes > 5000) throw new Error(`${key} does not fit`);
        return perform();
      };
      node.clock.skip(2 * DAY_MS);
      expect([(await node.attempt()).state, target.calls.delete]).toEqual(['failing', 0]);
      target.around = (_method, _key, perform) => perform();
      await node.point();
      expect(node.status).toMatchObject({
        generation,
        repairedObjects: 1,
        warning: expect.stringContaining('was damaged'),
      });
      expect(node.status.uploadedBytes - uploadedBytes).toBeLessThan(0.8 * uploadedBytes);
      expect(await restoredValues('a')).toEqual(values.a);
    },
  );

  it('is found in a full target, and prevents pruning across a restart', async () => {
    const { target, node, values, pack } = await threePacks('keep = "1d"');
    pack[5000] ^= 1;
    const makeRoom = target.fail('full', ['put']);
    await node.append('b', ['does not fit']);
    node.clock.skip(2 * DAY_MS);
    await node.attempt();
    await node.restart();
    node.clock.skip(2 * DAY_MS);
    expect([(await node.attempt()).state, target.calls.delete]).toEqual(['failing', 0]);
    makeRoom();
    expect(await node.attempt()).toMatchObject({ state: 'ok', repairedObjects: 1 });
    expect((await node.restart()).status.repairedObjects).toBe(0);
    expect(await restoredValues('a')).toEqual(values.a);
  });

  it('is repaired although it was found behind a pending point', async () => {
    const target = new MemoryTarget();
    const node = await new BackedUpHub().start();
    await node.append('a', ['x']).then(() => node.point());
    target.objects.get(target.keys('packs/').at(-1)!)!.bytes[30] ^= 1;
    const makeRoom = target.fail('full', ['put']);
    await node.append('a', ['y']);
    node.clock.skip(2 * DAY_MS);
    await node.attempt();
    makeRoom();
    expect(await node.attempt()).toMatchObject({ state: 'ok', repairedObjects: 1 });
    expect(await restoredValues('a')).toEqual(['x', 'y']);
  });

  it('keeps the intact points of an earlier generation after `backups verify`', async () => {
    const { target, node, values, newest } = await threePacks('keep = "1d"');
    await node.stopQuietly();
    const { id } = (await listPoints()).at(-2);
    const restored = await restoreHub('', backupToml(), target.clock);
    newest[5000] ^= 1;
    expect((await run(`backups verify ${URL}`)).exitCode).toBe(1);
    target.clock.skip(8 * DAY_MS);
    await restored.append('b', ['later']).then(() => restored.point());
    target.clock.skip(DAY_MS);
    await restored.point();
    expect(await restoredValues('a', `--from ${id}`)).toEqual(values.a.slice(0, 2));
  });

  it('is repaired after `backups verify`, even without a download budget', async () => {
    const { target, node, values, pack } = await threePacks('check_per_day = "0B"');
    pack[5000] ^= 1;
    node.clock.skip(2 * DAY_MS);
    expect(await node.attempt()).toMatchObject({ repairedObjects: 0 });
    expect(await run(`backups verify ${URL}`)).toMatchObject({
      exitCode: 1,
      err: expect.stringContaining('Left a report'),
    });
    await polylog(node.hub, 'backups now');
    expect(await node.problems()).toEqual(['backup-at-risk']);
    expect(await restoredValues('a')).toEqual(values.a);
    await node.point();
    expect(target.keys().filter((key) => key.includes('damaged'))).toEqual([]);
  });

  it('is repaired after compaction and a deletion of records', async () => {
    const target = new MemoryTarget();
    const node = await new BackedUpHub().start();
    await node.api('POST /topics', {
      topic: 'state',
      config: { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0' },
    });
    for (const value of ['x', 'y', 'z'])
      for (const topic of ['a', 'state']) await node.append(topic, [{ key: 'k', value }]);
    await node.point();
    target.objects.get(target.keys('packs/').at(-1)!)!.bytes[30] ^= 1;
    await node.restart();
    await node.store.maintain();
    await node.log('a').deleteRecords(1);
    node.clock.skip(2 * DAY_MS);
    await node.point();
    expect([await restoredValues('a'), await restoredValues('state')]).toEqual([['y', 'z'], ['z']]);
  });

  it.for(['content', 'run ID'])(
    "costs --allow-corrupt-logs only one block if it is in the block's %s",
    async (part) => {
      const { node, values, pack } = await threePacks();
      await node.stopQuietly();
      const large = [];
      for (const block of splitBlocks(pack)) if (block.bytes.length > 5000 && large.push(block) === 2) break;
      if (part === 'content') large[0].bytes[5000] ^= 1;
      else large[0].bytes.writeUInt32BE(large[1].runId);
      const restored = await salvage();
      expect(restored.err).toContain('offsets 1 to 1 of a-0 are damaged in the target');
      // Two blocks that claim one place are both distrusted.
      expect(restored.values).toEqual({
        a: values.a.toSpliced(1, 1),
        b: part === 'content' ? values.b : values.b.toSpliced(1, 1),
      });
      expect(await restored.hub.append('a', ['next'])).toEqual([3]);
    },
  );

  it('costs --allow-corrupt-logs the records of an encrypted object, and nothing if it is in a catalog', async () => {
    const key = writeKey();
    const { node, values, pack, newest } = await threePacks(`key_file = "${key}"`);
    await node.stopQuietly();
    pack[pack.length - 40] ^= 4;
    newest.fill(0, 100, 200);
    const restored = await salvage(` --key-file ${key}`);
    expect(restored.err).toMatch(/corrected a flipped bit.*2 to 2 of a-0.*2 to 2 of b-0/s);
    expect(restored.values).toEqual({ a: values.a.slice(0, 2), b: values.b.slice(0, 2) });
    expect(await restored.hub.append('a', ['next'])).toEqual([3]);
  });
});

it('checks the target within its budget, and continues the pass after a restart', async () => {
  const { node } = await threePacks('check_per_day = "20KiB"');
  const packsRead = [];
  for (let day = 0; day < 6; day++) {
    node.clock.skip(DAY_MS);
    packsRead.push(Math.floor((await node.attempt()).checkedBytes / 40_000));
    await node.restart();
  }
  expect(packsRead.join('')).toMatch(/^10+10+10*$/);
});

it('is not ok until it has read a new target back', async () => {
  const target = new MemoryTarget();
  const { around } = target;
  target.around = (method, _key, perform) => (method === 'get' ? perform().subarray(1) : perform());
  const node = await new BackedUpHub().start();
  expect(node.status).toMatchObject({
    state: 'failing',
    error: expect.stringContaining('does not return what was written'),
  });
  target.around = around;
  await node.point();
  await succeed(`backups verify ${URL}`);
});

it.for(['last segment', 'directory'])('keeps the intact copy if a stopped hub loses its %s', async (part) => {
  new MemoryTarget();
  const node = await new BackedUpHub().start();
  const produce = async (value: string) => {
    const producer = kafkajsOn(node.hub.kafkaPort).producer({ idempotent: true });
    await producer.connect();
    await producer.send({ topic: 'a', messages: [{ value }] }).finally(() => producer.disconnect());
  };
  await node.append('a', ['expired']);
  await node.restart();
  await node.append('a', ['first']);
  await node.log('a').deleteRecords(1);
  await node.restart();
  await produce('second');
  await node.point();
  await node.append('a', ['never uploaded']);
  const { directory, segments } = node.log('a');
  await node.stopQuietly();
  if (part === 'directory') fs.rmSync(directory, { recursive: true });
  else fs.truncateSync(segments.at(-1)!.path);
  await node.start();
  expect(await restoredValues('a')).toEqual(['first', 'second']);
  await produce('third');
  await node.restart();
  expect(await restoredValues('a')).toEqual(['first', 'second', 'third']);
});

it('verifies and lists with the new key after a rotation, but not with the old one', async () => {
  new MemoryTarget();
  const [oldKey, newKey] = [writeKey(), writeKey('77'.repeat(32))];
  const node = await new BackedUpHub(backupToml(`key_file = "${oldKey}"`)).start();
  node.toml = backupToml(`key_file = "${newKey}"`);
  await node.restart();
  expect(await succeed(`backups verify ${URL} --key-file ${newKey}`)).toMatch(/Skipped \d+ points/);
  expect((await listPoints(`--key-file ${newKey}`))[0].error).toContain('different key');
  expect((await run(`backups verify ${URL} --key-file ${oldKey}`)).exitCode).toBe(1);
});

it.for([
  ['after', 0, '1 of 1 restore points are complete'],
  ['before', 1, 'pruned during the check'],
] as const)('verifies a point that is pruned %s its manifest is read', async ([when, exitCode, text]) => {
  const target = new MemoryTarget();
  const node = await new BackedUpHub().start();
  await node.append('a', ['x']);
  const point = await node.point();
  await node.stopQuietly();
  target.around = (method, key, perform) => {
    if (method !== 'get' || !key.startsWith('points/')) return perform();
    if (when === 'before') target.objects.delete(key);
    const manifest = perform();
    target.objects.delete(key);
    return manifest;
  };
  const result = await run(`backups verify ${URL} --from ${point}`);
  expect([result.exitCode, result.out + result.err]).toEqual([exitCode, expect.stringContaining(text)]);
});
