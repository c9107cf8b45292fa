// Everyday ways in which one device's messages land in different partitions. Each case has its own Kafka topic.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Message, Producer } from 'kafkajs';
import { crc32Partitioner } from './senders.ts';
import type { Site } from './sites.ts';

export const VALVES = Array.from({ length: 20 }, (_, index) => `v${index}`);
/** The key of records that no subscriber matches, and that compaction removes. */
export const FILLER = 'filler';
const RETAIN = { retain: true };
const RETAIN_HEADER = { 'mqtt.retain': '1' };
const LINK_OUTAGE_MS = 2000;

export interface Case {
  readonly title: string;
  readonly topic: string;
  readonly partitions: number;
  /** The payloads that each valve must receive below `<topic>/<valve>`. */
  readonly payloads: readonly string[];
  /** The messages are retained, and all have the topic `<topic>/<valve>`. */
  readonly isState?: boolean;
  readonly isKeyless?: boolean;
  /** The sender repeats its first message. */
  readonly resends?: boolean;
  send(site: Site, topic: string): Promise<unknown>;
}

const forEachValve = <Result>(action: (valve: string) => Promise<Result>) => Promise.all(VALVES.map(action));
const TWELVE = Array.from({ length: 12 }, (_, index) => String(index));

export const fillers = (partitions: number): Message[] =>
  Array.from({ length: partitions }, (_, partition) => ({ key: FILLER, value: FILLER, partition }));

/** Sends one record per valve. Each batch starts with a filler, and each step's clock is further behind. */
function produce(producer: Producer, topic: string, step: number, messageOf: (valve: string) => Message) {
  const timestamp = String(Date.now() - step * 60_000);
  return producer.send({
    topic,
    messages: [...fillers(4), ...VALVES.map((valve) => ({ timestamp, ...messageOf(valve) }))],
  });
}

export const CASES: readonly Case[] = [
  {
    title: 'Kafka records with different keys',
    topic: 'keys',
    partitions: 4,
    payloads: ['open', 'close'],
    async send(site, topic) {
      const producer = await site.producer();
      for (const [step, value] of this.payloads.entries())
        await produce(producer, topic, step, (valve) => ({ key: `${topic}/${valve}/${value}`, value }));
    },
  },
  {
    title: "an MQTT publish, and then a record with librdkafka's partitioner",
    topic: 'mixed',
    partitions: 6,
    payloads: ['open', 'close'],
    isState: true,
    async send(site, topic) {
      const client = await site.connect(topic);
      const producer = await site.producer({ createPartitioner: crc32Partitioner });
      await forEachValve((valve) => client.publish(`${topic}/${valve}`, 'open', RETAIN));
      await produce(producer, topic, 1, (valve) => ({
        key: `${topic}/${valve}`,
        value: 'close',
        headers: RETAIN_HEADER,
      }));
    },
  },
  {
    title: 'keyless records with an mqtt.topic header',
    topic: 'keyless',
    partitions: 4,
    payloads: TWELVE,
    isState: true,
    isKeyless: true,
    async send(site, topic) {
      const producer = await site.producer();
      for (const [step, value] of TWELVE.entries())
        await produce(producer, topic, step, (valve) => ({
          value,
          partition: (step + VALVES.indexOf(valve)) % 4,
          headers: { 'mqtt.topic': `${topic}/${valve}`, ...RETAIN_HEADER },
        }));
    },
  },
  {
    title: 'one MQTT topic while a partition is added',
    topic: 'grown',
    partitions: 5,
    payloads: ['open', 'close'],
    isState: true,
    async send(site, topic) {
      const [first, second] = [await site.connect('grown-1'), await site.connect('grown-2', 1)];
      await forEachValve((valve) => first.publish(`${topic}/${valve}`, 'open', RETAIN));
      await site.addPartitions(topic, 6);
      await forEachValve((valve) => second.publish(`${topic}/${valve}`, 'close', RETAIN));
    },
  },
  {
    title: 'pipelined discovery and Sparkplug messages',
    topic: 'pipelined',
    partitions: 6,
    payloads: ['config', 'state', 'NBIRTH', 'NDATA'],
    async send(site, topic) {
      const client = await site.connect(topic, 1);
      for (const valve of VALVES)
        await Promise.all(
          this.payloads.map((name) =>
            client.publish(`${topic}/${valve}/${name}`, name, { retain: name === 'config' }),
          ),
        );
    },
  },
  {
    title: 'devices that leave a node whose link is down',
    topic: 'moved',
    partitions: 6,
    payloads: ['open', 'closed'],
    isState: true,
    resends: true,
    async send(site, topic) {
      const devices = await forEachValve((valve) => site.connect(valve, 0));
      const heal = site.nodes.block?.(0, 1);
      const moves = devices.flatMap((device) => [
        device.publish(`${topic}/${device.id}`, 'open', RETAIN),
        device.connect(2).then(() => device.publish(`${topic}/${device.id}`, 'closed', RETAIN)),
      ]);
      await Promise.all([...moves, heal && sleep(LINK_OUTAGE_MS).then(heal)]);
      await Promise.all(devices.map((device) => device.leave()));
    },
  },
];
