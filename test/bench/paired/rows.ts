// The loads of `npm run bench -- compare`.
import mqttPacket from 'mqtt-packet';
import type { Generators } from '../generators.ts';
import { createTopic } from '../kafka-requests.ts';
import { inParallel, MqttConnection } from '../mqtt-work.ts';
import type { Broker } from '../peers.ts';
import type { Generator } from '../scenario.ts';

/** Performs `operations` and returns their rate per second. */
type Work = (broker: Broker, generators: Generators, operations: number) => Promise<number>;

export interface PairedRow {
  readonly name: string;
  /** The records, messages or connections of one measurement, which take about a second of CPU time. */
  readonly operations: number;
  /** Runs once on each new hub. */
  readonly prepare?: (broker: Broker, generators: Generators) => Promise<unknown>;
  readonly run: Work;
}

const CONCURRENT_CONNECTS = 50;
const CLIENT_IDS = 500;
/** Larger than the caches, so that every lap reads and encodes the records again. */
const BACKLOG_RECORDS = 500_000;

function generated(generator: Generator, topic: string, args: string): Work {
  // The default time limit would cut the work short on a busy machine.
  const load = { generator, args: [...args.split(' '), '--seconds', '100'] };
  return async (broker, generators, records) =>
    (await generators.run(load, { broker, topic, records })).recordsPerSecond!;
}

const kafka = (args: string): Work => generated('kafka-load', 'paired', args);
const mqtt = (args: string): Work => generated('mqtt-load', 'paired/1/state', args);

const produceBatches = kafka('--batch 100 --connections 4');

const fetchBacklog: Work = (broker, generators, records) => {
  const laps = Math.ceil(records / BACKLOG_RECORDS);
  return kafka(`--mode fetch --laps ${laps}`)(broker, generators, records / laps);
};

/** Connects and disconnects. Client IDs repeat, so persistent sessions are resumed. */
function connects(expirySeconds: number): Work {
  return async ({ mqttPort }, _generators, count) => {
    const startedMs = performance.now();
    await inParallel(count, CONCURRENT_CONNECTS, async (index) => {
      const clientId = `device-${index % CLIENT_IDS}`;
      const options = { clientId, expirySeconds, resumesSession: expirySeconds > 0 };
      await (await MqttConnection.open(mqttPort!, options)).disconnect();
    });
    return (count * 1_000) / (performance.now() - startedMs);
  };
}

/** A stored session makes the hub index each record by its MQTT topic. */
async function storeSession({ mqttPort }: Broker): Promise<void> {
  const client = await MqttConnection.open(mqttPort!, { clientId: 'offline', expirySeconds: 3_600 });
  await client.subscribe(['paired/000007/state']);
  await client.disconnect();
}

async function retainElsewhere({ mqttPort }: Broker): Promise<void> {
  const client = await MqttConnection.open(mqttPort!, { clientId: 'device' });
  const message = { topic: 'status/device', payload: 'online', qos: 0, dup: false, retain: true } as const;
  await client.subscribe([message.topic], 0);
  client.send(mqttPacket.generate({ cmd: 'publish', ...message }, { protocolVersion: 5 }));
  await client.whenReceived(1);
  await client.disconnect();
}

/** One connection publishes to `topicCount` topics in turn, and a subscriber receives each round. */
function gateway(name: string, topicCount: number): Work {
  const round = Buffer.concat(
    Array.from({ length: topicCount }, (_, sensor) => {
      const message = {
        topic: `paired/${name}/${sensor}`,
        payload: Buffer.alloc(64),
        qos: 0,
        dup: false,
        retain: false,
      } as const;
      return mqttPacket.generate({ cmd: 'publish', ...message }, { protocolVersion: 5 });
    }),
  );
  return async ({ mqttPort }, _generators, count) => {
    const publisher = await MqttConnection.open(mqttPort!, { clientId: name });
    const subscriber = await MqttConnection.open(mqttPort!, { clientId: 'backend' });
    await subscriber.subscribe(['paired/#'], 0);
    const startedMs = performance.now();
    for (let sent = topicCount; sent <= count; sent += topicCount) {
      publisher.send(round);
      await subscriber.whenReceived(sent);
    }
    const perSecond = (count * 1_000) / (performance.now() - startedMs);
    await Promise.all([publisher.disconnect(), subscriber.disconnect()]);
    return perSecond;
  };
}

export const PAIRED_ROWS: readonly PairedRow[] = [
  { name: 'produce 100 B × 100', operations: 800_000, run: produceBatches },
  { name: 'produce 1,000 B × 16', operations: 160_000, run: kafka('--size 1000 --batch 16 --connections 4') },
  { name: 'produce 100 B × 10', operations: 320_000, run: kafka('--batch 10 --connections 16') },
  {
    name: 'produce 100 B × 10, 100 partitions',
    operations: 240_000,
    prepare: (broker) => createTopic(broker.kafkaPort!, 'paired', 100),
    run: kafka('--batch 10 --connections 16 --partitions 100'),
  },
  {
    name: 'produce 100 B × 10, 1,000 partitions',
    operations: 1_024_000,
    prepare: (broker) => createTopic(broker.kafkaPort!, 'paired', 1000),
    run: kafka('--batch 10 --connections 16 --partitions 1000'),
  },
  {
    name: 'produce 100 B × 100, 1,000 MQTT topics as keys',
    operations: 400_000,
    prepare: storeSession,
    run: kafka('--batch 100 --connections 4 --keys 1000'),
  },
  {
    name: 'produce 100 B × 100, 1,000 MQTT topics as keys, beside a retained message',
    operations: 800_000,
    prepare: retainElsewhere,
    run: kafka('--batch 100 --connections 4 --keys 1000'),
  },
  {
    name: 'fetch 100 B × 100',
    operations: 6 * BACKLOG_RECORDS,
    prepare: (broker, generators) => produceBatches(broker, generators, BACKLOG_RECORDS),
    run: fetchBacklog,
  },
  { name: 'publish QoS 0, 1 → 1', operations: 400_000, run: mqtt('--qos 0') },
  { name: 'publish QoS 1, 1 → 1', operations: 300_000, run: mqtt('--qos 1') },
  {
    name: 'publish QoS 1, 100 devices → 1',
    operations: 30_000,
    run: generated('mqtt-load', 'paired', '--qos 1 --in-flight 1 --publishers 100 --first-levels 1'),
  },
  {
    name: 'publish QoS 1, fleet of 1,000 devices → 1',
    // Each run connects the devices again, which would dominate a shorter one.
    operations: 100_000,
    run: generated('mqtt-load', 'paired', '--qos 1 --in-flight 1 --publishers 1000 --first-levels 1'),
  },
  {
    name: 'publish QoS 1, retained, fleet of 1,000 devices → 1',
    operations: 100_000,
    run: generated(
      'mqtt-load',
      'paired',
      '--qos 1 --in-flight 1 --publishers 1000 --first-levels 1 --retain 1',
    ),
  },
  {
    name: 'publish QoS 0, gateway with 1,000 topics → 1',
    operations: 150_000,
    // The hub's caches are then full of other topics.
    prepare: (broker, generators) => gateway('earlier', 50_000)(broker, generators, 50_000),
    run: gateway('gateway', 1_000),
  },
  { name: 'CONNECT, clean', operations: 4_000, run: connects(0) },
  { name: 'CONNECT, persistent', operations: 2_400, run: connects(3_600) },
];
