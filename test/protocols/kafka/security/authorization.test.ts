// Authorization beyond single decisions: filtered results, the record guard, and rule changes during a fetch.
import { gzipSync } from 'node:zlib';
import { beforeAll, describe, expect, test } from 'vitest';
import { whenCalled } from '../kafka-fixture.ts';
import { fetchOf, metadataOf, produceOf } from '../kafka-requests.ts';
import { lengthPrefixed, rawBatch, rawRecord, simpleRecord, zigzag } from '../records/raw-batch.ts';
import { errorsIn, rule, SecureKafka, send } from './secure-kafka.ts';

const kafka = new SecureKafka();
const DENIED = ['TOPIC_AUTHORIZATION_FAILED'];
const readOpen = rule('allow', 'read', 'topic', 'open');
const ids = { open: '', secret: '' };
beforeAll(async () => {
  ids.open = await kafka.createTopic('open');
  ids.secret = await kafka.createTopic('secret', 2);
  await kafka.createTopic('plant');
});

describe('hidden resources', () => {
  test('no listing, cursor or lookup by id names a hidden resource', async () => {
    const [admin, alice] = [await kafka.logIn('admin'), await kafka.logIn('alice')];
    const partitions = [{ partitionIndex: 0, committedOffset: 0, committedMetadata: '' }];
    for (const id of ['open', 'secret']) {
      await send(admin, 'OffsetCommit', {
        groupId: id,
        memberId: '',
        topics: Object.keys(ids).map((name) => ({ name, partitions })),
      });
      await send(admin, 'InitProducerId', { transactionalId: id, transactionTimeoutMs: 10_000 });
    }
    await kafka.addRules(
      readOpen,
      rule('allow', 'read', 'group', 'open'),
      rule('allow', 'write', 'transactional-id', 'open'),
    );
    for (const listing of [
      await send(alice, 'Metadata', { topics: null }),
      await send(alice, 'Metadata', {
        topics: Object.values(ids).map((topicId) => ({ topicId, name: null })),
      }),
      await send(alice, 'DescribeTopicPartitions', { topics: [], responsePartitionLimit: 1 }),
      await send(alice, 'OffsetFetch', { groups: [{ groupId: 'open', topics: null }] }),
      await send(alice, 'ListGroups', {}),
      await send(alice, 'ListTransactions', { stateFilters: [], producerIdFilters: [] }),
    ]) {
      expect(JSON.stringify(listing)).toContain('"open"');
      expect(JSON.stringify(listing)).not.toContain('secret');
    }
    const page = await send(alice, 'DescribeTopicPartitions', {
      ...metadataOf('secret'),
      responsePartitionLimit: 1,
    });
    expect(page.nextCursor).toBeNull();
    const deleted = await send(alice, 'DeleteTopics', { topics: [{ topicId: ids.secret }], timeoutMs: 0 });
    expect(deleted.responses).toMatchObject([{ name: null, errorCode: 29 }]);
  });

  test('a regex subscription follows the Describe permission', async () => {
    await kafka.addRules(readOpen, rule('allow', 'read', 'group'));
    const alice = await kafka.logIn('alice');
    let memberEpoch = 0;
    const assigned = async () => {
      const response = await send(alice, 'ConsumerGroupHeartbeat', {
        groupId: 'regex',
        memberId: 'a',
        memberEpoch,
        rebalanceTimeoutMs: 60_000,
        subscribedTopicRegex: '.*',
        topicPartitions: [],
      });
      memberEpoch = response.memberEpoch;
      return response.assignment?.topicPartitions.map(({ topicId }) => topicId);
    };
    expect(await assigned()).toEqual([ids.open]);
    await kafka.createTopic('later');
    expect(await assigned()).toEqual([ids.open]);
    await kafka.addRules(rule('deny', 'describe', 'topic', 'open'), rule('allow', 'read', 'topic', 'secret'));
    const described = await send(alice, 'ConsumerGroupDescribe', {
      groupIds: ['regex'],
      includeAuthorizedOperations: false,
    });
    expect(described.groups).toMatchObject([{ errorCode: 29, members: [] }]);
    await expect.poll(assigned).toEqual([ids.secret]);
  });

  test('authorized operations reflect the rules', async () => {
    await kafka.addRules(
      readOpen,
      rule('allow', 'alter-configs', 'topic', 'open'),
      rule('allow', 'create', 'cluster'),
      rule('allow', 'delete', 'group'),
    );
    const alice = await kafka.logIn('alice');
    const bits = (...codes: number[]) => codes.reduce((sum, code) => sum + 2 ** code, 0);
    const metadata = () =>
      send(
        alice,
        'Metadata',
        {
          ...metadataOf('open'),
          includeTopicAuthorizedOperations: true,
          includeClusterAuthorizedOperations: true,
        },
        10,
      );
    expect(await metadata()).toMatchObject({
      clusterAuthorizedOperations: 0,
      topics: [{ topicAuthorizedOperations: bits(3, 8, 10, 11) }],
    });
    await kafka.addRules(rule('allow', 'describe', 'cluster'));
    expect((await metadata()).clusterAuthorizedOperations).toBe(bits(5, 8));
    const { groups } = await send(
      alice,
      'DescribeGroups',
      { groups: ['any'], includeAuthorizedOperations: true },
      5,
    );
    expect(groups[0]?.authorizedOperations).toBe(bits(6, 8));
  });

  test('creating a topic needs Create, and returns configs only with DescribeConfigs', async () => {
    await kafka.addRules(rule('allow', 'write', 'topic'));
    const alice = await kafka.logIn('alice');
    expect(errorsIn(await send(alice, 'Metadata', metadataOf('automatic')))).toEqual(DENIED);
    await kafka.addRules(rule('allow', 'create', 'cluster'));
    expect(errorsIn(await send(alice, 'Metadata', metadataOf('automatic')))).toEqual([]);
    const { topics } = await send(alice, 'CreateTopics', {
      topics: [{ name: 'manual', numPartitions: 1, replicationFactor: 1, assignments: [], configs: [] }],
    });
    expect(topics).toMatchObject([{ errorCode: 0, topicConfigErrorCode: 29, configs: [] }]);
  });

  test("an operator's cluster permissions reach neither denied nor internal topics", async () => {
    await kafka.addRules({ ...rule('deny', 'all', 'topic', 'secret'), user: 'operator' });
    const operator = await kafka.logIn('operator');
    const name = kafka.hub.topics.list().find(({ internal }) => internal)!.name;
    const marker = { producerId: 1, producerEpoch: 0, coordinatorEpoch: 0, transactionResult: false };
    expect(
      errorsIn(await send(operator, 'DeleteTopics', { topicNames: ['secret'], timeoutMs: 0 }, 5)),
    ).toEqual(DENIED);
    expect(errorsIn(await send(operator, 'Fetch', fetchOf(name, 0), 12))).toEqual(DENIED);
    expect(
      errorsIn(
        await send(operator, 'WriteTxnMarkers', {
          markers: [{ ...marker, topics: [{ name, partitionIndexes: [0] }] }],
        }),
      ),
    ).toEqual(DENIED);
  });
});

test.each([
  ['an uncompressed batch', false, 1],
  ['a compressed batch', true, 1],
  ['a batch decompressed on the thread pool', true, 300_000],
])(
  'keys and headers in %s cannot select a forbidden MQTT topic',
  async (_title, isCompressed, valueBytes) => {
    await kafka.addRules(
      rule('allow', 'write', 'topic', 'plant'),
      rule('deny', 'write', 'mqtt', 'plant/2/#'),
    );
    const alice = await kafka.logIn('alice');
    const field = (text: string | null) => lengthPrefixed(text === null ? null : Buffer.from(text));
    const produce = async (key: string | null, ...topics: (string | null)[]) => {
      const headers = topics.flatMap((topic) => [field('mqtt.topic'), field(topic)]);
      const section = Buffer.concat([
        simpleRecord(0, null, Buffer.alloc(valueBytes)),
        rawRecord([zigzag(0), zigzag(1), field(key), field('on'), zigzag(topics.length), ...headers]),
      ]);
      const batch = rawBatch([isCompressed ? gzipSync(section) : section], {
        attributes: Number(isCompressed),
        recordCount: 2,
        lastOffsetDelta: 1,
      });
      return errorsIn(await send(alice, 'Produce', produceOf('plant', batch), 12));
    };
    const partition = kafka.hub.topics.partition('plant', 0)!;
    const before = partition.highWatermark;
    expect(await produce('plant/2/valve')).toEqual(DENIED);
    expect(await produce('plant/2/valve', null)).toEqual(DENIED);
    expect(await produce(null, 'plant/2/valve')).toEqual(DENIED);
    expect(await produce(null, 'plant/1/valve', 'plant/2/valve')).toEqual(DENIED);
    expect(await produce(null, 'secret/x')).toEqual(DENIED);
    expect(await produce('plant/1/valve', 'plant/1/valve')).toEqual([]);
    expect(partition.highWatermark).toBe(before + 2);
  },
);

describe('fetches', () => {
  const full = fetchOf('open', 0, { maxWaitMs: 60_000 });
  const openSession = async () => {
    await kafka.addRules(readOpen);
    const alice = await kafka.logIn('alice');
    const { sessionId } = await send(alice, 'Fetch', { ...fetchOf('open', 0), sessionEpoch: 0 }, 12);
    return { alice, incremental: { ...full, topics: [], sessionId, sessionEpoch: 1 } };
  };

  test.each(['full', 'incremental'])('revocation ends a waiting %s fetch', async (kind) => {
    const { alice, incremental } = await openSession();
    const waiting = whenCalled(kafka.hub.access, 'onChange');
    const fetched = send(alice, 'Fetch', kind === 'full' ? full : incremental, 12);
    await waiting;
    await kafka.clearRules();
    expect(errorsIn(await fetched)).toEqual(DENIED);
  });

  test("an mqtt deny rule reaches a session's idle partitions", async () => {
    const { alice, incremental } = await openSession();
    await kafka.addRules(rule('deny', 'read', 'mqtt', 'open/private/#'));
    expect(errorsIn(await send(alice, 'Fetch', incremental, 12))).toEqual(DENIED);
  });

  test("a user can neither resume nor close another's session", async () => {
    const { alice, incremental } = await openSession();
    const viewer = await kafka.logIn('viewer');
    expect(errorsIn(await send(viewer, 'Fetch', incremental, 12))).toEqual(['FETCH_SESSION_ID_NOT_FOUND']);
    await send(viewer, 'Fetch', { ...incremental, sessionEpoch: -1 }, 12);
    expect(errorsIn(await send(alice, 'Fetch', { ...incremental, maxWaitMs: 0 }, 12))).toEqual([]);
  });
});

test('the APIs for brokers do not let a role override a deny rule', async () => {
  await kafka.addRules({ ...rule('deny', 'write', 'topic', 'secret'), user: 'operator' });
  const operator = await kafka.logIn('operator');
  const producer = { transactionalId: 'other', producerId: 7, producerEpoch: 0 };
  const topics = [{ name: 'secret', partitions: [0], partitionIndexes: [0] }];
  const responses = [
    await send(operator, 'WriteTxnMarkers', {
      markers: [{ ...producer, transactionResult: false, coordinatorEpoch: 0, topics }],
    }),
    await send(operator, 'AddPartitionsToTxn', {
      transactions: [{ ...producer, verifyOnly: false, topics }],
    }),
  ];
  expect(responses.map(errorsIn)).toEqual([DENIED, DENIED]);
});
