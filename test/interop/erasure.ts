// Every Kafka client reads across the gaps that an erasure leaves.
import { deepEqual } from 'node:assert/strict';
import { join } from 'node:path';
import { CompressionTypes, Kafka, logLevel, Partitioners } from 'kafkajs';
import { Child, run } from '../helpers/child.ts';
import { OWN_PROGRAM } from '../helpers/hub-process.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { eventually } from '../helpers/wait.ts';
import type { InteropCase } from './case.ts';
import { type DedicatedHub, withDedicatedHub } from './dedicated-hub.ts';
import { goProgram } from './go-clients.ts';
import { javaCommand } from './java.ts';
import { kafkaPythonInterpreter } from './python.ts';

const TOPIC = 'readings';
const TIMEOUT_MS = 240_000;
const WAIT = { timeoutMs: 60_000, intervalMs: 200 };

/** The batches of each partition. In `records`, x is erased and o stays. */
const PARTITIONS: readonly (readonly {
  records: string;
  as?: 'gzip' | 'idempotent' | 'commit' | 'abort';
}[])[] = [
  [
    { records: 'xx' },
    { records: 'xoxxo' },
    { records: 'xxx', as: 'gzip' },
    { records: 'oxox', as: 'gzip' },
    { records: 'xx', as: 'commit' },
    { records: 'xox', as: 'commit' },
    { records: 'xx', as: 'abort' },
    { records: 'xox', as: 'abort' },
    { records: 'xx', as: 'idempotent' },
    { records: 'oxx', as: 'idempotent' },
    { records: 'o' },
    { records: 'xxx' },
  ],
  [{ records: 'xxx' }, { records: 'x' }],
  [{ records: 'oxx' }],
  [
    { records: 'xoxx', as: 'idempotent' },
    { records: 'xx', as: 'idempotent' },
  ],
  [{ records: 'o' }, { records: 'xx', as: 'commit' }],
];

/** Returns the lines that a consumer prints for the records that stay. */
async function write(kafka: Kafka, partitions: typeof PARTITIONS): Promise<string[]> {
  const options = { createPartitioner: Partitioners.DefaultPartitioner, maxInFlightRequests: 1 };
  const plain = kafka.producer(options);
  const idempotent = kafka.producer({ ...options, idempotent: true });
  const transactional = kafka.producer({ ...options, transactionalId: 'writer' });
  const producers = [plain, idempotent, transactional];
  await Promise.all(producers.map((producer) => producer.connect()));
  const lines: string[] = [];
  for (const [partition, batches] of partitions.entries()) {
    for (const { records, as } of batches) {
      const messages = [...records].map((kind) =>
        kind === 'x'
          ? { partition, key: `${TOPIC}/a-1`, value: 'erased' }
          : { partition, key: `${TOPIC}/a-10`, value: as === 'abort' ? 'aborted' : 'kept' },
      );
      const transaction = as === 'commit' || as === 'abort' ? await transactional.transaction() : undefined;
      const compression = as === 'gzip' ? CompressionTypes.GZIP : CompressionTypes.None;
      const sender = transaction ?? (as === 'idempotent' ? idempotent : plain);
      const [sent] = await sender.send({ topic: TOPIC, messages, compression });
      await (as === 'abort' ? transaction?.abort() : transaction?.commit());
      for (const [index, { value }] of messages.entries())
        if (value === 'kept') lines.push(`read: ${partition} ${Number(sent!.baseOffset) + index} kept`);
    }
  }
  await Promise.all(producers.map((producer) => producer.disconnect()));
  return lines;
}

/** The command line of each client's consumer. An empty `group` reads without one. */
function consumerCommands(port: number, group: (client: string) => string): [string, readonly string[]][] {
  const script = (name: string) => join(import.meta.dirname, 'clients', name);
  const each = (program: readonly string[], clients: readonly string[]) =>
    clients.map((client): [string, string[]] => [
      client,
      [...program, client, `${port}`, TOPIC, group(client)],
    ]);
  const kcat = ['kcat', '-qu', '-b', `127.0.0.1:${port}`, '-f', 'read: %p %o %s\\n'];
  const kcatOptions = ['-X', 'auto.offset.reset=earliest', '-X', 'auto.commit.interval.ms=200'];
  return [
    ...each([goProgram('follow')], ['franz-go', 'sarama', 'kafka-go']),
    ...each(javaCommand('FollowProgram'), ['classic', 'consumer']),
    ...each(
      [kafkaPythonInterpreter(), script('python-follow.py')],
      ['kafka-python', 'confluent-kafka', 'aiokafka'],
    ),
    [
      'kcat',
      [...kcat, ...kcatOptions, ...(group('kcat') ? ['-G', group('kcat'), TOPIC] : ['-C', '-t', TOPIC])],
    ],
    ['kafkajs', [process.execPath, script('kafkajs-follow.mjs'), `${port}`, TOPIC, group('kafkajs')]],
  ];
}

async function readAcrossGaps({ kafkaPort, mqttPort, adminPort }: DedicatedHub): Promise<string> {
  const adminUrl = `http://127.0.0.1:${adminPort}`;
  const kafka = new Kafka({ brokers: [`127.0.0.1:${kafkaPort}`], logLevel: logLevel.NOTHING });
  await (await mqttJsOn(mqttPort, 5, { clientId: 'a-1' })).endAsync();
  const expected = await write(kafka, PARTITIONS);
  await run(process.execPath, [OWN_PROGRAM, 'devices', 'erase', 'a-1', '--yes', '--admin', adminUrl]);

  const members = consumerCommands(kafkaPort, (client) => client);
  const alone = consumerCommands(kafkaPort, () => '').filter(([client]) => client !== 'kafkajs');
  const consumers = [...members, ...alone].map(([client, [program, ...args]], index) => ({
    name: `${client} ${index < members.length ? 'in a group' : 'alone'}`,
    child: new Child(program!, args, { timeoutMs: TIMEOUT_MS }),
  }));
  async function expectAllRead(): Promise<void> {
    for (const { name, child } of consumers) {
      // kafka-go shows markers and aborted records at every isolation level.
      const pattern = name.startsWith('kafka-go') ? /^read: .* (kept|erased)$/gm : /^read: .*/gm;
      deepEqual({ [name]: child.output.match(pattern)?.sort() }, { [name]: expected.toSorted() });
    }
    for (const [group] of members) {
      const response = await fetch(`${adminUrl}/api/v1/consumers/kafka/${group}`);
      const { lag, uncommittedRecords } = await response.json();
      deepEqual({ group, lag, uncommittedRecords }, { group, lag: 0, uncommittedRecords: 0 });
    }
  }
  try {
    await eventually(expectAllRead, WAIT);
    const oneMore = PARTITIONS.map(() => [{ records: 'o' }]);
    expected.push(...(await write(kafka, oneMore)));
    await eventually(expectAllRead, WAIT);
  } finally {
    for (const { child } of consumers) child.kill('SIGKILL');
    await Promise.all(consumers.map(({ child }) => child.finished));
  }
  return `${consumers.length} consumers`;
}

export const erasureCase: InteropCase = {
  name: "every Kafka client reads across an erasure's gaps, alone and in a group",
  needs: ['go', 'java-clients', 'python-kafka', 'kcat'],
  timeoutMs: TIMEOUT_MS,
  run: () =>
    withDedicatedHub(
      `[kafka]\ngroup_initial_rebalance_delay = "0s"\n[[topic]]\nname = "${TOPIC}"\npartitions = ${PARTITIONS.length}\n`,
      readAcrossGaps,
    ),
};
