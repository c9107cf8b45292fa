import { expect, it } from 'vitest';
import { ERROR_CODES } from '../../protocols/kafka/error-codes.ts';
import type { RawKafka } from '../helpers/raw-kafka.ts';
import { api } from '../protocols/kafka/kafka-requests.ts';
import { kafkaClients, times } from './harness/greedy-loads.ts';
import { call } from './harness/kafka-requests.ts';
import { assertOthersServed } from './harness/ordinary-user.ts';
import { startLimitedHub } from './harness/start.ts';

/** Makes attempts until one is refused. Returns the number that succeeded and the error. */
async function exhaust(
  attempt: (index: number) => Promise<number>,
  concurrency = 1,
): Promise<[number, number]> {
  for (let count = 0; ; count += concurrency) {
    const codes = await times(concurrency, (index) => attempt(count + index));
    const refusal = codes.find((code) => code !== ERROR_CODES.NONE);
    if (refusal !== undefined)
      return [count + codes.filter((code) => code === ERROR_CODES.NONE).length, refusal];
  }
}

/** Returns the first error, or NONE. */
async function commit(
  client: RawKafka,
  groupId: string,
  name: string,
  count = 1,
  committedMetadata = '',
): Promise<number> {
  const partitions = Array.from({ length: count }, (_, partitionIndex) => ({
    partitionIndex,
    committedOffset: 0,
    committedMetadata,
  }));
  const { topics } = await call(client, api.offsetCommit, 5, {
    memberId: '',
    generationIdOrMemberEpoch: -1,
    groupId,
    topics: [{ name, partitions }],
  });
  return (
    topics[0]?.partitions.find(({ errorCode }) => errorCode !== ERROR_CODES.NONE)?.errorCode ??
    ERROR_CODES.NONE
  );
}

async function join(client: RawKafka, groupId: string, metadataBytes: number): Promise<number> {
  const protocols = [{ name: 'range', metadata: Buffer.alloc(metadataBytes) }];
  const request = { groupId, sessionTimeoutMs: 600_000, memberId: '', protocolType: 'other', protocols };
  return (await call(client, api.joinGroup, 0, request)).errorCode;
}

async function initProducer(client: RawKafka, transactionalId: string): Promise<number> {
  return (await call(client, api.initProducerId, 1, { transactionalId, transactionTimeoutMs: 60_000 }))
    .errorCode;
}

async function createTopic(client: RawKafka, name: string, numPartitions: number): Promise<number> {
  const topics = [{ name, numPartitions, replicationFactor: 1, assignments: [], configs: [] }];
  return (await call(client, api.createTopics, 4, { topics, timeoutMs: 60_000 })).topics[0]?.errorCode ?? -1;
}

it('reserves the last groups, transactional ids, fetch sessions and topics for another user at the same address', async () => {
  const hub = await startLimitedHub(
    '[kafka]\ngroups_max = 40\ntransactional_ids_max = 40\nfetch_sessions_max = 40\n[topics]\nauto_create_limit = 43',
  );
  const [greedy, ordinary] = [await hub.kafka('greedy'), await hub.kafka('ordinary')];
  const openSession = async (client: RawKafka, topic: string): Promise<number> => {
    const topics = [{ topic, partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1000 }] }];
    const { sessionId } = await call(client, api.fetch, 7, {
      maxWaitMs: 0,
      minBytes: 0,
      sessionEpoch: 0,
      topics,
    });
    return sessionId === 0 ? -1 : ERROR_CODES.NONE;
  };
  const autoCreate = async (client: RawKafka, name: string): Promise<number> =>
    (await call(client, api.metadata, 4, { topics: [{ name }] })).topics[0]?.errorCode ?? -1;
  const refused = [36, ERROR_CODES.POLICY_VIOLATION];
  expect(await exhaust((index) => commit(greedy, `greedy-${index}`, 'greedy'))).toEqual(refused);
  expect(await exhaust((index) => initProducer(greedy, `greedy-${index}`))).toEqual(refused);
  expect(await exhaust((index) => autoCreate(greedy, `greedy-${index}`))).toEqual(refused);
  expect(await exhaust(() => openSession(greedy, 'greedy'))).toEqual([36, -1]);
  expect(await commit(ordinary, 'ordinary', 'ordinary')).toBe(ERROR_CODES.NONE);
  expect(await initProducer(ordinary, 'ordinary')).toBe(ERROR_CODES.NONE);
  expect(await autoCreate(ordinary, 'ordinary-new')).toBe(ERROR_CODES.NONE);
  expect(await openSession(ordinary, 'ordinary')).toBe(ERROR_CODES.NONE);
  await assertOthersServed(hub);
});

it('keeps members, offsets and transactional ids within the heap, with room for another user', async () => {
  const hub = await startLimitedHub(
    '[kafka]\ngroup_initial_rebalance_delay = "0s"\n[[topic]]\nname = "greedy-wide"\npartitions = 200',
  );
  const clients = await kafkaClients(hub, 8);
  const fill = async (attempt: (client: RawKafka, name: string) => Promise<number>): Promise<number> =>
    (
      await exhaust((index) => attempt(clients[index % clients.length]!, `greedy-${index}`), clients.length)
    )[1];
  expect(
    await fill((client, name) => commit(client, `${name}-o`, 'greedy-wide', 200, 'm'.repeat(4000))),
  ).toBe(ERROR_CODES.INVALID_COMMIT_OFFSET_SIZE);
  expect(await fill((client, name) => join(client, name, 250_000))).toBe(ERROR_CODES.GROUP_MAX_SIZE_REACHED);
  expect(await fill((client, name) => initProducer(client, name.padEnd(30_000, 'x')))).toBe(
    ERROR_CODES.POLICY_VIOLATION,
  );
  const ordinary = await hub.kafka('ordinary');
  expect(await join(ordinary, 'ordinary-members', 1000)).toBe(ERROR_CODES.NONE);
  expect(await commit(ordinary, 'ordinary', 'ordinary')).toBe(ERROR_CODES.NONE);
  expect(await initProducer(ordinary, 'ordinary')).toBe(ERROR_CODES.NONE);
  await assertOthersServed(hub);
});

it('derives the partition limit from the heap and reserves its last part', async () => {
  const hub = await startLimitedHub('[topics]\npartitions_max = 100000');
  const greedy = await hub.kafka('greedy');
  expect(await createTopic(greedy, 'greedy-all', 100_000)).toBe(ERROR_CODES.POLICY_VIOLATION);
  expect(await createTopic(greedy, 'greedy-nearly-all', 32_000)).toBe(ERROR_CODES.POLICY_VIOLATION);
  expect(await createTopic(await hub.kafka('ordinary'), 'ordinary-new', 10)).toBe(ERROR_CODES.NONE);
  await assertOthersServed(hub);
});
