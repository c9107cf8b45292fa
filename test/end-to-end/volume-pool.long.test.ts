// The volume pool of a single node, through Kafka, MQTT, the admin API and the command line.
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import mqtt from 'mqtt';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { restoreBackup } from '../../src/backup/restore.ts';
import { checkMachine } from '../../src/config/host-checks.ts';
import { readConfig } from '../../src/config/load.ts';
import { METRICS } from '../../src/metrics/definitions.ts';
import { usedFeatures } from '../helpers/format-features.ts';
import { startHub, type TestHub } from '../helpers/hub.ts';
import { hubConfigText, temporaryDirectory } from '../helpers/hub-process.ts';
import { runLog } from '../helpers/inspect.ts';
import { KafkaSocket } from '../helpers/kafka-socket.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import {
  checkVolumes,
  consume,
  polylog,
  produce,
  segmentsUnder,
  unmount,
  WAIT,
} from '../helpers/volume-pool.ts';
import { api } from '../protocols/kafka/kafka-requests.ts';

const BASE = '[topics]\nstate_partitions = 1\n';
const volume = (name: string, extra = '') => `[[volume]]\nname = "${name}"\npath = "${name}"\n${extra}\n`;
const POOL = BASE + volume('cold') + volume('warm');

let directory: ReturnType<typeof temporaryDirectory>;
let hub: TestHub;
const at = (...names: string[]): string => join(directory.path, ...names);
const features = (): string[] => usedFeatures(at('data'));
const volumesOf = (topic: string) =>
  hub.broker.hub.topics.get(topic)!.partitions.map((partition) => hub.broker.hub.logDirs.nameOf(partition));
const create = (topic: string, partitions: number, volumes?: string) =>
  polylog(
    hub,
    `topics create ${topic} --partitions ${partitions}${volumes ? ` --config polylog.volumes=${volumes}` : ''}`,
  );

function read(toml: string) {
  const options = { file: 'test.toml', environment: {}, settings: [], workingDirectory: directory.path };
  return readConfig(hubConfigText(at('data'), toml), options);
}
const reload = (toml: string): Promise<void> => hub.broker.reconfigure(read(toml).config!.broker);

async function restart(toml = POOL, whileStopped: () => unknown = () => {}): Promise<void> {
  await hub.stop();
  await whileStopped();
  hub = await startHub(directory.path, toml);
}

beforeEach(async () => {
  directory = temporaryDirectory();
  for (const name of ['cold', 'warm']) mkdirSync(at(name));
  hub = await startHub(directory.path, POOL);
});

afterEach(async () => {
  await hub.stop();
  directory.remove();
});

it('places new partitions round-robin, and follows reloads', async () => {
  await create('plain', 1);
  expect(features()).toEqual([]);
  await create('spread', 4, 'cold,warm');
  expect(features()).toEqual(['volumes']);
  expect(volumesOf('spread').join()).toMatch(/^(cold,warm,cold,warm|warm,cold,warm,cold)$/);
  await expect(create('lost', 1, 'tape')).rejects.toThrow('volume "tape" is not configured');

  mkdirSync(at('fast'));
  await reload(BASE + volume('cold', 'cordoned = true') + volume('warm') + volume('fast', 'default = true'));
  await create('unbound', 1);
  await polylog(hub, 'topics add-partitions spread 6');
  expect([volumesOf('plain'), volumesOf('unbound'), volumesOf('spread').slice(4)]).toEqual([
    ['default'],
    ['fast'],
    ['warm', 'warm'],
  ]);
  await expect(create('late', 1, 'cold')).rejects.toThrow('"cold" is cordoned');
  await expect(polylog(hub, 'volumes move plain cold')).rejects.toThrow('is cordoned');
  await expect(reload(POOL)).rejects.toThrow('cannot remove volume "fast"');
  expect(await polylog(hub, 'volumes list')).toMatch(/cold +online,cordoned +2 /);
  const metrics = await (await fetch(`${hub.adminUrl}/metrics`)).text();
  for (const name of Object.keys(METRICS).filter((name) => name.startsWith('pool_volume_')))
    expect(metrics).toContain(`polylog_${name}{volume="warm"`);
  expect(metrics).toContain('polylog_pool_volume_partitions{volume="warm"} 4');
  expect(read(`${BASE}[[volume]]\nname = "a"\npath = "data/a"`).issues?.[0]?.message).toContain(
    'overlaps with server.data_dir',
  );
});

it('takes only the partitions of an absent volume offline, and never recreates them', async () => {
  for (const name of ['cold', 'warm']) {
    await create(name, 1, name);
    await produce(hub, name, 0, 'kept');
  }
  await create('doomed', 1, 'cold');
  await produce(hub, 'doomed', 0, 'gone');
  const expectOffline = async (reason: string): Promise<void> => {
    await expect.poll(() => hub.broker.hub.topics.partition('cold', 0)?.openError, WAIT).toContain(reason);
    expect(await produce(hub, 'cold', 0, 'refused')).not.toBe(0);
    expect(await consume(hub, 'warm', 0)).toEqual(['kept']);
  };

  let mount = unmount(at('cold'));
  await checkVolumes(hub);
  await expectOffline('pool-volume.json is missing');
  await restart(POOL, async () => {
    for (const command of ['verify', 'decompress', 'dump'])
      expect(await runLog([command, 'data'], directory.path), command).toMatchObject({ exitCode: 1 });
  });
  await expectOffline('pool-volume.json is missing');
  await expect(hub.broker.backups!.run(async () => {})).rejects.toThrow('volume "cold" is offline');
  const warnings = async (toml: string) =>
    (await checkMachine(read(toml).config!)).map(({ message }) => message).join('\n');
  expect(await warnings(POOL)).toContain('does not hold volume "cold"');
  expect(await warnings(BASE + volume('tape'))).toMatch(/tape is not a readable.*"cold" holds partitions/s);
  await polylog(hub, 'topics delete doomed');
  mount();
  await checkVolumes(hub);
  await expect.poll(() => hub.broker.ready(), WAIT).toEqual([]);
  expect(await consume(hub, 'cold', 0)).toEqual(['kept']);
  await expect.poll(() => existsSync(at('cold/topics/doomed')), WAIT).toBe(false);

  await restart(BASE + volume('warm'));
  await expectOffline('is not in the configuration');
  await restart(POOL, () => {
    mount = unmount(at('cold'));
    writeFileSync(at('cold/pool-volume.json'), readFileSync(at('warm/pool-volume.json')));
  });
  await expectOffline('holds another volume');
  await restart(POOL, () => {
    rmSync(at('cold/pool-volume.json'));
    mount();
    rmSync(at('cold/topics/cold/0'), { recursive: true });
  });
  await expectOffline('is missing; restore it');
  await hub.stop();
  rmSync(at('data/volumes.json'));
  await expect(startHub(directory.path, POOL)).rejects.toThrow('volumes.json is missing');
});

it('moves a partition while an MQTT client publishes, and unlists the feature once none is left', async () => {
  const client = await mqttJsOn(hub.mqttPort, 5);
  const sent: string[] = [];
  let isMoving = true;
  const publishing = (async () => {
    while (isMoving) await client.publishAsync('plant/a', sent[sent.push(`${sent.length}`) - 1]!, { qos: 1 });
  })();
  await expect.poll(() => sent.length, WAIT).toBeGreaterThan(1);
  const topic = hub.broker.hub.topics.list().find(({ internal }) => !internal)!.name;
  for (const name of ['cold', 'warm', 'default']) {
    await polylog(hub, `volumes move ${topic} ${name}`);
    expect(volumesOf(topic)).toEqual([name]);
  }
  isMoving = false;
  await publishing;
  await client.endAsync();
  // The file also has no leftovers before the last move's commit is written, so the deletions are awaited first.
  await expect.poll(() => [...segmentsUnder(at('cold')), ...segmentsUnder(at('warm'))], WAIT).toEqual([]);
  await expect
    .poll(() => JSON.parse(readFileSync(at('data/volumes.json'), 'utf8')).leftovers, WAIT)
    .toEqual([]);
  await restart(BASE, () => expect(features()).toEqual([]));
  expect(await consume(hub, topic, 0)).toEqual(sent);
});

it('reports a move as a future replica, and resumes it after a restart', async () => {
  await restart(`${POOL}[storage]\nmove_rate_max = "1KiB"\n`);
  await create('big', 1);
  const value = 'x'.repeat(600_000);
  await produce(hub, 'big', 0, value);
  const kafka = await KafkaSocket.connect(hub.kafkaPort);
  const alter = async (path: string, name = 'big') =>
    (
      await kafka.request(api.alterReplicaLogDirs, 2, {
        dirs: [{ path, topics: [{ name, partitions: [0] }] }],
      })
    ).results[0]?.partitions[0]?.errorCode;
  expect([
    await alter('/nowhere'),
    await alter(at('cold'), 'none'),
    await alter(at('cold'), '__consumer_offsets'),
  ]).toEqual([57, 9, 17]);
  expect([await alter(at('warm')), await alter(at('cold'))]).toEqual([0, 0]);
  await expect.poll(() => hub.broker.hub.logDirs.moves()[0]?.copiedBytes, WAIT).toBeGreaterThan(0);
  const { results } = await kafka.request(api.describeLogDirs, 5, {
    topics: [{ topic: 'big', partitions: [0] }],
  });
  expect(results.map(({ logDir, topics }) => [logDir, topics[0]?.partitions[0]?.isFutureKey])).toEqual([
    [at('data'), false],
    [at('cold'), true],
    [at('warm'), undefined],
  ]);
  kafka.socket.destroy();
  await restart(POOL, async () =>
    expect(await runLog(['verify', 'data'], directory.path)).toMatchObject({ exitCode: 0 }),
  );
  await expect.poll(() => volumesOf('big'), WAIT).toEqual(['cold']);
  expect(await consume(hub, 'big', 0)).toEqual([value]);
});

it('includes pool volumes in backups and in the offline tools', async () => {
  await create('spread', 3, 'cold,warm,default');
  for (const partition of [0, 1, 2])
    for (const value of ['a', 'b']) await produce(hub, 'spread', partition, value);
  const cold = volumesOf('spread').indexOf('cold');
  for (const name of ['copy', 'copy/cold']) mkdirSync(at(name));
  await hub.broker.backups!.run(async (archive) => {
    await restoreBackup(archive, at('copy/data'), {
      onCorruptLog: expect.unreachable,
      volumes: new Map([['cold', at('copy/cold')]]),
    });
  });
  expect(['copy/data', 'copy/cold'].map((root) => segmentsUnder(at(root), 'spread').length)).toEqual([2, 1]);

  // Raises the leader epoch in the files above any that the rebuilt metadata would reach.
  for (const name of ['warm', 'cold']) await polylog(hub, `volumes move spread ${name} --partition ${cold}`);
  let mount!: () => void;
  await restart(POOL, async () => {
    const run = async (command: string): Promise<string> => {
      const { exitCode, out, err } = await runLog(command.split(' '), directory.path);
      expect(exitCode, err + out).toBe(0);
      return out;
    };
    expect(await run('verify data')).toMatch(/no errors\n$/);
    expect(await run('verify data spread')).toMatch(/^3 logs.* 6 records/);
    await run('decompress data');
    expect(features()).toEqual(['volumes']);
    await run(`truncate cold/topics/spread/${cold} --at 1`);
    rmSync(at('data/meta'), { recursive: true });
    mount = unmount(at('cold'));
    expect(await run('rebuild-meta data')).toContain('spread: 3 partitions');
  });
  mount();
  await checkVolumes(hub);
  await expect.poll(() => hub.broker.ready(), WAIT).toEqual([]);
  expect(await consume(hub, 'spread', cold)).toEqual(['a']);

  await hub.stop();
  hub = await startHub(at('copy'), BASE + volume('cold'));
  for (const partition of [0, 1, 2]) expect(await consume(hub, 'spread', partition)).toEqual(['a', 'b']);
  expect(volumesOf('spread')[cold]).toBe('cold');
});

it('applies the reserve and the size limit of each volume to its own partitions', async () => {
  await create('full', 1, 'cold');
  await polylog(
    hub,
    'topics create small --config polylog.volumes=warm --config segment.bytes=1024 --config compression.type=uncompressed',
  );
  await polylog(
    hub,
    'topics create large --config segment.bytes=1024 --config compression.type=uncompressed',
  );
  const limited = (warm: string) =>
    `${BASE}${volume('cold', 'disk_reserve_size = "65536GiB"')}${volume('warm', warm)}[storage]\ncheck_interval = "100ms"\n`;
  await restart(limited(''));
  await reload(limited('retention_size = "1MiB"'));
  expect(await produce(hub, 'full', 0, 'refused')).toBe(56);
  expect(hub.broker.ready()).toEqual([expect.stringContaining('volume "cold" rejects appends')]);
  for (const topic of ['large', 'large', 'large', 'small', 'small'])
    expect(await produce(hub, topic, 0, 'x'.repeat(700_000))).toBe(0);
  const startOf = (topic: string) => hub.broker.hub.topics.partition(topic, 0)?.logStartOffset;
  await expect.poll(() => startOf('small'), WAIT).toBe(1);
  expect(startOf('large')).toBe(0);
});

it('keeps the place of an MQTT session, and retained messages, through a start without the volume', async () => {
  const toml = BASE + volume('cold', 'default = true');
  const received: string[] = [];
  const connect = async (clientId: string) => {
    const client = mqtt.connect(`mqtt://127.0.0.1:${hub.mqttPort}`, {
      clientId,
      clean: false,
      reconnectPeriod: 0,
    });
    client.on('message', (_topic, payload) => received.push(`${clientId} ${payload}`));
    await once(client, 'connect');
    return client;
  };
  await restart(toml);
  const [reader, writer] = [await connect('reader'), await connect('writer')];
  await reader.subscribeAsync('plant/#', { qos: 1 });
  await writer.publishAsync('plant/a', 'read', { qos: 1, retain: true });
  await expect.poll(() => received, WAIT).toEqual(['reader read']);
  // The response follows the PUBACK on the same connection.
  await reader.unsubscribeAsync('other');
  await reader.endAsync();
  await writer.publishAsync('plant/b', 'queued', { qos: 1 });
  await writer.endAsync();

  let mount!: () => void;
  await restart(toml, () => {
    mount = unmount(at('cold'));
  });
  const resumed = await connect('reader');
  const early = await connect('early');
  await early.subscribeAsync('plant/b', { qos: 1 });
  mount();
  await checkVolumes(hub);
  await expect.poll(() => received, WAIT).toEqual(['reader read', 'reader queued']);
  const late = await connect('late');
  await late.subscribeAsync('plant/#', { qos: 1 });
  await expect.poll(() => received.at(-1), WAIT).toBe('late read');
  await late.publishAsync('plant/b', 'new', { qos: 1 });
  await expect.poll(() => received.slice(3).sort(), WAIT).toEqual(['early new', 'late new', 'reader new']);
  await Promise.all([resumed.endAsync(), early.endAsync(), late.endAsync()]);
});

it('starts subscriptions and shared groups that were made without the volume after its history', async () => {
  const toml = BASE + volume('cold', 'default = true');
  const received = new Map<string, string[]>();
  const connect = async (clientId: string) => {
    const client = mqtt.connect(`mqtt://127.0.0.1:${hub.mqttPort}`, {
      clientId,
      clean: false,
      reconnectPeriod: 0,
    });
    client.on('message', (_topic, payload) =>
      received.set(clientId, [...(received.get(clientId) ?? []), `${payload}`]),
    );
    await once(client, 'connect');
    return client;
  };
  const publish = async (payload: string): Promise<void> => {
    const writer = await mqttJsOn(hub.mqttPort, 5);
    await writer.publishAsync('plant/a', payload, { qos: 1 });
    await writer.endAsync();
  };
  const expectReceived = async (clientIds: string[], payloads: string[]): Promise<void> => {
    for (const clientId of clientIds) {
      await expect.poll(() => received.get(clientId)?.at(-1), WAIT).toBe(payloads.at(-1));
      expect(received.get(clientId), clientId).toEqual(payloads);
    }
  };
  await restart(toml);
  await publish('old');
  let mount!: () => void;
  await restart(toml, () => {
    mount = unmount(at('cold'));
  });
  // The clients return before the volume, after it, and after a further restart.
  const both = (name: string) => [name, `${name}-member`];
  for (const clientId of ['before', 'after', 'restarted'].flatMap(both)) {
    const client = await connect(clientId);
    await client.subscribeAsync(clientId.endsWith('member') ? `$share/${clientId}/plant/#` : 'plant/#', {
      qos: 1,
    });
    await client.endAsync();
  }
  const clients = await Promise.all(both('before').map(connect));
  mount();
  await checkVolumes(hub);
  await expect.poll(() => hub.broker.ready(), WAIT).toEqual([]);
  await publish('new');
  clients.push(...(await Promise.all(both('after').map(connect))));
  await expectReceived(['before', 'after'].flatMap(both), ['new']);
  await Promise.all(clients.map((client) => client.endAsync()));

  await restart(toml);
  await publish('newer');
  const restarted = await Promise.all(both('restarted').map(connect));
  await expectReceived(both('restarted'), ['new', 'newer']);
  await Promise.all(restarted.map((client) => client.endAsync()));
});
