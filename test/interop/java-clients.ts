// Tests the Java client with both group protocols, the admin client and the performance tools.
import { equal, match } from 'node:assert/strict';
import { freshTopic, type InteropCase } from './case.ts';
import { COMMON_STEPS, checkClientProgram, checkSteps } from './client-program.ts';
import { runJava } from './java.ts';
import { getOffset, kafkaTool } from './kafka-tools.ts';

const clientCases = ['classic', 'consumer'].map(
  (protocol): InteropCase => ({
    name: `Java client, group.protocol=${protocol}: topics, compression, timestamps, idempotence, group rebalance, offsets by time`,
    needs: ['java-clients'],
    async run({ kafkaPort }) {
      const topic = freshTopic('java');
      const baseMs = Date.now() - 60_000;
      const args = [`${kafkaPort}`, topic, protocol, `${baseMs}`];
      const output = (await runJava('ClientProgram', args)).toString();
      const steps = [...COMMON_STEPS, 'produced idempotently'];
      await checkClientProgram(kafkaPort, topic, output, steps, baseMs);
    },
  }),
);

const ADMIN_STEPS = [
  'described the cluster',
  'created topics and partitions',
  'described and altered configs',
  'deleted records and described producers',
  'altered and deleted groups',
  'described replicas',
  'deleted a topic by its id',
  'all',
] as const;

const administration: InteropCase = {
  name: 'Java admin client: cluster, topics, partitions, configs, records, producers, groups, replicas, and invalid requests',
  needs: ['java-clients'],
  async run({ kafkaPort }) {
    const output = (await runJava('AdminProgram', [`${kafkaPort}`, freshTopic('administered')])).toString();
    checkSteps(output, ADMIN_STEPS);
    return ADMIN_STEPS.slice(0, -1).join('; ');
  },
};

const PRODUCER_PERFORMANCE = 'org.apache.kafka.tools.ProducerPerformance';
const CONSUMER_PERFORMANCE = 'org.apache.kafka.tools.ConsumerPerformance';
const PERF_RECORDS = 100_000;

const performance: InteropCase = {
  name: "Apache's consumer-perf reads every record that producer-perf wrote",
  needs: ['kafka-tools'],
  async run({ kafkaPort }) {
    const topic = freshTopic('perf');
    const topicArgs = ['--bootstrap-server', `127.0.0.1:${kafkaPort}`, '--topic', topic];
    const count = ['--num-records', `${PERF_RECORDS}`];
    const load = ['--record-size', '100', '--throughput', '-1'];
    const produced = `${await kafkaTool(PRODUCER_PERFORMANCE, [...topicArgs, ...count, ...load])}`;
    const sent = produced.trim().split('\n').at(-1) ?? '';
    match(sent, new RegExp(`^${PERF_RECORDS} records sent`));
    equal(await getOffset(kafkaPort, topic, 'latest'), PERF_RECORDS);
    const consumed = `${await kafkaTool(CONSUMER_PERFORMANCE, [...topicArgs, ...count])}`;
    const [titles, numbers] = consumed.trim().split('\n').slice(-2);
    const at = (titles ?? '').split(', ').indexOf('data.consumed.in.nMsg');
    equal(Number((numbers ?? '').split(', ')[at]), PERF_RECORDS, consumed);
    return `${sent}; consumed: ${numbers}`;
  },
};

export const javaClients: readonly InteropCase[] = [...clientCases, administration, performance];
