// Cost by connection count: one active connection among many idle ones, and a fixed load spread over many.
import { ApiVersionsRequest, ApiVersionsResponse } from '../../../protocols/kafka/messages/api-versions.ts';
import { batchOf } from '../kafka-batches.ts';
import { type Curve, count, type Fixture, type Sample } from './curve.ts';
import { createTopic, KafkaConnection, produce, produceFrame } from './kafka-work.ts';
import { MeasuredHub } from './measured-hub.ts';
import { inParallel, MqttConnection, publishAll, publishesOf } from './mqtt-work.ts';

const API_VERSIONS = {
  key: 18,
  version: 0,
  request: ApiVersionsRequest,
  response: ApiVersionsResponse,
} as const;
const TOPIC = 'work';
const OPENED_AT_ONCE = 100;
const MESSAGES = 20_000;
const MESSAGE_BYTES = 64;

interface MqttFixture extends Fixture {
  readonly hub: MeasuredHub;
  readonly publishers: readonly MqttConnection[];
  readonly subscribers: readonly MqttConnection[];
}

interface KafkaFixture extends Fixture {
  readonly hub: MeasuredHub;
  readonly producers: readonly KafkaConnection[];
}

async function openMqtt(port: number, connections: number, name: string): Promise<MqttConnection[]> {
  const opened: MqttConnection[] = [];
  await inParallel(connections, OPENED_AT_ONCE, async (index) => {
    opened.push(await MqttConnection.open(port, { clientId: `${name}-${index}`, number: index }));
  });
  return opened;
}

/** Sends ApiVersions on each connection so that the hub treats it as established. */
async function openKafka(port: number, connections: number): Promise<KafkaConnection[]> {
  const opened: KafkaConnection[] = [];
  await inParallel(connections, OPENED_AT_ONCE, async (index) => {
    const connection = await KafkaConnection.open(port, index);
    await connection.call(API_VERSIONS, {});
    opened.push(connection);
  });
  return opened;
}

async function openIdleMqtt(idle: number, directory: string): Promise<MqttFixture> {
  const hub = await MeasuredHub.start(directory);
  const idlers = await openMqtt(hub.mqttPort, idle, 'idle');
  const publishers = await openMqtt(hub.mqttPort, 1, 'publisher');
  const subscribers = await openMqtt(hub.mqttPort, 1, 'subscriber');
  await subscribers[0]?.subscribe([`${TOPIC}/#`]);
  const close = async (): Promise<void> => {
    for (const connection of [...idlers, ...publishers, ...subscribers]) connection.close();
    await hub.close();
  };
  return { hub, publishers, subscribers, close };
}

async function openActiveMqtt(active: number, directory: string): Promise<MqttFixture> {
  const hub = await MeasuredHub.start(directory);
  const publishers = await openMqtt(hub.mqttPort, active, 'publisher');
  const close = async (): Promise<void> => {
    for (const connection of publishers) connection.close();
    await hub.close();
  };
  return { hub, publishers, subscribers: [], close };
}

async function openKafkaFixture(idle: number, active: number, directory: string): Promise<KafkaFixture> {
  const hub = await MeasuredHub.start(directory);
  await createTopic(hub.kafkaPort, TOPIC, 1);
  const idlers = await openKafka(hub.kafkaPort, idle);
  const producers = await openKafka(hub.kafkaPort, active);
  const close = async (): Promise<void> => {
    for (const connection of [...idlers, ...producers]) connection.close();
    await hub.close();
  };
  return { hub, producers, close };
}

async function publish({ publishers, subscribers }: MqttFixture, inFlight: number): Promise<number> {
  const perPublisher = Math.ceil(MESSAGES / publishers.length);
  const publishes = publishesOf(perPublisher, () => `${TOPIC}/topic`, MESSAGE_BYTES);
  await publishAll({ publishers, subscribers }, publishes, Math.ceil(inFlight / publishers.length));
  return perPublisher * publishers.length;
}

async function append({ producers }: KafkaFixture, requests: number, inFlight: number): Promise<number> {
  const frame = produceFrame(TOPIC, 0, batchOf(1, 0, 100));
  await produce(producers, frame, { requests, inFlight: Math.ceil(inFlight / producers.length) });
  return requests;
}

interface ConnectionProfile {
  readonly points: readonly number[];
  readonly expectation: string;
  /** Total across all connections. */
  readonly inFlight: number;
}

const IDLE: ConnectionProfile = { points: [1, 10, 100, 1000, 10_000], expectation: 'flat', inFlight: 100 };

/** 1,000 is the hub's in-flight limit for one MQTT client. */
const ACTIVE: ConnectionProfile = {
  points: [1, 10, 100, 1000],
  expectation: 'fewer messages share each socket read and write',
  inFlight: 1000,
};

interface ConnectionCurve<W> {
  readonly name: string;
  readonly title: string;
  readonly label: string;
  readonly figure: string;
  readonly unit: string;
  readonly open: (connections: number, directory: string) => Promise<W>;
  /** @returns the number of units of work done */
  readonly work: (fixture: W, inFlight: number) => Promise<number>;
}

function curveOf<W extends MqttFixture | KafkaFixture>(
  { points, expectation, inFlight }: ConnectionProfile,
  { name, title, label, figure, unit, work, open }: ConnectionCurve<W>,
): Curve<W> {
  const measure = (fixture: W): Promise<Sample> => fixture.hub.sample(() => work(fixture, inFlight));
  return {
    ...{ name, title, points, open },
    axis: { label, format: count },
    figures: [{ name: figure, unit, expectation, measure }],
  };
}

export const idleMqtt = curveOf(IDLE, {
  name: 'idle-mqtt-connections',
  title: 'Idle MQTT connections',
  label: 'idle connections',
  figure: 'publish and deliver, QoS 1',
  unit: 'message',
  open: openIdleMqtt,
  work: publish,
});

export const idleKafka = curveOf(IDLE, {
  name: 'idle-kafka-connections',
  title: 'Idle Kafka connections',
  label: 'idle connections',
  figure: 'append single records',
  unit: 'record',
  open: (idle, directory) => openKafkaFixture(idle, 1, directory),
  work: (fixture, inFlight) => append(fixture, 5000, inFlight),
});

export const activeMqtt = curveOf(ACTIVE, {
  name: 'active-mqtt-connections',
  title: 'Active MQTT connections',
  label: 'publishing connections',
  figure: 'publish, QoS 1, 1,000 in flight',
  unit: 'message',
  open: openActiveMqtt,
  work: publish,
});

export const activeKafka = curveOf(ACTIVE, {
  name: 'active-kafka-connections',
  title: 'Active Kafka connections',
  label: 'producing connections',
  figure: 'append single records, 1,000 in flight',
  unit: 'record',
  open: (active, directory) => openKafkaFixture(0, active, directory),
  work: (fixture, inFlight) => append(fixture, 20_000, inFlight),
});
