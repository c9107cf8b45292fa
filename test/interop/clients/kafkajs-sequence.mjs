// `kafkajs-sequence.mjs BOOTSTRAP TOPIC PARTITIONS INTERVAL_MS`: an idempotent producer and a classic group consumer.
// test/cluster/rounds/sequence-history.ts describes the output.
import { setTimeout as sleep } from 'node:timers/promises';
import kafkajs from 'kafkajs';

const [bootstrap, topic, partitions, intervalMs] = process.argv.slice(2);
const report = (...fields) => process.stdout.write(`${fields.join(' ')}\n`);
const retry = { initialRetryTime: 100, maxRetryTime: 250, retries: 10 };
const kafka = new kafkajs.Kafka({
  brokers: bootstrap.split(','),
  requestTimeout: 4000,
  retry,
  logLevel: kafkajs.logLevel.ERROR,
});

/** kafkajs gives up on errors that other clients retry. A repeated send keeps its sequence number. */
async function persist(attempt) {
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      report('retrying', error.message);
      await sleep(retry.initialRetryTime);
    }
  }
}

async function produce() {
  const producer = kafka.producer({
    idempotent: true,
    metadataMaxAge: 1000,
    createPartitioner: kafkajs.Partitioners.DefaultPartitioner,
    retry,
  });
  await persist(() => producer.connect());
  process.stdin.resume();
  let count = 0;
  for (; !process.stdin.readableEnded; count++) {
    const message = { partition: count % Number(partitions), value: `${count}` };
    const { partition, baseOffset } = await persist(async () => {
      const [result] = await producer.send({ topic, messages: [message], timeout: 2000 });
      if (result === undefined) throw new Error('the partition has no leader');
      return result;
    });
    report('acked producer', partition, baseOffset, count);
    await sleep(Number(intervalMs));
  }
  report('sent', count);
}

async function consume() {
  const consumer = kafka.consumer({
    groupId: `${topic}-classic`,
    sessionTimeout: 6000,
    rebalanceTimeout: 3000,
    heartbeatInterval: 1000,
    minBytes: 10_000,
    maxWaitTimeInMs: 400,
    retry,
  });
  consumer.on(consumer.events.COMMIT_OFFSETS, ({ payload }) => {
    for (const { partition, offset } of payload.topics[0].partitions)
      report('committed classic', partition, offset);
  });
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    if (!payload.restart) void consume();
  });
  await persist(async () => {
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
  });
  await consumer.run({
    eachMessage: async ({ partition, message }) =>
      report('read classic', partition, message.offset, message.value),
  });
}

await Promise.all([produce(), consume()]);
