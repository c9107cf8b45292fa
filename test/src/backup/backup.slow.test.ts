// Backs up running hubs and starts hubs on the restored directories.
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import { connect, connectAsync } from 'mqtt';
import { Header } from 'tar';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { readArchive, writeArchive } from '../../../src/backup/archive.ts';
import { restoreBackup } from '../../../src/backup/restore.ts';
import { startBroker } from '../../../src/broker.ts';
import { fileOf } from '../../../storage/backup/index.ts';
import { recordingLogger, startHub, type TestHub } from '../../helpers/hub.ts';
import { kafkajsOn } from '../../helpers/kafka-clients.ts';
import { mqttJsOn, Queue } from '../../helpers/mqtt-clients.ts';
import { basic, listenerToml, openSecuredAdmin, PASSWORD } from '../admin/secured-fixture.ts';
import { captureCommand } from '../cli/run-command.ts';
import { validConfig } from '../config/fixtures.ts';

const root = fs.mkdtempSync(join(tmpdir(), 'polylog-backup-'));
afterAll(() => fs.rmSync(root, { recursive: true }));
const newDirectory = () => fs.mkdtempSync(join(root, 'hub-'));
const TOML = '[topics]\nstate_partitions = 1\npartitions = 1\n';

async function start(directory: string): Promise<TestHub> {
  const hub = await startHub(directory, TOML);
  onTestFinished(() => hub.stop());
  return hub;
}

const run = (workingDirectory: string, command: string, input: string | Buffer = '') =>
  captureCommand(command, input, { workingDirectory });

async function succeed(...args: Parameters<typeof run>): Promise<Buffer> {
  const { exitCode, bytes, err } = await run(...args);
  expect(exitCode, err).toBe(0);
  return bytes;
}

async function committedValues({ adminUrl }: TestHub, topic: string): Promise<number[]> {
  const url = `${adminUrl}/api/v1/topics/${topic}/records?from=start&limit=1000`;
  const lines = (await (await fetch(url)).text()).trim().split('\n');
  return lines.flatMap((line) => JSON.parse(line).value ?? []).map(Number);
}

const sequence = (length: number) => Array.from({ length }, (_, index) => index);

it('marks a backup with merged leader epochs, and its restore', async () => {
  const [source, directory] = [newDirectory(), newDirectory()];
  fs.cpSync(join(import.meta.dirname, '../../fixtures/format-5/merged/directory'), join(source, 'data'), {
    recursive: true,
  });
  const hub = await start(source);
  const archive = await succeed(root, `backup - --admin ${hub.adminUrl}`);
  const description = await restoreBackup(Readable.from([archive]), join(directory, 'data'), {
    onCorruptLog: ({ message }) => expect.unreachable(message),
  });
  const identity = JSON.parse(fs.readFileSync(join(directory, 'data', 'node.json'), 'utf8'));
  expect([description.formatVersion, identity.features]).toEqual([3, ['merged-epochs']]);
  const records = ({ adminUrl }: TestHub) => succeed(root, `consume orders start:end --admin ${adminUrl}`);
  expect(await records(await start(directory))).toEqual(await records(hub));
});

it('restores everything acknowledged before a backup under load, as one cut', async () => {
  const hub = await start(newDirectory());
  const directory = newDirectory();
  for (const topic of ['orders', 'Orders', 'plant', 'x'.repeat(249)])
    await succeed(root, `topics create ${topic} --admin ${hub.adminUrl}`);
  const session = { clientId: 'offline', clean: false, reconnectPeriod: 0 };
  const subscriber = await connectAsync(`mqtt://127.0.0.1:${hub.mqttPort}`, session);
  await subscriber.subscribeAsync('plant/#', { qos: 1 });
  await subscriber.endAsync();
  const publisher = await mqttJsOn(hub.mqttPort, 5);
  const producer = kafkajsOn(hub.kafkaPort).producer({ transactionalId: 'load' });
  await producer.connect();
  const counts = { transactions: 0, publishes: 0 };
  const transact = async () => {
    const transaction = await producer.transaction();
    for (const topic of ['orders', 'Orders'])
      await transaction.send({ topic, messages: [{ value: String(counts.transactions) }] });
    const partitions = [{ partition: 0, offset: String(counts.transactions + 1) }];
    await transaction.sendOffsets({ consumerGroupId: 'billing', topics: [{ topic: 'orders', partitions }] });
    await transaction.commit();
    counts.transactions++;
  };
  const publish = async () => {
    await publisher.publishAsync('plant/level', String(counts.publishes), { qos: 1, retain: true });
    counts.publishes++;
  };
  for (const _ of sequence(5)) await Promise.all([transact(), publish()]);
  let isLoaded = true;
  const load = [transact, publish].map(async (step) => {
    for (let count = 0; isLoaded && count < 900; count++) await step();
  });
  const acknowledged = { ...counts };
  await succeed(directory, `backup hub.tar --admin ${hub.adminUrl}`);
  isLoaded = false;
  await Promise.all(load);
  await Promise.all([producer.disconnect(), publisher.endAsync()]);
  expect(fs.statSync(join(directory, 'hub.tar')).mode & 0o777).toBe(0o600);
  expect((await run(directory, `backup hub.tar --admin ${hub.adminUrl}`)).err).toContain('already exists');

  await succeed(directory, 'restore hub.tar data');
  expect(String(await succeed(directory, 'log verify data'))).toMatch(/no errors\n$/);
  const restored = await start(directory);
  expect(restored.broker.hub.cluster.clusterId).toBe(hub.broker.hub.cluster.clusterId);
  const kafka = kafkajsOn(restored.kafkaPort);
  // Initializing the producer ends the transaction that was in progress.
  const [successor, admin] = [kafka.producer({ transactionalId: 'load' }), kafka.admin()];
  await Promise.all([successor.connect(), admin.connect()]);
  await successor.transaction();
  const [offsets] = await admin.fetchOffsets({ groupId: 'billing', topics: ['orders'] });
  await Promise.all([successor.disconnect(), admin.disconnect()]);
  const transactions = Number(offsets!.partitions[0]!.offset);
  expect(transactions).toBeGreaterThanOrEqual(acknowledged.transactions);
  expect(await committedValues(restored, 'orders')).toEqual(sequence(transactions));
  expect(await committedValues(restored, 'Orders')).toEqual(sequence(transactions));

  const published = await committedValues(restored, 'plant');
  expect(published).toEqual(sequence(Math.max(published.length, acknowledged.publishes)));
  const received = new Queue<number>();
  const resumed = connect(`mqtt://127.0.0.1:${restored.mqttPort}`, session);
  resumed.on('message', (_, payload) => received.push(Number(payload)));
  for (const value of published) expect(await received.next()).toBe(value);
  await resumed.subscribeAsync('plant/level');
  expect(await received.next()).toBe(published.at(-1));
  await resumed.endAsync();
  expect(restored.logged.filter((line) => line.startsWith('error'))).toEqual([]);
});

it('restores users created at run time', async () => {
  const hub = await openSecuredAdmin();
  onTestFinished(() => hub.close());
  const body = { name: 'pump', password: PASSWORD, role: 'viewer' };
  await hub.call({ method: 'POST', path: '/api/v1/users', body, headers: basic('admin') });
  const directory = newDirectory();
  const command = `backup hub.tar --admin ${hub.url} --password-stdin --user`;
  expect((await run(directory, `${command} operator`, PASSWORD)).err).toContain('requires the admin role');
  expect(fs.readdirSync(directory)).toEqual([]);
  await succeed(directory, `${command} admin`, PASSWORD);
  await succeed(directory, 'restore hub.tar data');
  const listener = listenerToml('mqtt', 'mqtt', 'auth = ["plain"]');
  const config = validConfig(`${listener}[server]\ndata_dir = "${directory}/data"\n${TOML}`);
  const restored = await startBroker(config.broker, recordingLogger([]), {});
  onTestFinished(() => restored.stop());
  expect(restored.hub.users.get('pump')?.role).toBe('viewer');
});

it('runs one backup at a time, and releases it on a disconnect or a shutdown', async () => {
  const directory = newDirectory();
  const hub = await start(directory);
  // Larger than the socket buffers, so that an unread response stalls.
  const publisher = await mqttJsOn(hub.mqttPort, 5);
  for (const _ of sequence(32)) await publisher.publishAsync('bulk/1', Buffer.alloc(900_000), { qos: 1 });
  await publisher.endAsync();
  const request = () => fetch(`${hub.adminUrl}/api/v1/backup`, { method: 'POST' });
  const runs = vi.spyOn(hub.broker.backups!, 'run');
  const abandoned = await request();
  expect((await request()).status).toBe(409);
  await abandoned.body!.cancel();
  await expect(runs.mock.results[0]!.value).rejects.toThrow();
  const interrupted = await request();
  expect(interrupted.status).toBe(200);
  await hub.stop();
  await expect(interrupted.arrayBuffer()).rejects.toThrow();
  expect(fs.readdirSync(join(directory, 'data/deleted'))).toEqual([]);
});

describe('restore', () => {
  let archive: Buffer;
  let archiveOfCorruptLog: Buffer;
  const flip = (bytes: Buffer, text: string) => {
    const copy = Buffer.from(bytes);
    copy[bytes.indexOf(text)]! ^= 1;
    return copy;
  };
  const forge = async (paths: string[], fields = {}) => {
    const description = { ...(await readArchive(Readable.from([archive]))), ...fields };
    return buffer(
      writeArchive(
        description,
        paths.map((path) => fileOf(path, 'x')),
      ),
    );
  };
  const replaceMember = (replacement: Buffer) => {
    const at = Math.floor(archive.indexOf('manifest.json') / 512) * 512;
    return Buffer.concat([archive.subarray(0, at), replacement, archive.subarray(at + 1024)]);
  };
  const link = Buffer.alloc(512);
  new Header({ path: 'topics/a/topic.json', type: 'SymbolicLink', linkpath: '../../..', size: 0 }).encode(
    link,
  );

  beforeAll(async () => {
    const directory = newDirectory();
    const hub = await startHub(directory, `${TOML}[[topic]]\nname = "orders"\n`);
    await succeed(root, `produce orders --admin ${hub.adminUrl}`, 'payload\n');
    archive = await succeed(root, `backup - --admin ${hub.adminUrl}`);
    const log = join(directory, 'data/topics/orders/0');
    const segment = join(log, fs.readdirSync(log).find((name) => name.endsWith('.log'))!);
    fs.writeFileSync(segment, flip(fs.readFileSync(segment), 'payload'), { flag: 'r+' });
    archiveOfCorruptLog = await succeed(root, `backup - --admin ${hub.adminUrl}`);
    await hub.stop();
  });

  it.each<[string, () => Buffer | Promise<Buffer>, string]>([
    ['a changed record', () => flip(archive, 'payload'), 'do not match'],
    ['changed metadata', () => flip(archive, 'logIds'), 'do not match'],
    ['a changed header', () => flip(archive, 'manifest.json'), 'damaged'],
    ['a missing member', () => replaceMember(Buffer.alloc(0)), 'do not match'],
    ['a truncated segment', () => archive.subarray(0, archive.indexOf('payload')), 'truncated'],
    ['a symbolic link', () => replaceMember(link), 'not a regular file'],
    ['a parent path', () => forge(['../escaped']), 'unexpected member'],
    ['a parent as the topic', () => forge(['topics/../topic.json']), 'unexpected member'],
    ['an absolute path', () => forge([join(root, 'escaped')]), 'unexpected member'],
    ['an identity file', () => forge(['node.json']), 'unexpected member'],
    ['a duplicate member', () => forge(['topics/a/topic.json', 'topics/a/topic.json']), 'EEXIST'],
    ['a newer format', () => forge([], { formatVersion: 5 }), 'format version 5'],
    ['a compressed archive', () => gzipSync(archive), 'decompress'],
    ['a log that was corrupt on the hub', () => archiveOfCorruptLog, '--allow-corrupt-logs'],
  ])('refuses %s and leaves no data', async (_, input, message) => {
    const directory = newDirectory();
    const { exitCode, err } = await run(directory, 'restore - data', await input());
    expect([exitCode, err]).toEqual([1, expect.stringContaining(message)]);
    expect([fs.readdirSync(directory), fs.readdirSync(join(directory, 'data'))]).toEqual([['data'], []]);
  });

  it('detects truncation at and within every block, and accepts any chunk size', async () => {
    for (let block = 0; block < archive.length; block += 512)
      for (const end of [block, block + 1, block + 511])
        await expect(readArchive(Readable.from([archive.subarray(0, end)]))).rejects.toThrow('truncated');
    const chunks = sequence(Math.ceil(archive.length / 7)).map((at) => archive.subarray(7 * at, 7 * at + 7));
    expect((await readArchive(Readable.from(chunks))).nodeId).toBe(1);
    await succeed(root, 'restore - --verify-only', archive);
  });

  it('restores a corrupt log on request', async () => {
    const { exitCode, err } = await run(
      newDirectory(),
      'restore - data --allow-corrupt-logs',
      archiveOfCorruptLog,
    );
    expect([exitCode, err]).toEqual([0, expect.stringMatching(/^warning: .*orders/)]);
  });

  it('leaves a non-empty target unchanged', async () => {
    const directory = newDirectory();
    fs.mkdirSync(join(directory, 'topics'));
    expect((await run(directory, 'restore - .', archive)).err).toContain('is not empty');
    expect(fs.readdirSync(directory)).toEqual(['topics']);
  });

  it('keeps a hub from starting on an unfinished directory', async () => {
    const [directory, crashed] = [newDirectory(), newDirectory()];
    async function* input() {
      yield archive;
      fs.cpSync(directory, crashed, { recursive: true });
    }
    await restoreBackup(input(), join(directory, 'data'), { onCorruptLog: () => expect.unreachable() });
    await expect(startHub(crashed)).rejects.toThrow('unfinished restore');
  });
});
