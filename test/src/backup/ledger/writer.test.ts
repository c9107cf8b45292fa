import { randomUUID } from 'node:crypto';
import { expect, onTestFinished, test } from 'vitest';
import { findLatestLogins, loginsOf } from '../../../../src/backup/ledger/latest-logins.ts';
import { applyLogins } from '../../../../src/backup/ledger/restore-logins.ts';
import { LedgerWriter } from '../../../../src/backup/ledger/writer.ts';
import { openRepository } from '../../../../src/backup/open-repository.ts';
import { openMetaStore } from '../../../../storage/index.ts';
import { SkippingClock } from '../../../helpers/clocks.ts';
import { eventually } from '../../../helpers/wait.ts';
import { SeededRandom } from '../../../simulation/random.ts';
import { HOUR_MS, MemoryTarget, newDirectory, URL } from '../points/fixture.ts';

const user = (name: unknown, version = 0) => ({
  key: `security/user/${name}`,
  value: { source: 'runtime', tokens: [], passwordHash: `${randomUUID()} ${version}` },
});

async function open() {
  const target = new MemoryTarget();
  const metaStore = await openMetaStore(newDirectory());
  onTestFinished(() => metaStore.close());
  const repository = openRepository({ url: URL });
  const warnings: (string | undefined)[] = [];
  function start(nodeId = 1, clock = target.clock) {
    const stopping = new AbortController();
    const writer = new LedgerWriter({
      metaStore,
      clusterId: 'hub',
      nodeId,
      clock,
      random: { uuid: randomUUID },
      signal: stopping.signal,
      repository: () => repository,
      onOutcome: (warning) => warnings.push(warning),
    });
    const stop = () => {
      stopping.abort();
      return writer.close();
    };
    onTestFinished(stop);
    return Object.assign(writer, { stop });
  }
  async function expectCurrent(): Promise<void> {
    const point = {
      clusterId: 'hub',
      createdAt: new Date(0).toISOString(),
      logins: [0, 0],
      ownLogins: new Map(),
    };
    const { logins, doubt } = await findLatestLogins(repository, point);
    expect([doubt, logins]).toEqual([undefined, loginsOf(await metaStore.list(''))]);
  }
  return { target, metaStore, repository, start, expectCurrent, warnings };
}

test('three nodes that restart keep the copy current, with at most two objects each', async () => {
  const { target, metaStore, start, expectCurrent } = await open();
  const random = new SeededRandom(1);
  const writers = [1, 2, 3].map((nodeId) => start(nodeId));
  for (let step = 0; step < 60; step++) {
    // Each name is used only once, so tombstones would pile up.
    await metaStore.transact({ put: [user(step)], delete: [user(step - 10).key] });
    const index = random.below(3);
    if (random.chance(0.1)) {
      await writers[index].stop();
      writers[index] = start(index + 1);
    }
    expect(await writers[index].store()).toBeDefined();
    await expectCurrent();
  }
  await Promise.all(writers.map((writer) => writer.store()));
  expect(target.keys().length).toBeLessThanOrEqual(6);
  expect(target.byteSize).toBeLessThan(6000);
});

test('a deletion applies although the node that has stored it last has a slow clock', async () => {
  const { target, metaStore, repository, start } = await open();
  const slowClock = new SkippingClock();
  target.clock.skip(HOUR_MS);
  const [coordinator, slow] = [start(1), start(2, slowClock)];
  await metaStore.transact({ put: [user('ann')] });
  const point = {
    clusterId: 'hub',
    logins: await coordinator.store(),
    createdAt: new Date(target.clock.now()).toISOString(),
    ownLogins: loginsOf(await metaStore.list('')),
  };
  await metaStore.transact({ delete: [user('ann').key] });
  await Promise.all([coordinator.store(), slow.store()]);
  expect(await findLatestLogins(repository, point)).toMatchObject({ logins: new Map(), doubt: undefined });
});

test('the objects of a node that has left are deleted', async () => {
  const { target, metaStore, start } = await open();
  const [staying, leaving] = [start(1), start(2)];
  await metaStore.transact({ put: [user('ann')] });
  await leaving.store();
  await leaving.stop();
  for (let version = 1; version < 5; version++) {
    await metaStore.transact({ put: [user('ann', version)] });
    await staying.store();
  }
  expect(target.keys().filter((key) => key.split('-')[2] === '2')).toEqual([]);
});

test('one change among many users uploads only that change, although nobody waits for it', async () => {
  const { target, metaStore, start, expectCurrent } = await open();
  await metaStore.transact({ put: Array.from({ length: 2000 }, (_, index) => user(index)) });
  await start().store();
  const snapshotBytes = target.byteSize;
  await metaStore.transact({ delete: [user(7).key] });
  await eventually(() => expect(target.keys()).toHaveLength(2));
  await expectCurrent();
  expect(target.byteSize - snapshotBytes).toBeLessThan(200);
});

test.for(['lost', 'damaged'])('a %s copy is written again within an hour', async (fault) => {
  const { target, metaStore, start, expectCurrent } = await open();
  await metaStore.transact({ put: [user('ann')] });
  await start().store();
  if (fault === 'lost') target.objects.clear();
  else for (const { bytes } of target.objects.values()) bytes[20] ^= 1;
  target.clock.skip(HOUR_MS);
  await eventually(expectCurrent);
});

test('a target that does not answer delays only the first change', async () => {
  const { target, metaStore, start, expectCurrent, warnings } = await open();
  const writer = start();
  await writer.store();
  const { promise: answer, resolve } = Promise.withResolvers<void>();
  target.around = (_method, _key, perform) => answer.then(perform);
  await metaStore.transact({ put: [user('ann')] });
  const first = writer.storeInTime();
  await eventually(() => target.calls.list > 0);
  target.clock.skip(10_000);
  expect([await first, await writer.storeInTime()]).toEqual([false, false]);
  expect(warnings.at(-1)).toMatch(/"ann".*has not finished/);
  resolve();
  await writer.store();
  expect(warnings.at(-1)).toBeUndefined();
  await expectCurrent();
});

test('a deletion that the hub has forgotten still ends the sessions in the point', () => {
  const point = [...['ann', 'stolen', 'kept'].map(user), { key: 'security/generation/bob', value: 5 }];
  const logins = new Map<string, unknown>([
    ['security/generation/*', 9],
    ['security/user/stolen', { source: 'runtime', tokens: [], removedAtMs: 8 }],
    ['security/user/kept', user('kept', 1).value],
  ]);
  const { metadata } = applyLogins(point, { logins, version: undefined, doubt: undefined }, {});
  expect(Object.fromEntries(loginsOf(metadata))).toEqual({
    ...Object.fromEntries(logins),
    'security/generation/ann': 9,
    'security/generation/stolen': 9,
    'security/generation/bob': 5,
  });
});
