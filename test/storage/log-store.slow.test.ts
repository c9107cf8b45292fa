// The store on a real disk: locking, node identity, topic recreation and index rebuilding.
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, inject, it } from 'vitest';
import { nodeFileSystem } from '../../storage/files/file-system.ts';
import { withChecksums } from '../../storage/indexes/checksums.ts';
import { openLevelIndex } from '../../storage/indexes/database.ts';
import { SPACE_OFFSETS } from '../../storage/indexes/offset-index.ts';
import {
  append,
  codeOf,
  logConfig,
  openStore,
  PARTITION,
  readAll,
  record,
  valuesOf,
  withDirectory,
} from '../helpers/store-fixture.ts';

const HOLDER = join(import.meta.dirname, '../helpers/store-holder.mjs');

/** Opens the store in a child process and returns its first output. */
async function holder(directory: string): Promise<{ child: ChildProcess; output: string }> {
  expect(inject('buildError')).toBe('');
  const child = spawn(process.execPath, [HOLDER, directory], { stdio: ['pipe', 'pipe', 'inherit'] });
  const [output] = await once(child.stdout!, 'data');
  return { child, output: String(output).trim() };
}

describe('the data directory', () => {
  it('is created and keeps its node identity', () =>
    withDirectory(async (parent) => {
      const directory = join(parent, 'data');
      const first = await openStore({ directory });
      await first.store.close();
      expect(JSON.parse(await readFile(join(directory, 'node.json'), 'utf8'))).toEqual({
        formatVersion: 5,
        features: [],
        clusterMember: false,
        clusterId: 'uuid-1',
        nodeId: 1,
        diskId: 'uuid-2',
        cleanStop: true,
        checksum: expect.stringMatching(/^[0-9a-f]{8}$/),
      });
      const second = await openStore({ directory });
      expect(second.store.identity).toMatchObject({ ...first.store.identity, previousStopWasClean: true });
      await second.store.close();
      expect(await codeOf(openStore({ directory, nodeId: 2 }))).toBe('data-directory');
    }));

  it('is rejected if it is a file, is under a file or has no parent', () =>
    withDirectory(async (parent) => {
      await writeFile(join(parent, 'file'), 'x');
      const openError = (directory: string): Promise<unknown> =>
        openStore({ directory }).catch((error) => error);
      expect(await openError(join(parent, 'file'))).toMatchObject({
        code: 'data-directory',
        message: expect.stringMatching(/is a file/),
      });
      expect(await openError(join(parent, 'file/data'))).toMatchObject({
        code: 'data-directory',
        message: expect.stringMatching(/a path component is a file/),
      });
      expect(await openError(join(parent, 'none/data'))).toMatchObject({
        code: 'data-directory',
        message: expect.stringMatching(/parent directory does not exist/),
      });
    }));

  it('is rejected if it is not writable', () =>
    withDirectory(async (directory) => {
      const denied = Object.assign(new Error('permission denied'), { code: 'EACCES' });
      const fileSystem = { ...nodeFileSystem, checkWritable: () => Promise.reject(denied) };
      await expect(openStore({ directory, fileSystem })).rejects.toMatchObject({
        code: 'data-directory',
        message: expect.stringMatching(/is not writable/),
      });
    }));

  it('is rejected if node.json is corrupt', () =>
    withDirectory(async (directory) => {
      await writeFile(join(directory, 'node.json'), '{"clusterId":');
      expect(await codeOf(openStore({ directory }))).toBe('format');
    }));

  it('is locked against this process and others, and free again after kill -9', () =>
    withDirectory(async (parent) => {
      const directory = join(parent, 'data');
      const { child, output } = await holder(directory);
      try {
        expect(output).toBe('open');
        expect(await codeOf(openStore({ directory }))).toBe('locked');
      } finally {
        child.kill('SIGKILL');
        await once(child, 'exit');
      }
      const { store } = await openStore({ directory });
      expect(store.identity.previousStopWasClean).toBe(false);
      const log = await store.openPartition({ ...PARTITION, leaderEpoch: 2 });
      expect(valuesOf(await readAll(log))).toEqual(['held']);
      expect(await codeOf(openStore({ directory }))).toBe('locked');
      const another = await holder(directory);
      expect(another.output).toBe('locked');
      await once(another.child, 'exit');
      await store.close();
    }));
});

describe('partitions', () => {
  it('are independent', () =>
    withDirectory(async (directory) => {
      const { store } = await openStore({ directory });
      const logs = await Promise.all(
        [0, 1, 2, 3, 4].map((partition) =>
          store.openPartition({ ...PARTITION, partition, logId: partition + 1 }),
        ),
      );
      const flushed = logs.map((log, index) => append(log, [record(`p${index}`)]).flushed);
      expect(await Promise.all(flushed)).toEqual(Array(5).fill(undefined));
      for (const [index, log] of logs.entries()) expect(valuesOf(await readAll(log))).toEqual([`p${index}`]);
      await store.close();
      expect((await readdir(join(directory, 'topics/events'))).sort()).toEqual([
        '0',
        '1',
        '2',
        '3',
        '4',
        'topic.json',
      ]);
    }));

  it('report their highest leader epoch on disk, or 0 if missing', () =>
    withDirectory(async (directory) => {
      const { store } = await openStore({ directory });
      expect(await store.diskLeaderEpoch('events', PARTITION.topicId, 0)).toBe(0);
      const log = await store.openPartition({ ...PARTITION, leaderEpoch: 7 });
      await append(log, [record('x')]).flushed;
      expect(await store.diskLeaderEpoch('events', PARTITION.topicId, 0)).toBe(7);
      expect(await store.diskLeaderEpoch('events', PARTITION.topicId, 1)).toBe(0);
      expect(await store.diskLeaderEpoch('events', 'another', 0)).toBe(0);
      await store.close();
      expect(await codeOf(store.openPartition(PARTITION))).toBe('closed');
    }));
});

describe('a topic', () => {
  const recreated = { ...PARTITION, topicId: 'incarnation-2', logId: 2 };

  it('is empty after deletion and recreation', () =>
    withDirectory(async (directory) => {
      const { store } = await openStore({ directory });
      const log = await store.openPartition(PARTITION);
      const { flushed } = append(log, [record('old')]);
      await store.deleteTopic('events', PARTITION.topicId);
      expect(await flushed).toBeUndefined();
      expect(await codeOf(() => append(log, [record('x')]))).toBe('deleted');
      const second = await store.openPartition(recreated);
      expect([second.logStartOffset, second.logEndOffset]).toEqual([0, 0]);
      await append(second, [record('new')]).flushed;
      expect(valuesOf(await readAll(second))).toEqual(['new']);
      await store.deleteTopic('events', PARTITION.topicId);
      expect(valuesOf(await readAll(second))).toEqual(['new']);
      await store.close();
      expect(await readdir(join(directory, 'deleted'))).toEqual([]);
    }));

  it('whose removal was interrupted is removed at the next start', () =>
    withDirectory(async (directory) => {
      await mkdir(join(directory, 'deleted/some-id/0'), { recursive: true });
      await writeFile(join(directory, 'deleted/some-id/0/x.log'), 'x');
      const { store } = await openStore({ directory });
      await store.close();
      expect(await readdir(join(directory, 'deleted'))).toEqual([]);
    }));

  it('is quarantined if its directory has another topic id', () =>
    withDirectory(async (directory) => {
      const { store, log } = await openStore({ directory });
      await append(await store.openPartition(PARTITION), [record('old')]).flushed;
      await store.close();
      const next = await openStore({ directory });
      const second = await next.store.openPartition(recreated);
      expect(second.logEndOffset).toBe(0);
      expect(next.log.named('topic.set-aside').length).toBe(1);
      expect(log.named('topic.set-aside').length).toBe(0);
      await next.store.close();
      const quarantine = join(directory, 'set-aside', PARTITION.topicId, '0');
      expect(await readdir(quarantine)).toContain('00000001-00000000000000000000.log');
    }));

  it.each([
    ['is missing', undefined],
    ['is empty', ''],
    ['is corrupt', '{"topicId":'],
  ])('whose topic.json %s keeps its records and logs a warning', (_title, text) =>
    withDirectory(async (directory) => {
      const { store } = await openStore({ directory });
      await append(await store.openPartition(PARTITION), [record('kept')]).flushed;
      await store.close();
      const path = join(directory, 'topics/events/topic.json');
      await (text === undefined ? rm(path) : writeFile(path, text));
      for (const warnings of [1, 0]) {
        const next = await openStore({ directory });
        expect(await next.store.diskLeaderEpoch('events', PARTITION.topicId, 0)).toBe(2 - warnings);
        const partition = await next.store.openPartition({ ...PARTITION, leaderEpoch: 3 - warnings });
        expect(valuesOf(await readAll(partition))).toEqual(['kept']);
        expect(next.log.named('topic.id-made-anew').length).toBe(warnings);
        await next.store.close();
      }
    }),
  );
});

describe('the index', () => {
  async function fill(directory: string): Promise<void> {
    const { store } = await openStore({ directory, indexIntervalBytes: 300 });
    const log = await store.openPartition({ ...PARTITION, config: logConfig({ segmentBytes: 20_000 }) });
    for (let index = 0; index < 300; index++) {
      const { flushed } = append(log, [record(`v${index}`.padEnd(100), 1000 + index)]);
      if (index % 50 === 49) await flushed;
    }
    await store.close();
  }

  async function expectLookups(directory: string): Promise<void> {
    const { store } = await openStore({ directory, indexIntervalBytes: 300, tailCacheBytes: 0 });
    const log = await store.openPartition({
      ...PARTITION,
      leaderEpoch: 2,
      config: logConfig({ segmentBytes: 20_000 }),
    });
    for (const offset of [0, 7, 150, 299]) {
      expect(valuesOf(await readAll(log, offset, 1, offset + 1))).toEqual([`v${offset}`.padEnd(100)]);
      expect(await log.offsetForTime(1000 + offset, 300)).toMatchObject({
        offset,
        timestampMs: 1000 + offset,
      });
    }
    expect(await log.offsetForTime(1300, 300)).toBeUndefined();
    expect(await log.offsetOfMaxTimestamp(300)).toMatchObject({ offset: 299 });
    expect(await log.offsetOfMaxTimestamp(123)).toMatchObject({ offset: 122 });
    await store.close();
  }

  it('serves lookups after a restart', () =>
    withDirectory(async (directory) => {
      await fill(directory);
      await expectLookups(directory);
    }));

  it('is rebuilt if deleted', () =>
    withDirectory(async (directory) => {
      await fill(directory);
      await rm(join(directory, 'index'), { recursive: true });
      await expectLookups(directory);
      await expectLookups(directory);
    }));

  it('is rebuilt if its files are corrupt', () =>
    withDirectory(async (directory) => {
      await fill(directory);
      for (const name of await readdir(join(directory, 'index'))) {
        if (/^(MANIFEST|CURRENT)/.test(name)) await writeFile(join(directory, 'index', name), 'nonsense');
      }
      await expectLookups(directory);
    }));

  it.each([/^MANIFEST/, /^CURRENT/, /^LOG/, /log$/])('is rebuilt if %s is a directory', (pattern) =>
    withDirectory(async (directory) => {
      await fill(directory);
      for (const name of await readdir(join(directory, 'index'))) {
        if (!pattern.test(name)) continue;
        await rm(join(directory, 'index', name));
        await mkdir(join(directory, 'index', name, 'inside'), { recursive: true });
      }
      await expectLookups(directory);
    }),
  );

  it('is rebuilt if its directory is a file', () =>
    withDirectory(async (directory) => {
      await fill(directory);
      await rm(join(directory, 'index'), { recursive: true });
      await writeFile(join(directory, 'index'), 'nonsense');
      await expectLookups(directory);
    }));

  it('does not cause wrong reads when its positions are wrong', () =>
    withDirectory(async (directory) => {
      await fill(directory);
      const index = withChecksums(await openLevelIndex(join(directory, 'index'), () => {}), () => {});
      const rows = [];
      for (;;) {
        const row = await index.floor(Buffer.of(SPACE_OFFSETS), Buffer.of(SPACE_OFFSETS + 1));
        if (row === undefined) break;
        // Make every position off by one.
        for (let at = 7; at < row.value.length; at += 16) row.value[at]! ^= 1;
        rows.push(row);
        await index.clear(row.key, row.key);
      }
      expect(rows).not.toEqual([]);
      await index.put(rows);
      await index.close();
      await expectLookups(directory);
      await expectLookups(directory);
    }));

  /** Links LevelDB's next manifest files to a device that rejects writes. */
  async function failWrites(directory: string, device: string): Promise<() => Promise<void>> {
    const names = Array.from({ length: 50 }, (_, index) => `MANIFEST-${`${index}`.padStart(6, '0')}`);
    const links = names.map((name) => join(directory, name)).filter((path) => !existsSync(path));
    for (const path of links) await symlink(device, path);
    return async () => {
      for (const path of links) await rm(path, { force: true });
    };
  }

  const filesOf = async (directory: string) => {
    const names = (await readdir(directory)).filter((name) => !name.startsWith('LOG')).sort();
    return Promise.all(names.map(async (name) => [name, await readFile(join(directory, name), 'latin1')]));
  };

  it.skipIf(!existsSync('/dev/full') || !existsSync('/proc/version')).each([
    ['is full', '/dev/full', 'disk-full', /index.*No space left/i],
    ['fails', '/proc/version', 'io', /index.*(?:error|denied|permitted).*was left unchanged/],
  ] as const)(
    'is left unchanged and fails startup on a disk that %s (needs %s)',
    (_title, device, code, message) =>
      withDirectory(async (directory) => {
        await fill(directory);
        const before = await filesOf(join(directory, 'index'));
        const restore = await failWrites(join(directory, 'index'), device);
        await expect(openStore({ directory })).rejects.toMatchObject({
          code,
          message: expect.stringMatching(message),
        });
        await restore();
        expect(await filesOf(join(directory, 'index'))).toEqual(expect.arrayContaining(before));
        await expectLookups(directory);
      }),
  );
});
