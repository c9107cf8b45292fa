// The MQTT.js client program. Prints `did: STEP` per step and `message: JSON` for the message produced through Kafka.
// Usage: mqtt-js.ts PORT 4|5 TOPIC
import { deepEqual } from 'node:assert/strict';
import type { IClientOptions, IConnackPacket, IPublishPacket, MqttClient } from 'mqtt';
import { connect } from 'mqtt';
import { Queue } from '../../helpers/mqtt-clients.ts';

const [port = '', versionText = '', topic = ''] = process.argv.slice(2);
const version = versionText === '5' ? 5 : 4;
const QOS = [0, 1, 2] as const;

const reportStep = (step: string): void => void process.stdout.write(`did: ${step}\n`);

interface Connected {
  readonly client: MqttClient;
  readonly sessionPresent: boolean;
  next(): Promise<IPublishPacket>;
}

async function open(name: string, persistent = false, overrides: IClientOptions = {}): Promise<Connected> {
  const client = connect(`mqtt://127.0.0.1:${port}`, {
    protocolVersion: version,
    clientId: `${topic}-${name}`,
    clean: !persistent,
    reconnectPeriod: 0,
    ...(version === 5 && persistent ? { properties: { sessionExpiryInterval: 600 } } : {}),
    ...overrides,
  });
  const messages = new Queue<IPublishPacket>();
  client.on('message', (_topic, _payload, packet) => messages.push(packet));
  const connack = await new Promise<IConnackPacket>((resolve, reject) =>
    client.once('connect', resolve).once('error', reject),
  );
  return { client, sessionPresent: connack.sessionPresent, next: () => messages.next() };
}

async function expectNext(connected: Connected, ...expected: readonly unknown[]): Promise<void> {
  const packet = await connected.next();
  const name = packet.topic.slice(topic.length + 1);
  deepEqual([name, packet.payload.toString(), packet.qos, packet.retain], expected);
}

const subscriber = await open('one');
const publisher = await open('other');
await subscriber.client.subscribeAsync(`${topic}/qos/#`, { qos: 2 });
for (const qos of QOS) await publisher.client.publishAsync(`${topic}/qos/${qos}`, `at ${qos}`, { qos });
for (const qos of QOS) await expectNext(subscriber, `qos/${qos}`, `at ${qos}`, qos, false);
await subscriber.client.unsubscribeAsync(`${topic}/qos/#`);
reportStep('delivered at QoS 0, 1 and 2');

const before = await open('away', true);
deepEqual(before.sessionPresent, false);
await before.client.subscribeAsync(`${topic}/session`, { qos: 2 });
await before.client.endAsync();
for (const qos of [1, 2] as const)
  await publisher.client.publishAsync(`${topic}/session`, `at ${qos}`, { qos });
const after = await open('away', true);
deepEqual(after.sessionPresent, true);
for (const qos of [1, 2]) await expectNext(after, 'session', `at ${qos}`, qos, false);
await after.client.endAsync();
reportStep('resumed a session');

await publisher.client.publishAsync(`${topic}/retained`, 'kept', { qos: 1, retain: true });
await subscriber.client.subscribeAsync(`${topic}/retained`, { qos: 1 });
await expectNext(subscriber, 'retained', 'kept', 1, true);
await publisher.client.publishAsync(`${topic}/retained`, '', { qos: 1, retain: true });
await expectNext(subscriber, 'retained', '', 1, false);
reportStep('retained and cleared');

await subscriber.client.subscribeAsync(`${topic}/will`, { qos: 1 });
const willClient = await open('breaks', false, {
  will: { topic: `${topic}/will`, payload: Buffer.from('gone'), qos: 1, retain: false },
});
willClient.client.stream.destroy();
await expectNext(subscriber, 'will', 'gone', 1, false);
reportStep('left a will');

await publisher.client.publishAsync(`${topic}/to-kafka`, 'from MQTT', {
  qos: 2,
  ...(version === 5
    ? {
        properties: {
          contentType: 'text/plain',
          responseTopic: `${topic}/answer`,
          correlationData: Buffer.from([0, 1, 255]),
          payloadFormatIndicator: true,
          messageExpiryInterval: 3_600,
          userProperties: { unit: ['°C', 'K'], site: 'a' },
        },
      }
    : {}),
});
reportStep('published for Kafka');

await subscriber.client.subscribeAsync(`${topic}/from-kafka`, { qos: 1 });
reportStep('subscribed for Kafka');
const { topic: from, payload, properties } = await subscriber.next();
const report = {
  topic: from,
  payload: Buffer.from(payload).toString('hex'),
  contentType: properties?.contentType ?? null,
  responseTopic: properties?.responseTopic ?? null,
  correlationData: properties?.correlationData?.toString('hex') ?? null,
  userProperties: Object.entries(properties?.userProperties ?? {}).flatMap(([name, values]) =>
    [values].flat().map((value) => [name, value]),
  ),
};
process.stdout.write(`message: ${JSON.stringify(report)}\n`);
await subscriber.client.endAsync();
await publisher.client.endAsync();
reportStep('all');
