// Tests consumer groups with Apache Kafka's tools: administration, a KIP-848 rebalance, and protocol upgrade and
// downgrade.
import { deepEqual, match } from 'node:assert/strict';
import type { Child } from '../helpers/child.ts';
import type { HubProcess } from '../helpers/hub-process.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { freshTopic, type InteropCase } from './case.ts';
import { kafkaTool, startConsoleConsumer } from './kafka-tools.ts';

const GROUPS = 'org.apache.kafka.tools.consumer.group.ConsumerGroupCommand';
const TOPICS = 'org.apache.kafka.tools.TopicCommand';

async function groups(hub: HubProcess, ...args: string[]): Promise<string> {
  return (await kafkaTool(GROUPS, ['--bootstrap-server', `127.0.0.1:${hub.kafkaPort}`, ...args])).toString();
}

async function createFourPartitionTopic(hub: HubProcess, name: string): Promise<string> {
  const topic = freshTopic(name);
  const topicArgs = ['--bootstrap-server', `127.0.0.1:${hub.kafkaPort}`, '--topic', topic];
  await kafkaTool(TOPICS, [...topicArgs, '--create', '--partitions', '4']);
  return topic;
}

async function produceToAll(hub: HubProcess, topic: string, value: string): Promise<void> {
  const raw = await RawKafka.connect(hub.kafkaPort);
  for (let partition = 0; partition < 4; partition++) {
    const record = { key: null, value: Buffer.from(`${value}-${partition}`), headers: [] };
    deepEqual((await raw.produce(topic, partition, recordBatch([record]))).error, 0);
  }
  raw.close();
}

/** Waits until the group is stable and its members own the given numbers of partitions. */
async function waitForAssignment(hub: HubProcess, group: string, ...expected: number[]): Promise<void> {
  for (let attempt = 0; ; attempt++) {
    const url = `${hub.adminUrl}/api/v1/groups/${group}/offsets`;
    const response = (await (await fetch(url)).json()) as GroupResponse;
    const counts = new Map<string, number>();
    for (const { memberId } of response.partitions ?? [])
      if (memberId !== null) counts.set(memberId, (counts.get(memberId) ?? 0) + 1);
    const found = [...counts.values()].sort();
    if (response.state === 'stable' && `${found}` === `${expected}`) return;
    if (attempt === 200)
      throw new Error(
        `${group}: expected partition counts ${expected}, got ${found}: ${JSON.stringify(response)}`,
      );
    // The rebalance advances with the members' heartbeats, every five seconds.
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
}

interface GroupResponse {
  readonly state?: string;
  readonly partitions?: readonly { readonly memberId: string | null }[];
}

const values = (consumers: readonly Child[], prefix: string): string[] =>
  consumers.flatMap(({ output }) => output.split('\n').filter((line) => line.startsWith(prefix))).sort();

const expectedValues = (prefix: string): string[] =>
  [0, 1, 2, 3].map((partition) => `${prefix}-${partition}`);

async function stopConsumer(consumer: Child): Promise<void> {
  consumer.kill('SIGTERM');
  await consumer.finished;
}

const twoMembers: InteropCase = {
  name: 'console consumers with group.protocol=consumer rebalance without losing or duplicating records',
  needs: ['kafka-tools'],
  async run(hub) {
    const topic = await createFourPartitionTopic(hub, 'shared');
    const group = `group-of-${topic}`;
    const start = () => startConsoleConsumer(hub.kafkaPort, topic, group, ['group.protocol=consumer']);
    const first = start();
    await waitForAssignment(hub, group, 4);
    await produceToAll(hub, topic, 'alone');
    await first.waitFor(/(?:alone-\d\s+){4}/);
    const second = start();
    await waitForAssignment(hub, group, 2, 2);
    await produceToAll(hub, topic, 'both');
    for (const consumer of [first, second]) await consumer.waitFor(/(?:both-\d\s+){2}/);
    const members = await groups(hub, '--describe', '--group', group, '--members', '--verbose');
    deepEqual(members.match(new RegExp(`^${group} `, 'gm'))?.length, 2);
    await stopConsumer(second);
    await waitForAssignment(hub, group, 4);
    await produceToAll(hub, topic, 'left');
    await first.waitFor(/(?:left-\d\s+){4}/);
    await stopConsumer(first);
    for (const prefix of ['alone', 'both', 'left'])
      deepEqual(values([first, second], prefix), expectedValues(prefix));
  },
};

const upgrade: InteropCase = {
  name: 'a classic group upgrades when a group.protocol=consumer member joins, and downgrades when it leaves',
  needs: ['kafka-tools'],
  async run(hub) {
    const topic = await createFourPartitionTopic(hub, 'upgraded');
    const group = `group-of-${topic}`;
    const classic = startConsoleConsumer(hub.kafkaPort, topic, group, ['group.protocol=classic']);
    await waitForAssignment(hub, group, 4);
    const modern = startConsoleConsumer(hub.kafkaPort, topic, group, ['group.protocol=consumer']);
    await waitForAssignment(hub, group, 2, 2);
    match(await groups(hub, '--list', '--type', 'consumer'), new RegExp(group));
    await produceToAll(hub, topic, 'both');
    for (const consumer of [classic, modern]) await consumer.waitFor(/(?:both-\d\s+){2}/);
    await stopConsumer(modern);
    await waitForAssignment(hub, group, 4);
    await produceToAll(hub, topic, 'left');
    await classic.waitFor(/(?:left-\d\s+){4}/);
    await stopConsumer(classic);
    for (const prefix of ['both', 'left'])
      deepEqual(values([classic, modern], prefix), expectedValues(prefix));
  },
};

const resetting: InteropCase = {
  name: "Apache's kafka-consumer-groups resets the offsets of a group and describes them",
  needs: ['kafka-tools'],
  async run(hub) {
    const { topic, group } = await groupWithOffsets(hub);
    const reset = ['--reset-offsets', '--group', group, '--topic', topic, '--execute'];
    const described = async (): Promise<string> => groups(hub, '--describe', '--group', group, '--offsets');
    match(await described(), new RegExp(`${topic}\\s+3\\s+1\\s+1\\s+0\\s`));
    await groups(hub, ...reset, '--to-earliest');
    match(await described(), new RegExp(`${topic}\\s+3\\s+0\\s+1\\s+1\\s`));
  },
};

const deleting: InteropCase = {
  name: "Apache's kafka-consumer-groups lists groups, deletes offsets and groups",
  needs: ['kafka-tools'],
  async run(hub) {
    const { topic, group } = await groupWithOffsets(hub);
    match(
      await groups(hub, '--list', '--state', 'empty', '--type', 'classic'),
      new RegExp(`^${group} `, 'm'),
    );
    await groups(hub, '--delete-offsets', '--group', group, '--topic', `${topic}:3`);
    const described = await groups(hub, '--describe', '--group', group, '--offsets');
    deepEqual(new RegExp(`${topic}\\s+3\\s+1`).test(described), false);
    match(await groups(hub, '--delete', '--group', group), /successful/i);
    deepEqual((await groups(hub, '--list')).includes(group), false);
  },
};

/** Creates four partitions with one record each, and a group with offsets at the log end. */
async function groupWithOffsets(hub: HubProcess): Promise<{ topic: string; group: string }> {
  const topic = await createFourPartitionTopic(hub, 'admin');
  await produceToAll(hub, topic, 'v');
  const group = `group-of-${topic}`;
  await groups(hub, '--reset-offsets', '--group', group, '--topic', topic, '--execute', '--to-latest');
  return { topic, group };
}

export const groupCases: readonly InteropCase[] = [resetting, deleting, twoMembers, upgrade];
