// The two senders of a feed. Neither waits for acknowledgements.
import { generate } from 'mqtt-packet';
import { ProduceRequest, ProduceResponse } from '../../../protocols/kafka/messages/produce.ts';
import { batchOfFields, recordFields } from '../kafka-batches.ts';
import { ConnectionClosedError, RequestClient } from '../request-client.ts';
import type { FeedHub } from './feed-hub.ts';
import {
  type FeedRow,
  KAFKA_TOPIC,
  MQTT_TOPICS,
  PACKET_ID_AT,
  PARTITIONS,
  PAYLOAD,
  topicOf,
} from './rows.ts';

/** Sends the messages with the numbers `[from, to)`. */
export type Sender = (from: number, to: number) => void;

const REQUEST_RECORDS_MAX = 4000;

export function openSender(hub: FeedHub, { sender, groups, qos }: FeedRow): Promise<Sender> {
  const topics = Array.from({ length: MQTT_TOPICS }, (_, message) => topicOf(message, groups));
  return sender === 'mqtt' ? openPublisher(hub, topics, qos) : openProducer(hub, topics);
}

async function openPublisher(hub: FeedHub, topics: readonly string[], qos: 0 | 1): Promise<Sender> {
  const socket = (await hub.connect()).resume();
  const packets = topics.map((topic) =>
    generate({ cmd: 'publish', topic, payload: PAYLOAD, qos, messageId: 1, dup: false, retain: false }),
  );
  const { length } = packets[0]!;
  return (from, to) => {
    const bytes = Buffer.allocUnsafe((to - from) * length);
    for (let message = from, at = 0; message < to; message++, at += length) {
      bytes.set(packets[message % MQTT_TOPICS]!, at);
      if (qos === 1) bytes.writeUInt16BE(1 + (message % 65_535), at + PACKET_ID_AT);
    }
    socket.write(bytes);
  };
}

async function openProducer(hub: FeedHub, topics: readonly string[]): Promise<Sender> {
  const client = await RequestClient.open(hub.process.kafkaPort);
  const fields = topics.map((topic) => recordFields(Buffer.from(topic), PAYLOAD));
  const produce = async (from: number, to: number) => {
    const partitions = Array.from({ length: PARTITIONS }, (): Buffer[] => []);
    for (let message = from; message < to; message++) {
      const topic = message % MQTT_TOPICS;
      // Spreads each group's topics over all partitions.
      partitions[(topic % 7) % PARTITIONS]!.push(fields[topic]!);
    }
    const partitionData = partitions.flatMap((records, index) =>
      records.length === 0 ? [] : [{ index, records: batchOfFields(records, Date.now()) }],
    );
    const { responses } = await client.call(0, 9, [ProduceRequest, ProduceResponse], {
      transactionalId: null,
      acks: -1,
      timeoutMs: 30_000,
      topicData: [{ name: KAFKA_TOPIC, partitionData }],
    });
    for (const { errorCode } of responses[0]!.partitionResponses)
      if (errorCode !== 0) throw new Error(`Produce failed with error ${errorCode}.`);
  };
  return (from, to) => {
    for (let first = from; first < to; first += REQUEST_RECORDS_MAX)
      produce(first, Math.min(to, first + REQUEST_RECORDS_MAX)).catch((error) => {
        if (!(error instanceof ConnectionClosedError)) throw error;
      });
  };
}
