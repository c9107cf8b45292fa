// Follows a topic until it is killed: `kafkajs-follow.mjs PORT TOPIC GROUP`. kafkajs always needs a group.
// Prints `read: PARTITION OFFSET VALUE` for each committed record.
import { Kafka, logLevel } from 'kafkajs';

const [port, topic, groupId] = process.argv.slice(2);
const kafka = new Kafka({ brokers: [`127.0.0.1:${port}`], logLevel: logLevel.ERROR });
const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 500 });
await consumer.subscribe({ topic, fromBeginning: true });
await consumer.run({
  async eachMessage({ partition, message }) {
    process.stdout.write(`read: ${partition} ${message.offset} ${message.value}\n`);
  },
});
