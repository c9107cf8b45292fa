import callbackFs from 'node:fs';
import fs from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { nodeFileSystem } from '../../../storage/files/file-system.ts';
import { PinnedDirectory } from '../../../storage/files/pinned-directory.ts';
import { FileWatch } from '../../../storage/log-dirs/file-watch.ts';
import { PARTITIONS, Site } from '../../end-to-end/data-directory/site.ts';
import { logConfig, openStore, PARTITION, withDirectory } from '../../helpers/store-fixture.ts';
import { WAIT } from '../../helpers/volume-pool.ts';

it('raises no alarm during rolls, retention, compaction and compression', async () => {
  const site = await new Site().start();
  const configs = {
    compressed: {},
    compacted: { 'cleanup.policy': 'compact' },
    deleted: { 'retention.bytes': '1', 'flush.messages': '1000' },
  };
  for (const [name, config] of Object.entries(configs)) await site.create(name, config);
  const logs = Object.keys(configs).flatMap((name) => PARTITIONS.map((at) => site.log(name, at)));
  const watch = new FileWatch(site.store.context, () => logs);
  watch.stop();
  let isDone = false;
  const checking = (async () => {
    while (!isDone) await watch.check();
  })();
  try {
    for (let round = 0; round < 4; round++) {
      for (const name of Object.keys(configs)) await (await site.write(name, 2, 200)).roll(name);
      await site.store.maintain();
    }
  } finally {
    isDone = true;
    await checking;
  }
  expect(site.log('compressed').segments[0]!.compressed).toBeDefined();
  expect(site.log('compacted').compactionCount).toBeGreaterThan(0);
  expect(site.log('deleted').logStartOffset).toBeGreaterThan(0);
  expect(logs.filter((log) => log.failed || log.losses.mayHaveDamage).map(({ name }) => name)).toEqual([]);
});

it('reports the disk once it is full, without any append', () =>
  withDirectory(async (root) => {
    let freeBytes = 2 ** 40;
    const fileSystem = { ...nodeFileSystem, freeBytes: async () => freeBytes };
    const { store } = await openStore({ directory: join(root, 'data'), fileSystem, diskReserveBytes: 1000 });
    const watch = new FileWatch(store.context, () => []);
    watch.stop();
    freeBytes = 0;
    await watch.check().finally(() => store.close());
    expect(store.isDiskSpaceLow).toBe(true);
  }));

describe.runIf(process.platform === 'linux')('idle logs (Linux only)', () => {
  afterEach(() => {
    vi.restoreAllMocks();
    syncBuiltinESMExports();
  });

  /** `check` returns the number of logs that it polled. */
  const withIdleLogs = (run) =>
    withDirectory(async (root) => {
      const { store } = await openStore({ directory: join(root, 'data') });
      const logs = await Promise.all(
        Array.from({ length: 20 }, (_, at) =>
          store.openPartition({ ...PARTITION, partition: at, logId: PARTITION.logId + at }),
        ),
      );
      const watch = new FileWatch(store.context, () => logs);
      const checkNow = watch.check.bind(watch);
      // Timers must add no checks.
      vi.spyOn(FileWatch.prototype, 'check').mockResolvedValue();
      const stat = vi.spyOn(fs, 'stat');
      const check = async () => {
        syncBuiltinESMExports();
        stat.mockClear();
        await checkNow();
        return logs.filter(({ directory }) => stat.mock.calls.some(([path]) => path === directory)).length;
      };
      try {
        await run({ logs, check, away: join(root, 'away') });
      } finally {
        watch.stop();
        await store.close();
      }
    });

  it.each([
    ['.', 1],
    ['..', 20],
    ['../..', 20],
  ])('fail at the next check when their directory "%s" is moved', (moved, failedCount) =>
    withIdleLogs(async ({ logs, check, away }) => {
      await expect.poll(check).toBe(1);
      await fs.rename(join(logs[0].directory, moved), away);
      await check();
      expect(logs.filter(({ failed }) => failed?.message.includes('was removed'))).toHaveLength(failedCount);
    }),
  );

  it('are all polled after changes whose events were lost', () =>
    withIdleLogs(async ({ logs, check, away }) => {
      const { watch } = callbackFs;
      vi.spyOn(callbackFs, 'watch').mockImplementation((path) => watch(path));
      await expect.poll(check).toBe(1);
      await fs.rename(join(logs[0].directory, '..'), away);
      expect(await check()).toBe(20);
    }));

  it('are all polled once after a mount', () =>
    withIdleLogs(async ({ check }) => {
      await expect.poll(check).toBe(1);
      const { readFile } = fs;
      vi.spyOn(fs, 'readFile').mockImplementation(async (path, options) =>
        path === '/proc/self/mountinfo' ? 'other mounts' : readFile(path, options),
      );
      expect([await check(), await check()]).toEqual([20, 1]);
    }));

  const onNfs = () =>
    vi.spyOn(fs, 'statfs').mockResolvedValue({ ...callbackFs.statfsSync('.'), type: 0x6969 });
  const atWatchLimit = () =>
    vi.spyOn(callbackFs, 'watch').mockImplementation(() => {
      throw new Error('ENOSPC');
    });

  it.each([
    ['on NFS', onNfs],
    ["at the kernel's limit of watches", atWatchLimit],
  ])('are always polled %s', (_name, mock) =>
    withIdleLogs(async ({ check }) => {
      mock();
      for (let round = 0; round < 6; round++) expect(await check()).toBe(20);
    }),
  );
});

it('checks the data directory while a pool volume hangs', () =>
  withDirectory(async (root) => {
    const path = join(root, 'cold');
    await fs.mkdir(path);
    const { store } = await openStore({
      directory: join(root, 'data'),
      logDirs: [{ name: 'cold', path, isDefault: false, isCordoned: false, reserveBytes: 1 }],
    });
    const local = await store.openPartition(PARTITION);
    const config = logConfig({ volumes: ['cold'] });
    const cold = await store.openPartition({
      ...PARTITION,
      partition: 1,
      logId: PARTITION.logId + 1,
      config,
    });
    const verified = vi
      .spyOn(store.logDirs, 'verified')
      .mockImplementation(async (name) => (name === 'cold' ? new Promise(() => {}) : store.logDirs.main));
    const watch = new FileWatch(store.context, () => [local, cold]);
    watch.stop();
    void watch.check();
    await expect.poll(() => verified.mock.calls, WAIT).toContainEqual(['cold']);
    await fs.rename(local.directory, join(root, 'away'));
    await expect.poll(() => watch.check().then(() => local.failed?.message), WAIT).toContain('was removed');
    await store.close();
  }));

it('does not take a renumbered directory for another one', () =>
  withDirectory(async (directory) => {
    const stat = vi.spyOn(fs, 'stat').mockResolvedValueOnce({ dev: 1n, ino: 1n });
    const pin = await PinnedDirectory.open(directory).finally(() => stat.mockRestore());
    expect(await pin.change().finally(() => pin.close())).toBeUndefined();
  }));

it('shares a lookup only among the checks that precede it', () =>
  withDirectory(async (directory) => {
    const pin = await PinnedDirectory.open(directory);
    const before = await fs.stat(directory, { bigint: true });
    const stat = vi
      .spyOn(fs, 'stat')
      .mockResolvedValueOnce(before)
      .mockResolvedValueOnce({ dev: 1n, ino: 1n });
    const checks = [pin.change(), pin.change(), pin.change()];
    const changes = await Promise.all(checks).finally(() => stat.mockRestore());
    await pin.close();
    expect(changes).toEqual([undefined, 'replaced', 'replaced']);
  }));
