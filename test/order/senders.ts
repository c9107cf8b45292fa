// Seeded senders of both protocols, with different partitioners and wrong clocks. They record what they send.
import { crc32 } from 'node:zlib';
import type { ICustomPartitioner, Message, Producer, Transaction } from 'kafkajs';
import { seededRandom } from '../helpers/faulty-file-system.ts';
import type { Client } from './client.ts';
import type { History, Sent } from './oracle.ts';
import type { Site } from './sites.ts';

export const DEVICES = ['d0', 'd1', 'd2', 'd3'];
/** The Kafka topics and their first partition counts. Only `job` has transactions. */
export const PARTITIONS = { cmd: 4, cfg: 3, job: 2 };
const CLOCK_ERRORS_MS = [0, -86_400_000, -5000, 1_800_000];

/** The default of librdkafka. */
export const crc32Partitioner: ICustomPartitioner =
  () =>
  ({ message, partitionMetadata }) =>
    message.partition ?? crc32(message.key!) % partitionMetadata.length;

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
    this.#producers.push(await site.producer(), await site.producer({ createPartitioner: crc32Partitioner }));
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
    await transaction.send({ topic: 'job', messages: messages.map((sent) => toKafka(sent, choices)) });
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
      await this.#producers[0]!.send({ topic, messages });
    }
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
        ...(sent.expires && { messageExpiryInterval: 1 }),
        ...(choices.below(2) === 0 && { userProperties: { 'polylog.timestamp': wrongTime(choices) } }),
      };
      sent.wasResent = await client.publish(topic, sent.payload, { qos, retain: sent.retain, properties });
      if (qos > 0) sent.acknowledgedAtMs = performance.now();
    });
    await Promise.all(publishes);
  }

  async #produce(choices: Choices): Promise<void> {
    const topic = choices.pick(['cmd', 'cfg']);
    const batch = Array.from({ length: 1 + choices.below(4) }, () =>
      this.#record('kafka', `${topic}/${choices.pick(DEVICES)}/${choices.pick(['set', 'open', 'close'])}`),
    );
    await choices
      .pick(this.#producers)
      .send({ topic, messages: batch.map((sent) => toKafka(sent, choices)) });
    for (const sent of batch) sent.acknowledgedAtMs = performance.now();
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
