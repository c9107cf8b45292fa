// Checks of `polylog import kafka` that share one Apache Kafka broker. Each has its own topics and directory.
import { deepEqual, doesNotMatch, equal, match, ok, rejects } from 'node:assert/strict';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'smol-toml';
import { type HubProcess, startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { registryAt } from '../helpers/schema-registry.ts';
import { until } from '../helpers/wait.ts';
import { captureCommand } from '../src/cli/run-command.ts';
import {
  boundsOf,
  consume,
  createTopic,
  numbered,
  readings,
  recordsOf,
  registration,
  send,
  withAdmin,
} from '../src/import/site.ts';

export const PASSWORD = 'kafka-password';
export const USERS = ['root', 'narrow', 'wide', 'tenant'];
export const SITE_SETTINGS = {
  'num.partitions': 3,
  'auto.create.topics.enable': 'false',
  'offsets.retention.minutes': 30 * 24 * 60,
  'log.retention.hours': 90 * 24,
  'group.initial.rebalance.delay.ms': 0,
  'offsets.topic.num.partitions': 3,
};
const HOUR_MS = 3_600_000;
const [TOPIC, GROUP, CLUSTER] = [2, 3, 4];
const [READ, DESCRIBE, DESCRIBE_CONFIGS] = [3, 8, 10];
const [DENY, ALLOW] = [2, 3];

interface Source {
  /** Needs no login. */
  readonly port: number;
  /** The import's arguments up to the directory, and its login flags. */
  argumentsFor(user: string): string;
}

class Site {
  readonly port: number;
  readonly directory = temporaryDirectory();
  readonly #source: Source;
  #hub: HubProcess | undefined;

  constructor(source: Source) {
    this.#source = source;
    this.port = source.port;
  }

  async import(flags: string, { user = 'root', exitCode = 0 } = {}): Promise<string> {
    const command = `import kafka ${this.#source.argumentsFor(user)} --watch 0 ${flags}`.trim();
    const io = { workingDirectory: this.directory.path, environment: { POLYLOG_PASSWORD: PASSWORD } };
    const result = await captureCommand(command, '', io);
    equal(result.exitCode, exitCode, result.out + result.err);
    return result.out + result.err;
  }

  async report(flags: string, options = {}) {
    return JSON.parse(await this.import(`${flags} --output json`, options));
  }

  async start(toml = '[kafka]\ngroup_initial_rebalance_delay = "0s"\n'): Promise<HubProcess> {
    this.#hub = await startHubProcess(this.directory.path, toml);
    return this.#hub;
  }

  /** A name that ends with `-` is a prefix. */
  async grant(user: string, ...rules): Promise<void> {
    const principal = `User:${user}`;
    const acl = rules.map(([resourceType, resourceName, operation, permissionType = ALLOW]) => {
      const resourcePatternType = resourceName.endsWith('-') ? 4 : 3;
      return {
        resourceType,
        resourceName,
        resourcePatternType,
        principal,
        host: '*',
        operation,
        permissionType,
      };
    });
    await withAdmin(this.port, async (admin) => {
      await admin.createAcls({ acl });
      for (const filter of acl)
        await until('the ACL', async () => equal((await admin.describeAcls(filter)).resources.length, 1));
    });
  }

  async close(): Promise<void> {
    await this.#hub?.stop();
    this.directory.remove();
  }
}

/** Runs all checks even if one fails, and returns their names and figures. */
export async function runChecks(
  source: Source,
  checks: ((site: Site) => Promise<unknown>)[],
): Promise<string> {
  const [passed, failed] = [[], []];
  for (const check of checks) {
    const site = new Site(source);
    await check(site).then(
      (figures) => passed.push(figures ? `${check.name} (${figures})` : check.name),
      (error) => failed.push(`${check.name}: ${error.stack}`),
    );
    await site.close();
  }
  if (failed.length > 0) throw new Error(failed.join('\n'));
  return passed.join(', ');
}

export async function reservesSchemaIds(site: Site) {
  const schemaOf = (...names: string[]) =>
    JSON.stringify({ type: 'record', name: 'Air', fields: names.map((name) => ({ name, type: 'int' })) });
  const old = [
    { subject: 'air-value', version: 1, id: 1, schema: schemaOf('celsius', 'humidity') },
    { subject: 'other-value', version: 1, id: 2, schema: schemaOf('unused') },
  ];
  // An Avro int is a zigzag varint.
  const reading = (id: number, ...ints: number[]) => [
    { key: 'air/7', value: Buffer.from([0, 0, 0, 0, id, ...ints.map((int) => 2 * int)]) },
  ];
  await createTopic(site.port, '_schemas', { 'cleanup.policy': 'compact' });
  await send(site.port, '_schemas', old.map(registration));
  await createTopic(site.port, 'air');
  await send(site.port, 'air', reading(1, 21, 60));
  match(await site.import('--topics air'), /Schema IDs up to 2 are reserved/);

  const { adminUrl, kafkaPort } = await site.start();
  const history = async () => {
    const { series } = await (
      await fetch(`${adminUrl}/api/v1/series?filter=air/7&field=celsius&from=-1h`)
    ).json();
    return [...new Set(series.flatMap(({ points }) => points.flatMap(({ min, max }) => [min, max])))];
  };
  const schema = schemaOf('humidity', 'celsius');
  equal((await registryAt(adminUrl)('POST /subjects/air-value/versions', { schema })).body.id, 3);
  await send(kafkaPort, 'air', reading(3, 61, 22));
  deepEqual(await history(), [22]);
  const io = { environment: { POLYLOG_ADMIN: adminUrl } };
  const { exitCode, err } = await captureCommand('schemas import --renumber -', JSON.stringify(old), io);
  equal(exitCode, 0, err);
  deepEqual(await history(), [21, 22]);
}

export async function reportsHiddenTopics(site: Site) {
  for (const topic of ['shown', 'secret-plans']) await createTopic(site.port, topic);
  const rights = (topic: string) => [
    [CLUSTER, 'kafka-cluster', DESCRIBE],
    [GROUP, '*', DESCRIBE],
    [TOPIC, topic, READ],
    [TOPIC, topic, DESCRIBE_CONFIGS],
  ];
  await site.grant('narrow', ...rights('shown'));
  await site.grant('wide', ...rights('*'));
  const unread = async (user: string, topics: string) =>
    (await site.report(`--dry-run --topics ${topics}`, { user })).unread.join();
  equal(await unread('wide', 's*'), '');
  await site.grant('wide', [TOPIC, 'secret-', DESCRIBE, DENY]);
  match(await unread('wide', 's*'), /Topics may be hidden/);
  equal(await unread('wide', 'sh*'), '');
  equal(await unread('root', 's*'), '');
  equal(await unread('narrow', 'shown'), '');
  const output = await site.import('', { user: 'narrow' });
  match(output, /Imported 1 topic.*Topics may be hidden/s);
  doesNotMatch(output, /matches Kafka/);
  doesNotMatch(String(await withAdmin(site.port, (admin) => admin.listTopics())), /polylog-import/);
}

export async function copiesForTenant(site: Site) {
  for (const topic of ['team-a', 'team-b', 'listed']) {
    await createTopic(site.port, topic);
    await send(site.port, topic, numbered(0, 3));
  }
  for (const group of ['team-app', 'foreign']) await consume(site.port, group, 'team-a', '1');
  const user = 'tenant';
  await site.grant(
    user,
    [TOPIC, 'team-', READ],
    [TOPIC, 'team-a', DESCRIBE_CONFIGS],
    [TOPIC, 'listed', DESCRIBE],
    [GROUP, 'team-', READ],
  );
  match(await site.import('--dry-run', { user, exitCode: 1 }), /With --topics/);
  match(
    await site.import('--dry-run --topics listed', { user, exitCode: 1 }),
    /would be refused.*listed:0.*TOPIC_AUTHORIZATION_FAILED/s,
  );
  await site.grant(
    'narrow',
    [TOPIC, 'team-a', READ],
    [CLUSTER, 'kafka-cluster', DESCRIBE],
    [GROUP, 'foreign', DESCRIBE, DENY],
  );
  match(await site.import('--dry-run --topics team-a', { user: 'narrow' }), /offsets of group "foreign"/);

  const { topics, groups, unread, omitted, toml } = await site.report('--topics team-a,team-b', { user });
  deepEqual(
    unread.map((line) => line.split(':')[0]),
    ['Groups may be hidden', 'The ACLs', 'The configs of topic "team-b"'],
  );
  match(omitted.join(), /Quotas, if there are any.*brokers' settings/);
  match(toml, /"retention.ms" = "90d"/);
  deepEqual(
    topics.map(({ config }) => config['retention.ms']),
    ['7776000000', '-1'],
  );
  deepEqual(
    groups.map(({ groupId }) => groupId),
    ['team-app'],
  );
  const { kafkaPort } = await site.start();
  deepEqual(await recordsOf(kafkaPort, 'team-b'), await recordsOf(site.port, 'team-b'));
  deepEqual(await consume(kafkaPort, 'team-app', 'team-a', '2'), ['2=2']);
}

export async function compressesAndEstimates(site: Site) {
  const [count, limit] = [150_000, 6_000_000];
  await createTopic(site.port, 'packed', { 'compression.type': 'zstd', 'retention.bytes': String(limit) });
  for (let from = 0; from < count; from += 2500) await send(site.port, 'packed', readings(from, from + 2500));
  const { estimatedBytes } = (await site.report('--topics packed --dry-run')).space;
  const [{ config, partitions }] = (await site.report('--topics packed')).topics;
  const [{ bytes, diskBytes }] = partitions;
  const figures = JSON.stringify({ bytes, diskBytes, estimatedBytes });
  const directory = join(site.directory.path, 'data/topics/packed/0');
  const files = readdirSync(directory).filter((name) => !name.endsWith('.json'));
  equal(
    files.reduce((sum, name) => sum + statSync(join(directory, name)).size, 0),
    diskBytes,
  );
  ok(bytes > 5 * limit && diskBytes < limit && Math.abs(estimatedBytes / diskBytes - 1) < 0.1, figures);
  equal(config['retention.bytes'], String(limit));
  const { kafkaPort } = await site.start();
  await send(kafkaPort, 'packed', readings(count, count + 1));
  const values = (records) => records.slice(-2).map(({ value }) => String(value));
  deepEqual(
    values(await recordsOf(kafkaPort, 'packed', 0, count - 1)),
    values(readings(count - 1, count + 1)),
  );
  return figures;
}

export async function printsBrokerSettings(site: Site) {
  // The topic does not show the broker's retention.
  await createTopic(site.port, 'settings', { 'retention.ms': '-1' });
  const [, toml] = /polylog\.toml:\n((?: {2}.*\n)+)/.exec(await site.import('--topics settings'))!;
  const { topics, kafka } = parse(toml);
  deepEqual([topics.partitions, topics.auto_create, topics.config['retention.ms']], [3, false, '90d']);
  deepEqual({ ...kafka }, { offsets_retention: '30d', group_initial_rebalance_delay: '0ms' });
  const { kafkaPort } = await site.start(toml);
  await createTopic(kafkaPort, 'created', {}, -1);
  equal((await boundsOf(kafkaPort, 'created')).length, 3);
  return toml.replace(/\s+/g, ' ').trim();
}

export async function translatesTimestampLimits(site: Site) {
  await createTopic(site.port, 'clock-any');
  await createTopic(site.port, 'clock-3h', { 'message.timestamp.difference.max.ms': String(3 * HOUR_MS) });
  const { toml } = await site.report('--topics clock-*');
  match(toml, /"message.timestamp.after.max.ms" = "9223372036854775806"/);
  for (const port of [site.port, (await site.start()).kafkaPort]) {
    const sendAt = (topic: string, hours: number) =>
      send(port, topic, [{ value: '', timestamp: String(Date.now() + hours * HOUR_MS) }]);
    for (const hours of [2, -2]) {
      await sendAt('clock-any', hours);
      await sendAt('clock-any', 2 * hours);
      await sendAt('clock-3h', hours);
      await rejects(sendAt('clock-3h', 2 * hours), { type: 'INVALID_TIMESTAMP' });
    }
  }
}

export async function findsOldFormats(site: Site) {
  const FORMAT = 'message.format.version';
  const histories = { v0: ['0.9.0'], v1: ['0.10.2'], upgraded: ['0.10.2', '2.8'] };
  for (const [name, [first, next]] of Object.entries(histories)) {
    const topic = `format-${name}`;
    await createTopic(site.port, topic, { [FORMAT]: first });
    await send(site.port, topic, numbered(0, 3));
    if (next === undefined) continue;
    const resources = [{ type: TOPIC, name: topic, configEntries: [{ name: FORMAT, value: next }] }];
    await withAdmin(site.port, (admin) => admin.alterConfigs({ resources }));
    await send(site.port, topic, numbered(3, 6));
  }
  await createTopic(site.port, 'format-empty', { [FORMAT]: '0.10.2' });
  const { refusals } = await site.report('--dry-run --topics format-*', { exitCode: 1 });
  deepEqual(
    refusals.map((line) => /format-(\w+):0 .*Message format (v\d)/.exec(line)?.slice(1).join(' ')),
    ['upgraded v1', 'v0 v0', 'v1 v1'],
  );
  match(await site.import('--topics format-v1', { exitCode: 1 }), /format v1.*MirrorMaker/);
  match(await site.import('--topics format-empty'), /The copy matches Kafka/);
}
