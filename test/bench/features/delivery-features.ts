// Queues, delayed messages, sinks and bridges.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { until } from '../../helpers/wait.ts';
import { MqttConnection } from '../mqtt-work.ts';
import { mqttTopicOf, nameOf, orders, readings } from './inputs.ts';
import { monitor } from './log-features.ts';
import { each, type Feature, hasLength, Site, TIMEOUT_MS } from './site.ts';

async function startRemote(site: Site): Promise<Site> {
  const remote = new Site(site.checkout, join(site.directory, 'remote'));
  mkdirSync(remote.directory);
  await remote.start({ topic: [{ name: 'orders', partitions: 6 }] });
  return remote;
}

const whenStored = (site: Site, topic: string, count: number) =>
  until(
    `${topic} has ${count} records`,
    async () => assert.equal((await site.json(`topics/${topic}`)).records, count),
    TIMEOUT_MS,
  );

export const DELIVERY_FEATURES: Record<string, Feature> = {
  jobs: {
    size: 3000,
    async run(site, size, step) {
      await site.start();
      await site.produce('orders', orders(size));
      await site.json('queues/packing/settings', 'PATCH', {
        settings: { 'share.auto.offset.reset': 'earliest' },
      });
      await step.once('MQTT worker', async () => {
        const worker = await MqttConnection.open(site.hub.mqttPort, { clientId: 'worker' });
        await worker.subscribe(['$queue/packing/orders/#']);
        await worker.whenReceived(size);
        await until(
          'the queue is empty',
          async () => (await site.json('queues/packing')).counts.accepted === size,
        );
        await worker.disconnect();
      });
    },
  },

  queues: {
    size: 20,
    async run(site, size, step) {
      await site.start({ topic: [{ name: 'orders', partitions: 6 }] });
      await step.once('join and leave', () =>
        each(size, async (index) => {
          const worker = await MqttConnection.open(site.hub.mqttPort, { clientId: nameOf(index) });
          await worker.subscribe([`$queue/${nameOf(index)}/orders/#`]);
          await worker.disconnect();
        }),
      );
      await site.produce('orders', orders(1000));
      await step.read('GET all', async () =>
        assert.equal((await site.list('queues')).filter(({ backlog }) => backlog === 1000).length, size),
      );
      await monitor(site, step);
      await step.once('CLI list', () => hasLength(site.cli('queues list --json'), size));
    },
  },

  delayed: {
    size: 2000,
    async run(site, size, step) {
      await site.start();
      const all = readings(size, size);
      await step.once('POST', () =>
        each(size, (index) => {
          const topic = `$delayed/${3600 + ((index * 7919) % 3600)}/${all[index]!.key}`;
          return site.json('mqtt/publish', 'POST', { topic, payload: 'close', qos: 1 });
        }),
      );
      await step.read('GET all', () => hasLength(site.list('delayed/messages'), size));
      await step.read('dashboard first page', async () =>
        assert.equal((await site.json('delayed/messages?payloads=true')).items.length, 50),
      );
      await step.read('GET one topic', () =>
        hasLength(site.list(`delayed/messages?topic=${mqttTopicOf(7)}`), 1),
      );
      await step.once('CLI list', () => hasLength(site.cli('delayed list --json'), size));
      const pending = await site.list('delayed/messages');
      await step.once('DELETE a tenth', () =>
        each(size / 10, (index) => site.text(`delayed/messages/${pending[index].id}`, 'DELETE')),
      );
      assert.equal((await site.json('delayed')).pending, 0.9 * size);
      await step.once('deliver', async () => {
        await site.cli('pub $delayed/1/valves/7 --lines', all.map(({ value }) => value).join('\n'));
        await whenStored(site, 'valves', size);
      });
    },
  },

  forwarding: {
    size: 5000,
    async run(site, size, step) {
      let received = 0;
      const endpoint = createServer(async (request, response) => {
        const records = (await json(request)) as unknown[];
        received += records.length;
        response.end();
      })
        .listen(0, '127.0.0.1')
        .unref();
      await once(endpoint, 'listening');
      const remote = await startRemote(site);
      const { kafkaPort, mqttPort } = remote.hub;
      const sink = (name: string, url: string) => ({ sink: [{ name, url, topics: ['orders'] }] });
      const bridge = (name: string, keys: object) => ({
        bridge: [{ name, url: `mqtt://127.0.0.1:${mqttPort}`, ...keys }],
      });
      const topic = [{ name: 'orders', partitions: 6 }];
      await site.start({ topic });
      await site.produce('orders', orders(size));
      const reload = (settings: object) => site.reload({ topic, ...settings });
      await step.once('HTTP sink', async () => {
        await reload(sink('web', `http://127.0.0.1:${(endpoint.address() as AddressInfo).port}/`));
        await until('the endpoint has every record', () => received === size, TIMEOUT_MS);
      });
      endpoint.close();
      await step.once('Kafka sink', async () => {
        await reload(sink('copy', `kafka://127.0.0.1:${kafkaPort}`));
        await whenStored(remote, 'orders', size);
      });
      await reload(bridge('central', { out: ['plant/#'], in: ['meters/#'] }));
      await until('the bridge has subscribed', () => hasLength(remote.list('mqtt/subscriptions'), 1));
      const all = readings(size, 100);
      await step.once('bridge out, with its POST', async () => {
        await site.produce('plant', all);
        await whenStored(remote, 'plant', size);
      });
      await step.once('bridge in', async () => {
        await remote.produce(
          'meters',
          all.map(({ key, value }) => ({ key: key.replace('plant', 'meters'), value })),
        );
        await whenStored(site, 'meters', size);
      });
    },
  },
};
