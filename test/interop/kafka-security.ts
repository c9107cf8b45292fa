// Kafka clients log in by every mechanism over TLS, and Kafka's tools manage credentials and ACLs.
//
// A client program takes the CA file and then one argument per attempt: broker, mechanism, secret and topic, separated
// by tabs. For each it produces and consumes "ok" as alice, and prints that value or the error on one line.
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { run } from '../helpers/child.ts';
import type { InteropCase, ProgramName } from './case.ts';
import { type Attempt, attemptWithKafkaJs } from './clients/kafkajs-security.ts';
import { goProgram } from './go-clients.ts';
import { runJava } from './java.ts';
import { kafkaTool } from './kafka-tools.ts';
import { pythonWithKafka } from './python.ts';
import { PASSWORD, type SecureKafkaHub, withSecureKafkaHub } from './secure-kafka-hub.ts';

interface Client {
  readonly name: string;
  readonly needs: readonly ProgramName[];
  readonly errors: Readonly<Record<'credentials' | 'mechanism' | 'certificate' | 'topic', RegExp>>;
  /** Given a short-lived token, the program produces until it has re-authenticated (KIP-368). */
  readonly awaitsRenewal?: boolean;
  run(caFile: string, attempts: readonly Attempt[]): Promise<string[]>;
}

function program(start: (args: string[]) => Promise<Buffer>): Client['run'] {
  return async (caFile, attempts) => {
    const args = attempts.map(({ broker, mechanism, secret, topic }) =>
      [broker, mechanism, secret, topic].join('\t'),
    );
    return `${await start([caFile, ...args])}`.trim().split('\n');
  };
}

const CLIENTS: readonly Client[] = [
  {
    name: 'Java',
    needs: ['java-clients'],
    awaitsRenewal: true,
    errors: {
      credentials: /SaslAuthenticationException/,
      mechanism: /UnsupportedSaslMechanismException/,
      certificate: /SslAuthenticationException/,
      topic: /TopicAuthorizationException/,
    },
    run: program((args) => runJava('SecurityProgram', args)),
  },
  {
    name: 'librdkafka',
    needs: ['python-kafka'],
    errors: {
      credentials: /_AUTHENTICATION.*invalid credentials/,
      mechanism: /Unsupported SASL mechanism/,
      certificate: /certificate required/,
      topic: /TOPIC_AUTHORIZATION_FAILED/,
    },
    run: program((args) => pythonWithKafka(join(import.meta.dirname, 'clients', 'python-security.py'), args)),
  },
  {
    name: 'franz-go',
    needs: ['go'],
    errors: {
      credentials: /SASL_AUTHENTICATION_FAILED/,
      mechanism: /UNSUPPORTED_SASL_MECHANISM/,
      certificate: /certificate required/,
      topic: /TOPIC_AUTHORIZATION_FAILED/,
    },
    run: program((args) => run(goProgram('security'), args)),
  },
  {
    name: 'kafkajs',
    needs: [],
    errors: {
      credentials: /SASLAuthenticationError.*invalid credentials/,
      mechanism: /does not support the requested SASL mechanism/,
      certificate: /certificate required/,
      topic: /Not authorized to access topics/,
    },
    async run(caFile, attempts) {
      const results = [];
      for (const attempt of attempts) results.push(await attemptWithKafkaJs(caFile, attempt));
      return results;
    },
  },
];

async function checkClient(
  client: Client,
  { brokers, caFile, identityFile, tokenUrl }: SecureKafkaHub,
): Promise<void> {
  const { errors } = client;
  const attempt = (mechanism: string, secret: string, expected = /^ok$/) => ({
    broker: brokers.all,
    topic: 'allowed',
    mechanism,
    secret,
    expected,
  });
  const attempts = [
    ...['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512'].flatMap((mechanism) => [
      attempt(mechanism, PASSWORD),
      attempt(mechanism, 'wrong', errors.credentials),
    ]),
    attempt('OAUTHBEARER', client.awaitsRenewal ? `${tokenUrl}/short` : tokenUrl),
    attempt('OAUTHBEARER', `${tokenUrl}/foreign`, errors.credentials),
    attempt('mTLS', identityFile),
    { ...attempt('mTLS', identityFile, errors.topic), broker: brokers.mtls, topic: 'denied' },
    { ...attempt('none', '', errors.certificate), broker: brokers.mtls },
    { ...attempt('PLAIN', PASSWORD, errors.mechanism), broker: brokers.scram },
  ];
  const results = await client.run(caFile, attempts);
  const mismatches = attempts.flatMap(({ mechanism, expected }, index) =>
    expected.test(results[index] ?? '') ? [] : [`${mechanism}: expected ${expected}, got ${results[index]}`],
  );
  assert.deepEqual(mismatches, []);
}

async function checkTools({ brokers, caFile, directory }: SecureKafkaHub): Promise<void> {
  const properties = join(directory, 'admin.properties');
  await writeFile(
    properties,
    [
      'security.protocol=SASL_SSL',
      'sasl.mechanism=SCRAM-SHA-512',
      `sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=admin password="${PASSWORD}";`,
      'ssl.truststore.type=PEM',
      `ssl.truststore.location=${caFile}`,
    ].join('\n'),
  );
  const tool = async (className: string, args: string) =>
    `${await kafkaTool(className, ['--bootstrap-server', brokers.all, '--command-config', properties, ...args.split(' ')])}`;
  const acls = (args: string) => tool('org.apache.kafka.tools.AclCommand', args);
  const configs = (args: string) =>
    tool('org.apache.kafka.tools.ConfigCommand', `--entity-type users --entity-name bob ${args}`);
  const asBob = () =>
    attemptWithKafkaJs(
      caFile,
      { broker: brokers.all, mechanism: 'SCRAM-SHA-256', secret: 'secret', topic: 'allowed' },
      'bob',
    );

  await configs('--alter --add-config SCRAM-SHA-256=[iterations=8192,password=secret]');
  assert.match(await configs('--describe'), /SCRAM-SHA-256=iterations=8192/);
  assert.match(await asBob(), /Not authorized/);
  const grant = '--allow-principal User:bob --topic allow --resource-pattern-type prefixed --producer';
  await acls(`--add ${grant} --consumer --group read`);
  assert.equal(await asBob(), 'ok');
  const listed = await acls('--list --topic allowed --resource-pattern-type match');
  for (const user of ['alice', 'bob'])
    assert(listed.includes(`principal=User:${user}, host=*, operation=WRITE, permissionType=ALLOW`), listed);
  await acls(`--remove --force ${grant}`);
  assert.match(await asBob(), /Not authorized/);
  await configs('--alter --delete-config SCRAM-SHA-256');
  assert.match(await asBob(), /invalid credentials/);
}

export const kafkaSecurity: readonly InteropCase[] = [
  ...CLIENTS.map((client) => ({
    name: `Kafka security: ${client.name} with PLAIN, SCRAM, OAUTHBEARER and mTLS`,
    needs: client.needs,
    run: () => withSecureKafkaHub((hub) => checkClient(client, hub)),
  })),
  {
    name: 'Kafka security: kafka-acls and kafka-configs',
    needs: ['kafka-tools'],
    timeoutMs: 120_000,
    run: () => withSecureKafkaHub(checkTools),
  },
];
