// A backend on the Kafka protocol. A record's key is its MQTT topic.
import kafkajs from 'kafkajs';
import { addressOf } from '../../helpers/ports.ts';
import type { Backend, Message } from './target.ts';

const RETRY = { initialRetryTime: 200, maxRetryTime: 1000, retries: 300 };

/** @param login makes this the backend of a secured fleet, which asks for a receipt for every command */
export async function openKafkaBackend(
  ports: readonly number[],
  onMessage: (message: Message) => void,
  login?: { readonly ca: string; readonly password: string },
): Promise<Backend> {
  const kafka = new kafkajs.Kafka({
    brokers: ports.map(addressOf),
    logLevel: kafkajs.logLevel.NOTHING,
    connectionTimeout: 10_000,
    retry: { ...RETRY, retries: 1 },
    ...(login && {
      ssl: { ca: login.ca },
      sasl: { mechanism: 'scram-sha-256', username: 'backend', password: login.password },
    }),
  });
  let receipts = 0;
  const createProducer = () => kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  const commands = createProducer();
  const unrelated = createProducer();
  const consumer = kafka.consumer({ groupId: 'backend', maxWaitTimeInMs: 200, retry: RETRY });
  const clients = [commands, unrelated, consumer];
  await Promise.all(clients.map((client) => client.connect()));
  await consumer.subscribe({ topics: ['readings', 'status'], fromBeginning: true });
  // Otherwise the benchmark would wait for messages until its timeout, and name no cause.
  consumer.on(consumer.events.CRASH, ({ payload: { error, restart } }) => {
    if (!restart) process.stderr.write(`The backend's consumer has stopped: ${error.message}\n`);
  });
  await consumer.run({
    autoCommitInterval: 5000,
    eachBatch: async ({ batch }) => {
      for (const { key, value } of batch.messages) onMessage({ topic: String(key), payload: String(value) });
    },
  });
  return {
    send: (messages) =>
      succeeds(
        commands.send({
          topic: 'commands',
          messages: messages.map(({ topic, payload }) => ({
            key: topic,
            value: payload,
            headers: login ? { 'polylog.receipt': `${receipts++}` } : {},
          })),
        }),
      ),
    sendUnrelated: (length) =>
      succeeds(
        unrelated.send({ topic: 'unrelated', messages: Array.from({ length }, () => ({ value: 'order' })) }),
      ),
    close: async () => void (await Promise.all(clients.map((client) => client.disconnect()))),
  };
}

function succeeds(request: Promise<unknown>): Promise<boolean> {
  return request.then(
    () => true,
    () => false,
  );
}
