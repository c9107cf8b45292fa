// Every kind of reader on a single node, after damage, a lost tail and a late volume.
import { cpSync, mkdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { restoreBackup } from '../../src/backup/restore.ts';
import { copyCrashImage } from '../helpers/crash-image.ts';
import { startHub, type TestHub } from '../helpers/hub.ts';
import { inspect } from '../helpers/inspect.ts';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { connect, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { RawKafka } from '../helpers/raw-kafka.ts';
import type { RawMqtt } from '../helpers/raw-mqtt.ts';
import { avro, registryAt } from '../helpers/schema-registry.ts';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { checkVolumes, consume, polylog, segmentsUnder, unmount, WAIT } from '../helpers/volume-pool.ts';
import { temporaryDirectory } from '../src/hub/hub-fixture.ts';

const BASE = '[topics]\nstate_partitions = 1\n[mqtt]\nqueues = true\n';
const FILTERS = { session: 'jobs/#', share: '$share/s/jobs/#', queue: '$queue/q/jobs/#' };

async function start(directory: string, toml: string): Promise<TestHub> {
  const hub = await startHub(directory, toml);
  onTestFinished(() => hub.stop());
  return hub;
}

async function send(hub: TestHub, values: readonly string[], retain = false): Promise<void> {
  const client = await connect(hub.mqttPort);
  for (const payload of values) expect((await publish(client, 'jobs/a', { payload, retain })) ?? 0).toBe(0);
}

const resume = (hub: TestHub, clientId: string) =>
  connect(hub.mqttPort, { clientId, clean: false, properties: { sessionExpiryInterval: 3600 } });

/** Acknowledges messages up to the payload `last`, and then disconnects. */
async function receive(client: RawMqtt, last: string): Promise<string[]> {
  const values: string[] = [];
  while (values.at(-1) !== last) {
    const { payload, messageId } = await client.expect('publish');
    values.push(`${payload}`);
    client.send({ cmd: 'puback', messageId, reasonCode: 0 });
  }
  client.send({ cmd: 'pingreq' });
  await client.expect('pingresp');
  client.send({ cmd: 'disconnect' });
  return values;
}

async function subscribeAll(hub: TestHub): Promise<void> {
  for (const [clientId, filter] of Object.entries(FILTERS)) {
    const client = await resume(hub, clientId);
    expect(await subscribe(client, filter)).toEqual([1]);
    client.send({ cmd: 'disconnect' });
    await expect.poll(() => client.socket.closed || client.socket.readableEnded, WAIT).toBe(true);
  }
}

/** A sink and a bridge with their targets. Both start with the topic's first record. */
async function startTargets() {
  const endpoint = await SinkEndpoint.start();
  onTestFinished(() => endpoint.close());
  const remote = await start(temporaryDirectory(), BASE);
  return {
    sink: `[[sink]]\nname = "out"\ntopics = ["jobs"]\nurl = "${endpoint.url}"\nformat = "json"\n`,
    bridge: `[[bridge]]\nname = "up"\nurl = "mqtt://127.0.0.1:${remote.mqttPort}"\nout = ["jobs/#"]\n`,
    sunk: () => endpoint.values,
    bridged: async () => (remote.broker.hub.topics.get('jobs') ? consume(remote, 'jobs', 0) : []),
  };
}

it.each(['kept', 'lost'])(
  'readers pass a flipped bit in a compressed segment, with the index %s',
  async (index) => {
    const directory = temporaryDirectory();
    const targets = await startTargets();
    let hub = await start(directory, BASE);
    await polylog(hub, 'topics create jobs');
    await subscribeAll(hub);
    const values = Array.from({ length: 40 }, (_, at) => `job ${at}`.padEnd(8000, '.'));
    await send(hub, values);
    await hub.stop();
    hub = await start(directory, `${BASE}[storage]\ncheck_interval = "100ms"\n`);
    const partition = hub.broker.hub.topics.partition('jobs', 0)!;
    await expect.poll(() => partition.diskBytes, WAIT).toBeLessThan(partition.byteSize);
    await hub.stop();
    const path = join(directory, 'data', segmentsUnder(join(directory, 'data'), 'jobs')[0]!);
    const bytes = readFileSync(path);
    bytes[bytes.length >> 1]! ^= 1;
    writeFileSync(path, bytes);
    if (index === 'lost') rmSync(join(directory, 'data/index'), { recursive: true });

    hub = await start(directory, BASE + targets.sink);
    await send(hub, ['before']);
    const read = await consume(hub, 'jobs', 0);
    await send(hub, ['after']);
    const first = values.findIndex((value) => !read.includes(value));
    const count = values.length + 1 - read.length;
    // One block of 64 KiB.
    expect([first > 0, count <= 10]).toEqual([true, true]);
    const expected = [...values.toSpliced(first, count), 'before', 'after'];
    expect(await consume(hub, 'jobs', 0)).toEqual(expected);
    for (const clientId of Object.keys(FILTERS))
      expect(await receive(await resume(hub, clientId), 'after'), clientId).toEqual(expected);
    await expect.poll(targets.sunk, WAIT).toEqual(expected);

    const offsets = `offsets ${first} to ${first + count - 1} are`;
    const get = async (route: string) => (await fetch(`${hub.adminUrl}/${route}`)).text();
    expect(hub.broker.ready()).toEqual([]);
    expect(JSON.parse(await get('api/v1/problems')).items).toContainEqual(
      expect.objectContaining({
        message: expect.stringMatching(
          `^partition jobs-0: ${offsets} damaged.*restore.*retention.*before offset ${first + count},`,
        ),
        link: '#/overview',
      }),
    );
    // The Overview lists these.
    expect(JSON.parse(await get('api/v1/scrub')).items[0].damaged).toMatchObject([{ topic: 'jobs' }]);
    expect(await get('metrics')).toContain(
      `polylog_log_unreadable_offsets{topic="jobs",partition="0"} ${count}\n`,
    );
    await hub.stop();
    const { errors } = await inspect(join(directory, 'data'));
    expect(errors).toMatchObject([{ code: 'damaged', message: expect.stringContaining(offsets) }]);
  },
);

it('a backup includes everything around a segment that is short or missing', async () => {
  const [directory, copy] = [temporaryDirectory(), temporaryDirectory()];
  const hub = await start(directory, BASE);
  await polylog(hub, 'topics create jobs --config segment.bytes=1024 --config compression.type=uncompressed');
  const values = ['a', 'b', 'c', 'd', 'e', 'f'].map((letter) => letter.repeat(900));
  await send(hub, values);
  const [first, second] = segmentsUnder(join(directory, 'data'), 'jobs');
  await hub.stop();
  const restarted = await start(directory, BASE);
  // The last-value index opens every segment after a start. A removed file stays readable until the hub notices.
  await expect.poll(() => restarted.broker.messaging!.lastValues.refresh(), WAIT).toBeUndefined();
  rmSync(join(directory, 'data', first!));
  truncateSync(join(directory, 'data', second!), 100);
  await expect
    .poll(async () => (await fetch(`${restarted.adminUrl}/api/v1/problems`)).text(), WAIT)
    .toContain('partition jobs-0: offsets 0 to');
  expect(await consume(restarted, 'jobs', 0)).toEqual(values.slice(2));
  await restarted.broker.backups!.run(async (archive) => {
    await restoreBackup(archive, join(copy, 'data'), { onCorruptLog: () => {} });
  });
  expect(await consume(await start(copy, BASE), 'jobs', 0)).toEqual(values.slice(2));
});

it('no reader misses a new record after a power cut with relaxed flushing', async () => {
  const [directory, afterCut] = [temporaryDirectory(), temporaryDirectory()];
  const targets = await startTargets();
  const toml = `${BASE}[storage]\nflush_messages = 1000\nflush_interval = "1h"\n`;
  let hub = await start(directory, toml + targets.sink + targets.bridge);
  await polylog(hub, 'topics create jobs');
  await subscribeAll(hub);
  await expect.poll(() => polylog(hub, 'bridges list'), WAIT).toMatch(/\bconnected/);
  await send(hub, ['kept']);
  const segment = segmentsUnder(join(directory, 'data'), 'jobs')[0]!;
  const flushedBytes = statSync(join(directory, 'data', segment)).size;
  await send(hub, ['lost 1', 'lost 2', 'lost 3'], true);
  for (const clientId of Object.keys(FILTERS)) await receive(await resume(hub, clientId), 'lost 3');
  for (const copied of [targets.sunk, targets.bridged]) await expect.poll(copied, WAIT).toHaveLength(4);
  // The stop stores every cursor. Only the topic's files are those of the running hub, without their unflushed tail.
  copyCrashImage(join(directory, 'data/topics/jobs'), join(afterCut, 'jobs'));
  await hub.stop();
  rmSync(join(directory, 'data/topics/jobs'), { recursive: true });
  rmSync(join(directory, 'data/index'), { recursive: true });
  cpSync(join(afterCut, 'jobs'), join(directory, 'data/topics/jobs'), { recursive: true });
  truncateSync(join(directory, 'data', segment), flushedBytes);

  hub = await start(directory, toml);
  const kafka = await RawKafka.connect(hub.kafkaPort);
  onTestFinished(() => kafka.close());
  expect(await kafka.fetch('jobs', 0, 4)).toMatchObject({ error: 0 });
  const values = ['new 1', 'new 2', 'new 3', 'new 4'];
  await send(hub, values.slice(0, 1), true);
  await send(hub, values.slice(1));
  expect((await kafka.fetchAll('jobs', 0, 4)).map(({ value }) => `${value}`)).toEqual(values);
  await hub.stop();
  hub = await start(directory, toml + targets.sink + targets.bridge);
  for (const clientId of Object.keys(FILTERS))
    expect(await receive(await resume(hub, clientId), 'new 4'), clientId).toEqual(values);
  for (const copied of [targets.sunk, targets.bridged])
    await expect
      .poll(async () => (await copied()).filter((value) => value?.startsWith('new')), WAIT)
      .toEqual(values);
  expect(await retainedOf(hub)).toBe('new 1');
  await hub.stop();
  expect(await inspect(join(directory, 'data'))).toMatchObject({ exitCode: 0 });
});

it.each(['a clean stop', 'a crash'])(
  'no reader misses a new record if a directory is lost after %s',
  async (stop) => {
    const directory = temporaryDirectory();
    const targets = await startTargets();
    const toml = BASE + targets.sink + targets.bridge;
    const numbered = (name: string, length: number) => Array.from({ length }, (_, at) => `${name} ${at + 1}`);
    let hub = await start(directory, toml);
    await polylog(hub, 'topics create jobs');
    await subscribeAll(hub);
    await expect.poll(() => polylog(hub, 'bridges list'), WAIT).toMatch(/\bconnected/);
    await send(hub, numbered('old', 100));
    for (const clientId of Object.keys(FILTERS)) await receive(await resume(hub, clientId), 'old 100');
    for (const copied of [targets.sunk, targets.bridged]) await expect.poll(copied, WAIT).toHaveLength(100);
    const endsPath = join(directory, 'data/log-ends.json');
    await expect
      .poll(() => readFileSync(endsPath, 'utf8'), WAIT)
      .toContain(hub.broker.hub.topics.get('jobs')!.topicId);
    const endsWhileRunning = readFileSync(endsPath);
    await hub.stop();
    if (stop === 'a crash') writeFileSync(endsPath, endsWhileRunning);
    rmSync(join(directory, 'data/topics/jobs/0'), { recursive: true });

    hub = await start(directory, toml);
    const values = numbered('new', 150);
    await send(hub, values);
    const kafka = await RawKafka.connect(hub.kafkaPort);
    onTestFinished(() => kafka.close());
    expect((await kafka.fetchAll('jobs', 0, 100)).map(({ value }) => `${value}`)).toEqual(values);
    for (const clientId of Object.keys(FILTERS))
      expect(await receive(await resume(hub, clientId), 'new 150'), clientId).toEqual(values);
    for (const copied of [targets.sunk, targets.bridged])
      await expect
        .poll(async () => (await copied()).filter((value) => value?.startsWith('new')), WAIT)
        .toEqual(values);
    expect(await (await fetch(`${hub.adminUrl}/api/v1/problems`)).text()).toContain(
      'partition jobs-0: offsets 0 to',
    );
  },
);

it.each(['kept', 'lost'])(
  'a consumer gets the commits behind a damaged abort marker, with the index %s',
  async (index) => {
    const directory = temporaryDirectory();
    let hub = await start(directory, BASE);
    await polylog(hub, 'topics create jobs');
    const partition = hub.broker.hub.topics.partition('jobs', 0)!;
    const producer = kafkajsOn(hub.kafkaPort).producer({ transactionalId: 'writer' });
    await producer.connect();
    const transact = async (values: string[], outcome: 'commit' | 'abort') => {
      const transaction = await producer.transaction();
      await transaction.send({ topic: 'jobs', messages: values.map((value) => ({ value })) });
      await transaction[outcome]();
      await expect.poll(() => partition.logEndOffset - partition.lastStableOffset, WAIT).toBe(0);
    };
    await transact(['aborted'], 'abort');
    const markerEnd = partition.byteSize;
    const values = Array.from({ length: 560 }, (_, at) => `job ${at}`);
    await transact(values, 'commit');
    await producer.disconnect();
    await hub.stop();
    const path = join(directory, 'data', segmentsUnder(join(directory, 'data'), 'jobs')[0]!);
    const bytes = readFileSync(path);
    bytes[markerEnd - 1]! ^= 1;
    writeFileSync(path, bytes);
    if (index === 'lost') rmSync(join(directory, 'data/index'), { recursive: true });

    hub = await start(directory, BASE);
    const consumer = kafkajsOn(hub.kafkaPort).consumer({ groupId: 'reader', maxWaitTimeInMs: 50 });
    onTestFinished(() => consumer.disconnect());
    const received: string[] = [];
    await consumer.subscribe({ topic: 'jobs', fromBeginning: true });
    await consumer.run({ eachMessage: async ({ message }) => void received.push(`${message.value}`) });
    await expect.poll(() => received, WAIT).toEqual(values);
  },
);

/** A retained message of another volume marks the end of the retained ones. */
async function retainedOf(hub: TestHub): Promise<string | undefined> {
  const client = await connect(hub.mqttPort);
  await publish(client, 'end', { retain: true });
  await subscribe(client, 'jobs/a', 'end');
  const { topic, payload } = await client.expect('publish');
  client.socket.destroy();
  return topic === 'end' ? undefined : `${payload}`;
}

it('withholds a retained message that a crash has outdated, until its volume is mounted', async () => {
  const [directory, image] = [temporaryDirectory(), temporaryDirectory()];
  const toml = `${BASE}[[volume]]\nname = "cold"\npath = "cold"\n`;
  mkdirSync(join(directory, 'cold'));
  let hub = await start(directory, toml);
  await polylog(hub, 'topics create jobs --config polylog.volumes=cold');
  await send(hub, ['old', 'newer', 'newest'], true);
  copyCrashImage(directory, image);
  await hub.stop();

  let mount = unmount(join(image, 'cold'));
  hub = await start(image, toml);
  expect(await retainedOf(hub)).toBeUndefined();
  await hub.stop();
  hub = await start(image, toml);
  expect(await retainedOf(hub)).toBeUndefined();
  expect(await (await fetch(`${hub.adminUrl}/api/v1/mqtt/retained?filter=jobs/a`)).json()).toMatchObject({
    items: [],
  });
  mount();
  await checkVolumes(hub);
  await expect.poll(() => hub.broker.ready(), WAIT).toEqual([]);
  expect(await retainedOf(hub)).toBe('newest');

  await hub.stop();
  mount = unmount(join(image, 'cold'));
  expect(await retainedOf(await start(image, toml))).toBe('newest');
});

it('gives no new schema the ID of one whose registration is damaged', async () => {
  const directory = temporaryDirectory();
  const register = async ({ adminUrl }: TestHub, name: string) =>
    (await registryAt(adminUrl)(`POST /subjects/${name}/versions`, avro(name, 'x'))).body.id;
  let hub = await start(directory, BASE);
  expect([await register(hub, 'Kept'), await register(hub, 'Lost')]).toEqual([1, 2]);
  await hub.stop();
  const path = join(directory, 'data', segmentsUnder(join(directory, 'data'), '__mqtt_schemas')[0]!);
  const bytes = readFileSync(path);
  bytes[bytes.length - 10]! ^= 1;
  writeFileSync(path, bytes);
  hub = await start(directory, BASE);
  const id = await register(hub, 'New');
  expect(id).toBeGreaterThan(2);
  expect((await registryAt(hub.adminUrl)('GET /schemas/ids/2')).status).toBe(404);
  await hub.stop();
  expect(await register(await start(directory, BASE), 'Next')).toBe(id + 1);
});

it('resends the in-flight messages of a session that resumed without their volume', async () => {
  const directory = temporaryDirectory();
  mkdirSync(join(directory, 'cold'));
  const toml = `${BASE}[[volume]]\nname = "cold"\npath = "cold"\n`;
  const first = await start(directory, toml);
  await polylog(first, 'topics create jobs --config polylog.volumes=cold');
  const client = await resume(first, 'session');
  await subscribe(client, 'jobs/#', 'other');
  await send(first, ['in flight']);
  await client.expect('publish');
  client.send({ cmd: 'disconnect' });
  await client.end();
  await send(first, ['queued']);
  await first.stop();

  const mount = unmount(join(directory, 'cold'));
  const hub = await start(directory, toml);
  const resumed = await resume(hub, 'session');
  await publish(await connect(hub.mqttPort), 'other');
  expect(await resumed.expect('publish')).toMatchObject({ topic: 'other' });
  mount();
  await checkVolumes(hub);
  expect(await receive(resumed, 'queued')).toEqual(['in flight', 'queued']);
});
