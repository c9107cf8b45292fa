// Order across topics, backlogs and QoS 0 bursts: the hub and mosquitto must deliver the same messages.
import assert from 'node:assert/strict';
import { connect, type IClientOptions, type MqttClient } from 'mqtt';
import { Queue } from '../../helpers/mqtt-clients.ts';
import { freshTopic, type InteropCase } from '../case.ts';
import { withMosquitto } from '../mosquitto-broker.ts';

interface Client {
  readonly mqtt: MqttClient;
  /** Returns the numbers in the next `count` payloads. */
  receive(count: number): Promise<number[]>;
}

/** Publishes numbered messages and returns the numbers as received. `name` is unique to the case. */
type Scenario = (open: (options?: IClientOptions) => Promise<Client>, name: string) => Promise<number[]>;

const numbers = (count: number, from = 0) => Array.from({ length: count }, (_, index) => from + index);

function publishAcrossTopics({ mqtt }: Client, name: string, values: readonly number[]): Promise<unknown> {
  return Promise.all(
    values.map((value) => mqtt.publishAsync(`${name}-${value % 3}/${name}`, `${value}`, { qos: 1 })),
  );
}

async function leaveSubscribed({ mqtt }: Client, name: string): Promise<void> {
  await mqtt.subscribeAsync(`+/${name}`, { qos: 1 });
  await mqtt.endAsync();
}

const SCENARIOS: Readonly<Record<string, Scenario>> = {
  async 'pipelined publishes across topics arrive in order'(open, name) {
    const subscriber = await open();
    await subscriber.mqtt.subscribeAsync(`+/${name}`, { qos: 1 });
    await publishAcrossTopics(await open(), name, numbers(900));
    return subscriber.receive(900);
  },

  async 'a session that returns during publishing receives its backlog and live messages in order'(
    open,
    name,
  ) {
    const session = { clientId: name, clean: false };
    await leaveSubscribed(await open(session), name);
    const publisher = await open();
    await publishAcrossTopics(publisher, name, numbers(300));
    const returning = open(session);
    for (let from = 300; from < 900; from += 10)
      await publishAcrossTopics(publisher, name, numbers(10, from));
    return (await returning).receive(900);
  },

  async 'queued messages are found among unrelated traffic'(open, name) {
    const session = { clientId: name, clean: false };
    await leaveSubscribed(await open(session), name);
    const publisher = await open();
    for (const value of numbers(5)) {
      for (const index of numbers(2000)) publisher.mqtt.publish(`${name}-0/${index}`, 'unrelated');
      await publishAcrossTopics(publisher, name, [value]);
    }
    return (await open(session)).receive(5);
  },

  async 'a QoS 0 burst reaches a reader that pauses'(open, name) {
    const subscriber = await open();
    await subscriber.mqtt.subscribeAsync(name, { qos: 0 });
    subscriber.mqtt.stream.pause();
    const { mqtt } = await open();
    for (const value of numbers(48)) await mqtt.publishAsync(name, `${value}`.padEnd(400_000));
    await mqtt.publishAsync(name, '48', { qos: 1 });
    subscriber.mqtt.stream.resume();
    return subscriber.receive(49);
  },
};

async function runScenario(scenario: Scenario, port: number): Promise<number[]> {
  const clients: MqttClient[] = [];
  const open = async (options: IClientOptions = {}): Promise<Client> => {
    const mqtt = connect(`mqtt://127.0.0.1:${port}`, { reconnectPeriod: 0, ...options });
    clients.push(mqtt);
    const received = new Queue<number>();
    mqtt.on('message', (_topic, payload) => received.push(Number(payload.toString())));
    await new Promise((resolve, reject) => mqtt.once('connect', resolve).once('error', reject));
    return { mqtt, receive: (count) => Promise.all(numbers(count).map(() => received.next())) };
  };
  try {
    return await scenario(open, freshTopic('delivery'));
  } finally {
    for (const client of clients) client.end(true);
  }
}

export const mqttDelivery: readonly InteropCase[] = Object.entries(SCENARIOS).map(([name, scenario]) => ({
  name: `delivery as in mosquitto: ${name}`,
  needs: ['mosquitto'],
  async run(hub) {
    const expected = await withMosquitto('', ({ port }) => runScenario(scenario, port));
    assert.deepEqual(expected, numbers(expected.length));
    assert.deepEqual(await runScenario(scenario, hub.mqttPort), expected);
  },
}));
