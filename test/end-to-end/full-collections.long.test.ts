// V8 answers about 30 MiB of dead buffers with a full collection, which costs far more than the load itself.
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connectAsync, type MqttClient } from 'mqtt';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { createCertificates } from '../helpers/certificates.ts';
import {
  type HubProcess,
  hubConfigText,
  OWN_PROGRAM,
  startConfiguredHub,
  temporaryDirectory,
} from '../helpers/hub-process.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';

const MIB = 1024 * 1024;
const BURST_BYTES = MIB;
/** Fills the caches and pools, whose growth is a reason to collect. */
const WARM_UP_BYTES = 48 * MIB;
const MEASURED_BYTES = 128 * MIB;
/** A hub that leaves its input to the collector needs eight. A load's first seconds can take one in each thread. */
const FULL_COLLECTIONS_MAX = 2;

/** Moves about {@link BURST_BYTES} through the hub. */
type Burst = () => Promise<void>;

describe.each([0, 2])('with %i I/O threads', (ioThreads) => {
  const directory = temporaryDirectory();
  let hub: HubProcess;
  let ca: string;
  let ports: Map<string, number>;
  let topicCount = 0;

  beforeAll(async () => {
    const certificates = await createCertificates(directory.path);
    ca = certificates.ca;
    const listener = (name: string, protocol: string, tls = '') =>
      `[[listener]]\nname = "${name}"\nprotocol = "${protocol}"\nbind = "127.0.0.1:0"\n${tls}\n`;
    const listeners = [
      listener('mqtts', 'mqtt', certificates.toml),
      listener('ws', 'mqtt-ws'),
      listener('kafkas', 'kafka', certificates.toml),
    ];
    const config = join(directory.path, 'polylog.toml');
    writeFileSync(config, hubConfigText(join(directory.path, 'data'), listeners.join('')));
    hub = await startConfiguredHub(directory.path, config, ['--trace-gc'], OWN_PROGRAM, undefined, ioThreads);
    const ready = JSON.parse(/^\{.*"event":"ready".*\}$/m.exec(hub.log())![0]);
    ports = new Map(ready.listeners.map(({ name, port }: { name: string; port: number }) => [name, port]));
  }, 120_000);

  afterAll(async () => {
    await hub?.kill();
    directory.remove();
  });

  /** In all threads. Those that V8 marks with "reduce" follow a pause in the load. */
  const fullCollections = () => hub.log().match(/Mark-Compact \d/g)?.length ?? 0;

  async function expectFewFullCollections(burst: Burst) {
    for (let bytes = 0; bytes < WARM_UP_BYTES; bytes += BURST_BYTES) await burst();
    const before = fullCollections();
    expect(before, 'the trace shows the collections of the start').toBeGreaterThan(0);
    for (let bytes = 0; bytes < MEASURED_BYTES; bytes += BURST_BYTES) await burst();
    expect(fullCollections() - before).toBeLessThanOrEqual(FULL_COLLECTIONS_MAX);
  }

  async function mqttClient(scheme: string): Promise<MqttClient> {
    const client = await connectAsync(`${scheme}://127.0.0.1:${ports.get(scheme)}`, {
      ca,
      reconnectPeriod: 0,
    });
    onTestFinished(() => client.endAsync(true));
    return client;
  }

  test.each([
    { scheme: 'mqtt', qos: 1, bytes: 64_000, subscriberCount: 1 },
    { scheme: 'mqtt', qos: 0, bytes: 64_000, subscriberCount: 1 },
    { scheme: 'mqtt', qos: 2, bytes: 500_000, subscriberCount: 1 },
    { scheme: 'mqtt', qos: 1, bytes: 12_000, subscriberCount: 1 },
    { scheme: 'mqtt', qos: 0, bytes: 20_000, subscriberCount: 4 },
    { scheme: 'mqtts', qos: 1, bytes: 64_000, subscriberCount: 1 },
    { scheme: 'ws', qos: 1, bytes: 64_000, subscriberCount: 1 },
  ] as const)(
    '$scheme, QoS $qos, $bytes bytes to $subscriberCount subscribers',
    async ({ scheme, qos, bytes, subscriberCount }) => {
      const topic = `load${++topicCount}/line`;
      const payloads = Array.from({ length: Math.round(BURST_BYTES / bytes) }, () => randomBytes(bytes));
      let done = Promise.withResolvers<void>();
      let missingCount = 0;
      for (let index = 0; index < subscriberCount; index++) {
        const subscriber = await mqttClient(scheme);
        let count = 0;
        subscriber.on('message', (_topic, payload) => {
          if (!payload.equals(payloads[count++ % payloads.length]!)) done.reject(new Error('Wrong payload'));
          if (--missingCount === 0) done.resolve();
        });
        await subscriber.subscribeAsync(topic, { qos });
      }
      const publisher = await mqttClient(scheme);

      await expectFewFullCollections(async () => {
        done = Promise.withResolvers();
        missingCount = payloads.length * subscriberCount;
        await Promise.all([
          done.promise,
          ...payloads.map((each) => publisher.publishAsync(topic, each, { qos })),
        ]);
      });
    },
    120_000,
  );

  test.each(['kafka', 'kafkas'])(
    '%s, produce and fetch',
    async (listener) => {
      const topic = `load${++topicCount}`;
      const client = await RawKafka.connect(ports.get(listener)!, listener === 'kafkas' ? ca : undefined);
      onTestFinished(() => client.close());
      await client.ensureTopic(topic);
      const records = Array.from({ length: 8 }, () => ({
        key: null,
        value: randomBytes(64_000),
        headers: [],
      }));
      const batch = recordBatch(records);

      await expectFewFullCollections(async () => {
        const [{ baseOffset }] = await Promise.all([
          client.produce(topic, 0, batch),
          client.produce(topic, 0, batch),
        ]);
        const fetched = await client.fetch(topic, 0, baseOffset);
        expect(fetched.records[7]!.value!.equals(records[7]!.value)).toBe(true);
      });
    },
    120_000,
  );

  const text = randomBytes(525_000).toString('base64');
  const json = (body: object) => ({ type: 'application/json', body: JSON.stringify(body) });
  const lines = `${JSON.stringify({ value: text.slice(0, 10_000) })}\n`.repeat(70);

  test.each([
    { name: 'MQTT text', path: 'mqtt/publish', ...json({ topic: 'http/text', payload: text }) },
    {
      name: 'MQTT base64',
      path: 'mqtt/publish',
      ...json({ topic: 'http/bytes', payload: text, payloadEncoding: 'base64' }),
    },
    { name: 'a JSON record', path: 'topics/http/records', ...json({ value: { text } }) },
    { name: 'NDJSON records', path: 'topics/http/records', type: 'application/x-ndjson', body: lines },
  ])(
    'http, $name in bodies of 700 kB',
    async ({ path, type, body }) => {
      const post = async () => {
        const request = { method: 'POST', headers: { 'content-type': type }, body };
        const response = await fetch(`${hub.adminUrl}/api/v1/${path}`, request);
        expect(response.status, await response.text()).toBe(200);
      };

      await expectFewFullCollections(async () => void (await Promise.all([post(), post(), post()])));
    },
    120_000,
  );
});
