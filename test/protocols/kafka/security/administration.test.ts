// The ACL and SCRAM credential APIs.
import { pbkdf2Sync } from 'node:crypto';
import { Kafka, logLevel } from 'kafkajs';
import { afterEach, expect, test } from 'vitest';
import { TEST_ACTOR } from '../../../helpers/secure-hub.ts';
import { openTestKafka } from '../kafka-fixture.ts';
import { ANY_ACL, errorsIn, PASSWORD, type RequestOf, rule, SecureKafka, send } from './secure-kafka.ts';

const kafka = new SecureKafka();
afterEach(() => kafka.clearRules());
const READ = {
  resourceType: 2,
  resourceName: 'orders',
  resourcePatternType: 3,
  principal: 'User:alice',
  host: '*',
  operation: 3,
  permissionType: 3,
};
const addedRules = () => kafka.hub.rules.list().filter(({ source }) => source === 'runtime');
const salt = Buffer.from('a salt of some length');
const credential = {
  mechanism: 1,
  iterations: 4096,
  salt,
  saltedPassword: pbkdf2Sync('secret', salt, 4096, 32, 'sha256'),
};

test('ACLs that cannot be enforced fail individually', async () => {
  const invalid = [
    { resourceType: 6 },
    { resourceType: 4 },
    { resourceName: '' },
    { resourcePatternType: 2 },
    { principal: 'Group:x' },
    { principal: 'User:alice ' },
    { host: '"'.repeat(30_000) },
    { operation: 1 },
    { permissionType: 1 },
  ];
  const creations = [...invalid, {}].map((fields) => ({ ...READ, ...fields }));
  const { results } = await send(await kafka.logIn('admin'), 'CreateAcls', { creations }, 1);
  expect(results.map(({ errorCode }) => errorCode)).toEqual([...invalid.map(() => 42), 0]);
  expect(addedRules()).toMatchObject([rule('allow', 'read', 'topic', 'orders')]);
});

test('one request creates and deletes more ACLs than fit a store transaction', async () => {
  const admin = await kafka.logIn('admin');
  await send(admin, 'CreateAcls', {
    creations: Array.from({ length: 300 }, (_, index) => ({ ...READ, resourceName: `t${index}` })),
  });
  expect(addedRules()).toHaveLength(300);
  await send(admin, 'DeleteAcls', { filters: [ANY_ACL] });
  expect(addedRules()).toEqual([]);
});

test('filters select by every field', async () => {
  const admin = await kafka.logIn('admin');
  await send(admin, 'CreateAcls', {
    creations: [
      READ,
      { ...READ, resourceName: 'ord', resourcePatternType: 4, permissionType: 2 },
      { ...READ, resourceName: '*', host: '10.0.0.1' },
      { ...READ, resourceType: 4, resourceName: 'kafka-cluster', operation: 2 },
    ],
  });
  const names = async (filter: Partial<RequestOf<'DescribeAcls'>>) =>
    (await send(admin, 'DescribeAcls', { ...ANY_ACL, ...filter })).resources
      .map(({ resourceName }) => resourceName)
      .sort();
  expect(await names({ resourceNameFilter: 'orders' })).toEqual(['orders']);
  expect(await names({ resourceNameFilter: 'orders', patternTypeFilter: 2 })).toEqual(['*', 'ord', 'orders']);
  expect(await names({ patternTypeFilter: 4 })).toEqual(['ord']);
  expect(await names({ permissionType: 2 })).toEqual(['ord']);
  expect(await names({ hostFilter: '10.0.0.1' })).toEqual(['*']);
  expect(await names({ operation: 2 })).toEqual(['kafka-cluster']);
  expect(await names({ resourceTypeFilter: 4 })).toEqual(['kafka-cluster']);
  expect(await names({ principalFilter: 'User:declared' })).toEqual(['declared']);
  expect(errorsIn(await send(admin, 'DeleteAcls', { filters: [{ ...ANY_ACL, operation: 0 }] }))).toEqual([
    'INVALID_REQUEST',
  ]);
});

test('deletion keeps other operations, mqtt rules and declared rules', async () => {
  await kafka.addRules(
    { ...rule('deny', 'read', 'topic', 'orders'), operations: ['read', 'write'] },
    rule('deny', 'read', 'mqtt', 'a/#'),
  );
  const { filterResults } = await send(await kafka.logIn('admin'), 'DeleteAcls', {
    filters: [{ ...ANY_ACL, operation: 3 }],
  });
  expect(filterResults[0]?.matchingAcls.map((acl) => `${acl.resourceName} ${errorsIn(acl)}`).sort()).toEqual([
    'declared POLICY_VIOLATION',
    'orders ',
  ]);
  expect(
    kafka.hub.rules
      .list()
      .map(({ name, operations }) => `${name} ${operations}`)
      .sort(),
  ).toEqual(['a/# read', 'declared read', 'orders write']);
});

test('a SCRAM credential can be set, used, described and deleted', async () => {
  const admin = await kafka.logIn('admin');
  const carol = { name: 'carol', ...credential };
  const logIn = () => {
    const sasl = { mechanism: 'scram-sha-256', username: 'carol', password: 'secret' } as const;
    const client = new Kafka({
      brokers: [`127.0.0.1:${kafka.port()}`],
      sasl,
      logLevel: logLevel.NOTHING,
    }).admin();
    return client.connect().finally(() => client.disconnect());
  };
  const described = (...users: { name: string }[]) => send(admin, 'DescribeUserScramCredentials', { users });
  await send(admin, 'AlterUserScramCredentials', { deletions: [], upsertions: [carol] });
  await logIn();
  expect((await described()).results).toContainEqual({
    user: 'carol',
    errorCode: 0,
    errorMessage: null,
    credentialInfos: [{ mechanism: 1, iterations: 4096 }],
  });
  expect(errorsIn(await described(carol, carol))).toEqual(['DUPLICATE_RESOURCE']);
  await send(admin, 'AlterUserScramCredentials', { deletions: [carol], upsertions: [] });
  expect(errorsIn(await described(carol))).toEqual(['RESOURCE_NOT_FOUND']);
  await expect(logIn()).rejects.toThrow('invalid credentials');
  expect(kafka.hub.users.get('carol')).toBeUndefined();
  expect(kafka.hub.users.generationOf('carol')).toBeGreaterThan(0);
});

test.each([
  ['UNSUPPORTED_SASL_MECHANISM', [{}, { mechanism: 3 }]],
  ['DUPLICATE_RESOURCE', [{}, {}]],
  ['UNACCEPTABLE_CREDENTIAL', [{ iterations: 4095 }]],
  ['UNACCEPTABLE_CREDENTIAL', [{ mechanism: 2 }]],
  ['UNACCEPTABLE_CREDENTIAL', [{ name: '' }]],
  ['POLICY_VIOLATION', [{ name: 'alice' }]],
])('returns %s for the credentials %j', async (error, changes) => {
  const upsertions = changes.map((change) => ({ name: 'dave', ...credential, ...change }));
  expect(
    errorsIn(
      await send(await kafka.logIn('admin'), 'AlterUserScramCredentials', { deletions: [], upsertions }),
    ),
  ).toEqual([error]);
  expect(kafka.hub.users.get('dave')).toBeUndefined();
});

test('a user who replaces their own credential gets the response before the disconnect', async () => {
  await kafka.hub.users.put(TEST_ACTOR, 'erin', { password: PASSWORD, role: 'admin' }, 'create');
  const erin = await kafka.logIn('erin');
  const change = {
    deletions: [{ name: 'erin', mechanism: 2 }],
    upsertions: [{ name: 'erin', ...credential }],
  };
  expect(errorsIn(await send(erin, 'AlterUserScramCredentials', change))).toEqual([]);
  await erin.closed;
});

test('a hub without security stores neither ACLs nor credentials', async () => {
  const socket = await (await openTestKafka()).connect();
  for (const response of [
    await send(socket, 'CreateAcls', { creations: [READ] }),
    await send(socket, 'DescribeAcls', ANY_ACL),
    await send(socket, 'DeleteAcls', { filters: [ANY_ACL] }),
    await send(socket, 'AlterUserScramCredentials', {
      deletions: [],
      upsertions: [{ name: 'x', ...credential }],
    }),
  ])
    expect(errorsIn(response)).toEqual(['SECURITY_DISABLED']);
});
