// Request programs for transactions: protocol V1 and V2 (KIP-890), rejections and transactional offsets.
import type { Program } from './program.ts';
import { commit, type Extra, join, ready, send, topic } from './requests.ts';

type Fields = Readonly<Record<string, unknown>>;

const init = (version: number, id: string | null, fields: Fields = {}, extra: Extra = {}) =>
  send('initProducerId', version, { transactionalId: id, transactionTimeoutMs: 60_000, ...fields }, extra);

/** Saves the producer ID and epoch for later requests. */
const save = { producer: 'producerId', epoch: 'producerEpoch' };
const savedProducer = { producerId: '$producer', producerEpoch: '$epoch' };
const unknownProducer = { producerId: 987_654, producerEpoch: 0 };

const topicPartitions = (...topics: readonly (readonly [string, readonly number[]])[]) =>
  topics.map(([name, partitions]) => ({ name, partitions }));

const add = (version: number, id: string, topics: readonly unknown[], producer: Fields = savedProducer) =>
  send('addPartitionsToTxn', version, {
    v3AndBelowTransactionalId: id,
    v3AndBelowProducerId: producer['producerId'],
    v3AndBelowProducerEpoch: producer['producerEpoch'],
    v3AndBelowTopics: topics,
  });

const end = (
  version: number,
  id: string,
  committed: boolean,
  producer: Fields = savedProducer,
  extra: Extra = {},
) => send('endTxn', version, { transactionalId: id, committed, ...producer }, extra);

/** Retries until the markers of the previous transaction are written. */
const addWhenDone = (version: number, id: string, topics: readonly unknown[]) => ({
  ...add(version, id, topics),
  until: ['resultsByTopicV3AndBelow.0.resultsByPartition.0.partitionErrorCode', 0] as const,
});

const addOffsets = (version: number, id: string, groupId: string, producer: Fields = savedProducer) =>
  send('addOffsetsToTxn', version, { transactionalId: id, groupId, ...producer });

const commitIn = (version: number, id: string, groupId: string, fields: Fields = {}) =>
  send('txnOffsetCommit', version, {
    ...{ transactionalId: id, groupId },
    ...savedProducer,
    topics: [
      {
        name: 'spent',
        partitions: [{ partitionIndex: 0, committedOffset: 7, committedMetadata: 'in a transaction' }],
      },
    ],
    ...fields,
  });

const describe = (...transactionalIds: readonly string[]) =>
  send('describeTransactions', 0, { transactionalIds });

const readyFor = (id: string) =>
  send('findCoordinator', 4, { keyType: 1, coordinatorKeys: [id] }, { retryUntilReady: true });

const producers: Program = {
  name: 'producers of transactions',
  steps: [
    readyFor('first'),
    init(4, 'first', {}, { retryUntilReady: true, save }),
    ...[0, 1, 2, 3, 4, 5].map((version) =>
      init(version, `of version ${version}`, {}, { retryUntilReady: true }),
    ),
    init(4, 'first', { transactionTimeoutMs: 0 }),
    init(4, 'first', { transactionTimeoutMs: -1 }),
    init(4, 'first', { transactionTimeoutMs: 900_001 }),
    init(4, ''),
    init(4, 'first', savedProducer, { retryUntilReady: true, save }),
    init(4, 'first', { producerId: 987_654, producerEpoch: 1 }),
    init(4, 'first', { producerId: '$producer', producerEpoch: 9_000 }),
    init(4, 'never seen', { producerId: 5, producerEpoch: 5 }),
    init(4, 'first', { producerId: -1, producerEpoch: 3 }),
    describe('first', 'never', '', 'first'),
    describe(),
    send('listTransactions', 0, { stateFilters: ['bogus'], producerIdFilters: [] }),
    send('listTransactions', 1, { stateFilters: ['Ongoing'], producerIdFilters: [], durationFilter: 0 }),
    send('listTransactions', 2, { stateFilters: [], producerIdFilters: [], transactionalIdPattern: 'fir.*' }),
    send('listTransactions', 2, { stateFilters: [], producerIdFilters: [], transactionalIdPattern: '(' }),
    send('listTransactions', 2, {
      stateFilters: [],
      producerIdFilters: [987_654],
      transactionalIdPattern: '',
    }),
  ],
};

const transactionsV1: Program = {
  name: 'transactions V1: explicit AddPartitionsToTxn',
  steps: [
    ...topic('spent', 2),
    readyFor('older'),
    init(4, 'older', {}, { retryUntilReady: true, save }),
    end(3, 'older', true),
    add(3, 'older', topicPartitions(['spent', [0, 1]])),
    ...[0, 1, 2].map((version) => add(version, 'older', topicPartitions(['spent', [0]]))),
    add(3, 'older', topicPartitions(['spent', [0, 9]], ['unknown', [0]])),
    add(3, 'older', []),
    add(3, 'never', topicPartitions(['spent', [0]])),
    add(3, '', topicPartitions(['spent', [0]])),
    add(3, 'older', topicPartitions(['spent', [0]]), unknownProducer),
    add(3, 'older', topicPartitions(['spent', [0]]), { producerId: '$producer', producerEpoch: 9_000 }),
    describeOpen('older'),
    end(3, 'never', true),
    end(3, '', true),
    end(3, 'older', true, unknownProducer),
    end(3, 'older', true, { producerId: '$producer', producerEpoch: 9_000 }),
    end(3, 'older', true),
    { ...end(3, 'older', true), until: ['errorCode', 0] },
    { ...end(3, 'older', false), until: ['errorCode', 48] },
    addWhenDone(3, 'older', topicPartitions(['spent', [0]])),
    end(0, 'older', false),
    { ...end(1, 'older', false), until: ['errorCode', 0] },
    { ...end(2, 'older', true), until: ['errorCode', 48] },
    addWhenDone(3, 'older', topicPartitions(['spent', [0]])),
    init(4, 'older', {}, { retryUntilReady: true, save: { second: 'producerEpoch' } }),
    end(3, 'older', true),
    {
      ...add(3, 'older', topicPartitions(['spent', [0]])),
      until: ['resultsByTopicV3AndBelow.0.resultsByPartition.0.partitionErrorCode', 90],
    },
    init(4, 'older', savedProducer),
    end(3, 'older', true, { producerId: '$producer', producerEpoch: '$second' }),
  ],
};

/** The start time differs between the brokers and is not compared. */
function describeOpen(id: string) {
  return send('describeTransactions', 0, { transactionalIds: [id] });
}

const transactionsV2: Program = {
  name: 'transactions V2: partitions added by Produce',
  steps: [
    ...topic('spent', 2),
    readyFor('newer'),
    init(5, 'newer', {}, { retryUntilReady: true, save }),
    // The hub first returns a retriable error, because the transaction's records may still be in flight.
    { ...end(5, 'newer', true), until: ['errorCode', 48] },
    end(5, 'newer', false, savedProducer, { retryUntilReady: true, save }),
    { ...end(5, 'newer', false, unknownProducer), until: ['errorCode', 49] },
    end(5, 'never', false),
    end(5, '', false),
    end(4, 'newer', true),
    end(5, 'newer', false, { producerId: '$producer', producerEpoch: 9_000 }),
  ],
};

const offsets: Program = {
  name: 'offsets in a transaction',
  steps: [
    ...topic('spent', 2),
    ...ready('spenders'),
    readyFor('payer'),
    init(4, 'payer', {}, { retryUntilReady: true, save }),
    addOffsets(3, 'never', 'spenders'),
    addOffsets(3, '', 'spenders'),
    addOffsets(3, 'payer', 'spenders', unknownProducer),
    addOffsets(3, 'payer', 'spenders', { producerId: '$producer', producerEpoch: 9_000 }),
    addOffsets(3, 'payer', 'spenders'),
    addOffsets(3, 'payer', ''),
    ...[0, 1, 2].map((version) => addOffsets(version, 'payer', 'spenders')),
    commitIn(3, 'payer', 'spenders'),
    ...[0, 1, 2].map((version) => commitIn(version, 'payer', 'spenders')),
    commitIn(3, 'payer', 'spenders', { memberId: 'nobody', generationIdOrMemberEpoch: 3 }),
    commitIn(3, 'payer', 'spenders', { generationIdOrMemberEpoch: 3 }),
    commitIn(3, 'payer', 'spenders', { groupInstanceId: 'nobody' }),
    commitIn(3, 'payer', 'spenders', { topics: [] }),
    commitIn(3, 'payer', 'spenders', {
      topics: ['spent', 'unknown'].map((name) => ({
        name,
        partitions: [
          { partitionIndex: 0, committedOffset: 7, committedMetadata: 'x'.repeat(5_000) },
          { partitionIndex: 9, committedOffset: 7, committedMetadata: null },
        ],
      })),
    }),
    commitIn(3, 'payer', ''),
    fetchOffsets(false),
    fetchOffsets(true),
    commit(8, 'spenders', {
      topics: [
        { name: 'spent', partitions: [{ partitionIndex: 1, committedOffset: 1, committedMetadata: '' }] },
      ],
    }),
    send('offsetDelete', 0, {
      groupId: 'spenders',
      topics: [{ name: 'spent', partitions: [{ partitionIndex: 0 }] }],
    }),
    send('deleteGroups', 2, { groupsNames: ['spenders'] }),
  ],
};

function fetchOffsets(requireStable: boolean) {
  return send('offsetFetch', 7, { groupId: 'spenders', topics: null, requireStable });
}

const completed: Program = {
  name: 'transactional offsets after commit and abort',
  steps: [
    ...topic('spent', 2),
    ...ready('savers'),
    readyFor('saver'),
    init(4, 'saver', {}, { retryUntilReady: true, save }),
    addOffsets(3, 'saver', 'savers'),
    commitIn(3, 'saver', 'savers'),
    send('offsetFetch', 7, { groupId: 'savers', topics: null, requireStable: true }),
    end(3, 'saver', true),
    {
      ...send('offsetFetch', 7, {
        ...{ groupId: 'savers', requireStable: true },
        topics: [{ name: 'spent', partitionIndexes: [0] }],
      }),
      until: ['topics.0.partitions.0.committedOffset', 7],
    },
    join(3, { groupId: 'savers' }, { save: { member: 'memberId' } }),
    { ...addOffsets(3, 'saver', 'savers'), until: ['errorCode', 0] },
    commitIn(3, 'saver', 'savers', { memberId: '$member', generationIdOrMemberEpoch: 9 }),
    commitIn(3, 'saver', 'savers', { memberId: '$member', generationIdOrMemberEpoch: 1 }),
    end(3, 'saver', false),
  ],
};

const markers: Program = {
  name: 'WriteTxnMarkers from a client',
  steps: [
    ...topic('marked', 1),
    send('writeTxnMarkers', 1, { markers: [] }),
    send('writeTxnMarkers', 1, {
      markers: [
        {
          ...{ producerId: 987_654, producerEpoch: 0, transactionResult: false, coordinatorEpoch: 0 },
          topics: [
            { name: 'marked', partitionIndexes: [0, 9] },
            { name: 'unknown', partitionIndexes: [0] },
          ],
        },
      ],
    }),
  ],
};

export const transactionPrograms: readonly Program[] = [
  producers,
  transactionsV1,
  transactionsV2,
  offsets,
  completed,
  markers,
];
