// Seeded senders of both protocols, with different partitioners and wrong clocks. They record what they send.
import { deepEqual } from 'node:assert/strict';
import { crc32 } from 'node:zlib';
import {
  type ICustomPartitioner,
  type Message,
  Partitioners,
  type Producer,
  type Transaction,
} from 'kafkajs';
import { seededRandom } from '../helpers/faulty-file-system.ts';
import type { Client } from './client.ts';
import type { History, Sent } from './oracle.ts';
import type { Site } from './sites.ts';

export const DEVICES = ['d0', 'd1', 'd2', 'd3'];
/** The Kafka topics and their first partition counts. Only `job` has transactions. */
export const PARTITIONS = { cmd: 4, cfg: 3, job: 2 };
export const EXPIRY_SECONDS = 1;
const CLOCK_ERRORS_MS = [0, -86_400_000, -5000, 1_800_000];

/** The default of librdkafka. */
export const crc32Partitioner: ICustomPartitioner =
  () =>
  ({ message, partitionMetadata }) =>
    message.partition ?? crc32(message.key!) % partitionMetadata.length;

const PARTITIONERS = [Partitioners.DefaultPartitioner(), crc32Partitioner()];

export class Choices {
  readonly #random: () => number;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  below(limit: number): number {
    return Math.floor(this.#random() * limit);
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.below(items.length)]!;
  }
}

export class Senders {
  readonly #history: History;
  readonly #clients: Client[] = [];
  readonly #producers: Producer[] = [];
  #transactional!: Producer;
  #open: { readonly transaction: Transaction; readonly messages: Sent[] } | undefined;

  constructor(history: History) {
    this.#history = history;
  }

  async connect(site: Site): Promise<void> {
    for (const node of [0, 1, 2]) this.#clients.push(await site.connect(`sender-${node}`, node));
    // KafkaJS calls the partitioner on each attempt. These producers are not idempotent, so a retry can store a record twice.
    const attempted = new WeakSet<Message>();
    const createPartitioner: ICustomPartitioner =
      () =>
      ({ message }) => {
        const resent =
          attempted.has(message) && this.#history.sent.find(({ payload }) => payload === message.value);
        if (resent) resent.wasResent = true;
        attempted.add(message);
        return message.partition!;
      };
    this.#producers.push(
      await site.producer({ createPartitioner }),
      await site.producer({ createPartitioner }),
    );
    this.#transactional = await site.producer({ transactionalId: 'jobs', transactionTimeout: 600_000 });
  }

  /** Sends bursts from changing senders, each after the acknowledgements of the previous one. */
  async chain(choices: Choices, length: number): Promise<void> {
    for (let step = 0; step < length; step++)
      await (choices.below(2) === 0 ? this.#publish(choices) : this.#produce(choices));
  }

  async beginTransaction(choices: Choices): Promise<void> {
    const transaction = await this.#transactional.transaction();
    const messages = DEVICES.map((device) => this.#record('transaction', `job/${device}/run`));
    await this.#send(
      transaction,
      'job',
      messages.map((sent) => toKafka(sent, choices)),
    );
    this.#open = { transaction, messages };
  }

  async endTransaction(isAborted: boolean): Promise<void> {
    const { transaction, messages } = this.#open!;
    await (isAborted ? transaction.abort() : transaction.commit());
    for (const message of messages)
      Object.assign(message, { isAborted, acknowledgedAtMs: performance.now() });
  }

  /** Writes 80 KB for no device to the first partitions of two topics. The topic index stores no smaller range. */
  async flood(): Promise<void> {
    for (const topic of ['cmd', 'cfg'] as const) {
      const count = PARTITIONS[topic];
      const messages = Array.from({ length: 80 * count }, (_, index) => ({
        key: `${topic}/other-${index}`,
        value: Buffer.alloc(1000),
        partition: index % count,
      }));
      await this.#send(this.#producers[0]!, topic, messages);
    }
  }

  /** Pipelines one QoS 1 command per leaf to each device. The leaf `expiring` has an expiry. */
  command(choices: Choices, ...leaves: string[]): Promise<Sent[]> {
    const client = choices.pick(this.#clients);
    const publish = async (device: string, leaf: string) => {
      const expires = leaf === 'expiring';
      const sent = this.#record(client.id, `cmd/${device}/${leaf}`, { connection: client.id, expires });
      const properties = expires ? { messageExpiryInterval: EXPIRY_SECONDS } : {};
      sent.wasResent = await client.publish(sent.topic, sent.payload, { properties });
      sent.acknowledgedAtMs = performance.now();
      return sent;
    };
    return Promise.all(DEVICES.flatMap((device) => leaves.map((leaf) => publish(device, leaf))));
  }

  /** Sends each device a command through another Kafka topic, behind records that keep its dispatcher busy. */
  async redirect(topic: string): Promise<void> {
    const batch = DEVICES.map((device) => this.#record('redirect', `cmd/${device}/open`));
    const messages = [
      ...Array.from({ length: 5000 }, (_, index) => ({ key: `${topic}/${index}`, value: '' })),
      ...batch.map((sent) => ({ value: sent.payload, headers: { 'mqtt.topic': sent.topic } })),
    ];
    await this.#producers[0]!.send({ topic, messages: messages.map((each) => ({ ...each, partition: 0 })) });
    for (const sent of batch) sent.acknowledgedAtMs = performance.now();
  }

  async #publish(choices: Choices): Promise<void> {
    const client = choices.pick(this.#clients);
    const publishes = Array.from({ length: 1 + choices.below(8) }, async () => {
      const leaf = choices.pick(['set', 'set', 'open', 'close', 'qos0', 'expiring']);
      const topic = `${choices.pick(['cmd', 'cmd', 'cfg', 'job'])}/${choices.pick(DEVICES)}/${leaf}`;
      const qos = leaf === 'qos0' ? 0 : choices.pick([1, 1, 2] as const);
      const sent = this.#record(client.id, topic, {
        qos,
        connection: client.id,
        expires: leaf === 'expiring',
      });
      const properties = {
        ...(sent.expires && { messageExpiryInterval: EXPIRY_SECONDS }),
        ...(choices.below(2) === 0 && { userProperties: { 'polylog.timestamp': wrongTime(choices) } }),
      };
      sent.wasResent = await client.publish(topic, sent.payload, { qos, retain: sent.retain, properties });
      if (qos > 0) sent.acknowledgedAtMs = performance.now();
    });
    await Promise.all(publishes);
  }

  async #produce(choices: Choices): Promise<void> {
    const topic = choices.pick(['cmd', 'cfg'] as const);
    const batch = Array.from({ length: 1 + choices.below(4) }, () =>
      this.#record('kafka', `${topic}/${choices.pick(DEVICES)}/${choices.pick(['set', 'open', 'close'])}`),
    );
    const index = choices.below(this.#producers.length);
    const messages = batch.map((sent) => toKafka(sent, choices));
    await this.#send(this.#producers[index]!, topic, messages, PARTITIONERS[index]);
    for (const sent of batch) sent.acknowledgedAtMs = performance.now();
  }

  /**
   * Makes one call per partition. When KafkaJS 2.2.4 retries a call, it skips the brokers that have answered, and so reports
   * success for records that it never sent to their new leader.
   */
  async #send(
    sender: Pick<Producer, 'send'>,
    topic: keyof typeof PARTITIONS,
    messages: readonly Message[],
    partitioner = PARTITIONERS[0]!,
  ): Promise<void> {
    const partitionMetadata = Array.from({ length: PARTITIONS[topic] }, (_, partitionId) => ({
      partitionId,
      partitionErrorCode: 0,
      leader: 0,
      replicas: [],
      isr: [],
    }));
    const placed = messages.map((message) => ({
      ...message,
      partition: partitioner({ topic, partitionMetadata, message }),
    }));
    const sends = [...new Set(placed.map(({ partition }) => partition))].map(async (partition) => {
      const replies = await sender.send({
        topic,
        messages: placed.filter((each) => each.partition === partition),
      });
      deepEqual(
        replies.map((reply) => reply.partition),
        [partition],
        'the hub has acknowledged the batch',
      );
    });
    await Promise.all(sends);
  }

  #record(sender: string, topic: string, fields: Partial<Sent> = {}): Sent {
    const sent: Sent = {
      payload: `${this.#history.sent.length}:${sender}:qos${fields.qos ?? 1}`,
      topic,
      qos: 1,
      retain: topic.endsWith('/set'),
      mayBeHeld: topic.startsWith('job/'),
      sentAtMs: performance.now(),
      acknowledgedAtMs: Number.POSITIVE_INFINITY,
      ...fields,
    };
    this.#history.sent.push(sent);
    return sent;
  }
}

function toKafka({ topic, payload, retain }: Sent, choices: Choices): Message {
  const isKeyless = choices.below(3) === 0;
  return {
    ...(isKeyless ? { partition: choices.below(2) } : { key: topic }),
    value: payload,
    timestamp: wrongTime(choices),
    headers: { ...(isKeyless && { 'mqtt.topic': topic }), ...(retain && { 'mqtt.retain': '1' }) },
  };
}

function wrongTime(choices: Choices): string {
  return String(Date.now() + choices.pick(CLOCK_ERRORS_MS));
}
