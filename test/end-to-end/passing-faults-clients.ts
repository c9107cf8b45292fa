// The writers and followers of passing-faults-scenario.ts. All messages go to the topics "plant" and "plant-new".

import { setTimeout as sleep } from 'node:timers/promises';
import { Kafka, logLevel } from 'kafkajs';
import type { IClientOptions, IClientPublishOptions } from 'mqtt';
import { expect } from 'vitest';
import { Consumer } from '../../src/embedded/consumer.ts';
import type { TestHub } from '../helpers/hub.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import type { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { polylog } from '../helpers/volume-pool.ts';
import { readingsOf } from './bridge-fixture.ts';

export interface Site {
  readonly hub: TestHub;
  /** The other end of the hub's bridge. */
  readonly remote: TestHub;
  readonly endpoint: SinkEndpoint;
  readonly signal: AbortSignal;
  onEnd(cleanup: () => unknown): void;
}

/** Resolves when the message is acknowledged, and rejects on a final error. `number` counts from 0 to 4. */
type Write = (value: string, number: number) => Promise<unknown>;
type Read = () => string[] | Promise<string[]>;

const RETRY_MS = 100;

export const WRITERS: Record<string, (site: Site, name: string) => Promise<Write>> = {
  'mqtt-3': mqttWriter(4, () => 'plant/3'),
  'mqtt-5': mqttWriter(5, () => 'plant/5'),
  'qos-2': mqttWriter(5, () => 'plant/2', { qos: 2 }),
  retained: mqttWriter(5, (number) => `plant/retained/${number}`, { retain: true }),
  delayed: mqttWriter(5, () => '$delayed/1/plant/delayed'),
  'new-topic': mqttWriter(5, (number) => (number === 0 ? 'plant/old' : 'plant-new/a')),
  async will(site, name) {
    const connect = (number: number) =>
      device(site, `${name}-${number}`, 5, {
        reconnectPeriod: 0,
        properties: { sessionExpiryInterval: number % 2 === 0 ? 0 : 3600 },
        will: { topic: `plant/will/${number}`, payload: `${name}:${number}`, qos: 1, retain: true },
      });
    const clients = await Promise.all([0, 1, 2, 3, 4].map(connect));
    return async (_value, number) => clients[number].stream.destroy();
  },
  async bridge(site, name) {
    const subscriptions = async () =>
      (await fetch(`${site.remote.adminUrl}/api/v1/mqtt/subscriptions`)).text();
    await expect.poll(subscriptions, { timeout: 30_000 }).toContain('plant/remote');
    const client = await device({ ...site, hub: site.remote }, name, 5);
    return (value) => client.publishAsync('plant/remote', value, { qos: 1 });
  },
  'http-records': async (site) => (value) => post(site, 'topics/plant/records', { key: 'plant/http', value }),
  'http-publish': async (site) => (payload, number) =>
    post(site, 'mqtt/publish', { topic: `plant/http/${number}`, payload, qos: 1, retain: true }),
  async idempotent(site) {
    const producer = kafkaOf(site).producer({ idempotent: true, retry: KAFKA_RETRY });
    await producer.connect();
    site.onEnd(() => producer.disconnect());
    return inTurn((value) => producer.send({ topic: 'plant', messages: [{ key: 'plant/kafka', value }] }));
  },
  // Each message has a new transactional ID, which the coordinator must store.
  transaction: async (site) => (value) =>
    repeat(site, async () => {
      const producer = kafkaOf(site).producer({
        transactionalId: value,
        idempotent: true,
        retry: KAFKA_RETRY,
      });
      try {
        await producer.connect();
        const transaction = await producer.transaction();
        await transaction.send({ topic: 'plant', messages: [{ key: 'plant/transaction', value }] });
        await transaction.commit();
        return true;
      } catch (error) {
        if (isRetriable(error)) return false;
        throw error;
      } finally {
        await producer.disconnect();
      }
    }),
};

export const FOLLOWERS: Record<string, (site: Site, name: string) => Promise<Read>> = {
  session: mqttFollower('+/#'),
  shared: mqttFollower('$share/shared/+/#'),
  queue: mqttFollower('$queue/workers/+/#'),
  'remote-broker': (site, name) => mqttFollower('#')({ ...site, hub: site.remote }, name),
  sink:
    async ({ endpoint }) =>
    () =>
      endpoint.values,
  http:
    async ({ hub }) =>
    async () => {
      const topics = await Promise.all(['plant', 'plant-new'].map((topic) => readingsOf(hub, topic)));
      return topics.flat().map(({ value }) => value);
    },
  async embedded({ hub, onEnd }) {
    const values: string[] = [];
    for (const topic of ['plant', 'plant-new']) {
      const consumer = new Consumer(hub.broker.hub, topic, { from: 'earliest' });
      onEnd(() => consumer.close());
      void (async () => {
        for await (const { value } of consumer) values.push(`${value}`);
      })();
    }
    return () => values;
  },
  async 'dead-letters'(site, name) {
    await polylog(site.hub, 'topics create dlq.plant --config errors.deadletterqueue.group.enable=true');
    await polylog(
      site.hub,
      'queues settings failing share.delivery.count.limit=2 polylog.retry.delay.ms=0 errors.deadletterqueue.topic.name=dlq.plant errors.deadletterqueue.copy.record.enable=true',
    );
    const worker = await device(site, name, 5, {
      customHandleAcks: (_topic, _payload, _packet, done) => done(0x80),
    });
    await worker.subscribeAsync('$queue/failing/+/#', { qos: 1 });
    return async () => (await readingsOf(site.hub, 'dlq.plant')).map(({ value }) => value);
  },
  async group(site, groupId) {
    const values: string[] = [];
    const consumer = kafkaOf(site).consumer({
      groupId,
      maxWaitTimeInMs: 500,
      sessionTimeout: 600_000,
      retry: KAFKA_RETRY,
    });
    site.onEnd(() => consumer.disconnect());
    await consumer.subscribe({ topic: 'plant', fromBeginning: true });
    await consumer.run({ eachMessage: async ({ message }) => void values.push(`${message.value}`) });
    // KafkaJS does not notice a topic that is created after it has subscribed.
    return async () => [...values, ...(await readingsOf(site.hub, 'plant-new')).map(({ value }) => value)];
  },
};

/** Returns the value of a message that becomes due in two seconds. */
export async function sendDelayed(site: Site): Promise<string> {
  await post(site, 'mqtt/publish', { topic: '$delayed/2/plant/due', payload: 'due', qos: 1, retain: true });
  return 'due';
}

/** A persistent session that reconnects. */
async function device({ hub, onEnd }: Site, clientId: string, version: 4 | 5, options: IClientOptions = {}) {
  const session = { clientId, clean: false, properties: { sessionExpiryInterval: 3600 } };
  const client = await mqttJsOn(hub.mqttPort, version, {
    ...session,
    keepalive: 0,
    reconnectPeriod: RETRY_MS,
    ...options,
  });
  client.on('error', () => {});
  onEnd(() => void client.end(true));
  return client;
}

function mqttWriter(
  version: 4 | 5,
  topicOf: (number: number) => string,
  options: IClientPublishOptions = {},
) {
  return async (site: Site, name: string): Promise<Write> => {
    const client = await device(site, name, version);
    const releases: unknown[] = [];
    client.on('packetsend', ({ cmd, messageId }) => cmd === 'pubrel' && releases.push(messageId));
    return (value, number) =>
      new Promise<void>((resolve, reject) =>
        client.publish(topicOf(number), value, { qos: 1, ...options }, (error, answer) => {
          // 0x92 for a repeated PUBREL is no error during recovery (section 3.7.2.1).
          const isRepeated = releases.filter((id) => id === answer?.messageId).length > 1;
          if (!error || (isRepeated && answer?.cmd === 'pubcomp' && answer.reasonCode === 0x92)) resolve();
          else reject(error);
        }),
      );
  };
}

export function mqttFollower(filter: string) {
  return async (site: Site, name: string): Promise<Read> => {
    const values: string[] = [];
    const client = await device(site, name, 5);
    client.on('message', (_topic, payload) => values.push(`${payload}`));
    await client.subscribeAsync(filter, { qos: 1 });
    return () => values;
  };
}

function post(site: Site, path: string, body: object): Promise<void> {
  const request = {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  };
  return repeat(site, async () => {
    const response = await fetch(`${site.hub.adminUrl}/api/v1/${path}`, request);
    const text = await response.text();
    if (!response.ok && response.status < 500) throw new Error(text);
    return response.ok;
  });
}

async function repeat({ signal }: Site, attempt: () => Promise<boolean>): Promise<void> {
  while (!(await attempt())) await sleep(RETRY_MS, undefined, { signal });
}

function inTurn(write: Write): Write {
  let previous: Promise<unknown> = Promise.resolve();
  return (value, number) => {
    previous = previous.then(() => write(value, number));
    return previous;
  };
}

const KAFKA_RETRY = { initialRetryTime: RETRY_MS, maxRetryTime: 2 * RETRY_MS, retries: 1000 };

function kafkaOf({ hub }: Site): Kafka {
  const retry = { ...KAFKA_RETRY, retries: 2 };
  return new Kafka({ brokers: [`127.0.0.1:${hub.kafkaPort}`], logLevel: logLevel.NOTHING, retry });
}

/** KafkaJS wraps the last error when it gives up, and knows from Kafka's table which codes are retriable. */
function isRetriable(error: Error & { retriable?: boolean }): boolean {
  return error.cause instanceof Error
    ? isRetriable(error.cause)
    : error.name !== 'KafkaJSProtocolError' || error.retriable === true;
}
