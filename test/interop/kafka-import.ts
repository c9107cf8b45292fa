// `polylog import kafka` against Apache Kafka, with an authorizer, TLS and SCRAM, and against Kafka 2.8.
import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createCertificates } from '../helpers/certificates.ts';
import { Child, run } from '../helpers/child.ts';
import { OWN_PROGRAM, startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { addressOf, freePort } from '../helpers/ports.ts';
import { until } from '../helpers/wait.ts';
import {
  boundsOf,
  checkSite,
  createTopic,
  fillSite,
  numbered,
  recordsOf,
  send,
  using,
  withAdmin,
} from '../src/import/site.ts';
import type { InteropCase } from './case.ts';
import { NO_RETENTION_CHECKS, startKafkaBroker, startOldKafkaBroker } from './kafka-broker.ts';
import {
  compressesAndEstimates,
  copiesForTenant,
  findsOldFormats,
  PASSWORD,
  printsBrokerSettings,
  reportsHiddenTopics,
  reservesSchemaIds,
  runChecks,
  SITE_SETTINGS,
  translatesTimestampLimits,
  USERS,
} from './kafka-import-checks.ts';
import { kafkaTool } from './kafka-tools.ts';

const CODECS = ['gzip', 'snappy', 'lz4', 'zstd'];
const READ_ORDERS = {
  resourceType: 2,
  resourceName: 'orders',
  resourcePatternType: 3,
  host: '*',
  operation: 3,
  permissionType: 3,
};

export const kafkaImport: InteropCase = {
  name: 'import from Apache Kafka: Java and KafkaJS groups continue with no gap or repeat; schemas, logins, sizes, settings',
  needs: ['kafka-broker', 'kafka-tools', 'kcat'],
  timeoutMs: 600_000,
  async run() {
    const directory = temporaryDirectory();
    const { broker, argumentsFor, startImport } = await startSource(directory.path);
    const { port } = broker;
    try {
      const acl = ['User:app', 'Group:ops'].map((principal) => ({ ...READ_ORDERS, principal }));
      await withAdmin(port, (admin) => admin.createAcls({ acl }));
      await fillCodecs(port);
      await fillCompacted(port);
      await fillSite(port);
      equal(await javaGroup(port, 4), '3 4 5 6');
      await using(
        kafkajsOn(port).producer({ transactionalId: 'open', idempotent: true }),
        async (producer) => {
          const transaction = await producer.transaction();
          await transaction.send({ topic: 'gzip', messages: numbered(0, 1) });
          const refused = startImport();
          equal((await refused.finished).code, 1, refused.output);
          match(refused.output, /A transaction is open in gzip:0/);
          ok(!existsSync(join(directory.path, 'data')));
          await transaction.abort();
          await until('the marker', async () => equal((await boundsOf(port, 'gzip'))[0].high, '1002'));
        },
      );

      const command = startImport();
      equal((await command.finished).code, 0, command.output);
      match(command.output, /Imported 11 topics, 2 groups and 1 ACL .* The copy matches Kafka/);
      match(command.output, /ACL of Group:ops.*\n.*Known users: "app", "narrow", "root"/);
      const hub = await startHubProcess(directory.path, '[kafka]\ngroup_initial_rebalance_delay = "0s"\n');
      try {
        for (const topic of [...CODECS, 'state', 'appended', 'orders', 'payments'])
          deepEqual(await dump(hub.kafkaPort, topic), await dump(port, topic));
        await checkSite(port, hub.kafkaPort);
        equal(
          await javaGroup(hub.kafkaPort, 14),
          numbered(7, 21)
            .map(({ value }) => value)
            .join(' '),
        );
      } finally {
        await hub.stop();
      }
      return await runChecks({ port, argumentsFor }, [
        reservesSchemaIds,
        reportsHiddenTopics,
        copiesForTenant,
        compressesAndEstimates,
        printsBrokerSettings,
      ]);
    } finally {
      await broker.stop();
      directory.remove();
    }
  },
};

export const oldKafkaImport: InteropCase = {
  name: 'import from Apache Kafka 2.8: timestamp limits, old message formats, settings',
  needs: ['kafka-broker-2.8'],
  timeoutMs: 300_000,
  async run() {
    const { port, stop } = await startOldKafkaBroker(SITE_SETTINGS);
    try {
      await until('the controller', async () =>
        equal((await withAdmin(port, (admin) => admin.describeCluster())).controller, 1),
      );
      const source = { port, argumentsFor: () => `${addressOf(port)} data` };
      return await runChecks(source, [translatesTimestampLimits, findsOldFormats, printsBrokerSettings]);
    } finally {
      await stop();
    }
  },
};

async function startSource(directory: string) {
  const [port, controllerPort, securePort] = [await freePort(), await freePort(), await freePort()];
  const { server, caFile } = await createCertificates(directory);
  const keystore = join(directory, 'keystore.pem');
  writeFileSync(keystore, `${server.key}\n${server.cert}`);
  const listeners = `PLAINTEXT://${addressOf(port)},SECURE://${addressOf(securePort)}`;
  const settings = {
    ...NO_RETENTION_CHECKS,
    ...SITE_SETTINGS,
    listeners: `${listeners},CONTROLLER://${addressOf(controllerPort)}`,
    'advertised.listeners': listeners,
    'listener.security.protocol.map': 'CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL',
    'ssl.keystore.type': 'PEM',
    'ssl.keystore.location': keystore,
    'sasl.enabled.mechanisms': 'SCRAM-SHA-512',
    'listener.name.secure.scram-sha-512.sasl.jaas.config':
      'org.apache.kafka.common.security.scram.ScramLoginModule required;',
    'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
    'super.users': 'User:ANONYMOUS;User:root',
    'log.cleaner.backoff.ms': 200,
    'transaction.state.log.num.partitions': 1,
  };
  const formatArguments = USERS.flatMap((user) => [
    '--add-scram',
    `SCRAM-SHA-512=[name=${user},password=${PASSWORD}]`,
  ]);
  const broker = await startKafkaBroker(settings, undefined, { port, controllerPort, formatArguments });
  const argumentsFor = (user: string) =>
    `${addressOf(securePort)} data --ca ${caFile} --user ${user} --mechanism scram-sha-512`;
  const args = [OWN_PROGRAM, 'import', 'kafka', ...argumentsFor('root').split(' '), '--watch', '0'];
  const options = { workingDirectory: directory, environment: { POLYLOG_PASSWORD: PASSWORD } };
  return { broker, argumentsFor, startImport: () => new Child(process.execPath, args, options) };
}

/** The broker compresses these batches itself. */
async function fillCodecs(port: number): Promise<void> {
  for (const codec of CODECS) {
    await createTopic(port, codec, { 'compression.type': codec });
    await send(port, codec, numbered(0, 1000));
  }
}

/** The batch with the tombstone gets a delete horizon in place of its base timestamp (KIP-534). */
async function fillCompacted(port: number): Promise<void> {
  await createTopic(port, 'state', {
    'cleanup.policy': 'compact',
    'segment.ms': '1',
    'min.cleanable.dirty.ratio': '0',
  });
  for (const [index, keys] of ['abacadae', 'aaaa', 'afaea', 'z'].entries()) {
    const timestamp = String(Date.now() - 10_000 + index * 1000);
    await send(
      port,
      'state',
      [...keys].map((key) => ({ key, value: key === 'c' ? null : key, timestamp })),
    );
  }
  await until('compaction', async () => equal((await recordsOf(port, 'state')).length, 7));
}

async function dump(port: number, topic: string): Promise<string[]> {
  const args = [
    '-b',
    addressOf(port),
    '-C',
    '-t',
    topic,
    '-p',
    '0',
    '-e',
    '-J',
    '-X',
    'fetch.wait.max.ms=10',
  ];
  return String(await run('kcat', args))
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
}

async function javaGroup(port: number, count: number): Promise<string> {
  const args = `--bootstrap-server ${addressOf(port)} --topic orders --group java --from-beginning --max-messages ${count} --command-property group.protocol=consumer`;
  const output = await kafkaTool('org.apache.kafka.tools.consumer.ConsoleConsumer', args.split(' '));
  return String(output).match(/^\d+$/gm)!.join(' ');
}
