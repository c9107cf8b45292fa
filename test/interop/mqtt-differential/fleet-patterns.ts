// Topic names and retained-message patterns of real fleets. Mosquitto and the hub must give the same, stated result.
import { deepStrictEqual } from 'node:assert';
import type { MqttClient } from 'mqtt';
import { mqttJsOn, Queue } from '../../helpers/mqtt-clients.ts';
import type { InteropCase } from '../case.ts';
import { withDedicatedHub } from '../dedicated-hub.ts';
import { withMosquitto } from '../mosquitto-broker.ts';

const RETAIN = { qos: 1, retain: true } as const;

interface Clients {
  readonly publisher: MqttClient;
  readonly subscriber: MqttClient;
  next(): Promise<{ topic: string; payload: Buffer; retain: boolean }>;
}

function pattern(name: string, hubConfig: string, check: (clients: Clients) => Promise<void>): InteropCase {
  async function checkOn(port: number): Promise<void> {
    const [publisher, subscriber] = await Promise.all([mqttJsOn(port, 4), mqttJsOn(port, 4)]);
    const messages = new Queue<Awaited<ReturnType<Clients['next']>>>();
    subscriber.on('message', (topic, payload, { retain }) => messages.push({ topic, payload, retain }));
    try {
      await check({ publisher, subscriber, next: () => messages.next() });
    } finally {
      await Promise.all([publisher.endAsync(true), subscriber.endAsync(true)]);
    }
  }
  return {
    name: `fleet pattern matches mosquitto: ${name}`,
    needs: ['mosquitto'],
    async run() {
      await withMosquitto('', ({ port }) => checkOn(port));
      await withDedicatedHub(hubConfig, (hub) => checkOn(hub.mqttPort));
    },
  };
}

export const fleetPatterns: readonly InteropCase[] = [
  pattern(
    'names that Kafka refuses',
    '[topics]\nauto_create_limit = 5',
    async ({ publisher, subscriber, next }) => {
      await subscriber.subscribeAsync(['#', '$aws/#']);
      await publisher.publishAsync('$hidden/a', 'x', RETAIN);
      const devices = Array.from({ length: 20 }, (_, id) => `device-${id}/online`);
      for (const topic of ['john.doe/a', 'john_doe/a', '$aws/things/7', ...devices]) {
        await publisher.publishAsync(topic, 'x', RETAIN);
        deepStrictEqual((await next()).topic, topic);
      }
    },
  ),
  pattern('a retained export of a live tree is complete', '', async ({ publisher, subscriber, next }) => {
    const count = 20_000;
    const retain = (id: number) => publisher.publishAsync(`tree/${id % count}`, 'x', RETAIN);
    for (let first = 0; first < count; first += 500)
      await Promise.all(Array.from({ length: 500 }, (_, index) => retain(first + index)));
    let isExporting = true;
    const updates = (async () => {
      for (let id = 0; isExporting; id += 7919) await retain(id);
    })();
    await subscriber.subscribeAsync('#');
    const exported = new Set<string>();
    for (let message = await next(); message.retain; message = await next()) exported.add(message.topic);
    isExporting = false;
    await updates;
    deepStrictEqual(exported.size, count);
  }),
  pattern('SUBSCRIBE directly after a retained PUBLISH', '', async ({ subscriber, next }) => {
    subscriber.publish('state/1', 'on', { retain: true });
    subscriber.subscribe('state/1');
    deepStrictEqual(await next(), { topic: 'state/1', payload: Buffer.from('on'), retain: true });
  }),
  pattern(
    'a retained message of 10 MB',
    '[mqtt]\nmax_packet_size = "16MiB"',
    async ({ publisher, subscriber, next }) => {
      const payload = Buffer.alloc(10_000_000, 'firmware');
      await publisher.publishAsync('firmware/1', payload, RETAIN);
      await subscriber.subscribeAsync('firmware/1');
      deepStrictEqual(await next(), { topic: 'firmware/1', payload, retain: true });
    },
  ),
];
