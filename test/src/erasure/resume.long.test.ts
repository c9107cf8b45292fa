// An erasure outlasts crashes, stopped nodes and restores.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Eraser } from '../../../storage/compaction/erasure.ts';
import { copyCrashImage } from '../../helpers/crash-image.ts';
import { startHub } from '../../helpers/hub.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { inspect } from '../../helpers/inspect.ts';
import { eventually } from '../../helpers/wait.ts';
import { unpackFixture } from '../../release/data-archive.ts';
import { captureCommand } from '../cli/run-command.ts';
import { type Fleet, MODES, openFleet, startFleet } from '../customers/fixture.ts';
import { filesWithSecrets, recordsOf, seriesCount, TOML, withoutSecrets, writeHistory } from './fixture.ts';

const REQUEST = { devices: [{ name: 'a-1' }], confirm: true };

function newDirectory(): string {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  return path;
}

const erasureOf = async (fleet: Fleet) => (await fleet.api('device-erasures')).body.items[0];
const untilDone = (fleet: Fleet) =>
  eventually(async () => expect(await erasureOf(fleet)).toMatchObject({ state: 'done' }), {
    timeoutMs: 30_000,
    intervalMs: 50,
  });

test('finishes after a crash at each step, and spares the messages of the next run', {
  timeout: 240_000,
}, async () => {
  const fleet = await startFleet('one node', { toml: TOML });
  await writeHistory(fleet);
  const { hub, messaging } = fleet.nodes[0].broker;
  const expected = withoutSecrets(await recordsOf(fleet.nodes[0]));
  const images = new Map<string, string>();
  onTestFinished(() => void vi.restoreAllMocks());
  for (const [owner, step] of [
    [hub.erasures, 'setCutoff'],
    [messaging.devices, 'eraseRetained'],
    [hub.erasures, 'setProgress'],
    [hub.delays.queue, 'cancel'],
    [Eraser.prototype, 'erase'],
    [hub.erasures, 'notifyErased'],
  ]) {
    const original = owner[step];
    vi.spyOn(owner, step).mockImplementation(function (this: unknown, ...args) {
      // Between two partitions of the readings, or else before the step's first call.
      const isDue = step !== 'erase' || args[0].log.name === 'readings-1' || args[0].log.topic === 'status';
      if (isDue && !images.has(step)) {
        images.set(step, newDirectory());
        copyCrashImage(join(fleet.directory, 'data'), join(images.get(step)!, 'data'));
      }
      return original.apply(this, args);
    });
  }
  expect(await fleet.polylog('devices erase a-1 --yes')).toMatchObject({ exitCode: 0 });
  await fleet.stop();
  vi.restoreAllMocks();
  expect(images.size).toBe(6);

  for (const [step, directory] of images) {
    const resumed = await openFleet('one node', { directory, toml: TOML });
    await (await resumed.device('admin')).publishAsync('readings/a-1/later', 'later', { qos: 1 });
    await untilDone(resumed);
    const records = await recordsOf(resumed.nodes[0]);
    expect(
      records.filter((record) => !record.endsWith(' later')),
      step,
    ).toEqual(expected);
    expect(records, step).toHaveLength(expected.length + 1);
    expect((await resumed.api('mqtt/last-values?filter=%2B/a-1/%23')).body.items, step).toMatchObject([
      { topic: 'readings/a-1/later' },
    ]);
    await resumed.stop();
    expect(await filesWithSecrets(directory), step).toEqual([]);
    expect(await inspect(join(directory, 'data')), step).toMatchObject({ exitCode: 0, errors: [] });
  }
});

test.for(['replicated', 'shared volume'] as const)(
  'is done only after a stopped node has returned (%s)',
  { timeout: 180_000 },
  async (mode) => {
    const fleet = await startFleet(mode, { toml: TOML });
    const cluster = fleet.cluster!;
    await writeHistory(fleet);
    const expected = withoutSecrets(await recordsOf(fleet.nodes[0]));
    await cluster.node(1).stop();
    await cluster.settled();
    expect(await fleet.api('device-logins:erase', REQUEST)).toMatchObject({ status: 200 });
    await eventually(
      async () => {
        const obstacle = expect.stringContaining('node 1: it is down');
        expect(await erasureOf(fleet)).toMatchObject({ state: 'erasing', obstacle });
        expect(await recordsOf(fleet.nodes[1])).toEqual(expected);
      },
      { timeoutMs: 30_000, intervalMs: 200 },
    );
    expect((await fleet.polylog('status')).out).toContain('the erasure of 1 device waits: node 1');

    await cluster.start(1);
    await untilDone(fleet);
    expect(await filesWithSecrets(cluster.directory)).toEqual([]);
    await cluster.settled();
    for (const node of cluster.nodes) {
      expect(await recordsOf(node)).toEqual(expected);
      expect([await seriesCount(node, 'a-1'), await seriesCount(node, 'a-10')]).toEqual([0, 300]);
    }
  },
);

test.for(MODES)('no restore brings erased records back (%s)', { timeout: 240_000 }, async (mode) => {
  const target = join(newDirectory(), 'nas');
  mkdirSync(target);
  const backup = `[backup]\nurl = "file://${target}"\ninterval = "1h"\n`;
  const takePoint = async ({ nodes }: Fleet) => {
    const outcome = await nodes[0].broker.continuousBackup.keepPoint(30_000);
    expect(outcome).toHaveProperty('id');
    return outcome.id;
  };
  async function restore(point: string, check: (directory: string) => Promise<void> = async () => {}) {
    const directory = newDirectory();
    const command = `restore file://${target} data --from ${point}`;
    const result = await captureCommand(command, '', { workingDirectory: directory });
    expect(result.exitCode, result.err).toBe(0);
    await check(directory);
    const restored = await openFleet('one node', { directory, toml: TOML + backup });
    expect(await erasureOf(restored)).toBeDefined();
    await untilDone(restored);
    await restored.settled();
    expect((await restored.customers())['a-1']).toBe('borg');
    expect(await filesWithSecrets(directory)).toEqual([]);
    return restored;
  }
  const publishLater = async (fleet: Fleet) =>
    (await fleet.device('a-1')).publishAsync('readings/a-1/later', 'later', { qos: 1 });

  const fleet = await startFleet(mode, { toml: TOML + backup });
  await writeHistory(fleet);
  const expected = withoutSecrets(await recordsOf(fleet.nodes[0]));
  const earlier = await takePoint(fleet);
  expect(await fleet.polylog('devices assign a-1 --customer borg --erase')).toMatchObject({ exitCode: 0 });
  await publishLater(fleet);
  const withLater = await recordsOf(fleet.nodes[0]);
  expect(withLater).toHaveLength(expected.length + 1);
  const later = await takePoint(fleet);
  await fleet.stop();

  const fromLater = await restore(later, async (directory) => {
    expect(await filesWithSecrets(directory)).toEqual([]);
    expect(await inspect(join(directory, 'data'))).toMatchObject({ exitCode: 0, errors: [] });
  });
  expect(await recordsOf(fromLater.nodes[0])).toEqual(withLater);
  await fromLater.stop();
  for (const point of [earlier, `${earlier} --old-logins`]) {
    const fromEarlier = await restore(point);
    expect(await recordsOf(fromEarlier.nodes[0])).toEqual(expected);
    await publishLater(fromEarlier);
    expect(await recordsOf(fromEarlier.nodes[0])).toHaveLength(expected.length + 1);
    await fromEarlier.stop();
  }
});

test('finishes the erasure in the stored fixture', async () => {
  const directory = newDirectory();
  unpackFixture('erasure', 'pending', join(directory, 'data'));
  expect(await filesWithSecrets(directory)).toContainEqual(expect.stringContaining('readings/1/'));
  const hub = await startHub(directory);
  onTestFinished(() => hub.stop());
  await eventually(() => expect(hub.broker.erasures.get('a-1')).toMatchObject({ state: 'done' }));
  expect(await recordsOf(hub)).toEqual(Array(6).fill(expect.stringMatching(/ kept$/)));
  expect(await filesWithSecrets(directory)).toEqual([]);
});
