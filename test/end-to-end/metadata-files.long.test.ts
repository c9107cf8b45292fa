// Each small metadata file is lost in each way. The hub rebuilds it, or names a command that does.
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { markAsMember, readNodeIdentity } from '../../storage/files/data-directory.ts';
import { nodeFileSystem } from '../../storage/index.ts';
import { findPartitions } from '../../storage/log-dirs/placement-rebuild.ts';
import { ReplicaCheckpoint } from '../../storage/replica/checkpoint.ts';
import { startHub, type TestHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { inspect, runLog } from '../helpers/inspect.ts';
import { openStore } from '../helpers/store-fixture.ts';
import { consume, polylog, produce, unmount } from '../helpers/volume-pool.ts';

const BASE = '[topics]\nstate_partitions = 1\n';
const TOML = `${BASE}[[volume]]\nname = "cold"\npath = "cold"\n[[volume]]\nname = "spare"\npath = "spare"\n`;

const LOSSES: Record<string, (path: string) => void> = {
  zeros: (path) => writeFileSync(path, Buffer.alloc(existsSync(path) ? readFileSync(path).length : 100)),
  empty: (path) => writeFileSync(path, ''),
  missing: (path) => rmSync(path, { force: true }),
  junk: (path) => writeFileSync(path, Buffer.from('{"formatVersion":1,"\xfe\x01', 'latin1')),
};

const PARTITION_FILES = [
  'manifest.json',
  'recovery-checkpoint.json',
  'leader-epochs.json',
  'compaction-checkpoint.json',
  'producer-state.snapshot',
];

/** The losses after which a command is needed. */
const SINGLE_NODE_FILES: Record<string, string[]> = {
  'data/node.json': ['zeros', 'empty', 'junk'],
  'data/volumes.json': [],
  'data/scrub.json': [],
  'data/log-ends.json': [],
  'data/clock.json': [],
  'data/topics/plain/topic.json': [],
  'data/topics/pooled/topic.json': [],
  'cold/topics/pooled/topic.json': [],
  'cold/pool-volume.json': [],
  'spare/pool-volume.json': Object.keys(LOSSES),
  ...Object.fromEntries(PARTITION_FILES.map((name) => [`data/topics/plain/0/${name}`, []])),
};

const MEMBER_FILES: Record<string, string[]> = {
  'node.json': Object.keys(LOSSES),
  'replicas.json': ['zeros', 'empty', 'junk'],
  'cluster.json': ['zeros', 'empty', 'junk'],
  'layout.json': ['zeros', 'empty', 'junk'],
};

const casesOf = (files: Record<string, string[]>) =>
  Object.entries(files).flatMap(([file, manual]) =>
    Object.keys(LOSSES).map((loss) => [file, loss, manual.includes(loss)] as const),
  );

const [original, scratch] = [temporaryDirectory(), temporaryDirectory()];
const at = (...names: string[]): string => join(scratch.path, ...names);

beforeAll(async () => {
  for (const name of ['cold', 'spare']) mkdirSync(at(name));
  const hub = await startHub(scratch.path, TOML);
  await polylog(hub, 'topics create plain');
  await polylog(hub, 'topics create pooled --partitions 2 --config polylog.volumes=cold');
  for (const topic of ['plain', 'pooled']) await produce(hub, topic, 0, 'old', 0);
  await hub.stop();
  cpSync(scratch.path, original.path, { recursive: true });
});

afterAll(() => {
  for (const directory of [original, scratch]) directory.remove();
});

/** The files record absolute paths, so every test uses the same directory. */
function reset(): void {
  scratch.remove();
  cpSync(original.path, scratch.path, { recursive: true });
}

/** Returns the running hub, or the reason why it or one of its volumes does not start. */
async function tryStart(toml = TOML): Promise<TestHub | string> {
  const hub = await startHub(scratch.path, toml).catch((error: Error) => error.message);
  if (typeof hub === 'string') return hub;
  onTestFinished(() => hub.stop());
  const problem = hub.broker.hub.logDirs.list().find((dir) => dir.problem !== undefined)?.problem;
  if (problem !== undefined) await hub.stop();
  return problem ?? hub;
}

function runNamedCommand(message: unknown, ...extra: string[]) {
  const command = /`polylog log (repair [^`]*)`/.exec(String(message))?.[1];
  expect(command, String(message)).toBeDefined();
  return runLog([...command!.split(' '), ...extra], scratch.path);
}

async function expectWorking(started: TestHub | string): Promise<void> {
  if (typeof started === 'string') expect.fail(started);
  expect(started.broker.ready()).toEqual([]);
  for (const topic of ['plain', 'pooled']) {
    // The first is a duplicate.
    expect([await produce(started, topic, 0, 'old', 0), await produce(started, topic, 0, 'new', 1)]).toEqual([
      0, 0,
    ]);
    expect(await consume(started, topic, 0)).toEqual(['old', 'new']);
  }
  await started.stop();
  // Only the next compaction replaces its checkpoint.
  const { errors } = await inspect(at('data'));
  expect(errors.filter(({ file }) => !file.endsWith('compaction-checkpoint.json'))).toEqual([]);
}

it('the table has every small file', () => {
  const names = readdirSync(original.path, { recursive: true, encoding: 'utf8' })
    .filter((path) => /\.(json|snapshot)$/.test(path))
    .map((path) => basename(path));
  expect(Object.keys(SINGLE_NODE_FILES).map((path) => basename(path))).toEqual(expect.arrayContaining(names));
});

it.each(casesOf(SINGLE_NODE_FILES))('a single node with %s: %s', async (file, loss, needsCommand) => {
  reset();
  LOSSES[loss]!(at(file));
  if (needsCommand) expect(await runNamedCommand(await tryStart())).toMatchObject({ exitCode: 0, err: '' });
  await expectWorking(await tryStart());
});

it.each(casesOf(MEMBER_FILES))('a cluster member with %s: %s', async (file, loss, needsCommand) => {
  reset();
  const directory = at('data');
  const identity = (await readNodeIdentity(nodeFileSystem, directory))!;
  await markAsMember(nodeFileSystem, directory, identity);
  writeFileSync(at('data/cluster.json'), '{"revision":1}');
  const { nodeId, clusterId } = identity;
  const open = async (): Promise<void> => {
    const { store } = await openStore({ directory, nodeId, clusterId });
    try {
      await new ReplicaCheckpoint(store).load();
      await store.metadataRevision.read();
      await store.metadataRevision.readLayout();
      expect(store.identity).toMatchObject({ diskId: identity.diskId, isClusterMember: true });
    } finally {
      await store.close();
    }
  };
  LOSSES[loss]!(at('data', file));
  if (needsCommand)
    expect(await runNamedCommand(await open().catch(String))).toMatchObject({ exitCode: 0, err: '' });
  await open();
});

describe('a lost volumes.json is not guessed', () => {
  function loseFile(): void {
    reset();
    LOSSES['zeros']!(at('data/volumes.json'));
  }

  it('while a volume is unmounted', async () => {
    loseFile();
    const mount = unmount(at('cold'));
    const refusal = await tryStart();
    expect(await runNamedCommand(refusal)).toMatchObject({
      exitCode: 1,
      err: expect.stringContaining('is empty'),
    });
    mount();
    await expectWorking(await tryStart());
  });

  it('while a volume is missing from the configuration', async () => {
    loseFile();
    for (const toml of [BASE, `${BASE}[[volume]]\nname = "spare"\npath = "spare"\n`])
      expect(await runNamedCommand(await tryStart(toml))).toMatchObject({
        exitCode: 1,
        err: expect.stringContaining('(pooled:0, pooled:1)'),
      });
    await expectWorking(await tryStart());
  });

  it("while the volume of a topic's last partition is missing from the configuration", async () => {
    loseFile();
    renameSync(at('cold/topics/pooled/0'), at('data/topics/pooled/0'));
    const refusal = await tryStart(`${BASE}[[volume]]\nname = "spare"\npath = "spare"\n`);
    expect(String(refusal)).toContain('partition pooled:1 is on none of the volumes');
    expect(existsSync(at('data/topics/pooled/1'))).toBe(false);
    await expectWorking(await tryStart());
  });

  it("while a volume is missing from a cluster member's configuration", async () => {
    reset();
    const directory = at('data');
    const identity = (await readNodeIdentity(nodeFileSystem, directory))!;
    await markAsMember(nodeFileSystem, directory, identity);
    const { nodeId, clusterId } = identity;
    const open = (...names: string[]) => {
      const logDirs = names.map((name) => ({ name, path: at(name), reserveBytes: 0 }));
      return openStore({ directory, nodeId, clusterId, logDirs });
    };
    const { store } = await open('cold', 'spare');
    const checkpoint = new ReplicaCheckpoint(store);
    const { copies } = await findPartitions(nodeFileSystem, directory, store.placement.file.volumes);
    for (let logId = 0; logId < copies.size; logId++) checkpoint.set(logId, { highWatermark: 1 });
    await checkpoint.save();
    await store.close();
    LOSSES['zeros']!(at('data/volumes.json'));
    await expect(open('spare')).rejects.toThrow(`only ${copies.size - 2} of this node's ${copies.size}`);
    await (await open('cold', 'spare')).store.close();
  });

  it('if a move has left two copies', async () => {
    loseFile();
    cpSync(at('cold/topics/pooled/0'), at('data/topics/pooled/0'), { recursive: true });
    const refusal = await tryStart();
    expect((await runNamedCommand(refusal)).err).toContain('--keep pooled:0=VOLUME');
    expect((await runNamedCommand(refusal, '--keep', 'pooled:0=cold', '--dry-run')).exitCode).toBe(0);
    expect(await tryStart()).toBe(refusal);
    expect((await runNamedCommand(refusal, '--keep', 'pooled:0=cold')).exitCode).toBe(0);
    expect(readdirSync(at('data/set-aside'))).toHaveLength(1);
    await expectWorking(await tryStart());
  });
});
