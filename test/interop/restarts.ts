// Restarts and kills the hub under Java producers and consumers. No acknowledged record may be lost, and an idempotent
// producer must not create duplicates.
import { deepEqual, equal, ok } from 'node:assert/strict';
import type { Child } from '../helpers/child.ts';
import { RawKafka } from '../helpers/raw-kafka.ts';
import { freshTopic, type InteropCase } from './case.ts';
import { type DedicatedHub, withDedicatedHub } from './dedicated-hub.ts';
import { startJava } from './java.ts';
import { kafkaTool, startKafkaTool } from './kafka-tools.ts';

const TOPICS = 'org.apache.kafka.tools.TopicCommand';
const VERIFIABLE_PRODUCER = 'org.apache.kafka.tools.VerifiableProducer';
const VERIFIABLE_CONSUMER = 'org.apache.kafka.tools.VerifiableConsumer';

const PARTITIONS = 4;
const NO_DELAY = '[kafka]\ngroup_initial_rebalance_delay = "0s"\n';

const LOAD_RECORDS = 1_000_000;
/** Disruptions, by percentage of records acknowledged. */
const events = [
  { percent: 10, kind: 'killAndStart' },
  { percent: 30, kind: 'restart' },
  { percent: 50, kind: 'killAndStart' },
  { percent: 70, kind: 'killAndStart' },
  { percent: 90, kind: 'restart' },
] as const;

const idempotent: InteropCase = {
  name: 'an idempotent Java producer has no duplicates or gaps across SIGKILL and restarts of the hub',
  needs: ['java-clients', 'kafka-tools'],
  timeoutMs: 240_000,
  run: () =>
    withDedicatedHub(NO_DELAY, async (hub) => {
      const topic = await createFourPartitionTopic(hub);
      const args = [`${hub.kafkaPort}`, topic, `${PARTITIONS}`, `${LOAD_RECORDS}`];
      const load = startJava('IdempotentLoad', args, 200_000);
      for (const { percent, kind } of events) {
        await load.waitFor(new RegExp(`^acknowledged: ${(LOAD_RECORDS / 100) * percent};$`, 'm'), 60_000);
        await hub[kind]();
      }
      const { code } = await load.finished;
      equal(code, 0, load.output);
      const raw = await RawKafka.connect(hub.kafkaPort);
      for (let partition = 0; partition < PARTITIONS; partition++) await checkNumbers(raw, topic, partition);
      raw.close();
      return `${LOAD_RECORDS} records stored once and in order across 3 kills and 2 restarts`;
    }),
};

async function checkNumbers(raw: RawKafka, topic: string, partition: number): Promise<void> {
  let next = 0;
  for (let end = 1; next < end;) {
    const { error, highWatermark, records } = await raw.fetch(topic, partition, next);
    equal(error, 0);
    ok(records.length > 0, `nothing at offset ${next} of ${highWatermark}`);
    for (const { value, offset } of records) {
      const found = Number(value?.toString());
      const expected = next * PARTITIONS + partition;
      if (found !== expected || offset !== next)
        throw new Error(`partition ${partition}: ${found} at offset ${offset}, not ${expected} at ${next}`);
      next += 1;
    }
    end = highWatermark;
  }
  equal(next, LOAD_RECORDS / PARTITIONS);
}

async function createFourPartitionTopic(hub: DedicatedHub): Promise<string> {
  const topic = freshTopic('restarts');
  const topicArgs = ['--bootstrap-server', `127.0.0.1:${hub.kafkaPort}`, '--topic', topic];
  await kafkaTool(TOPICS, [...topicArgs, '--create', '--partitions', `${PARTITIONS}`]);
  return topic;
}

const VERIFIABLE_RECORDS = 30_000;

const disruptions = [
  { kind: 'restart', label: 'a restart', protocol: 'classic' },
  { kind: 'killAndStart', label: 'kill -9', protocol: 'consumer' },
] as const;

const verifiable = disruptions.map(
  ({ kind, label, protocol }): InteropCase => ({
    name: `Apache's verifiable consumer, group.protocol=${protocol}, reads every acknowledged record across ${label} of the hub`,
    needs: ['kafka-tools'],
    timeoutMs: 120_000,
    run: () =>
      withDedicatedHub(NO_DELAY, async (hub) => {
        const topic = await createFourPartitionTopic(hub);
        const topicArgs = ['--bootstrap-server', `127.0.0.1:${hub.kafkaPort}`, '--topic', topic];
        const group = ['--group-id', `group-of-${topic}`, '--group-protocol', protocol];
        const consumer = startKafkaTool(VERIFIABLE_CONSUMER, [...topicArgs, ...group, '--verbose']);
        await consumer.waitFor(/"partitions_assigned"/);
        const loadArgs = ['--max-messages', `${VERIFIABLE_RECORDS}`, '--throughput', '5000'];
        // Without keys, the producer picks partitions at random and may leave one empty.
        const keyArgs = ['--repeating-keys', '100'];
        const producer = startKafkaTool(VERIFIABLE_PRODUCER, [...topicArgs, ...loadArgs, ...keyArgs]);
        await producer.waitFor(new RegExp(`"value":"${VERIFIABLE_RECORDS / 3}"`));
        await hub[kind]();
        equal((await producer.finished).code, 0);
        await waitForLogEnd(hub, topic, consumer);
        consumer.kill('SIGTERM');
        await consumer.waitFor(/"shutdown_complete"/);
        return compare(acknowledged(producer), consumer);
      }),
  }),
);

interface RecordInfo {
  readonly partition: number;
  readonly offset: number;
  readonly value: string;
}

interface ToolEvent extends Partial<RecordInfo> {
  readonly name: string;
}

/** Parses the JSON-lines output of a verifiable producer or consumer. */
function eventsOf(tool: Child, name: string): ToolEvent[] {
  const lines = tool.output.split('\n').filter((line) => line.startsWith('{') && line.includes(`"${name}"`));
  return lines.map((line) => JSON.parse(line) as ToolEvent).filter((event) => event.name === name);
}

const valuesByPosition = (tool: Child, name: string): Map<string, string> =>
  new Map(eventsOf(tool, name).map(({ partition, offset, value }) => [`${partition}:${offset}`, `${value}`]));

const acknowledged = (producer: Child): Map<string, string> =>
  valuesByPosition(producer, 'producer_send_success');

/** Waits until the consumer reaches the end of every partition. */
async function waitForLogEnd(hub: DedicatedHub, topic: string, consumer: Child): Promise<void> {
  const raw = await RawKafka.connect(hub.kafkaPort);
  for (let partition = 0; partition < PARTITIONS; partition++) {
    const { highWatermark } = await raw.fetch(topic, partition, 0);
    ok(highWatermark > 0, `partition ${partition} is empty`);
    const lastRecord = `(?=.*"partition":${partition}\\b)(?=.*"offset":${highWatermark - 1}\\b)`;
    await consumer.waitFor(new RegExp(`^${lastRecord}.*"record_data"|"record_data"${lastRecord}`, 'm'));
  }
  raw.close();
}

function compare(sent: ReadonlyMap<string, string>, consumer: Child): string {
  const events = eventsOf(consumer, 'record_data');
  const read = valuesByPosition(consumer, 'record_data');
  ok(sent.size > VERIFIABLE_RECORDS / 2, `only ${sent.size} were acknowledged`);
  for (const [position, value] of sent) equal(read.get(position), value, `${position} was acknowledged`);
  deepEqual(new Set(read.values()).size, read.size, 'no value has two offsets');
  return `${sent.size} of ${VERIFIABLE_RECORDS} acknowledged, ${read.size} read, ${events.length - read.size} redelivered`;
}

export const restarts: readonly InteropCase[] = [idempotent, ...verifiable];
