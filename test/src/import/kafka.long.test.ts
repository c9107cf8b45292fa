// `polylog import kafka` with hubs as the source. test/interop/kafka-import.ts uses Apache Kafka.
import fs from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { ClientConnection } from '../../../protocols/kafka/client/connection.ts';
import { migrateToCluster } from '../../../src/cluster/offline/migration.ts';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '../../../src/hub/clock.ts';
import { importKafka } from '../../../src/import/import-kafka.ts';
import { DESCRIBE_CLIENT_QUOTAS, FETCH, LIST_GROUPS } from '../../../src/import/requests.ts';
import { KafkaSource } from '../../../src/import/source.ts';
import { connectMetadata } from '../../../src/lifecycle/cluster-member.ts';
import { ImportedLog } from '../../../storage/import/imported-log.ts';
import { nodeFileSystem } from '../../../storage/index.ts';
import { createCertificates } from '../../helpers/certificates.ts';
import { Child } from '../../helpers/child.ts';
import { startCluster, TestCluster } from '../../helpers/cluster.ts';
import { recordingLogger, startHub, type TestHub } from '../../helpers/hub.ts';
import { OWN_PROGRAM, temporaryDirectory } from '../../helpers/hub-process.ts';
import { inspect } from '../../helpers/inspect.ts';
import { kafkajsOn } from '../../helpers/kafka-clients.ts';
import { addressOf, freePort, LOOPBACK } from '../../helpers/ports.ts';
import { avro, registryAt } from '../../helpers/schema-registry.ts';
import { startSecureHub, TEST_ACTOR } from '../../helpers/secure-hub.ts';
import { captureCommand } from '../cli/run-command.ts';
import {
  boundsOf,
  checkSite,
  consume,
  createTopic,
  DAY_MS,
  deleteRecords,
  fillSite,
  numbered,
  readings,
  recordsOf,
  registration,
  send,
  using,
} from './site.ts';

const QUICK_GROUPS = '[kafka]\ngroup_initial_rebalance_delay = "0s"\n';
const sourceDirectory = temporaryDirectory();
let source: TestHub;
let port: number;
let directory: string;

beforeAll(async () => {
  source = await startHub(sourceDirectory.path, `${QUICK_GROUPS}[topics.config]\n"retention.ms" = "90d"\n`);
  port = source.kafkaPort;
  await fillSite(port);
}, 60_000);
afterAll(async () => {
  await source.stop();
  sourceDirectory.remove();
});
beforeEach(() => {
  const { path, remove } = temporaryDirectory();
  directory = path;
  onTestFinished(remove);
});
afterEach(() => void vi.restoreAllMocks());

const run = (flags = '', io = {}, from = port) =>
  captureCommand(`import kafka ${addressOf(from)} data --watch 0 ${flags}`.trim(), '', {
    workingDirectory: directory,
    ...io,
  });

async function imported(flags: string, io = {}, from = port) {
  const { exitCode, out, err } = await run(`--output json ${flags}`, io, from);
  expect([exitCode, err]).toEqual([0, '']);
  expect((await inspect(join(directory, 'data'))).errors).toEqual([]);
  return JSON.parse(out);
}

async function startCopy(settings: string[] = []) {
  const hub = await startHub(directory, QUICK_GROUPS, {}, settings);
  onTestFinished(() => hub.stop());
  return hub;
}

async function expectRefusal(result, message: string, exitCode = 1) {
  expect(await result).toMatchObject({ exitCode, err: expect.stringContaining(message) });
  expect(fs.existsSync(join(directory, 'data'))).toBe(false);
}

/** Runs `action` after the import's first fetch, before the import sees the response. */
function afterFirstFetch(action) {
  const { request } = ClientConnection.prototype;
  let acting: Promise<unknown> | undefined;
  vi.spyOn(ClientConnection.prototype, 'request').mockImplementation(async function (api, body) {
    const response = await request.call(this, api, body);
    if (api === FETCH) acting ??= Promise.resolve(action(response));
    await acting;
    return response;
  });
}

/** Writes five records, of which each takes one fetch. */
async function sendLarge(at: number, topic: string, partition = 0) {
  for (let index = 0; index < 5; index++)
    await send(at, topic, [{ partition, value: Buffer.alloc(600_000, index) }]);
}

describe('the copy', () => {
  it('has the same records, bounds and configs, and a group continues with no gap or repeat', async () => {
    const { calls } = vi.spyOn(ClientConnection.prototype, 'request').mock;
    const report = await imported('--node-id 7');
    for (const [{ request }, body] of calls) {
      expect(request.name).toMatch(/^(ApiVersions|Metadata|Describe|List|Fetch|OffsetFetch)/);
      if (request.name === 'MetadataRequest') expect(body.allowAutoTopicCreation).toBe(false);
    }
    expect(report.omitted).toContainEqual(expect.stringContaining('Passwords'));
    const hub = await startCopy(['server.node_id=7', 'topics.state_partitions=3']);
    await checkSite(port, hub.kafkaPort);
    expect(hub.logged.filter((line) => /^(warn|error)/.test(line))).toEqual([]);
    await hub.stop();
    expect(await inspect(join(directory, 'data'))).toMatchObject({ errors: [], warnings: [] });
  });

  it('becomes a cluster without a first start', async () => {
    await send(port, 'registry', [registration({ subject: 'old', version: 1, id: 7 })]);
    await imported('');
    const cluster = new TestCluster(directory, { settings: [] });
    onTestFinished(() => cluster.stop());
    const config = cluster.configOf(1);
    fs.renameSync(join(directory, 'data'), config.dataDirectory);
    const environment = { clock: SYSTEM_CLOCK, random: SYSTEM_RANDOM, log: recordingLogger([]) };
    const metadata = await connectMetadata(config.cluster, environment, cluster.etcd.connect());
    await migrateToCluster({ ...environment, config, metadata, fileSystem: nodeFileSystem });
    await metadata.close();
    await Promise.all([1, 2].map((nodeId) => cluster.start(nodeId)));
    await cluster.settled();
    const io = { environment: { POLYLOG_ADMIN: cluster.node(1).adminUrl } };
    for (const command of ['partitions rebalance --replication-factor 2', 'nodes drain 1'])
      expect(await captureCommand(command, '', io)).toMatchObject({ exitCode: 0 });
    await checkSite(port, cluster.node(2).kafkaPort);
    const registry = registryAt(cluster.node(2).adminUrl);
    expect((await registry('POST /subjects/new/versions', avro('New'))).body).toMatchObject({ id: 8 });
  }, 60_000);

  it('lets KafkaJS reach the end of a topic that ends with a transaction', async () => {
    await imported('--topics payments');
    const { kafkaPort } = await startCopy();
    await using(
      kafkajsOn(kafkaPort).consumer({ groupId: 'billing', maxWaitTimeInMs: 50 }),
      async (consumer) => {
        const reached = [];
        consumer.on(consumer.events.END_BATCH_PROCESS, ({ payload }) => reached.push(payload.lastOffset));
        await consumer.subscribe({ topic: 'payments' });
        await consumer.run({ eachMessage: async () => {} });
        await expect.poll(() => reached, { timeout: 10_000 }).toContain('8');
      },
    );
  });

  it('keeps the gaps of a compacted topic', async () => {
    const other = join(directory, 'source');
    fs.mkdirSync(other);
    const hub = await startHub(other, '', {}, ['storage.check_interval=1s']);
    onTestFinished(() => hub.stop());
    const config = { 'cleanup.policy': 'compact', 'segment.bytes': '1024', 'min.cleanable.dirty.ratio': '0' };
    await createTopic(hub.kafkaPort, 'state', config);
    for (const keys of ['abacadae', 'aaaaaaaa', 'aafaaeaa', 'stuvwxyz'])
      await send(
        hub.kafkaPort,
        'state',
        [...keys].map((key) => ({ key, value: key.repeat(60) })),
      );
    await expect.poll(() => recordsOf(hub.kafkaPort, 'state'), { timeout: 20_000 }).toHaveLength(14);
    await imported('', {}, hub.kafkaPort);
    const copy = await startCopy();
    for (const offset of [0, 2, 9])
      expect(await recordsOf(copy.kafkaPort, 'state', 0, offset)).toEqual(
        await recordsOf(hub.kafkaPort, 'state', 0, offset),
      );
  });

  it('expires by record time, one segment after another', async () => {
    await imported('--topics history');
    const { kafkaPort, adminUrl } = await startCopy();
    const command = `topics alter history --config retention.ms=${50 * DAY_MS}`;
    expect(await captureCommand(command, '', { environment: { POLYLOG_ADMIN: adminUrl } })).toMatchObject({
      err: '',
    });
    await expect.poll(async () => (await boundsOf(kafkaPort, 'history'))[0].low).toBe('6');
  });

  it('gets a retention.bytes that fits it, and a warning about expired records', async () => {
    await createTopic(port, 'tight', { 'retention.bytes': '100' });
    await send(port, 'tight', [{ value: 'old', timestamp: String(Date.now() - 100 * DAY_MS) }]);
    const { topics, warnings } = await imported('--topics tight');
    expect(topics[0].config['retention.bytes']).toBe(String(topics[0].partitions[0].bytes));
    expect(warnings).toEqual([
      expect.stringContaining('raised from 100'),
      expect.stringContaining('older than'),
    ]);
  });

  it.each([
    ['packed', '', {}, true],
    ['by-flag', ' --no-compression', {}, false],
    ['by-config', '', { 'compression.type': 'uncompressed' }, false],
  ])(
    'of the topic %s has about the size that the dry run estimates',
    async (topic, flag, config, isCompressed) => {
      await createTopic(port, topic, { 'segment.bytes': '1048576', ...config });
      for (let from = 0; from < 8000; from += 1000) await send(port, topic, readings(from, from + 1000));
      const { space } = JSON.parse((await run(`--dry-run --output json --topics ${topic}${flag}`)).out);
      const [{ bytes, diskBytes }] = (await imported(`--topics ${topic}${flag}`)).topics[0].partitions;
      expect(isCompressed ? diskBytes < bytes / 5 : diskBytes === bytes).toBe(true);
      expect(Math.abs(space.estimatedBytes / diskBytes - 1)).toBeLessThan(0.1);
      expect(fs.readFileSync(join(directory, 'data/node.json'), 'utf8').includes('compression')).toBe(
        isCompressed,
      );
    },
  );

  it.each([
    ['value', { value: Buffer.from([0, 0, 0, 0, 7, 1]) }, 100_007],
    ['key', { key: Buffer.from([0, 0, 0, 0, 8]), value: null }, 100_008],
    ['header', { value: '', headers: { __value_schema_id: Buffer.from([0, 0, 0, 0, 9]) } }, 100_009],
    ['registration', registration({ subject: 'a', version: 1, id: 2 ** 30 }), 2 ** 30],
    ['binary', { key: '{"keytype"', value: Buffer.from([0, 127, 255, 255, 255]) }, 0],
  ])('reserves the plausible schema ID in a %s', async (name, message, reservedSchemaId) => {
    await send(port, `id-${name}`, [message]);
    expect(await imported(`--topics id-${name}`)).toMatchObject({ reservedSchemaId });
  });

  it('is searched for the MQTT topics that its headers name', async () => {
    await send(port, 'outbox', [{ value: 'open', headers: { 'mqtt.topic': 'valves/7' } }]);
    await imported('--topics outbox');
    const { mapping } = (await startCopy()).broker.hub;
    expect([mapping.topicsFor('valves/#'), mapping.topicsFor('pumps/#')]).toMatchObject([
      [{ topic: 'outbox' }],
      [],
    ]);
  });

  it('starts later if the source deletes records during the import', async () => {
    await createTopic(port, 'expiring', { 'segment.bytes': '1048576' });
    await sendLarge(port, 'expiring');
    afterFirstFetch(() => deleteRecords(port, 'expiring', 4));
    await imported('--topics expiring');
    const { kafkaPort } = await startCopy();
    expect(await boundsOf(kafkaPort, 'expiring')).toMatchObject([{ low: '4', high: '5' }]);
    expect((await recordsOf(kafkaPort, 'expiring', 0, 4)).map(({ value }) => value[0])).toEqual([4]);
  });
});

describe('the import', () => {
  it('shows its selection in a dry run, and writes nothing', async () => {
    const { exitCode, out } = await run('--dry-run --topics ord*,unused');
    expect([exitCode, fs.readdirSync(directory)]).toEqual([0, []]);
    expect(out).toMatch(/^orders +2 +delete +7776000000 +17 +\d+ B$/m);
    expect(out).toContain('Would import 2 topics, 1 group and 0 ACLs');
    expect(out).toMatch(/not selected: .*payments/);
  });

  it('lists inherited defaults as omitted, and names the command that removes a future limit', async () => {
    await createTopic(port, 'ahead', { 'message.timestamp.after.max.ms': '7200000' });
    const { omitted, warnings } = await imported('--topics ahead');
    expect(omitted).toContain(
      'retention.ms=7776000000 as the default of new topics: set it in [topics.config].',
    );
    const command = /topics alter .*/.exec(warnings.join('\n'))![0].replace('TOPIC', 'ahead');
    const { adminUrl, broker } = await startCopy();
    const hasLimit = () => broker.hub.topics.get('ahead')!.config.hasChosenFutureLimit === true;
    expect(hasLimit()).toBe(true);
    await captureCommand(command, '', { environment: { POLYLOG_ADMIN: adminUrl } });
    expect(hasLimit()).toBe(false);
  });

  it('warns in a dry run if the disk is too small', async () => {
    const { statfs } = fs.promises;
    vi.spyOn(fs.promises, 'statfs').mockImplementation(async (path) =>
      path === directory ? { bavail: 1, bsize: 4096 } : statfs(path),
    );
    expect((await run('--dry-run --topics history')).out).toContain('may not fit');
  });

  it('lists the quotas, share groups and schemas that it omits', async () => {
    await createTopic(port, '_schemas');
    const { request } = ClientConnection.prototype;
    vi.spyOn(ClientConnection.prototype, 'request').mockImplementation(async function (api, body) {
      const response = await request.call(this, api, body);
      if (api === LIST_GROUPS) response.groups.push({ groupId: 'jobs', protocolType: 'share' });
      if (api === DESCRIBE_CLIENT_QUOTAS)
        response.entries = [
          {
            entity: [{ entityType: 'user', entityName: 'pump7' }],
            values: [{ key: 'producer_byte_rate', value: 65536 }],
          },
        ];
      return response;
    });
    const { out } = await run('--dry-run');
    for (const item of ['producer_byte_rate=65536 of user pump7', 'Share group "jobs"', 'schemas import'])
      expect(out).toContain(item);
  });

  it('prints no process warning while many requests wait for a retry', async () => {
    const emitWarning = vi.spyOn(process, 'emitWarning');
    const kafka = new KafkaSource({ brokers: [] });
    await Promise.all(Array.from({ length: 16 }, () => kafka.wait(0)));
    expect(emitWarning).not.toHaveBeenCalled();
  });

  it('reports its progress, and skips a bootstrap broker that is down', async () => {
    const steps = [];
    const brokers = [await freePort(), port].map((port) => ({ host: LOOPBACK, port }));
    await importKafka({
      brokers,
      directory,
      nodeId: 1,
      topics: ['history'],
      watchMs: 0,
      onProgress: (step) => steps.push({ ...step }),
    });
    expect(steps[0].copiedOffsets).toBeLessThan(15);
    expect(steps.at(-1)).toEqual({ totalOffsets: 15, copiedOffsets: 15, comparedRecords: 15 });
  });

  it('follows the leaders and coordinators of three brokers, while one of them stops', async () => {
    const cluster = await startCluster();
    onTestFinished(() => cluster.stop());
    const { kafkaPort } = cluster.node(1);
    await createTopic(kafkaPort, 'wide', {}, 3);
    await send(kafkaPort, 'wide', numbered(0, 1));
    for (const group of 'abcd') await consume(kafkaPort, group, 'wide', '0');
    for (const partition of [0, 1, 2]) await sendLarge(kafkaPort, 'wide', partition);
    afterFirstFetch(() => cluster.node(1).stop());
    const { topics, groups, omitted } = await imported('', {}, kafkaPort);
    expect(topics[0].partitions.map(({ records }) => records)).toEqual([6, 5, 5]);
    expect(groups.map(({ groupId }) => groupId).join('')).toBe('abcd');
    expect(omitted).toContainEqual(expect.stringContaining('Replicas'));
  }, 60_000);

  it('logs in over TLS, and takes the ACLs', async () => {
    const { toml, caFile } = await createCertificates(directory);
    const config = `[[listener]]\nname = "kafka"\nprotocol = "kafka"\nbind = "127.0.0.1:0"\nauth = ["plain"]\n${toml}
[[user]]\nname = "root"\npassword = "long-enough"\nrole = "admin"\n[[user]]\nname = "app"\npassword = "long-enough"\n`;
    const secured = await startSecureHub(config);
    onTestFinished(() => secured.stop());
    const rules = await secured.hub.rules.add(TEST_ACTOR, [
      { user: 'app', effect: 'allow', operations: ['read'], kind: 'topic', name: 'ord', prefixed: true },
      {
        user: '*',
        from: '10.0.0.1',
        effect: 'deny',
        operations: ['all'],
        kind: 'group',
        name: '*',
        prefixed: false,
      },
    ]);
    const login = (flags: string, password = 'long-enough') => [
      flags,
      { environment: { POLYLOG_PASSWORD: password } },
      secured.port('kafka'),
    ];
    await expectRefusal(run(...login('--tls --user root')), 'not trusted', 3);
    await expectRefusal(run(...login(`--ca ${caFile}`)), '--user', 3);
    await expectRefusal(run(...login(`--ca ${caFile} --user app`)), 'The login needs');
    await expectRefusal(run(...login(`--ca ${caFile} --user app`, 'mistyped')), 'login failed');
    expect((await imported(...login(`--ca ${caFile} --user root`))).omitted[0]).toMatch(/^Passwords.*"app"/);
    const copy = await startSecureHub(config, { directory });
    onTestFinished(() => copy.stop());
    expect(new Set(copy.hub.rules.list())).toEqual(
      new Set(rules.map((rule) => ({ ...rule, addedAtMs: expect.any(Number) }))),
    );
  });
});

describe('nothing is left behind after', () => {
  it('an open transaction', () =>
    using(kafkajsOn(port).producer({ transactionalId: 'open', idempotent: true }), async (producer) => {
      const transaction = await producer.transaction();
      await transaction.send({ topic: 'open', messages: numbered(0, 1) });
      const topics = [{ topic: 'orders', partitions: [{ partition: 0, offset: '18' }] }];
      await transaction.sendOffsets({ consumerGroupId: 'billing', topics });
      await expectRefusal(run(), 'A transaction is open in open:0, group "billing"');
      expect(await run('--dry-run')).toMatchObject({
        exitCode: 1,
        out: expect.stringContaining('would be refused'),
      });
      await transaction.abort();
    }));

  it.each([
    [
      'a write to a partition that is being copied',
      'busy',
      'busy:0',
      () => send(port, 'busy', numbered(0, 1)),
    ],
    [
      'a write to a finished partition',
      'late',
      'late:1',
      () => send(port, 'late', [{ partition: 1, value: '' }]),
    ],
    ['a new topic', 'new', 'newer:0', () => send(port, 'newer', numbered(0, 1))],
  ])('%s', async (_title, topic, partition, write) => {
    await createTopic(port, topic, {}, 2);
    await sendLarge(port, topic);
    afterFirstFetch(write);
    await expectRefusal(run(`--topics ${topic}*`), `Producers are still writing to ${partition}.`);
  });

  it('a commit during the copy, or a connected consumer', async () => {
    afterFirstFetch(() => consume(port, 'reader', 'appended', '1'));
    await expectRefusal(run('--topics appended'), 'still active in group "reader"');
    await using(kafkajsOn(port).consumer({ groupId: 'reader', maxWaitTimeInMs: 50 }), async (consumer) => {
      await consumer.subscribe({ topic: 'appended' });
      await consumer.run({ autoCommit: false, eachMessage: async () => {} });
      await expectRefusal(run('--topics appended'), 'still active in group "reader"');
    });
  });

  it('a corrupt batch', async () => {
    afterFirstFetch(({ responses }) => responses[0].partitions[0].records.fill(1, 100, 101));
    await expectRefusal(run('--topics history'), 'history:0 from offset 0: Record is corrupt');
  });

  it('a copy that differs from the source', async () => {
    const { append } = ImportedLog.prototype;
    vi.spyOn(ImportedLog.prototype, 'append').mockImplementationOnce(function (records) {
      records.bytes[100] ^= 1;
      return append.call(this, records);
    });
    await expectRefusal(run('--topics history'), 'records of history:0 differ');
  });

  it('a full disk, in a directory that existed', async () => {
    fs.mkdirSync(join(directory, 'data'));
    vi.spyOn(fs.promises, 'appendFile').mockRejectedValueOnce(
      Object.assign(new Error('no space'), { code: 'ENOSPC' }),
    );
    expect(await run('--topics history,appended')).toMatchObject({
      exitCode: 1,
      err: expect.stringContaining('no space'),
    });
    expect(fs.readdirSync(join(directory, 'data'))).toEqual([]);
  });

  it('Ctrl-C, while no hub starts on the files that kill -9 would leave', async () => {
    const controller = new AbortController();
    await sendLarge(port, 'stopped');
    afterFirstFetch(() => {
      fs.cpSync(join(directory, 'data'), join(directory, 'killed/data'), { recursive: true });
      controller.abort();
    });
    await expectRefusal(run('--topics stopped', { interrupted: controller.signal }), 'Interrupted');
    await expect(startHub(join(directory, 'killed'))).rejects.toThrow('unfinished restore or import');
  });

  it.each([
    ['SIGINT', ['appendFile']],
    ['SIGTERM', ['appendFile', 'unlink']],
    ['SIGHUP', ['appendFile', 'unlink']],
  ])('%s at the first %j', async (signal, operations) => {
    const preload = `import fs from 'node:fs/promises';
      for (const name of ${JSON.stringify(operations)}) {
        const original = fs[name];
        fs[name] = (...args) => {
          fs[name] = original;
          process.kill(process.pid, '${signal}');
          return original(...args);
        };
      }`;
    const command = `import kafka ${addressOf(port)} data --watch 0 --topics history`.split(' ');
    const args = ['--import', `data:text/javascript,${encodeURIComponent(preload)}`, OWN_PROGRAM, ...command];
    const child = new Child(process.execPath, args, { workingDirectory: directory });
    expect(await child.finished).toMatchObject({ code: 1, signal: null });
    expect(child.output).toContain('Interrupted');
    expect(fs.readdirSync(directory)).toEqual([]);
  });

  it('a mistake on the command line', async () => {
    await expectRefusal(run('--topics order'), '"order" matches no topic');
    await expectRefusal(run('--topics __consumer_offsets'), 'matches no topic');
    await expectRefusal(run('--topics plant/#'), 'The only wildcard', 2);
    await expectRefusal(run('', {}, await freePort()), 'ECONNREFUSED', 3);
    await expectRefusal(run('', {}, source.adminPort), 'name a Kafka listener', 3);
    const occupied = await run('', { workingDirectory: sourceDirectory.path });
    expect(occupied).toMatchObject({ exitCode: 1, err: expect.stringContaining('is not empty') });
  });
});
