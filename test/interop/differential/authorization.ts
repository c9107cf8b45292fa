// Creates the same ACLs in Apache Kafka and in the hub, sends the same requests as many users, and compares the
// authorization errors, the authorized operations and the resource names that each response reveals.
import * as fc from 'fast-check';
import { startHubProcess, temporaryDirectory } from '../../helpers/hub-process.ts';
import type { InteropCase } from '../case.ts';
import { NO_RETENTION_CHECKS, startKafkaBroker } from '../kafka-broker.ts';
import { aclFilter, EXISTING, MISSING, partitions, requestsOf } from './acl-requests.ts';
import { type Program, type Request, runProgram, type Step, type StepResult } from './program.ts';
import { joining, ready, send, topic, topicForGroups } from './requests.ts';

const RESOURCE = { TOPIC: 2, GROUP: 3, CLUSTER: 4, TRANSACTIONAL_ID: 5 };
const [LITERAL, PREFIXED] = [3, 4];
const [DENY, ALLOW] = [2, 3];
const ALL = 2;
/** READ to IDEMPOTENT_WRITE. */
const OPERATIONS = [3, 4, 5, 6, 7, 8, 9, 10, 11, 12];
/** The four *_AUTHORIZATION_FAILED codes, and OPERATION_NOT_ATTEMPTED. */
const AUTHORIZATION_ERRORS: readonly unknown[] = [29, 30, 31, 53, 55];
const COMPARED_NAMES: readonly unknown[] = [...EXISTING, MISSING];
const PASSWORD = 'differential-password';
const RANDOM_USERS = 24;

function acl(
  permissionType: number,
  operation: number,
  resourceType: number,
  name = '*',
  isPrefix = false,
  host = '*',
) {
  const isCluster = resourceType === RESOURCE.CLUSTER;
  const resourceName = isCluster ? 'kafka-cluster' : name;
  const resourcePatternType = isPrefix && !isCluster ? PREFIXED : LITERAL;
  return { permissionType, operation, resourceType, resourceName, resourcePatternType, host };
}

const TYPES = Object.values(RESOURCE);
const everywhere = (permission: number, operation: number) =>
  TYPES.map((type) => acl(permission, operation, type));
const randomAcl = fc
  .tuple(
    fc.constantFrom(ALLOW, ALLOW, ALLOW, DENY),
    fc.oneof(fc.constantFrom(ALL, 3, 4), fc.constantFrom(...OPERATIONS)),
    fc.constantFrom(RESOURCE.TOPIC, ...TYPES),
    fc.constantFrom('*', ...EXISTING),
    fc.boolean(),
    fc.constantFrom('*', '*', '127.0.0.1', '192.0.2.1'),
  )
  .map((fields) => acl(...fields));

const USERS = [
  { name: 'none', acls: [] },
  ...OPERATIONS.flatMap((operation) => [
    { name: `only-operation-${operation}`, acls: everywhere(ALLOW, operation) },
    { name: `not-operation-${operation}`, acls: [...everywhere(ALLOW, ALL), ...everywhere(DENY, operation)] },
  ]),
  ...TYPES.flatMap((type) => [
    { name: `only-type-${type}`, acls: [acl(ALLOW, ALL, type)] },
    { name: `not-type-${type}`, acls: [...everywhere(ALLOW, ALL), acl(DENY, ALL, type)] },
  ]),
  ...(
    await fc.sample(fc.noBias(fc.array(randomAcl, { minLength: 12 })), { seed: 19, numRuns: RANDOM_USERS })
  ).map((acls, index) => ({ name: `random-${index}`, acls })),
];
const USER_NAMES = ['admin', ...USERS.map(({ name }) => name)];

const KAFKA_SETTINGS = {
  ...NO_RETENTION_CHECKS,
  'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  // The broker reaches its controller anonymously.
  'super.users': 'User:admin;User:ANONYMOUS',
  'listener.security.protocol.map': 'CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT',
  'inter.broker.listener.name': 'PLAINTEXT',
  'sasl.enabled.mechanisms': 'PLAIN',
  'sasl.mechanism.inter.broker.protocol': 'PLAIN',
  'listener.name.plaintext.plain.sasl.jaas.config': [
    `org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="${PASSWORD}"`,
    ...USER_NAMES.map((name) => `user_${name}="${PASSWORD}"`),
    ';',
  ].join(' '),
  'offsets.topic.num.partitions': 1,
  'transaction.state.log.num.partitions': 1,
  'group.consumer.assignment.interval.ms': 0,
  'group.consumer.session.timeout.ms': 300_000,
  'group.consumer.max.session.timeout.ms': 300_000,
};

const HUB_SETTINGS = [
  '[kafka]\ngroup_consumer_session_timeout = "5m"',
  '[[listener]]\nname = "kafka"\nprotocol = "kafka"\nbind = "127.0.0.1:0"\nauth = ["plain"]',
  ...USER_NAMES.map(
    (name) =>
      `[[user]]\nname = "${name}"\npassword = "${PASSWORD}"\n${name === 'admin' ? 'role = "admin"' : ''}`,
  ),
].join('\n');

const login = (user: string): Request[] => [
  send('saslHandshake', 1, { mechanism: 'PLAIN' }),
  send('saslAuthenticate', 2, { authBytes: Buffer.from(`\0${user}\0${PASSWORD}`) }),
];

function setupSteps(): Step[] {
  const creations = [
    ...USERS.flatMap(({ name, acls }) => acls.map((entry) => ({ ...entry, principal: `User:${name}` }))),
    { ...acl(ALLOW, 10, RESOURCE.TOPIC, 'ab'), principal: 'User:*' },
    { ...acl(DENY, 6, RESOURCE.TOPIC, 'ab'), principal: 'User:*' },
  ];
  const retry = { retryUntilReady: true } as const;
  return [
    ...login('admin'),
    send('createAcls', 3, { creations }),
    send('describeAcls', 3, aclFilter('User:*'), { until: ['resources.0.acls.length', 2] }),
    ...ready('a'),
    send('findCoordinator', 4, { keyType: 1, coordinatorKeys: ['a'] }, retry),
    ...EXISTING.flatMap((name) => topicForGroups(name)),
    ...USERS.flatMap(({ name }) => topic(`a-${name}`)),
    ...EXISTING.flatMap((id) => [
      send('offsetCommit', 8, {
        groupId: id,
        memberId: '',
        topics: EXISTING.map((name) => ({ name, partitions })),
      }),
      send('initProducerId', 4, { transactionalId: id, transactionTimeoutMs: 10_000 }, retry),
    ]),
    send(
      'consumerGroupHeartbeat',
      1,
      { groupId: 'a-consumers', memberId: 'member', ...joining('b') },
      { until: ['assignment.topicPartitions.length', 1] },
    ),
  ].map((step) => ({ ...step, setupOnly: true }));
}

/** Lists the fields of a response that depend on authorization, each with the resource that it belongs to. */
function outcomeOf(value: unknown, path = ''): string[] {
  if (Array.isArray(value)) return value.flatMap((item) => outcomeOf(item, path));
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return [];
  const resource = Object.values(value).find((field) => COMPARED_NAMES.includes(field));
  // Full listings also contain internal topics, and topics that Kafka creates and deletes asynchronously.
  if (
    resource === undefined &&
    'isInternal' in value &&
    'errorCode' in value &&
    !AUTHORIZATION_ERRORS.includes(value.errorCode)
  )
    return [];
  const owner = resource === undefined ? path : `${path}[${resource}]`;
  const fields = Object.entries(value).flatMap(([name, field]) => {
    const isCompared = /errorCode$/i.test(name)
      ? AUTHORIZATION_ERRORS.includes(field)
      : /authorizedOperations$/i.test(name);
    return isCompared ? [`${owner}.${name}=${field}`] : outcomeOf(field, `${owner}.${name}`);
  });
  return resource === undefined ? fields : [owner, ...fields];
}

function compare(
  requests: readonly Request[],
  kafka: readonly StepResult[],
  hub: readonly StepResult[],
): string {
  let refusals = 0;
  const problems = requests.flatMap(({ api, version, on }, index) => {
    const label = `${api} v${version} as ${on}`;
    const responses = [kafka[index]?.response, hub[index]?.response];
    if (responses.includes('closed'))
      return [`${label}: ${responses[0] === 'closed' ? 'Kafka' : 'the hub'} disconnected`];
    const [expected = '', actual] = responses.map((response) => outcomeOf(response).sort().join(' '));
    if (/errorCode=/i.test(expected)) refusals++;
    return expected === actual ? [] : [`${label}: Kafka "${expected}", the hub "${actual}"`];
  });
  const summary = `${requests.length} responses to ${USERS.length} users compared; Kafka refused ${refusals}`;
  if (problems.length > 0 || refusals === 0) throw new Error(`${summary}\n${problems.join('\n')}`);
  return summary;
}

async function runOnKafka(program: Program): Promise<StepResult[]> {
  const kafka = await startKafkaBroker(KAFKA_SETTINGS);
  return runProgram(program, kafka.port).finally(() => kafka.stop());
}

async function runOnHub(program: Program): Promise<StepResult[]> {
  const directory = temporaryDirectory();
  try {
    const hub = await startHubProcess(directory.path, HUB_SETTINGS, []);
    return await runProgram(program, hub.kafkaPort).finally(() => hub.stop());
  } finally {
    directory.remove();
  }
}

export const authorization: InteropCase = {
  name: "ACL decisions match Apache Kafka's StandardAuthorizer",
  needs: ['kafka-broker'],
  timeoutMs: 300_000,
  async run() {
    const requests = USERS.flatMap(({ name }) =>
      [...login(name), ...requestsOf(name)].map((request) => ({ ...request, on: name })),
    );
    const program = { name: 'authorization', steps: [...setupSteps(), ...requests] };
    const [kafka, hub] = await Promise.all([runOnKafka(program), runOnHub(program)]);
    return compare(requests, kafka, hub);
  },
};
