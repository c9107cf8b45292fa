// Copied records, repeated headers, the overflow topic and large messages on a complete hub.
import { expect, it, onTestFinished } from 'vitest';
import { startHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { mqttJsOn, Queue } from '../helpers/mqtt-clients.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';

const OVERFLOW = '__mqtt_overflow';
const RETAIN = { qos: 1, retain: true } as const;
const FOLLOW = '[mqtt]\ncopied_headers = "follow"';

function newDirectory(): string {
  const directory = temporaryDirectory();
  onTestFinished(() => directory.remove());
  return directory.path;
}

async function start(config: string, directory = newDirectory()) {
  const hub = await startHub(directory, config);
  const kafka = await RawKafka.connect(hub.kafkaPort);
  const mqtt = await mqttJsOn(hub.mqttPort, 5);
  const messages = new Queue<string>();
  mqtt.on('message', (topic, payload, { retain }) =>
    messages.push(`${topic} ${payload}${retain ? ' retained' : ''}`),
  );
  async function stop() {
    mqtt.end(true);
    kafka.close();
    await hub.stop();
  }
  onTestFinished(stop);
  return {
    mqtt,
    kafka,
    stop,
    next: () => messages.next(),
    warnings: (event: string) => hub.logged.filter((line) => line.startsWith(`warn ${event} `)),
    /** @param headers `name=value`, or a name alone for a null value */
    async produce(topic: string, key: string, ...headers: string[]): Promise<number> {
      await kafka.ensureTopic(topic);
      const pairs = headers.map((header) => header.split('='));
      const batch = recordBatch([
        {
          key: Buffer.from(key),
          value: Buffer.from('x'),
          headers: pairs.map(
            ([name, value]) => [name!, value === undefined ? null : Buffer.from(value)] as const,
          ),
        },
      ]);
      return (await kafka.produce(topic, 0, batch)).baseOffset;
    },
    async api(path: string, body?: object) {
      const request = body && {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(body),
      };
      return (await fetch(`${hub.adminUrl}/api/v1/${path}`, request)).json();
    },
  };
}

it.each([
  ['follows copied headers under "follow", with one warning', FOLLOW, 'door/1/set x retained', 'x', 1],
  ['neither redelivers nor retains a copy by default', '', 'dead x', 'lock', 0],
])('%s', async (_title, config, delivered, retained, warningCount) => {
  const { mqtt, kafka, next, warnings, api } = await start(config);
  await mqtt.publishAsync('door/1/set', 'x', RETAIN);
  await mqtt.publishAsync('door/1/set', 'lock', RETAIN);
  await mqtt.subscribeAsync('#', { qos: 1, rh: 2, rap: true });
  const [original] = await kafka.fetchAll('door', 0);
  await kafka.ensureTopic('dead');
  await kafka.produce('dead', 0, recordBatch([original!, original!]));
  expect([await next(), await next()]).toEqual([delivered, delivered]);
  await mqtt.subscribeAsync(['dead', 'door/#']);
  expect(await next()).toBe(`door/1/set ${retained} retained`);
  expect(warnings('mqtt-copied-headers-followed')).toHaveLength(warningCount);
  const question = { kafkaTopic: 'dead', mqttTopicHeader: 'door/1/set', copied: true };
  expect(await api('mappings:resolve', question)).toMatchObject({ mqttTopic: delivered.split(' ')[0] });
});

it('delivers and explains redirects, replies and repeated headers alike', async () => {
  const { mqtt, next, produce, api } = await start('');
  await mqtt.subscribeAsync('#');
  const copied = ['mqtt.topic=door/1', 'mqtt.client-id=app'];
  for (const [expected, ...headers] of [
    ['jobs/key', ...copied],
    ['door/1', 'mqtt.topic=door/1'],
    ['door/1', ...copied, 'mqtt.response-topic=door/1'],
    ['jobs/key', ...copied, 'mqtt.response-topic=door/2'],
    ['door/2', ...copied, 'mqtt.topic=door/2'],
    ['jobs/1', 'mqtt.topic=jobs/1', 'mqtt.client-id=app'],
    ['jobs/key', 'mqtt.topic=door/1', 'mqtt.topic'],
    ['jobs/key', 'mqtt.topic=door/1', 'mqtt.topic=$SYS/x'],
  ]) {
    const offset = await produce('jobs', 'jobs/key', ...headers);
    expect(await next()).toBe(`${expected} x`);
    expect(await api(`topics/jobs/records/0/${offset}/forms`)).toMatchObject({
      mqtt: { topic: expected },
    });
  }
});

it('delivers a record produced under the key of a publish on the same MQTT topic', async () => {
  const { mqtt, next, produce, api } = await start('');
  await mqtt.subscribeAsync(['#', '$aws/#']);
  for (const name of [
    '/lead/dev/set',
    'two words',
    'größe/1',
    '/',
    '../a',
    '/$a',
    '$aws/a',
    `${'ü'.repeat(99)}/a`,
  ]) {
    const { topic, key } = (await api('mappings:resolve', { topic: name })) as { topic: string; key: string };
    await produce(topic, key);
    expect(await next()).toBe(`${name} x`);
  }
  await produce('lead', '/other/dev');
  expect(await next()).toBe('lead x');
});

it("warns about the first overflowing name, but not about a bridge's state", async () => {
  const { mqtt, warnings } = await start('');
  await mqtt.publishAsync('$SYS/broker/connection/edge/state', '1', RETAIN);
  await mqtt.publishAsync('$aws/things/7', 'x', { qos: 1 });
  expect(warnings('mqtt-topic-overflow')).toEqual([expect.stringContaining('$aws/#')]);
});

it('overflows at the topic limit, keyed by MQTT topic, and again after a restart', async () => {
  const directory = newDirectory();
  const config = '[topics]\nauto_create_limit = 2\n[[mapping]]\nmatch = "d/{id}"\nkey = "{id}"';
  for (const keys of [
    ['c/1', 'd/1'],
    ['c/1', 'd/1', 'c/1', 'd/1'],
  ]) {
    const { mqtt, kafka, warnings, api, stop } = await start(config, directory);
    for (const topic of ['a/1', 'b/1', 'c/1', 'd/1']) await mqtt.publishAsync(topic, 'x', { qos: 1 });
    expect((await kafka.fetchAll(OVERFLOW, 0)).map(({ key }) => String(key))).toEqual(keys);
    expect(warnings('topic-limit-near')).toHaveLength(keys.length === 2 ? 1 : 0);
    expect(warnings('mqtt-topic-overflow')).toEqual([expect.stringContaining('[[mapping]]')]);
    expect(await api('mappings:resolve', { topic: 'd/1' })).toMatchObject({ topic: OVERFLOW, key: 'd/1' });
    expect(await api('mappings:resolve', { filter: 'c/#' })).toMatchObject({ topics: [{ topic: OVERFLOW }] });
    expect(await api('mappings:resolve', { filter: 'a/#' })).toMatchObject({ topics: [{ topic: 'a' }] });
    await stop();
  }
  const { mqtt } = await start('[topics]\nauto_create_limit = 2\nauto_create = false', directory);
  await expect(mqtt.publishAsync('e/1', 'x', { qos: 1 })).rejects.toMatchObject({ code: 0x90 });
});

it('accepts colliding names that are first published at the same time', async () => {
  const { api, kafka } = await start('');
  await Promise.all(
    ['john.doe/a', 'john_doe/a'].map((topic) => api('mqtt/publish', { topic, payload: 'x' })),
  );
  expect(await kafka.fetchAll(OVERFLOW, 0)).toHaveLength(1);
});

it('stores $ topics, hides them from wildcards and keeps its own prefixes reserved', async () => {
  const { mqtt, next } = await start('[[mapping]]\nmatch = "+/a"\ndirection = "out"');
  await mqtt.publishAsync('$aws/a', 'old', RETAIN);
  await mqtt.subscribeAsync(['#', '+/a']);
  await mqtt.publishAsync('$aws/a', 'new', RETAIN);
  await mqtt.subscribeAsync('$aws/#');
  expect(await next()).toBe('$aws/a new retained');
  for (const topic of ['$SYS/b', '$share/b/c', '$replay/0/b', '__mqtt_retained/b'])
    await expect(mqtt.publishAsync(topic, 'x', RETAIN)).rejects.toMatchObject({ code: 0x90 });
});

it('retains 10 MB when only max_packet_size is raised, and caps the announced size', async () => {
  const { mqtt, next } = await start('[mqtt]\nmax_packet_size = "256MiB"');
  expect(mqtt).toHaveProperty('connackPacket.properties.maximumPacketSize', 268_435_455);
  const payload = 'f'.repeat(10_000_000);
  await mqtt.publishAsync('firmware/1', payload, RETAIN);
  await mqtt.subscribeAsync('firmware/#');
  expect((await next()) === `firmware/1 ${payload} retained`).toBe(true);
});
